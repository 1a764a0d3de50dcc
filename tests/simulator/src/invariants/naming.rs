//! A dot names one row and one operation, for ever.
//!
//! If a dot were used twice, the second write would be mistaken for a duplicate of the first: it
//! would be acknowledged and dropped. That can happen only if a vnode continues under the actor of
//! an earlier incarnation.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Committed(committed) = observation else {
        return Ok(());
    };
    for event in committed.events {
        let Some(entry) = ledger.entry(event.dot) else {
            return Err(format!(
                "node {} holds {event:?}, which no vnode created",
                committed.node
            ));
        };
        if entry.event != *event {
            let made = &entry.event;
            return Err(format!(
                "node {} holds {event:?}, but it was created as {made:?}",
                committed.node
            ));
        }
    }
    Ok(())
}
