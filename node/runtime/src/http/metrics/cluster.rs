//! Shows what a node knows of its cluster: its readiness, the members, regions and partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Metrics;
use super::table::set;
use protocol::cluster::ClusterState;
use protocol::control::MemberGauge;
use protocol::health::{Coverage, Problem};
use ring::{MemberState, Region};

impl Metrics {
    pub(crate) fn show_readiness(&self, is_ready: bool, problems: &[Problem]) {
        self.ready.set(is_ready.into());
        self.sweep_blocked.clear();
        self.problem.clear();
        for problem in problems {
            if let Problem::SweepWaits(owners) = problem {
                for owner in owners {
                    self.sweep_blocked
                        .get_or_create(&[("owner", owner.clone())])
                        .set(1);
                }
            }
            self.problem
                .get_or_create(&[("code", problem.code())])
                .set(1);
        }
    }

    pub(crate) fn show_cluster(&self, state: &ClusterState) {
        self.cluster_format.set(state.gate.format.into());
        self.access_enforced.set(state.access.is_enforced().into());
        let layouts = state.ring.iter().flat_map(|ring| ring.layouts());
        set(&self.ring_layouts, layouts.count() as u64);
    }

    pub(crate) fn show_partitions(&self, coverage: Coverage) {
        for (state, count) in [
            ("complete", coverage.complete),
            ("below_n", coverage.below_n),
            ("below_quorum", coverage.below_quorum),
            ("unavailable", coverage.unavailable),
        ] {
            self.partitions
                .get_or_create(&[("state", state)])
                .set(count.into());
        }
    }

    /// Shows the current state of a member, or forgets a former one.
    pub(crate) fn show_member(&self, member: &MemberGauge) {
        let labels = [
            ("peer", member.id.to_string()),
            ("name", member.name.clone()),
        ];
        if member.is_former {
            self.phi.remove(&labels);
            self.member_state.remove(&labels);
            return;
        }
        self.phi.get_or_create(&labels).set(member.phi);
        self.member_state
            .get_or_create(&labels)
            .set(match member.state {
                MemberState::Alive => 0,
                MemberState::Suspect => 1,
                MemberState::Down => 2,
                MemberState::Removed => 3,
            });
    }

    pub(crate) fn show_region_members(&self, members: &[MemberGauge]) {
        let mut up = BTreeMap::new();
        for member in members {
            if let Some(region) = &member.other_region {
                *up.entry(region).or_default() += i64::from(member.state < MemberState::Down);
            }
        }
        self.region_nodes_up.clear();
        for (region, nodes) in up {
            let labels = [("region", region.to_string())];
            self.region_nodes_up.get_or_create(&labels).set(nodes);
        }
    }

    /// Shows how much of their limits the buckets use.
    pub(crate) fn show_limited_buckets(&self, buckets: &[wire::LimitedBucket]) {
        self.bucket_used_bytes.clear();
        self.bucket_limit_used_ratio.clear();
        for bucket in buckets {
            let labels = [("bucket", bucket.name.clone())];
            let bytes = i64::try_from(bucket.size).unwrap_or(i64::MAX);
            self.bucket_used_bytes.get_or_create(&labels).set(bytes);
            let ratio = bucket.size as f64 / bucket.max_size.max(1) as f64;
            self.bucket_limit_used_ratio
                .get_or_create(&labels)
                .set(ratio);
        }
    }

    pub(crate) fn show_unfinished_restores(&self, buckets: Vec<String>) {
        self.bucket_restore_unfinished.clear();
        for bucket in buckets {
            let labels = [("bucket", bucket)];
            self.bucket_restore_unfinished.get_or_create(&labels).set(1);
        }
    }

    pub(super) fn show_region_lags(&self, lags: &BTreeMap<Region, Duration>) {
        self.region_lag_seconds.clear();
        for (region, lag) in lags {
            let labels = [("region", region.to_string())];
            self.region_lag_seconds
                .get_or_create(&labels)
                .set(lag.as_secs_f64());
        }
    }

    pub(super) fn show_pass_ages(&self, ages: &BTreeMap<&str, Duration>) {
        for (&pass, age) in ages {
            self.pass_age_seconds
                .get_or_create(&[("pass", pass.to_owned())])
                .set(age.as_secs_f64());
        }
    }

    /// Returns the limit on the connections of clients, if it is reached.
    pub(crate) fn connections_at_limit(&self) -> Option<u64> {
        let limit = self.client_connection_limit.get();
        (1..=self.client_connections.get())
            .contains(&limit)
            .then_some(limit.unsigned_abs())
    }
}

#[cfg(test)]
mod tests {
    use super::{MemberGauge, MemberState};
    use crate::http::Metrics;
    use ring::NodeId;

    #[test]
    fn a_members_metrics_have_its_number_and_name() {
        let metrics = Metrics::new();
        metrics.show_member(&MemberGauge {
            id: NodeId(0xab),
            name: "kv-1".to_owned(),
            state: MemberState::Down,
            phi: 12.5,
            is_former: false,
            other_region: None,
        });
        let text = metrics.encode();
        for line in [
            "starling_phi{peer=\"00000000000000ab\",name=\"kv-1\"} 12.5",
            "starling_member_state{peer=\"00000000000000ab\",name=\"kv-1\"} 2",
        ] {
            assert!(text.contains(line), "{text}");
        }
    }
}
