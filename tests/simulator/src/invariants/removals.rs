//! An acknowledged removal takes effect: a read whose quorum overlaps its own shows nothing that
//! the client meant to remove.
//!
//! The client means the versions that its context covers. Without a context, it means every write
//! that was acknowledged before the removal began, if their quorums overlap too. This is judged by
//! what clients sent and heard, not by the events that the removal made: it may have made none. The
//! invariant is checked until a node loses something after those writes.

use super::quorum_reads::must_see;
use super::{AnsweredRead, Observation};
use crate::sim::ledger::{Acked, KeyChange, Ledger};
use crdt::Dot;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::keys::RowKey;
use protocol::vnode::{Action, FieldEdit};

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Read(read) = observation else {
        return Ok(());
    };
    let removals = ledger.acked(read.subject).iter();
    for removal in removals.filter(|removal| is_intact(removal, ledger)) {
        let operation = &ledger.operations[removal.operation];
        let mut changes = operation.changes.iter();
        let change = changes.find(|change| change.subject == read.subject);
        if let Some(change) = change
            && operation.min_owners.is_none()
            && must_see(read.quorum, removal, ledger)
            && let Some((row, dot)) = survivor(read, removal, change, ledger)
        {
            return Err(format!(
                "{row} shows {dot} after the removal {}",
                operation.id
            ));
        }
    }
    Ok(())
}

/// Returns whether no node has lost anything since a write began.
fn is_intact(write: &Acked, ledger: &Ledger) -> bool {
    write.revoked.unwrap_or(0) == ledger.revoked() && !ledger.has_unknown_loss
}

/// Returns a version that a read shows although this change should have removed it.
fn survivor<'a>(
    read: &AnsweredRead<'a>,
    removal: &Acked,
    change: &KeyChange,
    ledger: &Ledger,
) -> Option<(&'a RowKey, Dot)> {
    let began = ledger.operations[removal.operation].invoked;
    let was_acknowledged = |dot: Dot| {
        ledger.acked(change.subject).iter().any(|write| {
            let regions = write.region.zip(removal.region);
            let overlaps = write.w + removal.w > ledger.subjects[change.subject].vnode.n.into()
                && regions.is_none_or(|(written, removed)| written == removed);
            overlaps && is_intact(write, ledger) && write.at < began && write.dots.contains(&dot)
        })
    };
    // A token with an empty context says that the client has seen nothing, and removes nothing.
    let is_meant = |dot: Dot| match change.context.is_empty() && change.token.is_empty() {
        true => was_acknowledged(dot),
        false => change.context.contains(dot),
    };
    // The manual lets a node whose clock is minutes behind show a version that has expired.
    let may_be_swept = !ledger.plan.has_agreed_time();
    let rows = read.done.rows.iter();
    let removed = rows.filter(|(key, _)| change.edits.iter().any(|edit| removes(edit, key)));
    removed
        .flat_map(|(key, row)| row.versions().iter().map(move |version| (key, version)))
        .filter(|(_, (_, version))| !(may_be_swept && version.expires_ms.is_some()))
        .map(|(key, (&dot, _))| (key, dot))
        .find(|&(_, dot)| is_meant(dot))
}

/// Returns whether an edit removes the versions of a row. A counter is reset by a new version.
fn removes(edit: &FieldEdit, row: &RowKey) -> bool {
    let is_of = |leaf: Leaf| row.path() == edit.path && row.leaf() == leaf;
    match &edit.action {
        _ if row.leaf() == Leaf::Share => false,
        Action::Clear(None) => row.path().names().starts_with(edit.path.names()),
        Action::Clear(Some(leaf)) => is_of(*leaf),
        Action::Update(leaf, updates) => updates.iter().any(|(part, update)| {
            let is_removal = matches!(update, Update::Remove | Update::Switch(false));
            is_removal && !leaf.rules().vetoes && is_of(*leaf) && row.part() == part
        }),
        Action::Put(_) | Action::PutDefault(_) | Action::Increment(_) | Action::Bounded(_) => false,
    }
}
