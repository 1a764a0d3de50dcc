//! Recovers the rights of former owners, which have left or were removed.
//!
//! A former owner spends nothing more, so the first owner may write that node's row. The first
//! owner gives itself the remaining rights, which are then balanced as usual. Nobody inherits
//! while the owners change, so there is a single heir at a time. Each heir knows its predecessor's
//! gifts, having been fully synced before becoming an owner. The heir first waits for the clock of
//! every other owner, since any of these may be alone in knowing the former owner's last spend.
//!
//! Possible duplicates are not inherited. A former owner's add counts only once trimmed from the
//! event log. By then every owner has the add and its record, and recognises a retry.

use crate::base::keys::KeyPrefix;
use crate::base::storage::SourceError;
use crate::vnode::counters::rights::OwnRights;
use crdt::kinds::Leaf;
use crdt::kinds::bounded::{self, Ledger, Rights};
use ring::NodeId;

/// The rights of a former owner after giving the remainder to the first owner.
#[derive(Debug)]
pub(crate) struct Inheritance {
    pub node: u64,
    pub rights: Rights,
}

impl OwnRights<'_> {
    /// Returns the new rights of each former owner that this node inherits from. Empty unless this
    /// node is the first owner, and has caught up with all other owners since.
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

    /// Returns the total rights that the first owner can inherit in a counter.
    pub(super) fn inheritable(&self, ledger: &Ledger, counter: &KeyPrefix) -> u64 {
        let left = self.left_behind(ledger, counter);
        left.fold(0, |sum, (_, amount)| sum.saturating_add(amount))
    }

    /// Returns each former owner with inheritable rights, and the amount without duplicates.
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
            let withheld = self.counters.withheld.amount(&row, None, self.clocks.seen);
            let amount = ledger.rights_of(node).saturating_sub(withheld);
            (amount > 0 && !self.has_logged(node)).then_some((node, amount))
        });
        left.collect::<Vec<_>>().into_iter()
    }

    /// Returns true if the event log still has an event made by `node`.
    fn has_logged(&self, node: u64) -> bool {
        let logged = self.clocks.seen.missing_from(self.clocks.unlogged);
        logged.iter().any(|dot| dot.actor.node == node)
    }
}
