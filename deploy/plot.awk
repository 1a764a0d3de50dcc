# Plots latency against throughput as SVG. Each line has operations per second, p50 and p99 in ms.
{ rate[NR] = $1; ms[NR, 2] = $2; ms[NR, 3] = $3; if ($1 > most) most = $1 }

function x(value) { return 60 + 540 * value / most }
function y(value) { return 290 - 80 * log(value / 0.1) / log(10) }

function label(left, top, anchor, text) {
    printf "<text x=\"%d\" y=\"%d\" text-anchor=\"%s\">%s</text>\n", left, top, anchor, text
}

function curve(column, name, dashes,    at, points) {
    for (at = 1; at <= NR; at++) points = points sprintf("%d,%d ", x(rate[at]), y(ms[at, column]))
    printf "<polyline points=\"%s\" fill=\"none\" stroke=\"#4b45c6\" stroke-width=\"2\"", points
    printf " stroke-dasharray=\"%s\"/>\n", dashes
    label(x(rate[NR]) + 8, y(ms[NR, column]) + 4, "start", name)
}

END {
    step = 1000 * (int(most / 6000) + 1)
    most = step * (int(most / step) + 1)
    print "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 660 340\" width=\"660\""
    print " font-family=\"sans-serif\" font-size=\"13\">"
    print "<rect width=\"660\" height=\"340\" fill=\"white\"/>"
    for (value = 0.1; value <= 100; value *= 10) {
        printf "<path d=\"M60 %dH600\" stroke=\"#ddd\"/>\n", y(value)
        label(52, y(value) + 4, "end", value " ms")
    }
    for (value = 0; value <= most; value += step) label(x(value), 310, "middle", value)
    label(330, 24, "middle", "Latency of reads in YCSB B, with 1 to 256 operations in flight")
    label(330, 332, "middle", "operations per second")
    curve(2, "p50", "none")
    curve(3, "p99", "5 4")
    print "</svg>"
}
