#!/usr/bin/env bash
# Runs one step of the Makefile, and prints its name and its seconds.
#
#   deploy/step.sh NAME COMMAND
#
# If STARLING_SUMMARY names a file, the result and the failed and skipped tests are added to it. With
# STARLING_SIDE_BY_SIDE the output appears when the step has ended, so that steps do not mix.
set -uo pipefail
name=$1
command=$2
summary=${STARLING_SUMMARY:-}
side_by_side=${STARLING_SIDE_BY_SIDE:-}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
TIMEFORMAT='%0R %0U %0S'

run() {
    # Some tests run `make`, whose steps are no part of this summary.
    # Cargo would look for the job server of make on a closed descriptor.
    { time env -u STARLING_SUMMARY -u STARLING_SIDE_BY_SIDE -u MAKEFLAGS -u MFLAGS \
        sh -c "$command" 2>&3 3>&-; } \
        3>&2 2>"$work/time"
}

if [ -n "$side_by_side" ]; then
    run >"$work/log" 2>&1
    status=$?
    exec 9>>"${summary:-/dev/null}"
    flock 9
    printf '\n== %s\n' "$name"
    cat "$work/log"
else
    printf '\n== %s\n' "$name"
    if [ -n "$summary" ]; then run 2>&1 | tee "$work/log"; else run; fi
    status=$?
fi

read -r seconds user system < <(tail -n 1 "$work/time")
if [ "$status" = 0 ]; then result=ok; else result=FAILED; fi
printf '== %s: %s, %s s\n' "$name" "$result" "$seconds"
if [ -n "$summary" ]; then
    {
        printf '%-32s %-6s %4s s %4s s of CPU\n' "$name" "$result" "$seconds" $((user + system))
        sed -n 's/^---- \(.*\) stdout ----$/    failed: \1/p' "$work/log" | sort -u
        # A test prints its error after the logs of its nodes, where it is hard to find.
        [ "$status" = 0 ] || grep -a '^Error: ' "$work/log" | cut -c 1-500 | sed 's/^/    /'
        sed -n 's/.*SKIPPED /    skipped: /p' "$work/log"
    } >>"$summary"
fi
exit "$status"
