#!/usr/bin/env bash
# Starts a Redis front on the cluster of STARLING_URL, and prints the CPU time of its commands.
#
#   deploy/bench_redis.sh BINARY NODE_PID...      COUNT and FRONT_OPTIONS change the run
set -euo pipefail

starling=${1:?Usage: deploy/bench_redis.sh BINARY NODE_PID...}
nodes=("${@:2}")
count=${COUNT:-40000}
PATH="${XDG_CACHE_HOME:-$HOME/.cache}/starling/programs/bin:$PATH"
if ! command -v valkey-benchmark >/dev/null; then
    printf '\nThe Redis front was not measured: install Valkey with "make test-programs".\n' >&2
    exit
fi

work=$(mktemp -d)
token='the-token-of-the-benchmark'
echo "$token" >"$work/token"
read -ra options <<<"${FRONT_OPTIONS:-}"
"$starling" redis --name bench --listen 127.0.0.1:0 --token-file "$work/token" --allow-admin \
    "${options[@]}" >"$work/url" 2>"$work/log" &
front=$!
trap 'kill "$front" && wait "$front"; rm -rf "$work"' EXIT
until [ -s "$work/url" ]; do
    kill -0 "$front" || { cat "$work/log" >&2 && exit 1; }
    sleep 0.1
done
port=$(sed 's/.*://' "$work/url")

ticks() {
    for pid in "$front" "${nodes[@]}"; do cat "/proc/$pid/stat"; done |
        awk '{ sum += $14 + $15 } END { print sum }'
}

# Prints the CPU-µs of the nodes and the front for each of the operations of a command.
cost() {
    local before
    before=$(ticks)
    "$@" >"$work/output" 2>&1 || { cat "$work/output" >&2 && return 1; }
    echo $((($(ticks) - before) * 1000000 / $(getconf CLK_TCK) / count))
}

# Sends a command with random numbers below its first argument.
redis() { valkey-benchmark -p "$port" -a "$token" -q -c 64 -n "$count" -r "$1" -- "${@:2}"; }
native() { "$starling" bench --keys 20000 --concurrency 64 --count "$count" --workload "$@"; }

row() {
    local name=$1 baseline=$2 own
    own=$(cost redis "${@:3}")
    awk -v name="$name" -v own="$own" -v baseline="$baseline" \
        'BEGIN { printf "| %s | %d | %d | %.1f |\n", name, own, baseline, own / baseline }'
}

value=$(printf '%0100d' 0)
cost native get --prefix redis >/dev/null
cost redis 20000 SET key:__rand_int__ "$value" >/dev/null
get=$(cost native get --prefix redis --no-load)
put=$(cost native put --no-load)
printf '\n| CPU-µs | nodes and front | nodes, for a native get or put | times |\n|---|--:|--:|--:|\n'
row '`SET`' "$put" 20000 SET key:__rand_int__ "$value"
row '`GET`' "$get" 20000 GET key:__rand_int__
row '`INCR`' "$put" 20000 INCR count:__rand_int__

# One command at a time, since the front would commit several on one key together.
redis() { valkey-benchmark -p "$port" -a "$token" -q -c 1 -n "$count" -r "$1" -- "${@:2}"; }
count=$((count / 20))
printf '\n| CPU-µs, one at a time | `HGET` | `HSET` |\n|---|--:|--:|\n'
for fields in 10 10000; do
    { printf 'HSET hash:%d' "$fields" && seq -f ' %012g 000000000000' 0 $((fields - 1)) | tr -d '\n'; } |
        REDISCLI_AUTH=$token valkey-cli -p "$port" >/dev/null
    length=$(REDISCLI_AUTH=$token valkey-cli -p "$port" HLEN "hash:$fields")
    [ "$length" = "$fields" ] || { echo "The hash of $fields fields was not written." >&2 && exit 1; }
    echo "| $fields fields | $(cost redis "$fields" HGET "hash:$fields" __rand_int__)" \
        "| $(cost redis "$fields" HSET "hash:$fields" __rand_int__ __rand_int__) |"
done

count=$((count / 10))
seq 1000 | REDISCLI_AUTH=$token xargs valkey-cli -p "$port" RPUSH recent >/dev/null
push="redis.call('LPUSH', KEYS[1], 0) redis.call('LTRIM', KEYS[1], 0, 999)"
printf '\nA push with a trim at 1,000 items: %d CPU-µs\n' "$(cost redis 1 EVAL "$push" 1 recent)"
