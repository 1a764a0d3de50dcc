//! The progress of the nodes that copy data from other owners.

use serde::Serialize;
use utoipa::ToSchema;

use crate::report::ClusterReport;
use crate::ring_view::RingView;
use crate::text::{format_age, group_digits, quantity};
use ring::{Layout, NodeId, PartitionId};
use starling::wire::Refill;

/// The progress of a node that copies data from other owners.
#[derive(Debug, Serialize, ToSchema)]
pub struct RefillStatus {
    /// The vnodes that are not complete, with those of later steps of a ring change.
    pub vnodes_left: u64,
    /// The rows that have arrived since the refill began, or since the node started.
    pub rows: u64,
    /// The recent rate.
    pub rows_per_second: u64,
    /// The estimated time left, if there is an estimate.
    pub seconds_left: Option<u64>,
    /// For how long no rows have arrived. A pause does not count.
    pub stalled_seconds: u64,
    /// Whether the refill waits for `ring resume`.
    pub paused: bool,
}

/// Returns the progress of a node; `None` if it copies nothing.
pub(super) fn refill_of(cluster: &ClusterReport, node: u64) -> Option<RefillStatus> {
    let report = cluster.reports.get(&node)?;
    let refill = report.vitals.as_ref()?.refill.as_deref()?;
    // A node reports only the vnodes whose copying has begun, and it copies a few at a time.
    let waiting = u64::from(report.own()?.catching_up).saturating_sub(refill.vnodes);
    let later = vnodes_of_later_steps(cluster, NodeId(node));
    Some(RefillStatus::of(refill, waiting + later.unwrap_or(0)))
}

/// Returns a sentence for each node that copies data.
pub(super) fn refill_notes(cluster: &ClusterReport) -> impl Iterator<Item = String> {
    let members = cluster.members().iter();
    members.filter_map(|member| Some(refill_of(cluster, member.node)?.sentence(&member.name)))
}

/// Counts the partitions that a ring change has yet to give a node, for the default n.
fn vnodes_of_later_steps(cluster: &ClusterReport, node: NodeId) -> Option<u64> {
    let target = RingView::of(cluster).ok()?.target(false).ok()?;
    let owns = |layout: &Layout, partition| {
        let owners = layout.owners(layout.n(), PartitionId(partition));
        owners.is_some_and(|owners| owners.contains(node))
    };
    let later = (0..cluster.status.partitions)
        .filter(|&partition| owns(&target, partition) && !owns(cluster.ring.newest(), partition));
    Some(later.count() as u64)
}

impl RefillStatus {
    fn of(refill: &Refill, later_vnodes: u64) -> Self {
        let parts = (refill.parts_left).saturating_add(later_vnodes * Refill::PARTS_PER_VNODE);
        let seconds_left = parts.checked_div(refill.parts_per_second);
        Self {
            vnodes_left: refill.vnodes.saturating_add(later_vnodes),
            rows: refill.rows,
            rows_per_second: refill.rows_per_second,
            seconds_left: seconds_left.filter(|_| !refill.is_paused),
            stalled_seconds: refill.stalled_seconds,
            paused: refill.is_paused,
        }
    }

    fn sentence(&self, name: &str) -> String {
        let time = |seconds: u64| format_age(seconds.max(1).saturating_mul(1_000));
        let rate = group_digits(self.rows_per_second);
        let outlook = match self.seconds_left {
            _ if self.paused => "paused until `starling ring resume`".to_owned(),
            _ if self.stalled_seconds >= STALLED_AFTER_SECONDS => format!(
                "and none for {}. Check that the other owners are up, and that {name} has free \
                 disk space",
                time(self.stalled_seconds)
            ),
            Some(seconds) => format!("{rate} a second, about {} left", time(seconds)),
            None => format!("{rate} a second, no estimate of the time left yet"),
        };
        let (vnodes, rows) = (
            quantity(self.vnodes_left, "vnode"),
            quantity(self.rows, "row"),
        );
        format!("{name} has {vnodes} left to copy: {rows} so far, {outlook}.")
    }
}

/// A source that restarts interrupts a refill for less time than this.
const STALLED_AFTER_SECONDS: u64 = 15;

#[cfg(test)]
mod tests {
    use super::{Refill, RefillStatus};

    #[test]
    fn a_refill_shows_its_time_left_or_why_it_waits() {
        let mut refill = Refill {
            vnodes: 1,
            rows: 12_000,
            rows_per_second: 3_000,
            parts_left: Refill::PARTS_PER_VNODE / 2,
            parts_per_second: Refill::PARTS_PER_VNODE / 8,
            ..Refill::default()
        };
        let sentence = |refill: &Refill| RefillStatus::of(refill, 2).sentence("n4");
        assert_eq!(
            sentence(&refill),
            "n4 has 3 vnodes left to copy: 12,000 rows so far, 3,000 a second, about 20 s left."
        );
        refill.parts_per_second = 0;
        assert!(sentence(&refill).contains("no estimate"));
        refill.stalled_seconds = 300;
        assert!(sentence(&refill).contains("none for 5 min"));
        refill.is_paused = true;
        assert!(sentence(&refill).contains("ring resume"));
    }
}
