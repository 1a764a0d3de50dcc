//! Whether a node is ready to serve clients, and its problems: what `/readyz` returns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::statistics::Statistics;
use crate::base::disk_space::Room;
use crate::node::vnode_manager::{Lag, LogUsage};
use crate::service::control::{OwnState, Standing};
use common::health::Problem;
use ring::NodeId;

/// Whether a node is ready, and its problems.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// Load balancers should send clients to this node.
    pub is_ready: bool,
    /// The problems, most severe first.
    pub problems: Vec<Problem>,
    vnodes: u64,
    catching_up: u64,
}

/// What a node's readiness depends on, beside its statistics and its certificates.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// The state of the node apart from its vnodes.
    pub state: OwnState,
    /// The names of the other members.
    pub names: BTreeMap<NodeId, String>,
    /// Why the node has not formed a cluster yet.
    pub obstacle: Option<String>,
    /// What the node waits for after its start. `None` for good once it has waited.
    pub start_up: Option<Problem>,
    /// The peers agree that this node does not keep up.
    pub lags: bool,
}

impl Health {
    /// Returns the health of a node that has just started.
    pub fn at_start() -> Self {
        Self {
            start_up: Some(Problem::AwaitsConnections(vec!["its peers".to_owned()])),
            ..Self::default()
        }
    }

    /// Returns whether the node is ready, with these problems of its certificates.
    pub fn readiness(&self, statistics: &Statistics, certificates: &[Problem]) -> Readiness {
        let mut readiness = Readiness::of(self.state, statistics);
        let mut problems = readiness.problems.iter_mut();
        if let Some(problem) = problems.find(|problem| **problem == Problem::NoCluster)
            && let Some(obstacle) = &self.obstacle
        {
            *problem = Problem::Unformed(obstacle.clone());
        }
        // Without vnodes, the other problems say why.
        if let Some(obstacle) = self.start_up.as_ref().filter(|_| statistics.vnodes > 0) {
            readiness.is_ready = false;
            readiness.problems.push(obstacle.clone());
        }
        // A full disk or a refill explains a lag better.
        let lags = self.lags && readiness.problems.is_empty();
        readiness.problems.extend(lags.then_some(Problem::Lagging));
        let names = |nodes: &BTreeSet<NodeId>| {
            let name = |node: &NodeId| {
                self.names
                    .get(node)
                    .cloned()
                    .unwrap_or_else(|| node.to_string())
            };
            (!nodes.is_empty()).then(|| nodes.iter().map(name).collect())
        };
        readiness
            .problems
            .extend(names(&statistics.needed_owners).map(Problem::AwaitsOwners));
        readiness
            .problems
            .extend(names(&statistics.sweep_blockers).map(Problem::SweepWaits));
        readiness
            .problems
            .extend(statistics.connections_at_limit.map(Problem::TooManyClients));
        let long_log = long_event_log(statistics, &self.names);
        readiness.problems.extend(long_log);
        let id_space = filling_id_space(statistics, &self.names);
        readiness.problems.extend(id_space);
        let losses = statistics.possible_losses;
        readiness
            .problems
            .extend((losses > 0).then_some(Problem::PossibleLoss(losses)));
        readiness.add_certificates(certificates);
        readiness
    }
}

impl Readiness {
    /// A node stays ready while few of its vnodes are catching up, because the other owners are
    /// asked in their place. It also stays ready while its disk is nearly full, because reads and
    /// deletes still succeed.
    fn of(state: OwnState, statistics: &Statistics) -> Self {
        let vnodes = statistics.vnodes;
        let catching_up = statistics.catching_up;
        let damaged = u64::try_from(statistics.quarantined.len()).unwrap_or(u64::MAX);
        let failure = statistics.failure.clone().map(Problem::StoreFailed);
        // Writes can be refused until the peers know of new space.
        let room = statistics.room.max(statistics.room_known_to_peers);
        let disk = match room {
            Room::Ample => None,
            Room::Scarce | Room::Spent if catching_up > 0 => Some(Problem::FullWhileCatchingUp {
                takes_deletes: room.takes_writes(),
            }),
            Room::Scarce => Some(Problem::DiskNearlyFull),
            Room::Spent => Some(Problem::DiskFull),
        };
        let all = vnodes;
        let membership = match state.standing {
            Standing::Member => {
                (state.initialised && vnodes + damaged == 0).then_some(Problem::NoVnodes)
            }
            Standing::Guest => Some(Problem::Guest),
            Standing::Left => Some(Problem::Left),
            Standing::Removed => Some(Problem::Removed),
        };
        let problems = [
            state.draining.then_some(Problem::Stopping),
            state.duplicate.then_some(Problem::Duplicate),
            (!state.initialised).then_some(Problem::NoCluster),
            failure,
            disk,
            state.awaiting_layout.then_some(Problem::AwaitingLayout),
            membership,
            (damaged > 0).then_some(Problem::Damaged(damaged)),
            (catching_up > 0).then_some(Problem::CatchingUp {
                vnodes: catching_up,
                all,
            }),
            of_votes(statistics),
        ];
        let problems: Vec<Problem> = problems.into_iter().flatten().collect();
        let unusable = catching_up.saturating_add(damaged);
        let are_few_unusable = unusable.saturating_mul(TOLERATED) <= vnodes;
        Self {
            is_ready: problems
                .iter()
                .all(|problem| is_tolerable(problem, are_few_unusable)),
            problems,
            vnodes,
            catching_up,
        }
    }

