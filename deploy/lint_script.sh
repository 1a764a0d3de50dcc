#!/bin/sh
# Lints the script of the dashboard, and checks its types. `deploy/setup.sh tests` installs deno.
set -eu
cd "$(dirname "$0")/../node/gateway"
PATH="${XDG_CACHE_HOME:-$HOME/.cache}/starling/programs/bin:$PATH"
export DENO_NO_UPDATE_CHECK=1
if ! command -v deno >/dev/null; then
    echo "SKIPPED the checks of the script: run deploy/setup.sh tests"
    exit 0
fi
deno lint src/dashboard/assets/live.js
deno check src/dashboard/assets/live.js
