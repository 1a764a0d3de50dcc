//! A replica shows exactly the versions that it has seen and that no event it has seen covers.
//!
//! The ledger computes what each event covers from what its *client* had read, not from what the
//! nodes computed. Two rules hold at every commit:
//!
//! 1. A version that a replica shows is in its clock, or will be at the end of the full sync that
//!    brought it. It has the value that its writer wrote, and is not covered by any event in the
//!    clock. So nothing deleted or overwritten reappears.
//! 2. A version that a replica has seen and does not show is covered by some event. So nothing
//!    vanishes.
//!
//! At rest, rule 2 requires an event that is *in the clock*. If a version is missing and the event
//! that covered it is gone, a write is lost, unless that event was a removal or a clear, or its own
//! version is covered by such an event: then no version is missing that should exist. Such events
//! are either named by the row's context (I2), or no node holds them any more. The second case
//! arises when every disk that held the event is replaced before a full sync has transferred its
//! dot, while the rows that it changed may or may not have been transferred. A vnode that has such
//! rows takes a dot of its own for them, so that all owners receive them.
//!
//! A version with an expiry may be missing after that time. The expiry is the same at every
//! replica.
//!
//! Shares and rights of counters are joined by number, and not by dots alone. For their rows this
//! file checks only that versions are in the clock and have the written value;
//! [`counters`](super::counters) and [`stock`](super::stock) check the sums.

use std::collections::BTreeSet;

use super::Observation;
use crate::sim::ledger::{Ledger, LedgerEntry};
use crdt::kinds::Leaf;
use crdt::{Clock, Dot, Row};
use protocol::keys::RowKey;
use protocol::storage::{Source, SourceError, Table, decode_row};
use protocol::vnode::Vnode;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match observation {
        Observation::Committed(committed) => {
            for key in committed.rows.iter().filter(|key| !ledger.is_dropped(key)) {
                let found = check_row(key, committed.vnode, committed.source, ledger, |_, _| true);
                found.map_err(|what| format!("node {}: {what}", committed.node))?;
            }
            Ok(())
        }
        Observation::Converged(nodes) => {
            let rows: BTreeSet<&RowKey> = ledger.entries().iter().map(|e| &e.event.row).collect();
            for resting in *nodes {
                for key in &rows {
                    let subject = ledger.subject_of(&key.prefix());
                    let vnode = subject.and_then(|subject| resting.manager.vnode(subject.vnode));
                    let Some(vnode) = vnode else { continue };
                    let is_known = |dot, row: &Row| is_known(dot, row, vnode.clock(), ledger);
                    check_row(key, vnode, resting.source, ledger, is_known)
                        .map_err(|what| format!("at rest, node {}: {what}", resting.node))?;
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Checks one row. `explains` says whether a covering event may have removed a version.
fn check_row(
    key: &RowKey,
    vnode: &Vnode,
    source: &dyn Source,
    ledger: &Ledger,
    explains: impl Fn(Dot, &Row) -> bool,
) -> Result<(), String> {
    let Some(mut row) = row_of(key, source)? else {
        return Ok(());
    };
    vnode.clears().hide(key, &mut row);
    let clock = vnode.clock();
    for (&dot, version) in row.versions() {
        let entry = ledger
            .entry(dot)
            .ok_or_else(|| format!("{key} shows {dot}, which no client wrote"))?;
        if !clock.contains(dot) && !vnode.sync_will_bring(dot) {
            return Err(format!("{key} shows {dot}, which is not in the clock"));
        }
        if entry
            .body
            .as_ref()
            .is_some_and(|body| *body != version.body)
        {
            return Err(format!(
                "{key} shows {dot} with another value than was written"
            ));
        }
        if entry.operation.is_some() && version.expires_ms != entry.expires_ms {
            return Err(format!(
                "{key} shows {dot} with another expiry than was written"
            ));
        }
        let is_share = matches!(key.leaf(), Leaf::Share | Leaf::Rights);
        if let Some(by) = entry
            .covered_by
            .iter()
            .find(|&&by| !is_share && clock.contains(by))
        {
            return Err(format!("{key} shows {dot}, which {by} covers"));
        }
    }
    // A clear is dropped once every row that it removed is gone.
    if matches!(key.leaf(), Leaf::Share | Leaf::Rights | Leaf::Cleared) {
        return Ok(());
    }
    let is_missing = |entry: &&LedgerEntry| {
        let dot = entry.event.dot;
        let is_expired = ledger.may_have_expired(entry);
        let is_hidden = clock.contains(dot) && !row.versions().contains_key(&dot) && !is_expired;
        entry.event.row == *key && entry.body.is_some() && is_hidden
    };
    let prefix = key.prefix();
    let missing = ledger.entries_of(&prefix).filter(is_missing);
    let mut unexplained =
        missing.filter(|entry| !entry.covered_by.iter().any(|&by| explains(by, &row)));
    match unexplained.next() {
        None => Ok(()),
        Some(LedgerEntry {
            event, covered_by, ..
        }) => Err(format!(
            "{key} has seen {} and does not show it, but {}",
            event.dot,
            if covered_by.is_empty() {
                "nothing covers it"
            } else {
                "has seen no event that covers it"
            },
        )),
    }
}

/// Returns whether the vnode has seen an event, or only its removals are left and they hide no
/// version that should exist.
fn is_known(dot: Dot, row: &Row, clock: &Clock, ledger: &Ledger) -> bool {
    if clock.contains(dot) {
        return true;
    }
    let is_left = row.context().contains(dot) || ledger.holders(dot) == 0;
    let entry = ledger.entry(dot).filter(|_| is_left);
    entry.is_some_and(|entry| {
        let mut covering = entry.covered_by.iter();
        let is_removal = entry.body.is_none() || entry.event.row.leaf() == Leaf::Cleared;
        is_removal || covering.any(|&by| is_known(by, row, clock, ledger))
    })
}

/// Returns the stored row of a key, or `None` if an injected fault damaged it or made it
/// unreadable.
pub(super) fn row_of(key: &RowKey, source: &dyn Source) -> Result<Option<Row>, String> {
    let Ok(stored) = source.get(Table::Data, key.as_bytes()) else {
        return Ok(None);
    };
    let Some(stored) = stored else {
        return Ok(Some(Row::default()));
    };
    match decode_row(key.as_bytes(), &stored) {
        Ok(row) => Ok(Some(row)),
        Err(SourceError::Corrupt { .. }) => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}
