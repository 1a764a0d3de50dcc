#!/usr/bin/env bash
# Builds test binaries with one call of cargo, and runs them without it. Cargo would run one
# after the other, stop at the first failure, and wait for the lock of any other cargo.
#
#   deploy/test_binaries.sh TIER build ARGUMENT...   passes the arguments to `cargo test`
#   deploy/test_binaries.sh TIER add ARGUMENT...     the same, and keeps the binaries of `build`
#   deploy/test_binaries.sh TIER only NAME...        runs these, each as a step
#   deploy/test_binaries.sh TIER except NAME...      runs all others
#
# STARLING_STEPS says how many steps run at a time; by default one.
# TIER names the list of binaries that `build` writes: quick or long.
# The unit tests of a crate have the name of its library.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/debug")
# A line for each binary: its name, its path, and the directory of its package.
list=$target/test-binaries-${1:-}
shift || true

add() {
    local messages
    messages=$(cargo test "$@" --no-run --message-format=json-render-diagnostics)
    local artifact='"manifest_path":"(.*)/Cargo.toml".*"name":"([^"]*)","src_path".*'
    artifact+='"test":true\},"features".*"executable":"([^"]*)"'
    sed -En "s|.*$artifact.*|\2\t\3\t\1|p" <<<"$messages" | sort >>"$list"
}

run() {
    local name
    for name in "${@:2}"; do
        grep -q "^$name"$'\t' "$list" || fail "there is no test binary named $name"
    done
    # Otherwise the tests of real processes would call cargo.
    export STARLING_BINARY=${STARLING_BINARY:-$target/starling}
    export STARLING_EXAMPLES=$target/examples
    # A step often ends with one slow test, which mostly waits. The next step runs meanwhile.
    print_steps "$@" | xargs -0 -r -n 2 -P "${STARLING_STEPS:-1}" deploy/step.sh
}

# Prints the name and the command of each step.
print_steps() {
    local mode=$1 name binary directory is_named
    shift
    while IFS=$'\t' read -r name binary directory; do
        if [[ " $* " = *" $name "* ]]; then is_named=only; else is_named=except; fi
        [ "$is_named" = "$mode" ] || continue
        if [ "$name" = processes ] || [ "$name" = features ]; then
            print_modules "$binary" "$directory"
        else
            print_step "$name" "$binary" "$directory"
        fi
    done <"$list"
}

# A step for each module shows where the time goes.
print_modules() {
    local binary=$1 directory=$2 tests module
    tests=$("$binary" --list --format terse </dev/null | sed 's/: test$//')
    [ -n "$tests" ] || fail "$binary lists no tests"
    for module in $(cut -d : -f 1 <<<"$tests" | uniq); do
        print_step "$module" "$binary" "$directory" --exact $(grep "^$module::" <<<"$tests")
    done
}

print_step() {
    local name=$1 binary=$2 directory=$3
    shift 3
    printf 'tests: %s\0cd %q && exec %q %s\0' "$name" "$directory" "$binary" "$*"
}

fail() {
    echo "test binaries: $*" >&2
    exit 1
}

case "${1:-}" in
    build) rm -f "$list" && add "${@:2}" ;;
    add) add "${@:2}" ;;
    only | except) run "$@" ;;
    *) fail "Usage: deploy/test_binaries.sh TIER build|add|only|except ARGUMENT..." ;;
esac
