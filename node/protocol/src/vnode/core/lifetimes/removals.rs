//! Remembers the open lifetimes that the sweep has just removed, because their keys were deleted.
//!
//! The first attempt of a write may have joined such a lifetime at an owner that then fell silent.
//! If the retry only opened a new lifetime, later changes of the time to live would miss the end
//! that the first attempt wrote. So the retry writes the row of the removed lifetime too, just like
//! a write that is concurrent with the removal.

use std::collections::VecDeque;

use crate::base::event::Event;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::storage::versions_of;
use crate::vnode::owners::Owners;
use crdt::kinds::extremum;
use crdt::window::WindowId as LifetimeId;
use crdt::{Context, Dot, Row};

/// The latest removals in a vnode, newest first.
#[derive(Debug, Default)]
pub(in crate::vnode::core) struct RecentRemovals(VecDeque<Removal>);

#[derive(Debug)]
struct Removal {
    row: RowKey,
    dot: Dot,
    at_ms: u64,
    versions: Context,
}

impl RecentRemovals {
    /// Notes an event if it is the sweep's, and its row held an open lifetime `before`.
    pub(in crate::vnode::core) fn handle_event(&mut self, event: &Event, before: &Row) {
        let at_ms = event.hlc.milliseconds();
        if event.operation.is_none()
            && event.row.lifetime().is_some()
            && extremum::end(before).is_some_and(|end| !end.has_passed(at_ms))
        {
            self.0.truncate(MAX_REMOVALS - 1);
            self.0.push_front(Removal {
                row: event.row.clone(),
                dot: event.dot,
                at_ms,
                versions: versions_of(before),
            });
        }
    }

    /// Returns the lifetime of `key` that an attempt at `began_ms` may still have joined, with the
    /// removed versions of its row.
    pub(in crate::vnode::core) fn joinable_at(
        &self,
        key: &KeyPrefix,
        began_ms: u64,
        owners: &Owners,
    ) -> Option<(LifetimeId, Context)> {
        let removal = self.0.iter().find(|removal| {
            // An owner that is cut off keeps the lifetime, however old the removal is.
            removal.row.is_of(key)
                && (began_ms <= removal.at_ms.saturating_add(IN_TRANSIT_MS)
                    || !owners.is_durable_everywhere(removal.dot))
        })?;
        Some((removal.row.lifetime()?, removal.versions.clone()))
    }
}

const MAX_REMOVALS: usize = 32;
/// How long a removal may take to reach the owners that are connected.
const IN_TRANSIT_MS: u64 = 100;
