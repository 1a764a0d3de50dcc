//! A context covers only what its reader was shown, or what had been overwritten or had expired
//! before the read.
//!
//! "Overwritten" includes versions covered by an event in another row of the same key. A client
//! that removes one element with a context that also covers another element has seen both, and its
//! removal passes that knowledge on to later readers.
//!
//! If a context covers more than that, the reader's next write removes versions that nobody has
//! read. This happens if a clock is newer than the row it is returned with, or if a single dot is
//! stored as a version-vector entry, which also claims all earlier dots.

use std::collections::BTreeSet;

use super::Observation;
use crate::sim::ledger::Ledger;
use crdt::Dot;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Read(answered) = observation else {
        return Ok(());
    };
    let rows = answered.done.rows.values();
    let shown: BTreeSet<Dot> = rows
        .flat_map(|row| row.versions().keys().copied())
        .collect();
    let context = &answered.done.context;
    let prefix = &ledger.subjects[answered.subject].prefix;
    for entry in ledger.entries_of(prefix).filter(|entry| {
        entry.body.is_some() && !matches!(entry.event.row.leaf(), Leaf::Cleared | Leaf::Rights)
    }) {
        let dot = entry.event.dot;
        let is_claimed = context.contains(dot) && !shown.contains(&dot);
        // Reads of large keys omit reset shares, which add nothing to their counter.
        let share = entry
            .body
            .as_ref()
            .filter(|_| entry.event.row.leaf() == Leaf::Share);
        let is_reset =
            share.is_some_and(|body| Share::decode(body).is_ok_and(|share| share.is_reset()));
        if is_claimed
            && !is_reset
            && !ledger.may_have_expired(entry)
            && !ledger
                .entries_of(prefix)
                .any(|later| later.covers.contains(dot))
        {
            let key = &entry.event.row;
            return Err(format!(
                "a read of {key} returned a context that covers {dot}, which it did not show"
            ));
        }
    }
    Ok(())
}
