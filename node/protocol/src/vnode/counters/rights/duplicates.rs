//! Takes back this node's duplicate increments of bounded counters (*single effect*).
//!
//! An application is *lost* if only a record still lists it, because every disk with the event is
//! gone. A lost application can neither be taken back nor be the winner. The loss is certain once
//! the originating node has restarted under another actor and is fully synced: every other owner
//! has replied since, none had the event, and none accepts the event any more.
//!
//! So a backup of a node's disk must be restored before the node runs on another disk, not
//! afterwards. The backup may hold an add that all owners consider lost, and whose retry counts.
//!
//! If a node leaves the cluster before it has taken back a duplicate spend, the value stays exact,
//! but that amount can never be spent. Only moving the value to a new key frees it.

use crate::base::event::Application;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::storage::SourceError;
use crate::vnode::counters::rights::{OwnRights, increments_of};
use crate::vnode::owners::Clocks;
use crate::vnode::retries::{Increment, Record, may_cancel};
use crdt::Dot;
use crdt::kinds::bounded::Rights;
use ring::NodeId;

/// The remaining work on the duplicates of an operation.
#[derive(Debug, Default)]
pub(crate) struct DuplicatesLeft {
    /// This node's adds that were withheld as duplicates, but count because the winner is lost.
    pub released: Vec<(RowKey, Dot)>,
    /// The duplicates that this node made.
    pub own: Vec<OwnDuplicate>,
    /// Whether another owner has a duplicate add to take back. The record must stay, so that this
    /// owner can recognise the duplicate even after losing its disk.
    pub others_open: bool,
}

/// A duplicate increment that this node made.
#[derive(Debug)]
pub(crate) struct OwnDuplicate {
    pub counter: KeyPrefix,
    /// The duplicate, and the span of its batch.
    pub application: Application,
    /// The application that counts.
    counting: Dot,
    amount: i64,
}

impl OwnRights<'_> {
    /// Picks the winner of each increment in `record`, and returns the work left on the others.
    pub(crate) fn duplicates(&self, record: &Record) -> DuplicatesLeft {
        let mut found = DuplicatesLeft::default();
        for increment in increments_of(record) {
            let mut remaining = self.remaining(record, increment.place);
            let Some(counting) = remaining.next() else {
                continue;
            };
            found
                .released
                .extend(self.released_at_last(increment, counting));
            let duplicates = remaining.filter(|dot| !record.taken_back.contains(dot));
            let duplicates: Vec<Dot> = duplicates.collect();
            if increment.amount > 0 {
                let owners = self.clocks.owners;
                let is_peer = |dot: &Dot| owners.peer(NodeId(dot.actor.node)).is_some();
                found.others_open |= duplicates.iter().any(is_peer);
            }
            let own = duplicates.into_iter();
            let own = own.filter(|dot| dot.actor.node == self.counters.node);
            found.own.extend(own.map(|dot| OwnDuplicate {
                counter: increment.row.prefix(),
                application: application(record, dot),
                counting,
                amount: increment.amount,
            }));
        }
        found
    }

    /// Returns the node's rights after taking `duplicate` back. `None` while that is not yet safe,
    /// or the node has too few rights left.
    pub(crate) fn without(&self, duplicate: &OwnDuplicate) -> Result<Option<Rights>, SourceError> {
        let dot = duplicate.application.dot;
        // A record may arrive before the increments that it lists.
        let is_here = self.clocks.seen.contains(dot);
        if !is_here || self.awaited().is_some() || !may_cancel(dot, duplicate.counting, self.clocks)
        {
            return Ok(None);
        }
        let node = self.counters.node;
        let ledger = self.ledger(&duplicate.counter)?;
        let amount = duplicate.amount.unsigned_abs();
        // Refund a duplicate spend. Spend a duplicate add, without touching other withheld adds.
        if duplicate.amount < 0 {
            return Ok(ledger.add(node, amount).ok());
        }
        let row = self.row(&duplicate.counter);
        let withheld = &self.counters.withheld;
        let others = withheld.amount(&row, Some(dot), self.clocks.seen);
        let left = ledger.rights_of(node).saturating_sub(others);
        let rights = ledger.spend(node, amount).ok();
        Ok(rights.filter(|_| amount <= left))
    }

    /// Returns the applications at `place` that are not known to be lost, with the winner first.
    pub(super) fn remaining(&self, record: &Record, place: u64) -> impl Iterator<Item = Dot> {
        let can_tell = self.has_seen_all();
        let applications = record.applied.at_offset(place);
        applications.filter(move |&dot| !(can_tell && self.is_lost(dot)))
    }

    /// Returns true if no owner has the event any more. Valid only if `has_seen_all` holds.
    fn is_lost(&self, dot: Dot) -> bool {
        if self.clocks.seen.contains(dot) {
            return false;
        }
        if dot.actor.node == self.counters.node {
            return dot.actor != self.clocks.actor;
        }
        let maker = self.clocks.owners.peer(NodeId(dot.actor.node));
        maker.is_some_and(|peer| peer.is_fully_synced && peer.incarnation != dot.actor.nonce)
    }

    /// Returns the winner for release if this node made it and has trimmed its log entry. Trimming
    /// normally releases an add, but this add may have stayed withheld as a duplicate.
    fn released_at_last(&self, increment: &Increment, counting: Dot) -> Option<(RowKey, Dot)> {
        let is_own = counting.actor.node == self.counters.node;
        let is_trimmed = self.clocks.unlogged.contains(counting);
        (is_own && is_trimmed).then(|| (self.row(&increment.row.prefix()), counting))
    }
}

/// Returns true if a duplicate still counts, and its maker is no longer an owner. Nobody will take
/// that duplicate back, so readers need the record to subtract it.
pub(crate) fn has_orphaned_duplicate(record: &Record, clocks: Clocks<'_>) -> bool {
    let is_owner = |node| node == clocks.actor.node || clocks.owners.peer(NodeId(node)).is_some();
    increments_of(record).any(|increment| {
        let applications = record.applied.at_offset(increment.place);
        let here = applications.filter(|&dot| clocks.seen.contains(dot));
        let counting = here.filter(|dot| !record.taken_back.contains(dot));
        counting.skip(1).any(|dot| !is_owner(dot.actor.node))
    })
}

fn application(record: &Record, dot: Dot) -> Application {
    let span = record.applied.span_of(dot);
    let (first, last) = span.unwrap_or((dot.counter, dot.counter));
    Application { dot, first, last }
}
