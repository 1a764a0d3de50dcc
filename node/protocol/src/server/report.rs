//! What a node says of itself: its report to peers, and its status for clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Client, Effect, NodeReply, Notice, Readiness, Server, Statistics};
use crate::service::api::{NodeReport, PeerStatus, StatusInput};
use crate::service::cluster::Gate;
use crate::service::control::{Control, Reports, Subject, Update};
use common::health::Problem;
use common::time::{Moment, Time};
use ring::{NodeId, Region, VnodeId};
use wire::{
    Formats, HintStatus, KeyId, NodeStatus, Overdue, Response, ScrubStatus, Vitals, VnodeStatus,
};

/// What only a driver knows of its node.
#[derive(Debug, Default)]
pub struct Measurements {
    /// Those of all shards. They may be a second old.
    pub statistics: Arc<Statistics>,
    /// The connections to peers.
    pub links: BTreeMap<NodeId, Link>,
    /// The key of the node's certificate.
    pub key: Option<KeyId>,
    /// The problems with certificates.
    pub certificates: Vec<Problem>,
    /// Its version, settings, certificates and latencies. The server adds the rest.
    pub vitals: Vitals,
}

/// The connection to a peer.
#[derive(Debug, Clone, Default)]
pub struct Link {
    /// Its round-trip time.
    pub rtt: Duration,
    /// Why there is none. Empty if there is one.
    pub note: String,
}

/// What a server needs [`Measurements`] for.
#[derive(Debug)]
pub struct Inquiry<P>(pub(super) Purpose<P>);

#[derive(Debug)]
pub(super) enum Purpose<P> {
    /// The report for a peer.
    Report(P),
    /// The report for this node's own survey.
    Survey(u64),
    /// The response to the task with this ticket.
    Describe(u64, Subject),
    StartUp,
    /// The jobs that read the store once a second.
    Jobs,
}

/// A node at one moment.
struct Description<'a, C, P> {
    server: &'a Server<C, P>,
    control: &'a Control,
    now: Moment,
    measured: &'a Measurements,
    readiness: Readiness,
}

impl<C: Client, P> Server<C, P> {
    /// Goes on with what has waited for measurements.
    pub fn handle_measurements(
        &mut self,
        now: Moment,
        Inquiry(purpose): Inquiry<P>,
        measured: &Measurements,
    ) {
        let Some(plane) = &mut self.control_plane else {
            return;
        };
        match purpose {
            Purpose::Report(to) => {
                let reply = self.report(now, measured).map(NodeReply::Report);
                self.effects
                    .extend(reply.map(|reply| Effect::Reply { to, reply }));
            }
            Purpose::Survey(number) => {
                let (here, report) = (self.here.node, self.report(now, measured));
                self.with_control(|control| control.handle_report(now, number, here, report));
            }
            Purpose::Describe(ticket, subject) => {
                if let Some(response) = self.describe(now, &subject, measured) {
                    self.finish_task(now.time, ticket, response);
                }
            }
            Purpose::StartUp => {
                if plane.review_start_up(now.time, &measured.statistics) {
                    let health = plane.health.clone();
                    if health.start_up.is_none() {
                        self.publish(Update::StartedUp);
                    }
                    self.emit(Effect::Notice(Notice::Health(health)));
                }
            }
            Purpose::Jobs => {
                let sizes = plane.next_size_job(now, &measured.statistics);
                let restores = plane.next_restore_job(now, &self.api);
                let jobs = sizes.into_iter().chain(restores);
                self.effects.extend(jobs.map(Effect::Run));
            }
        }
    }

    /// Returns what this node reports to a peer, if this is the first shard.
    pub fn report(&self, now: Moment, measured: &Measurements) -> Option<NodeReport> {
        Some(self.description(now, measured)?.report())
    }

    /// Returns the response to a client that wants something described, if this is the first shard.
    pub fn describe(
        &self,
        now: Moment,
        subject: &Subject,
        measured: &Measurements,
    ) -> Option<Response> {
        let node = self.description(now, measured)?;
        let accounts = &self.accounts.shared;
        Some(match subject {
            Subject::Cluster(reports) => node.status(Some(reports)),
            Subject::Node => node.node_status(),
            Subject::Vnodes => Response::Vnodes(vnodes(now.time, &measured.statistics)),
            Subject::Traffic => Response::Traffic(accounts.samples().report(now.time)),
            Subject::Refusals => {
                let policy = self.api.policy();
                let missing = policy.map(|policy| accounts.refusals().audit(now.time, policy));
                Response::AccessAudit(missing.unwrap_or_default())
            }
        })
    }

    fn description<'a>(
        &'a self,
        now: Moment,
        measured: &'a Measurements,
    ) -> Option<Description<'a, C, P>> {
        let plane = self.control_plane.as_ref()?;
        Some(Description {
            server: self,
            control: &plane.control,
            now,
            measured,
            readiness: (plane.health).readiness(&measured.statistics, &measured.certificates),
        })
    }
}

