//! Describes the values and documents that an index leaves out.

use serde::Serialize;

use ring::{PartitionId, ReplicaCount};
use starling::{ClusterMap, IndexSurvey};
use views::report::ClusterReport;
use views::text::{group_digits, quantity};

/// The reports of all nodes on one index. The fields are `None` if no owner has reported.
#[derive(Default, Serialize)]
pub(super) struct Omissions {
    /// About how many values the index skips.
    skipped: Option<u64>,
    /// Whether documents lacked the field when the index was created. Clients of 0.7.0 then refuse
    /// the finds that would miss those documents.
    lacks_defaults: Option<bool>,
}

impl Omissions {
    pub(super) fn of(map: &ClusterMap, cluster: &ClusterReport, bucket: &str, name: &str) -> Self {
        let vitals = |node: u64| cluster.reports.get(&node)?.vitals.as_ref();
        let n = (map.bucket(bucket)).and_then(|bucket| ReplicaCount::new(bucket.n).ok());
        let owners = (0..map.partitions())
            .filter_map(|partition| map.all_regions().owners(n?, PartitionId(partition)));
        let reporting =
            owners.map(|all| all.iter().filter(|node| vitals(node.0).is_some()).count());
        let vnodes = reporting.sum::<usize>() as u64;
        if vnodes == 0 {
            return Self::default();
        }
        let reports = (cluster.reports.keys().filter_map(|&node| vitals(node)))
            .flat_map(|vitals| &vitals.index_omissions)
            .filter(|index| index.bucket == bucket && index.name == name);
        let in_all_vnodes: u64 = reports.clone().map(|index| index.skipped).sum();
        // Each replica counts its own values, so the mean of a vnode stands for a partition.
        let skipped = in_all_vnodes.saturating_mul(map.partitions().into());
        Self {
            skipped: Some(skipped.div_ceil(vnodes)),
            lacks_defaults: Some(reports.clone().any(|index| index.lacks_defaults)),
        }
    }

    pub(super) fn describe(&self) -> String {
        let skipped = self.skipped.filter(|&count| count > 0);
        skipped.map_or_else(String::new, |count| quantity(count, "skipped value"))
    }
}

/// Returns the note about a new index that skips values.
pub(super) fn note(survey: &IndexSurvey) -> Option<String> {
    survey.example.as_ref().map(|(key, misfit)| {
        format!(
            "the index skips values in {} of the {} that were read: the field of {key} {misfit}",
            group_digits(survey.skipped as u64),
            quantity(survey.documents as u64, "map"),
        )
    })
}
