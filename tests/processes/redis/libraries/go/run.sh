#!/usr/bin/env bash
# `run.sh install` lints and builds the checks of the Go libraries, and installs redis_exporter.
# `run.sh URL1 URL2` runs them at two fronts.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

cache=${XDG_CACHE_HOME:-$HOME/.cache}/starling/redis-libraries/go
PATH=$cache/bin:$cache/toolchain/bin:$PATH

if [ "$*" = install ]; then
    export GOPATH=$cache/path GOMODCACHE=$cache/path/pkg/mod GOCACHE=$cache/build GOBIN=$cache/bin
    export GOFLAGS="-modcacherw -buildvcs=false" CGO_ENABLED=0
    # This also fails if Go is older than go.mod asks for.
    if ! go list -m >/dev/null 2>&1; then
        micromamba create --yes --quiet --prefix "$cache/toolchain" --override-channels \
            --channel conda-forge go-nocgo
        hash -r
    fi
    diff -u main.go <(gofmt main.go)
    go vet .
    go build -o "$cache/bin/checks" .
    go install github.com/oliver006/redis_exporter@v1.99.0
elif [ $# = 2 ]; then
    exec "$cache/bin/checks" "$@"
else
    echo "Usage: run.sh install | run.sh URL1 URL2" >&2
    exit 2
fi
