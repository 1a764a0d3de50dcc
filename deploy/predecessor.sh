#!/usr/bin/env bash
# Prints the path of the `starling` binary of an earlier release. Builds it from this repository's
# history at the first call, once per user, into ~/.cache/starling.
#
# Usage: deploy/predecessor.sh COMMIT
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

release=${1:?Usage: deploy/predecessor.sh COMMIT}

fail() {
    echo "predecessor: $*" | fold -s -w 96 >&2
    exit 1
}

commit=$(git rev-parse --verify --quiet "$release^{commit}") || fail \
    "This checkout does not have commit $release. Fetch the whole history with" \
    "'git fetch --unshallow' and run this again."
cache="${XDG_CACHE_HOME:-${HOME:?HOME is not set}/.cache}/starling"
binary="$cache/predecessor-${commit:0:12}/starling"
if ! [ -x "$binary" ]; then
    mkdir -p "$cache"
    work=$(mktemp -d "$cache/predecessor.partial.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    git archive "$commit" | tar --extract --directory "$work"
    # Tells cargo where RocksDB and libclang are.
    mkdir -p "$work/.cargo"
    cp .cargo/config.toml "$work/.cargo/"
    echo "predecessor: building $release, once for this user (some 5 min)" >&2
    (cd "$work" && CARGO_TARGET_DIR="$work/target" CARGO_PROFILE_DEV_DEBUG=false cargo build \
        --locked --package starling-node --bin starling >&2) || fail \
        "Release $release did not build; cargo says why above, and nothing was kept."
    mkdir -p "$(dirname "$binary")"
    mv "$work/target/debug/starling" "$binary"
fi
echo "$binary"
