//! Garbage collection of counters: a share whose total was reset is removed, so that a deleted
//! counter leaves nothing.
//!
//! A reset leaves the row of each actor that counted, which says how much of its total is gone.
//! *The actor removes its own row*, by an event like any removal of what was seen, when all that it
//! added is reset and every owner holds that durably. It looks at the row when it trims an event of
//! the row.
//!
//! Why nothing is lost or counted twice:
//!
//! - *No increment is missed.* The actor alone makes the increments of its row, in order, and has
//!   all of them in its own store. So at the removal every one of them is reset, wherever it is.
//!   The row of an actor that has ended has to wait for all nodes (`vnode/folds`): a stand-in may
//!   still have an increment that nobody has seen, and its running total would bring the past back.
//! - *What is left elsewhere shows nothing.* Events of others in the row are resets and cancelled
//!   increments. A reset shows 0 by itself, and a cancelled increment holds no total. They may come
//!   from an owner that has not seen the reset yet, or from a disk that was put back.
//! - *A new share is not mixed up with the old one.* The actor's next increment says that all
//!   before it is reset, up to the counter just below its own ([`crdt::kinds::counter`]). The
//!   removal itself has a dot of the actor, so that counter is above every counter of the old
//!   share, and no old half of a share wins a join with a new one, in whatever order they arrive.
//! - *Retries stay known.* Records list dots, not rows. A duplicate increment that the clock has
//!   and the row has not was reset, and there is nothing to cancel.
//!
//! The removal is trimmed like any event, and leaves no row, no log entry and no record.

use crate::base::event::{Effect, Event};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::partition::owners::Clocks;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Dot, Row};

/// What is to be done about the row of an event that is trimmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Collection {
    /// Nothing: the row is no share of this vnode, or something in it still counts.
    Keep,
    /// To wait until every owner holds durably what the row shows.
    Wait,
    /// To remove it. This is the row as it is now.
    Remove(Row),
}

/// Decides whether an event has left nothing in the vnode's own share that counts.
pub(crate) fn collect(
    event: &Event,
    clocks: Clocks<'_>,
    stage: &Stage<'_>,
) -> Result<Collection, SourceError> {
    if event.row.actor() != Some(clocks.actor) {
        return Ok(Collection::Keep);
    }
    Ok(match reset_share(event, stage)? {
        None => Collection::Keep,
        Some(row) if clocks.owners.hold_durably(&row) => Collection::Remove(row),
        Some(_) => Collection::Wait,
    })
}

/// Returns the row of an event if it is a share whose total is reset, and that still shows it.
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

/// Returns the delta that removes a share. `removal` is its own dot: it belongs to the removed too,
/// since an event of a share is otherwise expected to show in the row.
pub(crate) fn removal_of(row: &Row, removal: Dot) -> Row {
    let mut removed = versions_of(row);
    removed.insert(removal);
    Row::delete(removed)
}

/// Shares that one pass of trimming removes. The next pass continues.
pub(crate) const PER_PASS: usize = 512;
