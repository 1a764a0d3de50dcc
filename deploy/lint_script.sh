#!/bin/sh
# Lints all JavaScript and Python, and checks the types of the script of the dashboard.
# `deploy/setup.sh tests` installs deno and ruff. `make gateway` checks the types of the example,
# which needs its generated client.
set -eu
cd "$(dirname "$0")/../node/gateway"
PATH="${XDG_CACHE_HOME:-$HOME/.cache}/starling/programs/bin:$PATH"
export DENO_NO_UPDATE_CHECK=1
if ! command -v deno >/dev/null || ! command -v ruff >/dev/null; then
    echo "SKIPPED the checks of the scripts: run deploy/setup.sh tests"
    exit 0
fi
libraries=../../tests/processes/redis/libraries
deno lint src/dashboard/assets/live.js "$libraries"
deno check src/dashboard/assets/live.js
ruff check --no-cache --line-length 100 examples "$libraries"
ruff format --no-cache --line-length 100 --check examples "$libraries"
