#!/usr/bin/env bash
# Runs the Redis libraries of six languages against two fronts.
#
#   deploy/check_redis.sh CARGO_OPTIONS...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

for language in tests/processes/redis/libraries/*/; do
    "$language/run.sh" install
done
cargo test "$@" --test processes redis::libraries -- --ignored --test-threads=1
