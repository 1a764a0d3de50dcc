#!/usr/bin/env bash
# `run.sh install` installs the newest Python libraries. `run.sh URL1 URL2` checks them at two
# fronts. deploy/lint_script.sh lints this folder.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

starling=${XDG_CACHE_HOME:-$HOME/.cache}/starling
cache=$starling/redis-libraries/python
PATH=$PATH:$starling/programs/bin:$cache/valkey/bin:$cache/toolchain/bin
export PYTHONDONTWRITEBYTECODE=1

# Installs the package $2 from conda-forge into the folder $1 of the cache.
install_program() {
    micromamba create --yes --quiet --prefix "$cache/$1" --override-channels \
        --channel conda-forge "$2"
}

if [ "$*" = install ]; then
    command -v valkey-cli >/dev/null || install_program valkey valkey-server
    if [ ! -x "$cache/venv/bin/pip" ] && ! python3 -m venv --clear "$cache/venv"; then
        install_program toolchain python
        "$cache/toolchain/bin/python3" -m venv --clear "$cache/venv"
    fi
    "$cache/venv/bin/pip" install --quiet --disable-pip-version-check --upgrade -r requirements.txt
elif [ $# = 2 ]; then
    exec "$cache/venv/bin/python" checks.py "$@"
else
    echo "Usage: run.sh install | run.sh URL1 URL2" >&2
    exit 2
fi
