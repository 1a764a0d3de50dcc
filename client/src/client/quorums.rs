//! Whether a client could read and write now, as far as the nodes know whom they reach.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::Client;
use crate::routing::ClusterMap;
use ring::NodeId;
use wire::Bucket;

/// The nodes that have answered, each with the peers that it cannot reach.
type Unreachable = BTreeMap<NodeId, Vec<NodeId>>;

impl Client {
    /// Returns whether this client can read and write most keys of the buckets that `is_used`
    /// accepts, at the quorums and the scope that it uses by default.
    ///
    /// The client asks each node which peers are reachable, and waits until the answers suffice, at
    /// most two seconds. The check reads no key, and needs no right on a bucket.
    pub async fn has_quorums(&self, is_used: impl Fn(&str) -> bool) -> bool {
        if self.core.check_region().is_err() {
            return false;
        }
        let map = self.topology();
        let ring = match self.core.fails_over() {
            true => map.all_regions(),
            false => map.ring(),
        };
        let nodes = map.nodes().map(|info| info.node);
        let nodes = nodes.filter(|&node| ring.layout().roles().role(node).is_some());
        let ask = async |node| {
            let asked = tokio::time::timeout(PATIENCE, self.core.unreachable_from(node));
            Some((node, asked.await.ok()??))
        };
        let mut answers = FuturesUnordered::from_iter(nodes.map(ask));
        let mut unreachable = Unreachable::new();
        while let Some(answer) = answers.next().await {
            unreachable.extend(answer);
            if self.are_most_keys_served(&map, &is_used, &unreachable) {
                return true;
            }
        }
        false
    }

    fn are_most_keys_served(
        &self,
        map: &ClusterMap,
        is_used: impl Fn(&str) -> bool,
        unreachable: &Unreachable,
    ) -> bool {
        let mut served = BTreeMap::new();
        let (mut all, mut good) = (0_u64, 0_u64);
        for bucket in map.buckets().filter(|bucket| is_used(&bucket.name)) {
            let count = served
                .entry((bucket.n, bucket.r, bucket.w))
                .or_insert_with(|| {
                    let is_served = |&at: &u32| self.is_served(map, bucket, at, unreachable);
                    (0..map.partitions()).filter(is_served).count() as u64
                });
            good += *count;
            all += u64::from(map.partitions());
        }
        !unreachable.is_empty() && (all == 0 || 2 * good > all)
    }

    /// Does one of the owners of a partition answer, and reach enough others?
    fn is_served(
        &self,
        map: &ClusterMap,
        bucket: &Bucket,
        partition: u32,
        unreachable: &Unreachable,
    ) -> bool {
        let profile = self.core.profile();
        let owners = map.owners_in_all_regions(&bucket.name, partition);
        let region = |node| map.all_regions().region_of(node);
        let r = profile.default_r().unwrap_or(bucket.r);
        let quorum = usize::from(r.max(profile.default_w().unwrap_or(bucket.w)));
        let can_coordinate = |(&here, lost): (&NodeId, &Vec<NodeId>)| {
            let reached = || owners.iter().filter(|owner| !lost.contains(owner));
            let has_quorum_beside = |&node: &NodeId| {
                let is_near = |owner: &&NodeId| region(**owner) == region(node);
                reached().filter(is_near).count() >= quorum
            };
            match bucket.is_strong() {
                true => 2 * reached().count() > owners.len(),
                false if profile.scope.is_local() => has_quorum_beside(&here),
                false => owners.iter().all(has_quorum_beside),
            }
        };
        let answers = owners.iter();
        let mut answers = answers.filter_map(|owner| unreachable.get_key_value(owner));
        answers.any(can_coordinate)
    }
}

/// A node that takes longer counts as down, so a much shorter time would fail a busy cluster. The
/// readiness probes of the fronts wait this long during an outage.
const PATIENCE: Duration = Duration::from_secs(2);
