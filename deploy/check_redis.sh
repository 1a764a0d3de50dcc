#!/usr/bin/env bash
# Runs the Redis libraries of six languages against two fronts.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

for language in tests/processes/redis/libraries/*/; do
    "$language/run.sh" install
done
cargo build --workspace --locked --profile test --bin starling
cargo test --workspace --locked --profile test --test processes redis::libraries -- --ignored --test-threads=1
