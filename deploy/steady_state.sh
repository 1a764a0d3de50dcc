#!/usr/bin/env bash
# Runs puts at full speed for three retry windows of two minutes, so that operation records reach
# their steady state. Prints a line for every 10 seconds, and plots cost, p99 and disk space.
#
#   deploy/steady_state.sh BINARY PLOT.svg      MINUTES, KEYS and PORT change the run
set -euo pipefail

starling=${1:?Usage: deploy/steady_state.sh BINARY PLOT.svg}
plot=${2:?Usage: deploy/steady_state.sh BINARY PLOT.svg}
seconds=$((${MINUTES:-6} * 60))

# Not in /tmp, which may be in memory.
work=$(mktemp -d "$(realpath "$(dirname "$plot")")/steady.XXXXXX")
nodes=()
trap 'kill "${nodes[@]}"; wait; rm -rf "$work"' EXIT
"$starling" setup 127.0.0.{1,2,3}:"${PORT:-17401}" --directory "$work/cluster" \
    --http localhost:0 >/dev/null 2>&1
for node in "$work"/cluster/nodes/*; do
    STARLING_NODE_DATA_DIR=$node/data STARLING_LIMITS_RETRY_WINDOW=2m \
        "$starling" server -c "$node/starling.toml" 2>"$node/log" &
    nodes+=($!)
done
. "$work/cluster/admin.env"
until "$starling" status >/dev/null 2>&1; do
    kill -0 "${nodes[@]}" || { cat "$work"/cluster/nodes/*/log >&2 && exit 1; }
    sleep 1
done

# Prints the time in µs, and of all nodes their CPU-µs, the bytes written and the bytes on disk.
sample() {
    local cpu=0 written=0 node stat disk
    for node in "${nodes[@]}"; do
        read -ra stat <"/proc/$node/stat"
        cpu=$((cpu + (stat[13] + stat[14]) * 1000000 / $(getconf CLK_TCK)))
        written=$((written + $(sed -n 's/^write_bytes: //p' "/proc/$node/io")))
    done
    # Files can vanish while they are counted.
    disk=$(du --summarize --bytes "$work/cluster/nodes" 2>/dev/null | cut -f 1) || true
    echo "${EPOCHREALTIME/[.,]/} $cpu $written $disk"
}

"$starling" bench --workload put --keys "${KEYS:-20000}" --duration "${seconds}s" \
    --latency-log "$work/puts.csv" >&2 &
bench=$!
for _ in $(seq $((seconds / 10))); do sample && sleep 10; done >"$work/samples"
sample >>"$work/samples"
wait "$bench"

# Gives each put the number of its interval, and sorts the latencies within each interval.
awk -F '[ ,]' '
    NR == FNR { begins[intervals++] = $1; next }
    FNR > 1 {
        while (at + 2 < intervals && $1 >= begins[at + 1]) at++
        print at + 1, $2
    }' "$work/samples" "$work/puts.csv" | sort -k1,1n -k2,2n >"$work/latencies"

echo 'seconds, puts per second, CPU-µs, p99 in ms, MB on disk, bytes written per put'
awk '
    FNR == 1 { file++ }
    file == 1 { time[FNR - 1] = $1; cpu[FNR - 1] = $2; written[FNR - 1] = $3; disk[FNR - 1] = $4 }
    file == 2 { puts[$1]++ }
    file == 3 && ++seen[$1] == int(puts[$1] * 0.99) {
        at = $1
        printf "%.0f %.0f %.0f %.1f %.0f %.0f\n", (time[at] - time[0]) / 1e6,
            puts[at] * 1e6 / (time[at] - time[at - 1]), (cpu[at] - cpu[at - 1]) / puts[at],
            $2 / 1e3, disk[at] / 1e6, (written[at] - written[at - 1]) / puts[at]
    }' "$work/samples" "$work/latencies" "$work/latencies" | tee "$work/points"
awk -f "$(dirname "${BASH_SOURCE[0]}")/steady_state.awk" "$work/points" >"$plot"
