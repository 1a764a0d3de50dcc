//! What only the runtime can say of a node: its statistics, its readiness and its connections.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::EventLoop;
use protocol::api::{NodeReport, PeerStatus, StatusInput};
use protocol::cluster::Gate;
use protocol::control::{Reports, Subject};
use protocol::server::Statistics;
use protocol::time::Time;
use ring::{Region, VnodeId};
use wire::{Formats, HintStatus, NodeStatus, Overdue, Response, ScrubStatus, Vitals, VnodeStatus};

impl EventLoop {
    /// Returns the response to a client that wants something described.
    pub(super) fn describe(&self, subject: Subject) -> Response {
        match subject {
            Subject::Cluster(reports) => self.status(Some(&reports)),
            Subject::Node => self.node_status(),
            Subject::Vnodes => self.vnodes(),
            Subject::Traffic => {
                Response::Traffic(self.handler.accounting.samples().report(self.clock.time()))
            }
            Subject::Refusals => {
                let policy = self.handler.api.policy();
                let audit = &self.handler.accounting.audit;
                let missing = policy.map(|policy| audit.missing_rights(policy));
                Response::AccessAudit(missing.unwrap_or_default())
            }
        }
    }

    /// Publishes what the node waits for after its start. Returns when to look again: nothing
    /// announces new statistics.
    pub(super) fn review_start_up(&mut self) -> Option<Time> {
        let start_up = self.start_up.as_ref()?;
        self.control.state()?;
        let now = self.clock.time();
        let statistics = self.health.statistics();
        if statistics.vnodes > 0 {
            let peers = self.control.peers_at_start(now, &statistics.peers_ahead);
            let obstacle = start_up.obstacle(now, peers);
            self.start_up.take_if(|_| obstacle.is_none());
            self.health.health().start_up = obstacle;
        }
        Some(now.after(REVIEW_START_UP_EVERY))
    }

    /// Returns what this node reports to a peer.
    pub(super) fn report(&self) -> NodeReport {
        let statistics = self.health.statistics();
        let now = self.clock.now();
        let hints = statistics.hints.iter().map(|(owner, kept)| HintStatus {
            node: owner.0,
            events: kept.events,
            bytes: kept.bytes,
            age_ms: now.wall_ms.saturating_sub(kept.since_ms),
        });
        NodeReport {
            catching_up: u32::try_from(statistics.catching_up).unwrap_or(u32::MAX),
            rows: statistics.rows,
            disk_bytes: statistics.disk_bytes,
            reads: self.handler.traffic.reads.load(Ordering::Relaxed),
            writes: self.handler.traffic.writes.load(Ordering::Relaxed),
            hints: hints.collect(),
            vnodes_quarantined: u32::try_from(statistics.quarantined.len()).unwrap_or(u32::MAX),
            scrub: ScrubStatus {
                walked: statistics.scrub.walked,
                restored: statistics.scrub.restored,
                alarms: statistics.scrub.alarms,
                given_up: statistics.scrub.given_up,
                unagreed_ms: unagreed_ms(&statistics, now.time),
            },
            clock_ahead_ms: statistics.clock_ahead_ms,
            hints_damaged: u32::try_from(statistics.hints_damaged.len()).unwrap_or(u32::MAX),
            condition: Some(statistics.condition(&self.control.condition())),
            supports: Gate::SUPPORTED,
            key: self.endpoint.own_key(),
        }
    }

    /// Returns the status that this node knows by itself.
    fn node_status(&self) -> Response {
        let status = match self.status(None) {
            Response::Status(status) => status,
            failed => return failed,
        };
        let readiness = self.health.readiness();
        let statistics = self.health.statistics();
        let lags = statistics.lags.iter();
        let overdue = lags.filter(|(_, lag)| lag.overdue_there > 0);
        let in_ms = |(region, lag): (&Region, &Duration)| {
            (
                region.to_string(),
                u64::try_from(lag.as_millis()).unwrap_or(u64::MAX),
            )
        };
        let state = self.control.state();
        Response::NodeStatus(NodeStatus {
            formats: state.map(|state| Formats {
                in_use: state.gate.format,
                supported: Gate::SUPPORTED,
            }),
            enforces_access: state.is_some_and(|state| state.access.is_enforced()),
            vitals: Some(Vitals {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                certificates: self.health.certificates().expiries(),
                free_bytes: statistics.free_bytes,
                failures: self.metrics.requests().failures(),
                latencies: self.metrics.requests().latencies(),
                region_lags_ms: statistics.region_lags.iter().map(in_ms).collect(),
                foreign_nodes: self
                    .control
                    .foreign_nodes(self.clock.time())
                    .cloned()
                    .collect(),
                settings: self.config.borrow().shared_settings(),
                limited_buckets: self.handler.api.limited_buckets(),
                clock_dispute: (statistics.clock_dispute)
                    .map(|(peer, ahead_ms)| (self.handler.api.name_of(peer), ahead_ms)),
            }),
            status,
            ready: readiness.is_ready,
            reasons: readiness.problems.iter().map(Into::into).collect(),
            overdue: overdue
                .map(|(peer, lag)| Overdue {
                    node: peer.0,
                    events: lag.overdue_there,
                })
                .collect(),
        })
    }

