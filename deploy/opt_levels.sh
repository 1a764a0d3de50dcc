#!/bin/sh
# Stands between cargo and rustc when `make` builds tests, and chooses how much to optimise.
#
# A crate is compiled twice: as the library that the simulator and the nodes run, and with its unit
# tests. Only the first needs speed, but a profile of cargo has one setting for both.
#
# Line tables take time to compile and to link. A panic names its line without them, and cargo
# without make still builds them.
set -- "$@" -C debuginfo=0
case "${CARGO_CRATE_NAME:-}: $* " in
    # Its unit tests compute the layouts of large clusters.
    ring:*) exec "$@" ;;
    *"/src/lib.rs "*" --test "*) exec "$@" -C opt-level=0 ;;
    starling_common:* | starling_protocol:* | starling_store:* | simulator:*) exec "$@" -C opt-level=2 ;;
    *) exec "$@" ;;
esac
