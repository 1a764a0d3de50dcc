# Plots the lines of steady_state.sh as SVG: one panel for each of three columns, over time.
{ for (column = 1; column <= NF; column++) point[NR, column] = $column }

function x(seconds) { return 60 + 570 * seconds / point[NR, 1] }

function label(left, top, anchor, text) {
    printf "<text x=\"%d\" y=\"%d\" text-anchor=\"%s\">%s</text>\n", left, top, anchor, text
}

function panel(bottom, column, title,    at, most, step, line) {
    for (at = 1; at <= NR; at++) if (point[at, column] > most) most = point[at, column]
    step = 10 ^ int(log(most + 1) / log(10))
    most = step * (int(most / step) + 1)
    for (at = 0; at <= 2; at++) {
        printf "<path d=\"M60 %dH630\" stroke=\"#ddd\"/>\n", bottom - 45 * at
        label(52, bottom - 45 * at + 4, "end", most * at / 2)
    }
    for (at = 1; at <= NR; at++)
        line = line sprintf("%d,%d ", x(point[at, 1]), bottom - 90 * point[at, column] / most)
    printf "<polyline points=\"%s\" fill=\"none\" stroke=\"#4b45c6\" stroke-width=\"2\"/>\n", line
    label(60, bottom - 100, "start", title)
}

END {
    print "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 660 440\" width=\"660\""
    print " font-family=\"sans-serif\" font-size=\"13\">"
    print "<rect width=\"660\" height=\"440\" fill=\"white\"/>"
    panel(125, 3, "CPU-µs of the three nodes for a put")
    panel(260, 4, "p99 latency, ms")
    panel(395, 5, "MB on the three disks")
    for (at = 0; at <= point[NR, 1]; at += 60) label(x(at), 415, "middle", at / 60)
    label(345, 433, "middle", "minutes")
    print "</svg>"
}
