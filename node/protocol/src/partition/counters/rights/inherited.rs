//! Rights of nodes that do not own the counter any more: they have left, or were removed.
//!
//! Such a node spends nothing more, so another one may write its row: the first owner. It grants
//! itself what the row still has, and evens it out. No node does so while the owners change. So no
//! two nodes inherit at a time, and each knows what the one before it has done: it was fully synced
//! before it became an owner. It first hears every other owner, because one of them may be the only
//! one that knows the last spend of the former owner.
//!
//! What may be a duplicate is not inherited. An add of such a node counts when the event log has
//! forgotten it. By then every owner has it, with its record, and recognises a retry.

use crate::base::keys::KeyPrefix;
use crate::base::storage::SourceError;
use crate::partition::counters::rights::OwnRights;
use crdt::kinds::Leaf;
use crdt::kinds::bounded::{self, Ledger, Rights};
use ring::NodeId;

/// The rights of a former owner after the first owner has taken what was left.
#[derive(Debug)]
pub(crate) struct Inheritance {
    pub node: u64,
    pub rights: Rights,
}

impl OwnRights<'_> {
    /// Returns the rights of each former owner after this node has inherited from it. Empty if this
    /// node is not the first owner.
    pub(crate) fn inherited(&self, counter: &KeyPrefix) -> Result<Vec<Inheritance>, SourceError> {
        let own = self.counters.node;
        let mut peers = self.clocks.owners.peers().map(|(node, _)| node);
        let heard = &self.counters.heard_as_first_owner;
        let lacks_some = heard.awaited(&mut peers, self.clocks.seen).is_some();
        if self.counters.first_owner != Some(NodeId(own)) || lacks_some {
            return Ok(Vec::new());
        }
        let ledger = self.ledger(counter)?;
        let left = self.left_behind(&ledger, counter);
        let inherited = left.filter_map(|(node, amount)| {
            let rights = ledger.grant(node, own, amount).ok()?;
            Some(Inheritance { node, rights })
        });
        Ok(inherited.collect())
    }

    /// Returns what the first owner can inherit of a counter.
    pub(super) fn inheritable(&self, ledger: &Ledger, counter: &KeyPrefix) -> u64 {
        let left = self.left_behind(ledger, counter);
        left.fold(0, |sum, (_, amount)| sum.saturating_add(amount))
    }

    /// Returns the former owners that have rights, each with those that are no duplicates.
    fn left_behind(
        &self,
        ledger: &Ledger,
        counter: &KeyPrefix,
    ) -> impl Iterator<Item = (u64, u64)> {
        let owners = self.clocks.owners;
        let is_owner =
            |node: u64| node == self.counters.node || owners.peer(NodeId(node)).is_some();
        let former = ledger.nodes().filter(move |node| !is_owner(*node));
        let left = former.filter_map(|node| {
            let row = counter.row(Leaf::Rights, &bounded::part(node));
            let reserved = self.counters.reserved.amount(&row, None, self.clocks.seen);
            let amount = ledger.rights_of(node).saturating_sub(reserved);
            (amount > 0 && !self.has_logged(node)).then_some((node, amount))
        });
        left.collect::<Vec<_>>().into_iter()
    }

    /// Does the event log have events of a node?
    fn has_logged(&self, node: u64) -> bool {
        let logged = self.clocks.seen.missing_from(self.clocks.unlogged);
        logged.iter().any(|dot| dot.actor.node == node)
    }
}
