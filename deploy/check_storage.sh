#!/usr/bin/env bash
# Counts the storage work of three nodes for each operation, and fails if a count has grown by more
# than a quarter: lookups in RocksDB, bytes in write batches, and bytes that flushes and compactions
# write. The cache and the write buffer are small, so that the store outgrows them within a minute.
#
#   deploy/check_storage.sh BINARY
set -euo pipefail
# shellcheck source=deploy/demo_cluster.sh
. "$(dirname "${BASH_SOURCE[0]}")/demo_cluster.sh"

starling=${1:?Usage: deploy/check_storage.sh BINARY}
keys=200000

# Lookups, bytes written, bytes compacted. Lower them after a gain; explain a rise in its commit.
# Counters cause so few compactions that their bytes differ by a factor of two between runs.
declare -A recorded=([overwrite]='7.5 990 1250' [get]='1.0 0 0' [counter]='0 750')

mkdir -p target
work=$(mktemp -d target/storage.XXXXXX)
# The demo's nodes ignore the environment, so the sizes go into the files of a first start.
start_demo "$starling" "$work"
stop_demo
sed -i 's/^cache = .*/cache = "16MiB"/; s/^write_buffer = .*/write_buffer = "4MiB"/
    s/^reserve = .*/reserve = "32MiB"/' "$work"/demo/n*.toml
start_demo "$starling" "$work"
grep -q 'cache=16MiB write_buffer=4MiB' "$work/demo/n1.log" ||
    { echo 'Nothing was measured: the nodes have not taken the small sizes.' >&2 && exit 1; }

metric() {
    sed -n 's/^http = "\(.*\)"/\1/p' "$work"/demo/n*.toml | xargs -I NODE curl -sSf NODE/metrics |
        awk -v name="starling_$1" '$1 == name { sum += $2 } END { printf "%.0f\n", sum }'
}

compacted() {
    local node
    for node in $(pgrep --parent "$demo"); do grep -l '^rocksdb:' "/proc/$node"/task/*/comm; done |
        sed 's/comm$/io/' | xargs cat |
        awk '$1 == "wchar:" { sum += $2 } END { printf "%.0f\n", sum }'
}

# Prints the three totals once compactions have ended. Metrics lag by up to a second.
totals() {
    local before=
    until [ "$before" = "$(compacted)" ]; do
        before=$(compacted)
        sleep 2
    done
    echo "$(metric store_lookups) $(metric written_bytes_total) $before"
}

bench() {
    "$starling" bench --prefix storage --timeout 30s "$@" >"$work/notes" 2>&1 ||
        { cat "$work/notes" >&2 && return 1; }
}

status=0
check() {
    local workload=$1 before after began
    before=$(totals)
    began=$SECONDS
    bench --workload "$@" --no-load --count "$keys"
    after=$(totals)
    echo "$before $after ${recorded[$workload]}" |
        awk -v name="$workload" -v count="$keys" -v seconds=$((SECONDS - began)) '{
        split("lookups,bytes written,bytes compacted", measures, ",")
        for (at = 1; at <= NF - 6; at++) {
            each = ($(at + 3) - $at) / count
            # Background work adds to counts that would otherwise be zero. Most of its lookups trim
            # the logs of awake vnodes, so they depend on time and not on the number of operations.
            grown = each > 1.25 * $(at + 6) + (at == 1 ? 1000 * seconds / count : 20)
            printf "%s: %.1f %s; %s are recorded%s\n", name, each, measures[at], $(at + 6),
                grown ? ", so that is over a quarter more" : ""
            failed += grown
        }
        exit failed > 0
    }' || status=1
}

values=(--bucket bench-latest --keys "$keys")
bench --workload overwrite "${values[@]}" --count 1
check overwrite "${values[@]}"
check get "${values[@]}"
# These counters are a small bucket beside the values, and fit into the cache.
bench --workload counter --keys 2000 --count 20000
check counter --keys 2000
exit "$status"
