//! A write that returns its state returns the one right after itself: it shows no version of a
//! later write at the same coordinator. A retry may return a later state.

use super::Observation;
use crate::sim::ledger::Ledger;
use crdt::Dot;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Acknowledged(acked, done) = observation else {
        return Ok(());
    };
    let (Some(rows), Some(last), false) = (&done.rows, acked.dots.last(), done.repeated) else {
        return Ok(());
    };
    let is_later = |dot: &&Dot| {
        let operation = ledger.entry(**dot).and_then(|entry| entry.operation);
        let is_others = operation.is_some_and(|id| id != acked.operation);
        is_others && dot.actor == last.actor && dot.counter > last.counter
    };
    let mut shown = rows.values().flat_map(|row| row.versions().keys());
    shown.find(is_later).map_or(Ok(()), |later| {
        Err(format!(
            "the write {last} returns {later}, which came after it"
        ))
    })
}
