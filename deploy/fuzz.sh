#!/usr/bin/env bash
# Runs the fuzz targets one after the other, and prints the executions and findings of each.
#
#   deploy/fuzz.sh MINUTES [TARGET...]
#
# A run continues after a finding. Corpus, log and failing inputs are in target/fuzz/TARGET. The
# next run continues with the corpus, and forgets the failing inputs that pass by then.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

cargo_fuzz=0.13.2
tools=${XDG_CACHE_HOME:-$HOME/.cache}/starling/cargo-fuzz-$cargo_fuzz
work=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/fuzz")
binaries=$work/$(rustc --print host-tuple)/release
# An input that exceeds one of these is a finding.
limits=(-timeout=10 -rss_limit_mb=2048 -malloc_limit_mb=256)
# The main function of a Rust program does that, and a target has the one of libFuzzer.
trap '' PIPE

main() {
    local minutes=${1:?Usage: deploy/fuzz.sh MINUTES [TARGET...]} target summary status=0
    shift
    [ -x "$tools/bin/cargo-fuzz" ] ||
        cargo install cargo-fuzz --version "$cargo_fuzz" --locked --debug --root "$tools"
    cp Cargo.lock tests/fuzz
    [ $# -gt 0 ] || set -- $("$tools/bin/cargo-fuzz" list --fuzz-dir tests/fuzz)
    # Without unsafe code a sanitizer has little to find, and it would need a nightly compiler.
    for target; do
        "$tools/bin/cargo-fuzz" build --fuzz-dir tests/fuzz --target-dir "$work" \
            --sanitizer none --debug-assertions --codegen-units 16 "$target"
    done
    summary=$(row target executions edges findings)
    for target; do
        echo "fuzz: $target for $minutes min; the log is $work/$target/log"
        run "$target" "$minutes"
        findings "$target" >"$work/$target/findings"
        summary+=$'\n'$(report "$target")
        [ ! -s "$work/$target/findings" ] || status=1
    done
    printf '\n%s\n' "$summary"
    return "$status"
}

run() {
    local folder=$work/$1
    mkdir -p "$folder/corpus" "$folder/failing" "$folder/temporary"
    # libFuzzer ends a process without its destructors.
    local -x TMPDIR=$folder/temporary
    # The seeds alone first: the long run would skip one that fails.
    STARLING_CORPUS=$folder/corpus "$binaries/$1" -runs=0 "${limits[@]}" \
        -artifact_prefix="$folder/failing/" "$folder/corpus" >"$folder/log" 2>&1 || true
    "$binaries/$1" -fork=1 -ignore_crashes=1 -ignore_timeouts=1 -ignore_ooms=1 \
        -max_total_time=$(($2 * 60)) -max_len=4096 "${limits[@]}" \
        -artifact_prefix="$folder/failing/" "$folder/corpus" >>"$folder/log" 2>&1 || true
    rm -r "$TMPDIR"
}

# Prints each place of a failure once, with the shortest input that fails there.
findings() {
    local input output
    ls -Sr "$work/$1/failing" | while read -r input; do
        input=$work/$1/failing/$input
        if output=$("$binaries/$1" "${limits[@]}" "$input" 2>&1); then
            rm "$input"
        else
            output=$(grep -aoEm 1 'panicked at [^ ]*|libFuzzer: [a-z-]*' <<<"$output" || echo crash)
            printf '%s\t%s\n' "$output" "$binaries/$1 $input"
        fi
    done | sort --stable --unique --field-separator=$'\t' --key=1,1
}

report() {
    local figures
    figures=$(sed -En 's/^#([0-9]+): cov: ([0-9]+) .*/\1 \2/p' "$work/$1/log" | tail -n 1)
    [ -n "$figures" ] || { echo "fuzz: $1 did not run; see $work/$1/log" >&2 && exit 1; }
    row "$1" $figures "$(wc -l <"$work/$1/findings")"
    sed 's/^/    /; s/\t/\n        /' "$work/$1/findings"
}

row() { printf '%-16s %12s %8s %9s\n' "$@"; }

main "$@"
