#!/usr/bin/env bash
# Packages every crate as `cargo publish` does, and compiles only these packages. So a file that is
# missing from a package is noticed before the package is published.
#
# The packages are unpacked into a workspace like this one, where cargo can reuse the dependencies
# that are already compiled. For the same features, the workspace needs the manifests of the tests,
# too.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

target=$(cargo metadata --no-deps --locked --offline --format-version 1 |
    sed 's/.*"target_directory":"\([^"]*\)".*/\1/')
published=()
private=()
for folder in $(sed -n '/^members = \[/,/^]/s/^ *"\(.*\)",$/\1/p' Cargo.toml); do
    if grep -q '^publish = false' "$folder/Cargo.toml"; then
        private+=("$folder")
    else
        published+=("$folder")
    fi
done

name_of() { sed -n '/^name = /{s/.*"\(.*\)"/\1/p;q}' "$1/Cargo.toml"; }

selection=()
for folder in "${published[@]}"; do selection+=(--package "$(name_of "$folder")"); done
rm -rf "$target/package"
cargo package "${selection[@]}" --no-verify --allow-dirty --locked --offline

workspace=$target/package/workspace
mkdir -p "$workspace"
cp Cargo.toml Cargo.lock "$workspace"
printf '\n[patch.crates-io]\n' >>"$workspace/Cargo.toml"
for folder in "${published[@]}"; do
    name=$(name_of "$folder")
    mkdir -p "$workspace/$folder"
    tar --extract --gzip --strip-components=1 --directory "$workspace/$folder" \
        --file "$target/package/$name"-[0-9]*.crate
    echo "$name = { path = \"$folder\" }" >>"$workspace/Cargo.toml"
done
for folder in "${private[@]}"; do
    mkdir -p "$workspace/$folder/src"
    cp "$folder/Cargo.toml" "$workspace/$folder"
    echo '//! Nothing but dependencies.' >"$workspace/$folder/src/lib.rs"
    if [ -e "$folder/src/main.rs" ]; then
        printf '//! Nothing but dependencies.\nfn main() {}\n' >"$workspace/$folder/src/main.rs"
    fi
done

# Runs in this directory, so that .cargo/config.toml and rust-toolchain.toml apply.
CARGO_TARGET_DIR=$target cargo check --manifest-path "$workspace/Cargo.toml" \
    --workspace --lib --bins --examples --locked --offline
