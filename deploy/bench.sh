#!/usr/bin/env bash
# Starts three nodes, runs the experiments of docs/performance.md, and prints their tables. It also
# plots latency against throughput.
#
#   deploy/bench.sh BINARY PLOT.svg      SECONDS_EACH and MANY_KEYS change the length
set -euo pipefail
# shellcheck source=deploy/demo_cluster.sh
. "$(dirname "${BASH_SOURCE[0]}")/demo_cluster.sh"

starling=${1:?Usage: deploy/bench.sh BINARY PLOT.svg}
plot=${2:?Usage: deploy/bench.sh BINARY PLOT.svg}
seconds=${SECONDS_EACH:-4}
many=${MANY_KEYS:-1500000}

# Not in /tmp, which may be in memory.
work=$(mktemp -d "$(dirname "$plot")/bench.XXXXXX")
start_demo "$starling" "$work"

# Prints operations per second, p50 and p99 in ms, and the CPU-µs and disk bytes of the nodes. The
# latencies are those of reads, if there are any.
measure() {
    [[ " $* " == *' --count '* ]] || set -- --duration "${seconds}s" "$@"
    "$starling" --json bench "$@" 2>"$work/notes" | awk '
        function number(text, name) {
            match(text, "\"" name "\":[0-9.]+")
            return substr(text, RSTART + length(name) + 3, RLENGTH - length(name) - 3) + 0
        }
        {
            kind = substr($0, index($0, "\"reads\":{"))
            if (number(kind, "operations") == 0) kind = substr($0, index($0, "\"writes\":{"))
            printf "%.0f %.2f %.1f %.0f %d\n", number($0, "operations") / number($0, "seconds"),
                number(kind, "p50_us") / 1e3, number(kind, "p99_us") / 1e3, number($0, "nodes"),
                number($0, "disk_bytes_per_operation")
        }' || { cat "$work/notes" >&2 && return 1; }
}

table() {
    printf '\n| %s | per second | p50, ms | p99, ms | CPU-µs | bytes to disk |\n' "$1"
    echo '|---|--:|--:|--:|--:|--:|'
}

row() {
    local name=$1 figures
    shift
    figures=$(measure "$@")
    echo "| $name | ${figures// / | } |"
}

echo 'All writes have the durability of a new bucket, unless a row names another one:'
"$starling" --json bench --workload put --count 1 --keys 1 | grep -o '"durability":"[a-z]*"'

table '20,000 keys'
for workload in put get counter set-add; do
    row "\`$workload\`" --workload "$workload" --keys 20000
done
for workload in put get; do
    row "\`$workload\`, one at a time" --workload "$workload" --keys 20000 --concurrency 1
done
row '`put`, `wal`' --workload put --keys 20000 --durability wal
row '`put`, `wal`, one at a time' --workload put --keys 20000 --durability wal --concurrency 1

mapfile -t nodes < <(pgrep --parent "$demo")
"$(dirname "${BASH_SOURCE[0]}")/bench_redis.sh" "$starling" "${nodes[@]}"

table 'YCSB, 20,000 records with ten fields of 100 bytes'
for name in a b c d e f; do
    row "${name^^}" --workload "ycsb-$name" --keys 20000
done

table 'Nested documents with 41 fields'
for workload in order-create order-get; do
    row "\`$workload\`" --workload "$workload" --keys 5000
done

for concurrency in 1 2 4 8 16 32 64 128 256; do
    measure --workload ycsb-b --keys 20000 --concurrency "$concurrency" --prefix plot \
        $([ "$concurrency" = 1 ] || echo --no-load)
done >"$work/points"
awk -f "$(dirname "${BASH_SOURCE[0]}")/plot.awk" "$work/points" >"$plot"

if [ "$many" -gt 0 ]; then
    table "$many keys"
    large=(--bucket bench-latest --keys "$many" --prefix many)
    # Half of the keys fill several write buffers, so the run pays for its compactions.
    row '`overwrite`' --workload overwrite "${large[@]}" --count $((many / 2))
    row '`get`' --workload get "${large[@]}" --no-load --count $((many / 10))
    row '`put` of new keys' --workload put --keys $((5 * many)) --count $((many / 2))
fi
printf '\nThe plot is %s.\n' "$plot"