    fn add_certificates(&mut self, problems: &[Problem]) {
        for problem in problems.iter().cloned() {
            if let Problem::CertificateExpired { .. } = problem {
                self.is_ready = false;
                self.problems.insert(0, problem);
            } else {
                self.problems.push(problem);
            }
        }
    }
}

/// Returns whether a node is ready although it has a problem.
fn is_tolerable(problem: &Problem, are_few_unusable: bool) -> bool {
    match problem {
        Problem::DiskNearlyFull
        | Problem::RecoversVotes(_)
        | Problem::Lagging
        | Problem::TooManyClients(_)
        | Problem::AwaitsOwners(_)
        | Problem::PossibleLoss(_)
        | Problem::SweepWaits(_)
        | Problem::LacksVoters(_)
        | Problem::LongEventLog { .. }
        | Problem::IdSpaceFills { .. }
        | Problem::RenewalRefused(_)
        | Problem::CertificateEnds { .. } => true,
        Problem::FullWhileCatchingUp { takes_deletes } => *takes_deletes,
        Problem::CatchingUp { .. } | Problem::Damaged(_) => are_few_unusable,
        Problem::Stopping
        | Problem::Duplicate
        | Problem::CertificateExpired { .. }
        | Problem::NoCluster
        | Problem::Unformed(_)
        | Problem::StoreFailed(_)
        | Problem::DiskFull
        | Problem::AwaitingLayout
        | Problem::Guest
        | Problem::Left
        | Problem::Removed
        | Problem::AwaitsConnections(_)
        | Problem::FetchesMissedWrites(_)
        | Problem::NoVnodes => false,
    }
}

fn of_votes(statistics: &Statistics) -> Option<Problem> {
    match (statistics.lacking_voters, statistics.recovering_votes) {
        (0, 0) => None,
        (0, recovering) => Some(Problem::RecoversVotes(recovering)),
        (lacking, _) => Some(Problem::LacksVoters(lacking)),
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let vnodes = self.vnodes;
        let catching_up = self.catching_up;
        let noun = if vnodes == 1 { "vnode" } else { "vnodes" };
        let ready = format!("ready: {vnodes} {noun}, {catching_up} of them catching up");
        let problems = self.problems.iter().map(Problem::to_string);
        if self.is_ready {
            let lines: Vec<String> = std::iter::once(ready).chain(problems).collect();
            f.write_str(&lines.join("\n"))
        } else {
            let lines: Vec<String> = problems.collect();
            write!(f, "not ready: {}", lines.join("\n"))
        }
    }
}

/// Warns if an owner that does not keep up has let the event log grow to a quarter of its limit.
fn long_event_log(statistics: &Statistics, names: &BTreeMap<NodeId, String>) -> Option<Problem> {
    let LogUsage {
        bytes,
        limit,
        cut_vnodes,
    } = statistics.log;
    let (owner, lag) = furthest_behind(statistics, names)?;
    let percent = bytes.saturating_mul(100) / limit.max(1);
    let is_long = cut_vnodes > 0 || (percent >= 25 && lag.overdue_there > 0);
    is_long.then_some(Problem::LongEventLog {
        owner,
        percent,
        cut_vnodes,
    })
}

fn filling_id_space(statistics: &Statistics, names: &BTreeMap<NodeId, String>) -> Option<Problem> {
    let percent = statistics.id_space_percent;
    let absent = furthest_behind(statistics, names).filter(|(_, lag)| lag.overdue_there > 0);
    let absent = absent.map(|(name, _)| name);
    (percent >= ID_SPACE_WARNING).then_some(Problem::IdSpaceFills { absent, percent })
}

/// Returns the name and the lag of the peer that lacks the most events of this node.
fn furthest_behind(
    statistics: &Statistics,
    names: &BTreeMap<NodeId, String>,
) -> Option<(String, Lag)> {
    let lags = statistics.lags.iter();
    let (node, lag) = lags.max_by_key(|(_, lag)| lag.missing_there)?;
    let name = names.get(node).cloned();
    Some((name.unwrap_or_else(|| node.to_string()), *lag))
}

/// One vnode in this many may be catching up or damaged while the node stays ready.
const TOLERATED: u64 = 10;
/// At a steady rate of writes, an operator then has three times as long again to act.
const ID_SPACE_WARNING: u64 = 25;

#[cfg(test)]
mod tests;
