#!/usr/bin/env bash
# Runs a release check that needs a cargo plug-in, and installs the plug-in if it is missing.
#
#   cargo_checks.sh deny             licences, sources, duplicates and advisories of dependencies
#   cargo_checks.sh semver COMMIT    the libraries beside the client are compatible with a release
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

need() {
    local prefix=${XDG_CACHE_HOME:-$HOME/.cache}/starling/$1-$2
    PATH=$prefix/bin:$PATH
    [ -x "$prefix/bin/$1" ] ||
        micromamba create --yes --quiet --prefix "$prefix" --override-channels \
            --channel conda-forge "$1=$2" >/dev/null 2>&1 ||
        CARGO_PROFILE_DEV_DEBUG=false cargo install "$1@$2" --locked --debug --root "$prefix"
}

case ${1:-} in
    deny)
        need cargo-deny 0.19.0
        deny=(cargo deny --workspace --locked)
        "${deny[@]}" check --config deploy/deny.toml --hide-inclusion-graph licenses sources bans
        if timeout 60 "${deny[@]}" fetch --config deploy/deny.toml db 2>/dev/null; then
            "${deny[@]}" check --config deploy/deny.toml --disable-fetch advisories
        else
            echo "NOT CHECKED: security advisories, because their database cannot be fetched."
        fi
        ;;
    semver)
        need cargo-semver-checks 0.51.0
        # Below 1.0, a new minor version would allow any change. Starling promises more.
        cargo semver-checks --baseline-rev "$2" --release-type minor --default-features \
            --package starling-crdt --package starling-ring --package starling-testing
        ;;
    *)
        echo "usage: $0 deny | semver COMMIT" >&2
        exit 2
        ;;
esac
