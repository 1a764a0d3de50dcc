//! Collects the replies of nodes to one request, until every searched partition has r owners.

use std::collections::BTreeMap;

use crate::find::{CandidatePage, FindBasis, FindRequest, FindResponse};
use ring::{NodeId, mutant};

/// The latest reply of each node to one [`FindRequest`].
#[derive(Debug, Default)]
pub struct FindRound {
    replies: BTreeMap<NodeId, FindResponse>,
    /// Nodes then claim no partition but that of the key.
    is_within_partition_key: bool,
}

impl FindRound {
    /// Begins the round of a request.
    #[must_use]
    pub fn of(request: &FindRequest) -> Self {
        Self {
            is_within_partition_key: request.partition_key().is_some(),
            ..Self::default()
        }
    }

    /// Adds a reply. If the replies suffice, ends the round and returns their united candidates.
    pub fn handle_reply(&mut self, node: NodeId, reply: FindResponse) -> Option<FindResponse> {
        let basis = reply.basis.clone();
        self.replies.insert(node, reply);
        let is_counted = |reply: &FindResponse| count_together(&reply.basis, &basis);
        let counted: Vec<_> = self
            .replies
            .values()
            .filter(|reply| is_counted(reply))
            .collect();
        let has_quorum = |partition| {
            let owners = counted
                .iter()
                .filter(|reply| reply.page.partitions.contains(partition));
            mutant!(FindAsksOneOwner => return owners.count() > 0);
            owners.count() >= basis.r.into()
        };
        let is_complete = match self.is_within_partition_key {
            true => counted
                .iter()
                .flat_map(|reply| reply.page.partitions.iter())
                .any(has_quorum),
            false => (0..basis.partitions).all(has_quorum),
        };
        if !is_complete {
            return None;
        }
        let mut page = CandidatePage::default();
        for reply in std::mem::take(&mut self.replies)
            .into_values()
            .filter(is_counted)
        {
            page.unite(reply.page);
        }
        Some(FindResponse { basis, page })
    }

    /// Returns whether a new reply of a node could help to end the round.
    #[must_use]
    pub fn needs_reply(&self, node: NodeId) -> bool {
        self.replies
            .get(&node)
            .is_none_or(|FindResponse { basis, page }| {
                page.is_building
                    || page.is_catching_up
                    // The node may be about to switch to the layout in which it owns the key.
                    || (self.is_within_partition_key && page.partitions.is_empty())
                    || self.replies.values().any(|other| other.basis != *basis)
            })
    }

    /// Returns how many more owners must answer a find within a partition key. `r` counts until a
    /// reply names the find's r.
    #[must_use]
    pub fn missing_owners(&self, r: usize) -> usize {
        let missing_beside = |FindResponse { basis, .. }: &FindResponse| {
            let owners = self.replies.values().filter(|reply| {
                count_together(&reply.basis, basis) && !reply.page.partitions.is_empty()
            });
            usize::from(basis.r).saturating_sub(owners.count())
        };
        self.replies.values().map(missing_beside).min().unwrap_or(r)
    }

    /// Returns the nodes that are still building the index.
    pub fn building(&self) -> impl Iterator<Item = NodeId> {
        self.replies
            .iter()
            .filter(|(_, reply)| reply.page.is_building)
            .map(|(&node, _)| node)
    }
}

/// A leaving owner and its successor answer by different layouts. A write may have missed both.
fn count_together(one: &FindBasis, other: &FindBasis) -> bool {
    mutant!(FindMixesLayouts => return one.region == other.region && one.index == other.index);
    one == other
}

#[cfg(test)]
mod tests {
    use super::{CandidatePage, FindBasis, FindResponse, FindRound};
    use crate::IndexOrder::Text;
    use ring::{LayoutId, NodeId};

    fn reply(epoch: u64, partitions: &[u32]) -> FindResponse {
        let mut page = CandidatePage::default();
        page.partitions.extend(partitions.iter().copied());
        let basis = FindBasis {
            layout: LayoutId { epoch, digest: 0 },
            partitions: 2,
            region: String::new(),
            index: 0,
            order: Text,
            r: 2,
            definition: None,
        };
        FindResponse { basis, page }
    }

    #[test]
    fn a_round_needs_r_different_owners_of_each_partition_in_one_layout() {
        let mut round = FindRound::default();
        for (node, partitions) in [(1, &[0, 1][..]), (1, &[0, 1]), (2, &[0])] {
            assert_eq!(round.handle_reply(NodeId(node), reply(2, partitions)), None);
        }
        assert!(!round.needs_reply(NodeId(1)));
        assert_eq!(round.handle_reply(NodeId(3), reply(1, &[1])), None);
        assert!(round.needs_reply(NodeId(3)));
        assert!(round.handle_reply(NodeId(3), reply(2, &[1])).is_some());
    }

    #[test]
    fn a_round_within_a_partition_key_needs_r_of_its_owners_in_one_layout() {
        let mut round = FindRound {
            is_within_partition_key: true,
            ..FindRound::default()
        };
        assert_eq!(round.missing_owners(1), 1);
        assert_eq!(round.handle_reply(NodeId(1), reply(1, &[])), None);
        assert!(round.needs_reply(NodeId(1)));
        assert_eq!(round.missing_owners(1), 2);
        assert_eq!(round.handle_reply(NodeId(2), reply(1, &[1])), None);
        assert_eq!(round.handle_reply(NodeId(1), reply(2, &[1])), None);
        assert_eq!(round.missing_owners(1), 1);
        assert!(round.handle_reply(NodeId(2), reply(2, &[1])).is_some());
    }
}
