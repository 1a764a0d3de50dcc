//! Gifts: a node that has too few rights asks, and another owner gives some by its own row.

use crate::base::command::{Action, Command, FieldEdit};
use crate::base::keys::KeyPrefix;
use crate::base::storage::SourceError;
use crate::vnode::counters::rights::OwnRights;
use crdt::kinds::bounded::Rights;
use ring::NodeId;

/// The rights that this node lacks for a spend, and the owners that could give some.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Shortage {
    pub counter: KeyPrefix,
    /// How many rights this node lacks, at least 1.
    pub lacking: u64,
    /// The other owners that are known to have rights, richest first.
    pub holders: Vec<Holder>,
}

/// Another owner's rights, according to the local rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Holder {
    pub node: NodeId,
    /// Includes withheld rights, and any that the owner can inherit.
    pub rights: u64,
    /// The total that the owner has given to this node so far.
    pub given: u64,
}

impl OwnRights<'_> {
    /// Returns the shortage in the first counter for which the command needs more rights than this
    /// node may spend.
    pub(crate) fn shortage(&self, command: &Command) -> Result<Option<Shortage>, SourceError> {
        for target in &command.targets {
            let asked = spent_by(&target.edits);
            if asked == 0 {
                continue;
            }
            let ledger = self.ledger(&target.prefix)?;
            let lacking = asked.saturating_sub(self.spendable_of(&ledger, &target.prefix));
            if lacking == 0 {
                continue;
            }
            let owners = self.clocks.owners.peers();
            let inheritable = self.inheritable(&ledger, &target.prefix);
            let inherits = |node| self.counters.first_owner == Some(node);
            let inherited = |node| if inherits(node) { inheritable } else { 0 };
            let holders = owners.map(|(node, _)| Holder {
                node,
                rights: ledger.rights_of(node.0).saturating_add(inherited(node)),
                given: ledger.granted(node.0, self.counters.node),
            });
            let mut holders: Vec<Holder> = holders.filter(|holder| holder.rights > 0).collect();
            holders.sort_by_key(|holder| std::cmp::Reverse(holder.rights));
            return Ok(Some(Shortage {
                counter: target.prefix.clone(),
                lacking,
                holders,
            }));
        }
        Ok(None)
    }

    /// Returns the node's rights after a gift to `to`. The gift is `lacking` or half of the
    /// spendable rights, whichever is more, but at most all spendable rights. `None` if nothing is
    /// given, as while the vnode is not fully synced.
    pub(crate) fn after_gift(
        &self,
        counter: &KeyPrefix,
        to: NodeId,
        lacking: u64,
    ) -> Result<Option<Rights>, SourceError> {
        if self.clocks.owners.peer(to).is_none() || self.awaited().is_some() {
            return Ok(None);
        }
        let ledger = self.ledger(counter)?;
        let spendable = self.spendable_of(&ledger, counter);
        let amount = spendable.min(lacking.max(spendable / 2));
        let rights = ledger.grant(self.counters.node, to.0, amount).ok();
        Ok(rights.filter(|_| amount > 0))
    }
}

/// Returns the net amount that the edits spend, or 0 for a net addition.
fn spent_by(edits: &[FieldEdit]) -> u64 {
    let amounts = edits.iter().map(|edit| match edit.action {
        Action::Bounded(amount) => i128::from(amount),
        Action::Put(_)
        | Action::PutDefault(_)
        | Action::Increment(_)
        | Action::Update(..)
        | Action::Clear(_) => 0,
    });
    u64::try_from(-amounts.sum::<i128>()).unwrap_or(0)
}
