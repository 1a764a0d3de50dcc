//! Garbage collection of counters: a share whose total was reset is removed, so that a deleted
//! counter leaves nothing.
//!
//! A reset leaves a row for each actor, which says how much of that actor's total is gone. *The
//! actor removes its own row*, by an ordinary removal, once its whole total is reset and every
//! owner holds the reset durably. The check runs when an event of the row is trimmed from the log.
//!
//! Why nothing is lost or counted twice:
//!
//! - *No increment is missed.* Only the actor increments its row, in order, and its own store has
//!   every increment. So at the removal all increments are reset, wherever they are. The row of an
//!   ended actor must wait for all nodes (`vnode/folds`): a stand-in may still hold an unseen
//!   increment, whose running total would bring the old value back.
//! - *Leftovers elsewhere have no value.* Other actors write only resets and cancellations into the
//!   row. A reset alone reads as 0, and a cancellation holds no total. Either may still come from
//!   an owner that has not seen the reset, or from a restored disk.
//! - *Old and new shares do not mix.* The actor's next increment marks everything below its own dot
//!   as reset ([`crdt::kinds::counter`]). The removal used a dot of the actor too, so that mark is
//!   above every dot of the old share. No part of the old share can win a join with the new share,
//!   in any order of arrival.
//! - *Retries are still recognised.* Records list dots, not rows. A duplicate increment that is in
//!   the clock but not in the row was reset, and needs no cancellation.
//!
//! The removal is trimmed like any event, and leaves no row, no log entry and no record.

use crate::base::event::{Effect, Event};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::vnode::owners::Clocks;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Dot, Row};

/// The decision about a row whose event is being trimmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Collection {
    /// The row is not this actor's share, or has not been fully reset.
    Keep,
    /// The share is reset, but some owner may not hold its versions durably yet.
    Wait,
    /// The share can be removed. Holds the current row.
    Remove(Row),
}

/// Decides whether the row of `event`, whose actor is this vnode's own, is a fully reset share that
/// may be removed.
pub(crate) fn collect(
    event: &Event,
    clocks: Clocks<'_>,
    stage: &Stage<'_>,
) -> Result<Collection, SourceError> {
    Ok(match reset_share(event, stage)? {
        None => Collection::Keep,
        Some(row) if clocks.owners.hold_durably(&row) => Collection::Remove(row),
        Some(_) => Collection::Wait,
    })
}

/// Returns the row of `event` if that is a fully reset share which has not been removed yet.
pub(crate) fn reset_share(event: &Event, stage: &Stage<'_>) -> Result<Option<Row>, SourceError> {
    let effect = event.operation.map(|operation| operation.effect);
    if event.row.leaf() != Leaf::Share || matches!(effect, Some(Effect::Increment(_))) {
        return Ok(None);
    }
    let row = stage.row(&event.row)?;
    let share = Share::of(&row);
    let share = share.map_err(|error| SourceError::senseless(event.row.as_bytes(), error))?;
    Ok(Some(row).filter(|row| share.is_reset() && !row.versions().is_empty()))
}

/// Returns the delta that removes a share. The delta also covers its own dot, `removal`, since an
/// event of a share is otherwise expected to show in the row.
pub(crate) fn removal_of(row: &Row, removal: Dot) -> Row {
    let mut removed = versions_of(row);
    removed.insert(removal);
    Row::delete(removed)
}

/// The most shares that a trimming pass removes. The next pass continues.
pub(crate) const PER_PASS: usize = 512;
