//! Data that may be missing although every node works: after a loss, and during a restore.

use std::collections::BTreeSet;

use super::ClusterReport;
use common::health::{MemberReports, Verdict, codes};

impl ClusterReport {
    /// Returns the verdict on the nodes and on the data together.
    pub fn verdict(&self) -> Verdict {
        match self.may_lack_data {
            true => self.health.verdict.max(Verdict::Degraded),
            false => self.health.verdict,
        }
    }

    /// Returns whether a node reports a loss or a restore.
    pub fn reports_missing_data(&self) -> bool {
        let mut reports = self.reports.values();
        !self.restoring.is_empty() || reports.any(|report| report.has(&[codes::POSSIBLE_LOSS]))
    }

    pub(super) fn restore_advice(&self) -> Option<String> {
        let buckets = Vec::from_iter(self.restoring.iter().map(String::as_str));
        (!buckets.is_empty()).then(|| {
            format!(
                "→ a restore has not finished, so keys may be missing in these buckets: {}.\n  \
                 Next: if the restore is no longer running, run `starling status` as an admin to \
                 see how to continue it",
                buckets.join(", ")
            )
        })
    }
}

/// Returns the buckets in which some node has found an unfinished restore.
pub(super) fn restoring_buckets(reports: &MemberReports) -> BTreeSet<String> {
    let vitals = reports.values().flat_map(|report| &report.vitals);
    let buckets = vitals.flat_map(|vitals| &vitals.restoring_buckets);
    buckets.cloned().collect()
}
