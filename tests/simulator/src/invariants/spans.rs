//! An atomic batch arrives as a whole: a vnode that has one event of a span has all of them.
//!
//! Vnodes on a new disk are exempt until they have caught up. The other owners have trimmed parts
//! of old spans from their dotlogs, and a full sync transfers those. The same holds after a
//! log was cut.

use super::Observation;
use crate::sim::ledger::Ledger;
use crdt::Dot;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Committed(committed) = observation else {
        return Ok(());
    };
    let clock = committed.vnode.clock();
    if ledger.has_cuts || !ledger.new_disks.is_empty() {
        return Ok(());
    }
    for event in committed.events {
        let mut span = (event.first..=event.last).map(|n| Dot::new(event.dot.actor, n));
        if let Some(missing) = span.find(|&mate| !clock.contains(mate)) {
            let node = committed.node;
            let dot = event.dot;
            return Err(format!(
                "node {node} has {dot}, but not {missing} of the same batch"
            ));
        }
    }
    Ok(())
}
