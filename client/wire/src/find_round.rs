//! Collects the replies of nodes to one request, until every searched partition has r owners.
//!
//! Any r owners name all hits, but each outdated candidate costs a read. So the replies of
//! [stale](FindResponse::is_stale) nodes count only once the caller stops waiting for others.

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

    /// Adds a reply. If the replies of healthy nodes suffice, ends the round and returns their
    /// united candidates.
    pub fn handle_reply(&mut self, node: NodeId, reply: FindResponse) -> Option<FindResponse> {
        let basis = reply.basis.clone();
        self.replies.insert(node, reply);
        self.end(basis, |reply| !reply.is_stale)
    }

    /// Returns whether a stale node has replied.
    #[must_use]
    pub fn has_stale_reply(&self) -> bool {
        self.replies.values().any(|reply| reply.is_stale)
    }

    /// Ends the round if the replies suffice together with those of stale nodes. Also returns one
    /// of these nodes.
    pub fn accept_stale(&mut self) -> Option<(NodeId, FindResponse)> {
        let stale = self.replies.iter().filter(|(_, reply)| reply.is_stale);
        let stale = Vec::from_iter(stale.map(|(&node, reply)| (node, reply.basis.clone())));
        let end = |(node, basis)| Some((node, self.end(basis, |_| true)?));
        stale.into_iter().find_map(end)
    }

    fn end(
        &mut self,
        basis: FindBasis,
        is_wanted: fn(&FindResponse) -> bool,
    ) -> Option<FindResponse> {
        let is_counted =
            |reply: &FindResponse| is_wanted(reply) && count_together(&reply.basis, &basis);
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
        page.drop_emptied(basis.r);
        Some(FindResponse {
            basis,
            page,
            is_stale: false,
        })
    }

    /// Returns whether a new reply of a node could help to end the round.
    #[must_use]
    pub fn needs_reply(&self, node: NodeId) -> bool {
        self.replies
            .get(&node)
            .is_none_or(|FindResponse { basis, page, .. }| {
                page.is_building
                    || page.is_catching_up
                    // The node may be about to switch to the layout in which it owns the key.
                    || (self.is_within_partition_key && page.partitions.is_empty())
                    || self.replies.values().any(|other| other.basis != *basis)
            })
    }

    /// Returns how many more healthy owners must answer a find within a partition key. `r` counts
    /// until a reply names the find's r.
    #[must_use]
    pub fn missing_owners(&self, r: usize) -> usize {
        let missing_beside = |FindResponse { basis, .. }: &FindResponse| {
            let owners = self.replies.values().filter(|reply| {
                count_together(&reply.basis, basis)
                    && !reply.page.partitions.is_empty()
                    && !reply.is_stale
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
            lacks_defaults: false,
        };
        FindResponse {
            basis,
            page,
            is_stale: false,
        }
    }

    #[test]
    fn the_candidates_of_a_stale_owner_count_only_if_the_others_do_not_suffice() {
        let mut stale = reply(1, &[0, 1]);
        stale.is_stale = true;
        stale.page.candidates.push(crate::Candidate {
            position: b"old".to_vec().into(),
            key: "k".into(),
        });
        let begun = || {
            let mut round = FindRound::default();
            assert_eq!(round.handle_reply(NodeId(1), stale.clone()), None);
            assert_eq!(round.accept_stale(), None);
            assert_eq!(round.handle_reply(NodeId(2), reply(1, &[0, 1])), None);
            round
        };
        let healthy = begun().handle_reply(NodeId(3), reply(1, &[0, 1])).unwrap();
        assert_eq!(healthy.page.candidates, []);
        let (_, all) = begun().accept_stale().unwrap();
        assert_eq!(all.page.candidates, stale.page.candidates);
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
