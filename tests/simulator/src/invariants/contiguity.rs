//! An actor's own events have no gaps in the clock of its vnode. So the vnode can describe all of
//! them by one number, the base.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
    let Observation::Committed(committed) = observation else {
        return Ok(());
    };
    let clock = committed.vnode.clock();
    let actor = committed.vnode.actor();
    let base = clock.base(actor);
    let last = clock.dots().last(actor);
    if base == last {
        return Ok(());
    }
    Err(format!(
        "node {} made events up to {last}, but its own event {} is missing",
        committed.node,
        base + 1
    ))
}
