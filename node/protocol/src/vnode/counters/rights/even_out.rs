//! Owners even out their rights ahead of need, so that an unreachable owner holds no more than its
//! part of a bounded counter.
//!
//! ```text
//!   rights    300     0     0        every owner draws up the same plan from the same rights, and
//!   parts     100   100   100        gives its own part of it, by one event of its row
//! ```
//!
//! Nothing moves while every owner has at least seven eighths of its part, so an idle counter is
//! balanced after a single round. If all spends go through the same owner, rights move whenever
//! about a twelfth of the remainder has been spent. An owner with a stale view gives too little or
//! too much, which the next pass corrects, but never more than its own rights.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::base::keys::KeyPrefix;
use crate::base::storage::SourceError;
use crate::vnode::counters::rights::OwnRights;
use crdt::kinds::bounded::Rights;
use ring::NodeId;

/// The counters whose rights have changed since they were last balanced.
#[derive(Debug, Default)]
pub(crate) struct Uneven(BTreeSet<KeyPrefix>);

impl Uneven {
    /// Queues a counter. If the queue is full, the scrub finds the counter later.
    pub(crate) fn insert(&mut self, counter: KeyPrefix) {
        if self.0.len() < MAX_UNEVEN {
            self.0.insert(counter);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the counters that the next pass looks at.
    pub(crate) fn take(&mut self) -> Vec<KeyPrefix> {
        std::iter::from_fn(|| self.0.pop_first())
            .take(PER_PASS)
            .collect()
    }
}

impl OwnRights<'_> {
    /// Returns the node's rights after giving its surplus to owners below their equal part, or
    /// `None` if nothing moves. Only `reachable`, fully synced owners take part.
    pub(crate) fn evened_out(
        &self,
        counter: &KeyPrefix,
        reachable: &BTreeSet<NodeId>,
    ) -> Result<Option<Rights>, SourceError> {
        let mut ledger = self.ledger(counter)?;
        let own = self.counters.node;
        let peers = self.clocks.owners.peers();
        let takers = peers.filter(|(node, peer)| peer.is_fully_synced && reachable.contains(node));
        let takers = takers.map(|(node, _)| (node.0, ledger.rights_of(node.0)));
        let mut rights: Vec<NodeRights> = takers.collect();
        rights.push((own, self.spendable_of(&ledger, counter)));
        let gifts = gifts_of(own, rights);
        for &(taker, amount) in &gifts {
            let Ok(rights) = ledger.grant(own, taker, amount) else {
                return Ok(None);
            };
            ledger.set(own, rights);
        }
        Ok((!gifts.is_empty()).then(|| ledger.rights(own)))
    }
}

/// A node id and an amount of rights.
type NodeRights = (u64, u64);

/// A node's current `rights`, and the equal `part` that the node should have.
struct Part {
    node: u64,
    rights: u128,
    part: u128,
}

/// Returns the gifts that `own` contributes to an equal distribution. Empty while every owner has
/// about its part.
fn gifts_of(own: u64, mut held: Vec<NodeRights>) -> Vec<NodeRights> {
    held.sort_unstable_by_key(|&(node, rights)| (Reverse(rights), node));
    let owners = held.len() as u128;
    let total: u128 = held.iter().map(|&(_, rights)| u128::from(rights)).sum();
    let part_of = |(place, (node, rights)): (usize, NodeRights)| Part {
        node,
        rights: u128::from(rights),
        // The remainder stays with the nodes that have the most.
        part: total / owners + u128::from((place as u128) < total % owners),
    };
    let parts: Vec<Part> = held.into_iter().enumerate().map(part_of).collect();
    if !parts.iter().any(|part| part.rights * 8 < part.part * 7) {
        return Vec::new();
    }
    debug_assert_eq!(
        parts.iter().map(|part| part.part).sum::<u128>(),
        total,
        "balancing neither creates nor loses rights"
    );
    let lacking = |part: &Part| (part.node, part.part.saturating_sub(part.rights));
    let mut takers: Vec<(u64, u128)> = parts.iter().map(lacking).collect();
    let mut gifts = Vec::new();
    for giver in &parts {
        let mut spare = giver.rights.saturating_sub(giver.part);
        for (taker, lacking) in &mut takers {
            let amount = spare.min(*lacking);
            spare -= amount;
            *lacking -= amount;
            if giver.node == own && amount > 0 {
                gifts.push((*taker, u64::try_from(amount).unwrap_or(u64::MAX)));
            }
        }
    }
    gifts
}

/// The most counters that a pass balances. The next pass follows at once.
const PER_PASS: usize = 64;
/// The most counters that a vnode queues for balancing.
const MAX_UNEVEN: usize = 16_384;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::gifts_of;

    /// Returns the rights of all nodes after each has carried out its part of the plan.
    fn even_out(held: &[u64]) -> Vec<u64> {
        let owners = || (0_u64..).zip(held.iter().copied());
        let mut after: BTreeMap<u64, u64> = owners().collect();
        for (giver, _) in owners() {
            for (taker, amount) in gifts_of(giver, owners().collect()) {
                *after.get_mut(&giver).unwrap() -= amount;
                *after.get_mut(&taker).unwrap() += amount;
            }
        }
        after.into_values().collect()
    }

    #[test]
    fn rights_are_divided_among_all_owners() {
        assert_eq!(even_out(&[300, 0, 0]), [100, 100, 100]);
        assert_eq!(even_out(&[0, 5, 0]), [2, 2, 1]);
        assert_eq!(even_out(&[2, 0, 0]), [1, 1, 0]);
        assert_eq!(even_out(&[0, 6, 9, 1]), [4, 4, 4, 4]);
    }

    #[test]
    fn nothing_moves_while_every_owner_has_about_its_part() {
        for held in [
            &[100, 90, 110][..],
            &[1, 0, 0],
            &[0, 0, 0],
            &[2, 1, 2],
            &[7],
        ] {
            assert_eq!(even_out(held), held);
        }
    }

    proptest! {
        #[test]
        fn a_plan_loses_no_rights_and_leaves_nothing_to_do(
            held in proptest::collection::vec(any::<u64>(), 1..8)
        ) {
            let total = |held: &[u64]| held.iter().map(|&rights| u128::from(rights)).sum::<u128>();
            let after = even_out(&held);
            prop_assert_eq!(total(&after), total(&held));
            prop_assert_eq!(even_out(&after), after.clone());
            let least = after.iter().min().copied().unwrap_or(0);
            let owed = (total(&held) / 8 * 7).saturating_sub(8);
            prop_assert!(u128::from(least) * held.len() as u128 >= owed);
        }
    }
}
