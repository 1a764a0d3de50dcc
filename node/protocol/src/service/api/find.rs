//! Checks a find, and reports the builds of indexes.

use std::collections::BTreeMap;

use super::accepted::{Accepted, AcceptedFind};
use super::client_api::ClientApi;
use super::failure::{self, Work};
use super::find_range::FindRange;
use super::location::{deadline, quorum};
use crate::base::field_index::{FieldIndex, IndexId, IndexSearch};
use crate::coordinator::OperationError;
use common::time::Moment;
use ring::ReplicaCount;
use wire::{
    Failure, FindBasis, FindRequest, IndexBuild, IndexOmissions, MAX_CANDIDATES, MAX_INDEX_MEMBERS,
    MAX_KEY, Partitions,
};

impl ClientApi {
    pub(super) fn accept_find(&self, now: Moment, find: &FindRequest) -> Result<Accepted, Failure> {
        let cluster = self.serving_replicas()?;
        let bucket = cluster.bucket(&find.bucket)?;
        let declared = bucket
            .index_named(&find.field)
            .ok_or_else(|| failure::unknown_index(find, bucket.index_definitions()))?;
        let is_plain = declared.to_plain().is_some();
        let stored = FieldIndex::new(bucket.storage_id(), bucket.n, declared.clone());
        let range = FindRange::of(find, cluster, bucket, &declared, &stored)?;
        let index = stored.id;
        if let Some(cursor) = &find.cursor
            && (cursor.index != range.hash || cursor.from.len() > MAX_CURSOR)
        {
            return Err(failure::bad_request(&FOREIGN_CURSOR));
        }
        let r = quorum(cluster, bucket, "r", find.r.or(bucket.life.defaults.r))?;
        let layout = cluster.ring.layout();
        let home = layout
            .region_of(self.node)
            .unwrap_or_else(|| cluster.region_of(self.node));
        let serving = layout.serving_region(home);
        let owners = layout
            .width_in(serving, bucket.n)
            .and_then(|owners| u8::try_from(owners).ok());
        if let Some(owners) = owners.filter(|&owners| owners < r) {
            return Err(failure::of_operation(
                OperationError::TooFewOwners {
                    owners,
                    required: r,
                },
                Work::Read,
            ));
        }
        let mut partitions = Partitions::default();
        // A region that is joining or leaving has too few owners for a quorum of its own.
        if serving == home {
            partitions.extend(
                layout
                    .vnodes_of(self.node, &[bucket.n])
                    .filter(|vnode| range.partition.is_none_or(|only| only == vnode.partition))
                    .map(|vnode| vnode.partition.0),
            );
        }
        Ok(Accepted::Find(Box::new(AcceptedFind {
            basis: FindBasis {
                layout: layout.id(),
                partitions: layout.q_bits().partition_count(),
                region: home.to_string(),
                index: range.hash,
                order: index.order(),
                r,
                lacks_defaults: bucket.lacks_defaults(&declared),
                definition: (!is_plain).then_some(declared),
            },
            search: IndexSearch {
                index,
                n: bucket.n,
                prefix: range.prefix,
                positions: range.positions,
                is_descending: find.is_descending(),
                limit: find.limit.clamp(1, MAX_CANDIDATES) as usize,
                partitions,
                lacking: range.lacking,
            },
            deadline: deadline(now, find.timeout_ms)?,
        })))
    }

    /// Returns the unfinished indexes. `progress` adds up the percentages of the vnodes that serve,
    /// and `vnodes` counts those vnodes for an n.
    pub(crate) fn index_builds(
        &self,
        progress: &BTreeMap<IndexId, u64>,
        vnodes: impl Fn(ReplicaCount) -> usize,
    ) -> Vec<IndexBuild> {
        let mut builds = Vec::new();
        let Ok(cluster) = self.cluster() else {
            return builds;
        };
        for bucket in cluster
            .buckets
            .iter()
            .filter(|bucket| bucket.index_count() > 0)
        {
            // The vnodes of a starting node do not serve yet.
            let is_owner = cluster
                .ring
                .layout()
                .vnodes_of(self.node, &[bucket.n])
                .next()
                .is_some();
            let vnodes = vnodes(bucket.n).max(is_owner.into()) as u64;
            for (declared, index) in bucket.index_definitions().zip(bucket.field_indexes()) {
                // The list of lacking documents is built first, or alone after an upgrade.
                let list = progress.get(&index.id_of_lacking_list());
                let own = progress.get(&index.id).unwrap_or(&0);
                let mean = (own + list.unwrap_or(own)).checked_div(2 * vnodes);
                if let Some(Ok(percent @ ..100)) = mean.map(u8::try_from) {
                    builds.push(IndexBuild {
                        bucket: bucket.name.clone(),
                        field: declared.name.to_string(),
                        percent,
                    });
                }
            }
        }
        builds
    }

    /// Returns the indexes that leave something out. `skipped` has the counts of the vnodes.
    pub(crate) fn index_omissions(&self, skipped: &BTreeMap<IndexId, u64>) -> Vec<IndexOmissions> {
        let clusters = self.cluster().into_iter();
        let all = clusters
            .flat_map(|cluster| cluster.buckets.iter())
            .flat_map(|bucket| {
                let indexes = bucket.index_definitions().zip(bucket.field_indexes());
                indexes.map(|(declared, index)| IndexOmissions {
                    bucket: bucket.name.clone(),
                    name: declared.name.to_string(),
                    skipped: skipped.get(&index.id).copied().unwrap_or(0),
                    lacks_defaults: bucket.lacks_defaults(&declared),
                })
            });
        all.filter(|index| index.skipped > 0 || index.lacks_defaults)
            .collect()
    }
}

/// More than the longest position. Escaping may double a sort key, and triple a member's 128 bytes.
const MAX_CURSOR: usize = 3 * MAX_KEY + MAX_INDEX_MEMBERS * 512;
const FOREIGN_CURSOR: &str = "the cursor belongs to another index or partition key, or the bucket \
    was emptied; nothing was read: start the find again";