    /// Returns the status of the cluster. `reports` is `None` if the peers were not asked.
    fn status(&self, reports: Option<&Reports>) -> Response {
        let lags = &self.health.statistics().lags;
        let peers = self.control.other_members().map(|peer| {
            let connection = self.handler.peers.connection(peer);
            let rtt = connection.map_or(0, |connection| connection.rtt().as_micros());
            let lag = lags.get(&peer).copied().unwrap_or_default();
            let report = reports.map(|reports| reports.get(&peer));
            let mut note = self.handler.peers.note(peer);
            if self.control.is_foreign(self.clock.time(), peer) {
                note = "it belongs to a cluster that formed separately";
            } else if note.is_empty() && report == Some(None) {
                note = "connected, and did not report in time";
            }
            let status = PeerStatus {
                reachable: self.control.is_reachable(peer),
                note: note.to_owned(),
                rtt_us: u64::try_from(rtt).unwrap_or(u64::MAX),
                missing_here: lag.missing_here,
                missing_there: lag.missing_there,
                view: self.control.view_of(self.clock.time(), peer),
                report: report.flatten().cloned(),
            };
            (peer, status)
        });
        let readiness = self.health.readiness();
        let note = match readiness.problems[..] {
            [] => String::new(),
            _ => readiness.to_string(),
        };
        self.handler.api.status(&StatusInput {
            note,
            here: self.report(),
            peers: peers.collect(),
        })
    }

    /// Returns the status of each vnode, which is up to a second old.
    fn vnodes(&self) -> Response {
        let statistics = self.health.statistics();
        let now = self.clock.time();
        let in_use = statistics.each.iter().map(|vnode| {
            let agreed = vnode.agreed.map(|at| now.since(at).as_millis());
            VnodeStatus {
                catching_up: vnode.is_catching_up,
                recovers_votes: vnode.recovers_votes,
                others: vnode.others,
                agreed_ms_ago: agreed.map(|ago| u64::try_from(ago).unwrap_or(u64::MAX)),
                ..status_of(vnode.id)
            }
        });
        let damaged = statistics
            .quarantined
            .iter()
            .map(|(&id, damage)| VnodeStatus {
                damage: damage.clone(),
                ..status_of(id)
            });
        let mut all: Vec<VnodeStatus> = in_use.chain(damaged).collect();
        all.sort_by_key(|vnode| (vnode.ring_partition, vnode.n));
        Response::Vnodes(all)
    }
}

fn status_of(id: VnodeId) -> VnodeStatus {
    VnodeStatus {
        ring_partition: id.partition.0,
        n: u8::from(id.n),
        ..VnodeStatus::default()
    }
}

/// Returns for how long some vnode has not been found equal to all its other owners. The statistics
/// are up to a second old, so the time since then is added. Before the first statistics no vnode
/// has been compared since the start.
fn unagreed_ms(statistics: &Statistics, now: Time) -> u64 {
    let since = match (statistics.vnodes, statistics.unagreed_ms) {
        (0, _) => Time::default(),
        (_, 0) => return 0,
        (..) => statistics.shown_at,
    };
    let passed = u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX);
    statistics.unagreed_ms.saturating_add(passed)
}

const REVIEW_START_UP_EVERY: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Statistics, Time, unagreed_ms};

    #[test]
    fn the_time_without_agreement_grows_between_two_statistics() {
        let at = |seconds| Time::at(Duration::from_secs(seconds));
        let mut shown = Statistics::default();
        assert_eq!(unagreed_ms(&shown, at(3)), 3_000);
        shown.vnodes = 16;
        shown.shown_at = at(3);
        assert_eq!(unagreed_ms(&shown, at(4)), 0, "all vnodes agree");
        shown.unagreed_ms = 500;
        assert_eq!(unagreed_ms(&shown, at(4)), 1_500);
    }
}
