#!/usr/bin/env bash
# Runs Django, redis-py, express-session and rate-limiter-flexible against two Redis fronts.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

libraries=${XDG_CACHE_HOME:-$HOME/.cache}/starling/redis-libraries
PATH=$libraries/python/bin:$libraries/node/bin:$PATH
export NODE_PATH=$libraries/node_modules
if ! command -v npm >/dev/null; then
    micromamba create --yes --quiet --prefix "$libraries/node" --override-channels \
        --channel conda-forge nodejs
fi
[ -d "$libraries/python" ] || python3 -m venv "$libraries/python"
"$libraries/python/bin/pip" install --quiet --upgrade django redis
npm install --silent --prefix "$libraries" connect-redis express express-session ioredis \
    rate-limiter-flexible redis

cargo build --workspace --locked --bin starling
cargo test --workspace --locked --test processes redis::libraries -- --ignored
