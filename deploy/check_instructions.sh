#!/usr/bin/env bash
# Counts the instructions of a get, a put and three Redis commands in the simulator, and fails if
# one has grown by more than 5 %. That covers the servers and the replicas, from the bytes of a
# request to those of its response, but not the front, QUIC or RocksDB.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# For x86-64 and the pinned toolchain. Lower them after a gain, and explain a rise in its commit.
declare -A recorded=([get]=72804 [put]=141479 [GET]=154877 [SET]=349627 [INCR]=322817)

if [ "$(uname -m)" != x86_64 ] || ! command -v valgrind >/dev/null; then
    echo "Nothing was counted: this check needs x86-64 and valgrind (apt-get install valgrind)." >&2
    exit 1
fi
target=${CARGO_TARGET_DIR:-target}
cargo build --release --locked --package starling-simulator --bin fixed_run

count() {
    valgrind --quiet --tool=cachegrind --cache-sim=no --cachegrind-out-file="$target/$1.out" \
        --log-file="$target/$1.log" "$target/release/fixed_run" "$@" &&
        sed -n 's/^summary: //p' "$target/$1.out"
}

status=0
for operation in get put GET SET INCR; do
    none=$(count "$operation" none)
    all=$(count "$operation")
    each=$(((all - none) / 10000))
    echo "$operation: $each instructions; ${recorded[$operation]} are recorded"
    if ((each * 100 > recorded[$operation] * 105)); then
        echo "That is over 5 % more. To see where: cg_annotate $target/$operation.out" >&2
        status=1
    fi
done
exit "$status"
