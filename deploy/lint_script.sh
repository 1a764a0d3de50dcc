#!/bin/sh
# Lints shell scripts, JavaScript and Python, and checks the types of the dashboard's script.
# `deploy/setup.sh tests` installs the linters. `make gateway` checks the types of the example,
# which needs its generated client.
set -eu
cd "$(dirname "$0")/.."
PATH="${XDG_CACHE_HOME:-$HOME/.cache}/starling/programs/bin:$PATH"
export DENO_NO_UPDATE_CHECK=1
if ! command -v deno >/dev/null || ! command -v ruff >/dev/null ||
    ! command -v shellcheck >/dev/null; then
    echo "SKIPPED the checks of the scripts: run deploy/setup.sh tests"
    exit 0
fi
# The scripts in that list are older than this check. Add none to it.
git ls-files '*.sh' .ci/run | grep -vxFf deploy/unchecked_scripts.txt | xargs shellcheck
cd node/fronts/gateway
libraries=../../../tests/processes/redis/libraries
deno lint src/dashboard/assets/live.js "$libraries"
deno check src/dashboard/assets/live.js
records=../../../tests/processes/gateway/records.py
ruff check --no-cache --line-length 100 examples "$libraries" "$records"
ruff format --no-cache --line-length 100 --check examples "$libraries" "$records"
