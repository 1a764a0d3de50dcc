//! The order in which vnodes pull, since only a few may pull at a time.
//!
//! On a lagging node, a vnode always has more to pull, and must not starve the other vnodes. So
//! vnodes pull round-robin. Vnodes that are being filled have priority and go one after the other,
//! which is safe because filling is finite.

use ring::VnodeId;

/// A vnode that may have something to pull.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) id: VnodeId,
    pub(super) is_being_filled: bool,
}

/// The round-robin position.
#[derive(Debug, Default)]
pub(super) struct PullOrder {
    /// The vnode that had the last turn.
    last: Option<VnodeId>,
}

impl PullOrder {
    /// Sorts `vnodes` by priority, highest first.
    pub(super) fn sort(&self, vnodes: &mut [Candidate]) {
        vnodes.sort_by_key(|vnode| {
            let had_turn = !vnode.is_being_filled && Some(vnode.id) <= self.last;
            (!vnode.is_being_filled, had_turn, vnode.id)
        });
    }

    /// Notes that a vnode has begun a pull.
    pub(super) fn handle_pull(&mut self, vnode: Candidate) {
        if !vnode.is_being_filled {
            self.last = Some(vnode.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Candidate, PullOrder, VnodeId};
    use ring::{PartitionId, ReplicaCount};

    /// Returns the partitions that pull first, if all four always have something to pull.
    fn turns(filled: &[u32]) -> [u32; 6] {
        let mut order = PullOrder::default();
        let mut vnodes = [0, 1, 2, 3].map(|partition| Candidate {
            id: VnodeId {
                n: ReplicaCount::DEFAULT,
                partition: PartitionId(partition),
            },
            is_being_filled: filled.contains(&partition),
        });
        [(); 6].map(|()| {
            order.sort(&mut vnodes);
            order.handle_pull(vnodes[0]);
            vnodes[0].id.partition.0
        })
    }

    #[test]
    fn vnodes_take_turns() {
        assert_eq!(turns(&[]), [0, 1, 2, 3, 0, 1]);
    }

    #[test]
    fn one_vnode_after_the_other_is_filled() {
        assert_eq!(turns(&[2, 3]), [2; 6]);
    }
}
