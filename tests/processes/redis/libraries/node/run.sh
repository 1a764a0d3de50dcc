#!/usr/bin/env bash
# `run.sh install` installs the newest Node libraries and lints this folder.
# `run.sh URL1 URL2` runs them against two fronts that were started with `front-options`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

cache=${XDG_CACHE_HOME:-$HOME/.cache}/starling
libraries=$cache/redis-libraries/node
PATH=$libraries/runtime/bin:$PATH:$cache/programs/bin

if [ "$*" != install ]; then
    # A program on stdin finds its imports in the working directory, outside the repository.
    exec env --chdir "$libraries" timeout 600 node --input-type module - "$@" <checks.mjs
fi

# The newest libraries need Node 22, which is newer than Debian's.
if ! command -v npm >/dev/null || [ "$(node --print 'parseInt(process.versions.node)')" -lt 22 ]
then
    micromamba create --yes --quiet --prefix "$libraries/runtime" --override-channels \
        --channel conda-forge nodejs
    hash -r
fi
packages=(
    @keyv/redis async-ratelimiter connect-redis express express-rate-limit express-session ioredis
    keyv rate-limit-redis rate-limiter-flexible redis redis-semaphore rolling-rate-limiter
)
install=(npm install --loglevel error --no-audit --no-fund --prefix)
mkdir -p "$libraries/keyv-5"
# Version 5 of redlock is a beta with another interface.
"${install[@]}" "$libraries" "${packages[@]/%/@latest}" redlock@4
"${install[@]}" "$libraries/keyv-5" @keyv/redis@5 keyv@5

if command -v deno >/dev/null; then
    DENO_NO_UPDATE_CHECK=1 deno lint --quiet .
else
    echo "SKIPPED the lints of JavaScript: run deploy/setup.sh tests"
fi
