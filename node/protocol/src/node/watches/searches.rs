//! Searches the scopes of polls for expiring rows, ahead of the sweep.
//!
//! After a restart, at the start of a journal, or after dropping entries, a vnode does not know
//! when its watched rows expire. The sweep finds out, but reads the rows of all buckets. A poll
//! names the rows that a watcher waits for. So if the sweep turns out to be long, these rows are
//! read first. One owner is enough, because its removals replicate.

use std::collections::{BTreeMap, VecDeque};

use crate::base::messages::PollScope;
use crate::base::storage::SourceError;
use crate::node::batch::Batch;
use crate::node::lifecycle::Vnodes;
use crate::vnode::core::{SearchId, Vnode};
use ring::VnodeId;

/// The scopes that were polled while their vnodes were searching.
#[derive(Debug, Default)]
pub(crate) struct ScopeSearches {
    /// The unfinished scopes, which take turns.
    pending: VecDeque<Pending>,
    /// The search for which each finished scope was read.
    finished: BTreeMap<(VnodeId, PollScope), SearchId>,
    /// The rows that the sweep has read since a vnode began to search.
    swept_rows: usize,
}

#[derive(Debug)]
struct Pending {
    place: (VnodeId, PollScope),
    search: SearchId,
    /// Where the next step begins; empty for the first row.
    next: Vec<u8>,
}

impl ScopeSearches {
    /// Notes the scope of a poll, if the vnode may not know all its expiring rows.
    pub(super) fn handle_poll(&mut self, vnode: &Vnode, scope: &PollScope) {
        let Some(search) = vnode.search_for(scope.bucket) else {
            return;
        };
        let place = (vnode.id(), scope.clone());
        if self.finished.get(&place) != Some(&search)
            && self.pending.len() < MAX_SCOPES
            && self.pending.iter().all(|pending| pending.place != place)
        {
            self.pending.push_back(Pending {
                place,
                search,
                next: Vec::new(),
            });
        }
    }

    /// Counts rows that the sweep has read in a vnode that searches.
    pub(crate) fn handle_swept(&mut self, rows: usize) {
        self.swept_rows = self.swept_rows.saturating_add(rows);
    }

    /// Reads up to `rows` rows of the pending scopes. Returns true if more are to be read.
    pub(crate) fn step(
        &mut self,
        vnodes: &mut Vnodes,
        mut rows: usize,
        batch: &Batch<'_>,
    ) -> Result<bool, SourceError> {
        if self.swept_rows < LONG_SWEEP_ROWS {
            return Ok(false);
        }
        while rows > 0
            && let Some(mut pending) = self.pending.pop_front()
        {
            let (id, scope) = &pending.place;
            let Some(vnode) = vnodes.get_mut(id) else {
                continue;
            };
            let searched = vnode.search_scope(scope, &pending.next, rows, &batch.stage);
            // After a read error, the next poll asks again.
            let Ok((read, next)) = vnodes.checked(*id, searched)? else {
                break;
            };
            if let Some(next) = next {
                pending.next = next;
                self.pending.push_back(pending);
                break;
            }
            rows = rows.saturating_sub(read + ROWS_PER_SCOPE);
            if self.finished.len() >= MAX_SCOPES {
                self.finished.clear();
            }
            self.finished.insert(pending.place, pending.search);
        }
        Ok(!self.pending.is_empty())
    }
}

/// The most pending scopes, and the most finished ones. A further scope waits for its next poll,
/// and a forgotten one is read again.
const MAX_SCOPES: usize = 1_024;
/// A sweep of fewer rows ends within half a second, and needs no help.
const LONG_SWEEP_ROWS: usize = 4_096;
/// The cost of starting to read a scope, in row reads.
const ROWS_PER_SCOPE: usize = 16;
