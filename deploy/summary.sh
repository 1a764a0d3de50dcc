#!/bin/sh
# Prints the results that deploy/step.sh has collected, and fails if a step has failed.
#
#   deploy/summary.sh FILE
#
# If CI is set, a skipped test fails too, unless its reason has the mark [kernel]: no installation
# can provide a missing feature of the kernel.
set -eu
summary=${1:?Usage: deploy/summary.sh FILE}

processor=$(LC_ALL=C lscpu | sed -n 's/^Model name: *//p' | head -n 1)
printf '\n== summary, on %s cores of %s\n' "$(nproc)" "$processor"
cat "$summary"

count() { grep -c "$1" "$summary" || true; }
failed=$(count FAILED)
skipped=$(count '^    skipped: ')
excused=$(count '^    skipped: .*\[kernel\]')

printf '\n== failed steps: %s; skipped tests: %s, of which a missing kernel feature excuses %s\n' \
    "$failed" "$skipped" "$excused"
if [ "$failed" != 0 ]; then
    exit 1
elif [ "$skipped" = 0 ]; then
    echo "== all passed"
elif [ -n "${CI:-}" ] && [ "$skipped" != "$excused" ]; then
    echo "== a skipped test fails CI; install the programs that the summary names"
    exit 1
fi
