#!/usr/bin/env bash
# Tests two gateways behind nginx, with a browser and with a generated Python client. The pictures
# of the dashboard are left in target/tmp/screenshots.
#
#   deploy/check_gateway.sh CARGO_OPTIONS...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cache=${XDG_CACHE_HOME:-$HOME/.cache}/starling
PATH=$cache/python-client/bin:$cache/nginx/bin:$PATH:/usr/sbin
if ! command -v nginx >/dev/null; then
    # Debian's package would start a server on port 80.
    micromamba create --yes --quiet --prefix "$cache/nginx" --override-channels \
        --channel conda-forge nginx
fi
if [ ! -x "$cache/python-client/bin/mypy" ]; then
    python3 -m venv "$cache/python-client"
    "$cache/python-client/bin/pip" install --quiet openapi-python-client mypy
fi

cargo test "$@" --test processes gateway::proxy -- --ignored