impl<C: Client, P> Description<'_, C, P> {
    fn report(&self) -> NodeReport {
        let statistics = &self.measured.statistics;
        let hints = statistics.hints.iter().map(|(owner, kept)| HintStatus {
            node: owner.0,
            events: kept.events,
            bytes: kept.bytes,
            age_ms: self.now.wall_ms.saturating_sub(kept.since_ms),
        });
        let [reads, writes] = self.server.accounts.shared.operations();
        NodeReport {
            catching_up: u32::try_from(statistics.catching_up).unwrap_or(u32::MAX),
            rows: statistics.rows,
            disk_bytes: statistics.disk_bytes,
            reads,
            writes,
            hints: hints.collect(),
            vnodes_quarantined: u32::try_from(statistics.quarantined.len()).unwrap_or(u32::MAX),
            scrub: ScrubStatus {
                walked: statistics.scrub.walked,
                restored: statistics.scrub.restored,
                alarms: statistics.scrub.alarms,
                given_up: statistics.scrub.given_up,
                unagreed_ms: unagreed_ms(statistics, self.now.time),
            },
            clock_ahead_ms: statistics.clock_ahead_ms,
            hints_damaged: u32::try_from(statistics.hints_damaged.len()).unwrap_or(u32::MAX),
            condition: statistics.condition(&self.control.condition()),
            supports: Gate::SUPPORTED,
            key: self.measured.key,
        }
    }

    /// Returns the status that this node knows by itself.
    fn node_status(&self) -> Response {
        let response = self.status(None);
        let Response::Status(status) = response else {
            return response;
        };
        let lags = self.measured.statistics.lags.iter();
        let overdue = lags.filter(|(_, lag)| lag.overdue_there > 0);
        let state = self.control.state();
        Response::NodeStatus(Box::new(NodeStatus {
            formats: state.map(|state| Formats {
                in_use: state.gate.format,
                supported: Gate::SUPPORTED,
            }),
            enforces_access: state.is_some_and(|state| state.access.is_enforced()),
            vitals: Some(self.vitals()),
            status,
            ready: self.readiness.is_ready,
            reasons: self.readiness.problems.iter().map(Into::into).collect(),
            overdue: overdue
                .map(|(peer, lag)| Overdue {
                    node: peer.0,
                    events: lag.overdue_there,
                })
                .collect(),
        }))
    }

    fn vitals(&self) -> Vitals {
        let api = &self.server.api;
        let statistics = &self.measured.statistics;
        let in_ms = |(region, lag): (&Region, &Duration)| {
            let lag_ms = u64::try_from(lag.as_millis()).unwrap_or(u64::MAX);
            (region.to_string(), lag_ms)
        };
        Vitals {
            free_bytes: statistics.free_bytes,
            refill: statistics.refill.map(Box::new),
            region_lags_ms: statistics.region_lags.iter().map(in_ms).collect(),
            foreign_nodes: self.control.foreign_nodes(self.now.time).cloned().collect(),
            limited_buckets: api.limited_buckets(),
            restoring_buckets: self.server.restoring_buckets(),
            index_builds: api.index_builds(&statistics.index_progress, |n| {
                statistics
                    .each
                    .iter()
                    .filter(|vnode| vnode.id.n == n)
                    .count()
            }),
            index_omissions: api.index_omissions(&statistics.index_skips),
            clock_dispute: (statistics.clock_dispute)
                .map(|(peer, ahead_ms)| (api.name_of(peer), ahead_ms)),
            ..self.measured.vitals.clone()
        }
    }

    /// Returns the status of the cluster. `reports` is `None` if the peers were not asked.
    fn status(&self, reports: Option<&Reports>) -> Response {
        let now = self.now.time;
        let Measurements {
            statistics, links, ..
        } = self.measured;
        let peers = self.control.other_members().map(|peer| {
            let link = links.get(&peer);
            let rtt = link.map_or(0, |link| link.rtt.as_micros());
            let lag = statistics.lags.get(&peer).copied().unwrap_or_default();
            let report = reports.map(|reports| reports.get(&peer));
            let mut note = link.map_or("not dialled yet", |link| &link.note);
            if self.control.is_foreign(now, peer) {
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
                view: self.control.view_of(now, peer),
                report: report.flatten().cloned(),
            };
            (peer, status)
        });
        let note = match self.readiness.problems[..] {
            [] => String::new(),
            _ => self.readiness.to_string(),
        };
        self.server.api.status(&StatusInput {
            note,
            here: self.report(),
            peers: peers.collect(),
        })
    }
}

/// Returns the status of each vnode.
fn vnodes(now: Time, statistics: &Statistics) -> Vec<VnodeStatus> {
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
    let damaged = statistics.quarantined.iter();
    let damaged = damaged.map(|(&id, damage)| VnodeStatus {
        damage: damage.clone(),
        ..status_of(id)
    });
    let mut all: Vec<VnodeStatus> = in_use.chain(damaged).collect();
    all.sort_by_key(|vnode| (vnode.ring_partition, vnode.n));
    all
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
