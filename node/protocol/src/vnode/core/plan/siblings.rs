//! Limits the number and the total size of the siblings that a put leaves in its row.
//!
//! Only a client's new put is refused for their size. A retry may have been applied elsewhere, and
//! a restore brings back what was acknowledged before. Copies from other owners are not planned at
//! all. So a row can pass the limit, and reads return such a row whole.

use std::collections::BTreeSet;
use std::num::NonZeroU8;

use bytes::Bytes;

use crate::base::command::{PENDING, Rejected};
use crate::base::keys::RowKey;
use crate::vnode::core::plan::Planner;
use crdt::{Context, Dot, Row, Version};

/// A put in a bucket that keeps siblings.
pub(super) struct Put<'a> {
    pub(super) key: &'a RowKey,
    pub(super) value: &'a Bytes,
    /// The bucket's limit on the number of siblings.
    pub(super) at_most: NonZeroU8,
}

impl Planner<'_> {
    /// Checks that the row `current` has room for a put that overwrites `context`. Near a limit,
    /// adds the expired siblings to `context`: those that await the sweep must not count.
    pub(super) fn make_room(
        &self,
        put: &Put<'_>,
        current: &Row,
        context: &mut Context,
    ) -> Result<(), Rejected> {
        if self.check_siblings(put, current, context).is_ok() {
            return Ok(());
        }
        let has_peers = u8::from(self.vnode.id.n) > 1;
        if self.conditions.certainty.suffices(has_peers) {
            let versions = current.versions().iter();
            let expired = versions.filter(|(_, version)| version.is_expired(self.now_ms));
            expired.for_each(|(&dot, _)| context.insert(dot));
        }
        self.check_siblings(put, current, context)
    }

    fn check_siblings(
        &self,
        put: &Put<'_>,
        current: &Row,
        context: &Context,
    ) -> Result<(), Rejected> {
        let ended = self.lifetimes.ended(current, self.now_ms);
        let shown = current.versions().iter();
        let shown = shown.filter(|(dot, _)| **dot != PENDING && !ended.contains(**dot));
        let staying = shown.clone().filter(|(dot, _)| !context.contains(**dot));
        let size = |(_, version): (&Dot, &Version)| version.body.len() + BYTES_PER_VERSION;
        let live = shown.filter(|(_, version)| !version.is_expired(self.now_ms));
        let before: usize = live.map(size).sum();
        let others: usize = staying.clone().map(size).sum();
        let after = others + put.value.len() + BYTES_PER_VERSION;
        let limit = self.limits.sibling_bytes;
        let is_new = self.retry.is_none() && !self.is_restore;
        // A put that does not grow the row is a step towards merging the siblings.
        if is_new && others > 0 && after > before && put.key.as_bytes().len() + after > limit {
            return Err(Rejected::SiblingsTooLarge { limit });
        }
        let limit = match self.is_restore {
            true => usize::from(put.at_most.get()),
            false => self.limits.siblings.min(usize::from(put.at_most.get())),
        };
        // The copies that a retry has left are one sibling, as for a reader.
        let siblings = staying.map(|(&dot, version)| version.op.ok_or(dot));
        match siblings.collect::<BTreeSet<_>>().len() >= limit {
            true => Err(Rejected::TooManySiblings { limit }),
            false => Ok(()),
        }
    }
}

/// About how many bytes a stored version takes beside its body.
const BYTES_PER_VERSION: usize = 96;
