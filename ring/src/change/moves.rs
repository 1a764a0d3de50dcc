//! The data that a layout change moves, and the effect of losing a zone. Operators use both to
//! judge a plan.

use std::collections::BTreeMap;

use crate::count::ReplicaCount;
use crate::id::NodeId;
use crate::layout::Layout;

/// The vnodes that move between two layouts of one ring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    nodes: BTreeMap<NodeId, Share>,
}

/// The copies of partitions that a node has before and after a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    /// The node's vnodes before the change.
    pub before: usize,
    /// The node's vnodes after the change.
    pub after: usize,
    /// How many of these it gets from others.
    pub received: usize,
}

/// The effect on the ring of losing some nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// How many partitions have less than a majority of their owners in some region, but at least
    /// one owner.
    pub below_majority: usize,
    /// How many have no owner.
    pub without_owner: usize,
}

impl Moves {
    /// Compares two layouts, for keys with one n.
    pub fn between(before: &Layout, after: &Layout, n: ReplicaCount) -> Self {
        Self::for_counts(before, after, &[n])
    }

    /// Compares two layouts. A partition has copies of its own for each n in `counts`.
    pub fn for_counts(before: &Layout, after: &Layout, counts: &[ReplicaCount]) -> Self {
        let mut nodes: BTreeMap<NodeId, Share> = BTreeMap::new();
        let of_n = |&n| before.q_bits().partitions().map(move |it| (n, it));
        for (n, partition) in counts.iter().flat_map(of_n) {
            let owners = |layout: &Layout| -> Vec<NodeId> {
                let list = layout.owners(n, partition);
                list.iter().flat_map(|list| list.iter()).collect()
            };
            let had = owners(before);
            for node in owners(after) {
                let share = nodes.entry(node).or_default();
                share.after += 1;
                share.received += usize::from(!had.contains(&node));
            }
            for node in had {
                nodes.entry(node).or_default().before += 1;
            }
        }
        Self { nodes }
    }

    /// Returns the share of each node that has one before or after.
    pub fn shares(&self) -> impl Iterator<Item = (NodeId, Share)> {
        self.nodes.iter().map(|(node, share)| (*node, *share))
    }

    /// Returns the share of one node.
    pub fn share(&self, node: NodeId) -> Share {
        self.nodes.get(&node).copied().unwrap_or_default()
    }

    /// Returns how many copies move.
    pub fn copies(&self) -> usize {
        self.nodes.values().map(|share| share.received).sum()
    }

    /// Returns the least number of copies that have to move, so that each node has its share.
    pub fn least(&self) -> usize {
        let shares = self.nodes.values();
        shares
            .map(|share| share.after.saturating_sub(share.before))
            .sum()
    }

    /// Returns the most copies that one node gets.
    pub fn most_received(&self) -> usize {
        let received = self.nodes.values().map(|share| share.received);
        received.max().unwrap_or(0)
    }
}

impl Loss {
    /// Computes the effect on a layout of losing the `lost` nodes.
    pub fn without(layout: &Layout, n: ReplicaCount, lost: impl Fn(NodeId) -> bool) -> Self {
        let mut loss = Self::default();
        for partition in layout.q_bits().partitions() {
            let (mut has_owner, mut lacks_majority) = (false, false);
            for (_, owners) in layout.owners_by_region(n, partition) {
                let left = owners.iter().filter(|owner| !lost(*owner)).count();
                has_owner |= left > 0;
                lacks_majority |= left <= owners.len() / 2;
            }
            loss.without_owner += usize::from(!has_owner);
            loss.below_majority += usize::from(has_owner && lacks_majority);
        }
        loss
    }
}

#[cfg(test)]
mod tests {
    use super::{Layout, Loss, Moves, NodeId, ReplicaCount, Share};
    use crate::partition::QBits;
    use crate::role::{NodeRole, Roles};
    use crate::zone::Zone;

    fn roles(nodes: std::ops::RangeInclusive<u64>) -> Roles {
        let role = |node| {
            let zone = Zone::new(format!("z{node}")).expect("a valid zone");
            (NodeId(node), NodeRole::first(NodeId(1), 1, zone))
        };
        nodes.map(role).collect()
    }

    fn first(nodes: std::ops::RangeInclusive<u64>) -> Layout {
        let q_bits = QBits::new(8).expect("256 partitions");
        Layout::first(roles(nodes), q_bits, ReplicaCount::DEFAULT).expect("a layout")
    }

    #[test]
    fn a_fourth_node_gets_its_share_and_nothing_else_moves() {
        let before = first(1..=3);
        let after = before.next(&roles(4..=4)).expect("a layout");
        let moves = Moves::between(&before, &after, ReplicaCount::DEFAULT);
        assert_eq!((moves.copies(), moves.least()), (192, 192));
        assert_eq!(moves.most_received(), 192);
        let share = Share {
            before: 256,
            after: 192,
            received: 0,
        };
        assert_eq!(moves.share(NodeId(1)), share);
        assert_eq!(moves.shares().count(), 4);
    }

    #[test]
    fn the_loss_of_nodes_counts_partitions_by_what_is_left() {
        let (layout, n) = (first(1..=3), ReplicaCount::DEFAULT);
        let without = |lost: &[u64]| Loss::without(&layout, n, |node| lost.contains(&node.0));
        let loss = |below_majority, without_owner| Loss {
            below_majority,
            without_owner,
        };
        assert_eq!(without(&[1]), loss(0, 0));
        assert_eq!(without(&[1, 2]), loss(256, 0));
        assert_eq!(without(&[1, 2, 3]), loss(0, 256));
    }
}
