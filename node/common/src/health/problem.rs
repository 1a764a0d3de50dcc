//! The problems that a node reports of itself, and what to do about each. `/readyz` and `starling
//! status` show the same list.

use std::fmt;

use super::codes;
use crate::shell::shell_word;

/// A problem of this node. The most severe ones come first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The node is stopping.
    Stopping,
    /// Another live process has this node's certificate.
    Duplicate,
    /// A certificate in the node's chain has expired.
    CertificateExpired {
        /// Which one, and when.
        what: String,
        /// How to replace it.
        next: String,
    },
    /// The node belongs to no cluster.
    NoCluster,
    /// The node is configured to form a cluster, and has not for this reason.
    Unformed(String),
    /// The store failed for this reason. Vnodes that could not be recovered are not used.
    StoreFailed(String),
    /// Every write is refused.
    DiskFull,
    /// Writes that grow the store are refused.
    DiskNearlyFull,
    /// The disk is full or nearly full, which may keep vnodes from catching up.
    FullWhileCatchingUp {
        /// The disk is only nearly full.
        takes_deletes: bool,
    },
    /// The node does not know which layout to read from.
    AwaitingLayout,
    /// The node has no role, so it gets no data.
    Guest,
    /// The node has handed over its data.
    Left,
    /// The node was removed permanently.
    Removed,
    /// The node has no vnode.
    NoVnodes,
    /// The node has started, and these running peers have not connected to it yet.
    AwaitsConnections(Vec<String>),
    /// The node has started, and may lack writes that these peers have.
    FetchesMissedWrites(Vec<String>),
    /// Some vnodes are catching up and do not count for reads.
    CatchingUp {
        /// Their number.
        vnodes: u64,
        /// The number of all vnodes that are not damaged.
        all: u64,
    },
    /// Vnodes that have lost their data do not count for reads until they have heard these owners.
    AwaitsOwners(Vec<String>),
    /// This number of vnodes has lost data, and too few intact owners were left to refill them.
    PossibleLoss(u64),
    /// The peers agree that this node does not keep up.
    Lagging,
    /// Expired keys stay on the disk because these running owners do not keep up.
    SweepWaits(Vec<String>),
    /// As many clients are connected as this limit allows.
    TooManyClients(u64),
    /// This number of vnodes is damaged and not used.
    Damaged(u64),
    /// This number of vnodes does not vote on strong keys yet.
    RecoversVotes(u64),
    /// In this number of vnodes, too few owners remember their votes.
    LacksVoters(u64),
    /// The event log is on its way to the cap, or has reached it.
    LongEventLog {
        /// The name of the owner that lacks the most events.
        owner: String,
        /// How much of the cap the log takes.
        percent: u64,
        /// The vnodes whose logs were cut.
        cut_vnodes: u64,
    },
    /// The space for operation ids fills up, because a node is away.
    IdSpaceFills {
        /// The owner that lacks the most writes, if any does.
        absent: Option<String>,
        /// How much of the space is used.
        percent: u64,
    },
    /// The certificate files cannot be loaded, for this reason.
    RenewalRefused(String),
    /// A certificate expires soon that the node or one of its clients depends on.
    CertificateEnds {
        /// Which one, and when.
        what: String,
        /// How to replace it.
        next: String,
    },
}

impl Problem {
    /// Returns the code for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Stopping => codes::STOPPING,
            Self::Duplicate => codes::DUPLICATE,
            Self::CertificateExpired { .. } => "certificate_expired",
            Self::NoCluster | Self::Unformed(_) => "no_cluster",
            Self::StoreFailed(_) => "store_failed",
            Self::DiskNearlyFull
            | Self::FullWhileCatchingUp {
                takes_deletes: true,
            } => "disk_nearly_full",
            Self::DiskFull | Self::FullWhileCatchingUp { .. } => "disk_full",
            Self::AwaitingLayout => codes::AWAITING_LAYOUT,
            Self::Guest => codes::GUEST,
            Self::Left => codes::LEFT,
            Self::Removed => codes::REMOVED,
            Self::NoVnodes => codes::NO_VNODES,
            Self::AwaitsConnections(_) | Self::FetchesMissedWrites(_) => codes::STARTING,
            Self::CatchingUp { .. } => codes::CATCHING_UP,
            Self::Damaged(_) => codes::DAMAGED,
            Self::AwaitsOwners(_) => "awaits_owners",
            Self::PossibleLoss(_) => codes::POSSIBLE_LOSS,
            Self::Lagging => "lagging",
            Self::TooManyClients(_) => "too_many_clients",
            Self::SweepWaits(_) => codes::SWEEP_WAITS,
            Self::RecoversVotes(_) | Self::LacksVoters(_) => codes::RECOVERS_VOTES,
            Self::LongEventLog { .. } => codes::LONG_EVENT_LOG,
            Self::IdSpaceFills { .. } => codes::ID_SPACE_FILLS,
            Self::RenewalRefused(_) | Self::CertificateEnds { .. } => codes::CERTIFICATE_ENDS,
        }
    }

    /// Returns what is wrong, and what still holds.
    fn what(&self) -> String {
        match self {
            Self::Stopping => {
                "this node is stopping, or an operator has drained it: clients use the other nodes"
                    .to_owned()
            }
            Self::Duplicate => "another live process uses this node's certificate; both refuse to \
                                coordinate, and nothing is lost"
                .to_owned(),
            Self::NoCluster => "this node has not joined a cluster yet".to_owned(),
            Self::Unformed(obstacle) => format!("the cluster has not formed yet: {obstacle}"),
            Self::StoreFailed(why) => format!("the store failed: {why}"),
            Self::DiskFull => {
                "the disk is full: all writes are refused, but reads still work".to_owned()
            }
            Self::DiskNearlyFull => "the disk is nearly full: writes that grow the store are \
                                     refused until there is space, but reads and deletes still work"
                .to_owned(),
            Self::FullWhileCatchingUp { takes_deletes } => full_while_catching_up(*takes_deletes),
            Self::AwaitingLayout => {
                "this node started with an empty disk during a ring change, or from a copy whose \
                 ring no peer has confirmed; clients use the other owners"
                    .to_owned()
            }
            Self::AwaitsOwners(owners) => format!(
                "this node has lost data, and only {} may have some of it; majority reads need \
                 the other owners meanwhile, but `--local` reads and plain writes still work",
                some_of(owners)
            ),
            Self::PossibleLoss(vnodes) => format!(
                "acknowledged writes may be lost: {} lost data while fewer than half of the owners \
                 were intact; everything that any owner had is served again",
                count_vnodes(*vnodes, "has", "have")
            ),
            Self::Lagging => "this node does not keep up, so clients use other owners".to_owned(),
            Self::SweepWaits(owners) => format!(
                "expired keys stay on this disk, because {} lags and could still extend them",
                some_of(owners)
            ),
            Self::TooManyClients(limit) => {
                format!("{limit} clients are connected, and further ones are refused")
            }
            Self::Guest => "this node has no share of the data yet".to_owned(),
            Self::Left => "this node has handed over its data".to_owned(),
            Self::Removed => "this node was removed permanently; its data is still on its disk, \
                              but is no longer read"
                .to_owned(),
            Self::NoVnodes => "this node owns no part of the ring, or is still starting".to_owned(),
            Self::AwaitsConnections(peers) => {
                format!(
                    "this node has started, and waits for {} to connect to it",
                    some_of(peers)
                )
            }
            Self::FetchesMissedWrites(peers) => format!(
                "this node has started, and fetches the writes that it has missed from {}",
                some_of(peers)
            ),
            Self::CatchingUp { vnodes, all } => format!(
                "{vnodes} of {all} vnodes {} catching up with the other owners; such a vnode \
                 accepts writes, but does not count for reads yet",
                if *vnodes == 1 { "is" } else { "are" }
            ),
            Self::CertificateExpired { what, .. } | Self::CertificateEnds { what, .. } => {
                what.clone()
            }
            Self::RenewalRefused(why) => format!(
                "the certificate files cannot be used, so the previous certificates stay in use: \
                 {why}"
            ),
            Self::LongEventLog {
                owner,
                percent,
                cut_vnodes,
            } => long_event_log(owner, *percent, *cut_vnodes),
            Self::IdSpaceFills { absent, percent } => id_space_fills(absent.as_deref(), *percent),
            Self::RecoversVotes(vnodes) => format!(
                "{} not vote on strong keys until the data is here and all other owners have \
                 answered; watches and backups may wait too, but other requests do not",
                count_vnodes(*vnodes, "does", "do")
            ),
            Self::LacksVoters(vnodes) => format!(
                "{} strong keys and conditional writes, because most of the owners have lost data \
                 or were restored: acknowledged writes may be missing",
                count_vnodes(*vnodes, "refuses", "refuse")
            ),
            Self::Damaged(vnodes) => format!(
                "{} damaged and out of use; such a vnode is refilled from the other owners once \
                 they have everything that it held",
                count_vnodes(*vnodes, "is", "are")
            ),
        }
    }

    /// Returns what to do. `status` replaces `NODE` with the name of the reporting node.
    fn next(&self) -> String {
        let advice = match self {
            Self::Stopping => "restart it, or run `starling node drain NODE --undo`",
            Self::Duplicate => {
                "stop the process that should not be running; the other one resumes within seconds"
            }
            Self::NoCluster => {
                "if the cluster exists, start its other nodes; for a new one, set cluster.expect \
                 or run `starling init` once"
            }
            Self::Unformed(_) => {
                "start the missing nodes or fix their settings; they form the cluster by themselves"
            }
            Self::StoreFailed(_) => {
                "check its log, its disk and its limit on open files; if it does not recover, \
                 restart it"
            }
            Self::DiskFull | Self::DiskNearlyFull => {
                "free up space on its disk; it then accepts writes again automatically"
            }
            Self::FullWhileCatchingUp { .. } => {
                "free up space on its disk, or restart it with a smaller storage.reserve; until \
                 then, keep all other nodes running"
            }
            Self::NoVnodes => "wait a second; if nothing changes, see `starling ring transfers`",
            Self::AwaitingLayout => {
                "wait until the current step ends: `starling ring transfers`; if this node was \
                 restored, start another node"
            }
            Self::Guest => "give it a share with `starling ring join NODE --apply`",
            Self::Left => "stop it, or give it a new share with `starling ring join NODE --apply`",
            Self::Removed => {
                "stop it; to use the machine again, give it a new certificate and an empty data \
                 directory"
            }
            Self::AwaitsConnections(_) => {
                "wait; if nothing changes, check listen.advertise, DNS, and the firewall for UDP"
            }
            Self::AwaitsOwners(owners) => {
                let missing = shell_word(owners.first().map_or("", String::as_str));
                return format!(
                    "start {missing}, or repair the link to it; only if that machine is gone for \
                     good, give up its writes with `starling ring remove {missing} --apply \
                     --accept-data-loss`"
                );
            }
            Self::PossibleLoss(_) => {
                "check recent writes, and see `starling restore --help` for missing keys; then run \
                 `starling node acknowledge-loss`"
            }
            Self::Lagging => "check its disk, its CPU and its network; it recovers by itself",
            Self::SweepWaits(_) => "wait if that node is being refilled; otherwise fix or stop it",
            Self::TooManyClients(_) => "raise limits.connections, or let programs share clients",
            Self::FetchesMissedWrites(_) => {
                "wait before you stop another node; if its disk is full, free up space first"
            }
            Self::CatchingUp { .. } => {
                "wait; if the number does not fall, check that it has disk space, and can reach \
                 the other owners"
            }
            Self::CertificateExpired { next, .. } | Self::CertificateEnds { next, .. } => next,
            Self::RenewalRefused(_) => {
                "fix the files before you restart the node; it tries to load them every second"
            }
            Self::LongEventLog { .. } => {
                "if that node is down, bring it back or remove it with `starling ring remove`; \
                 otherwise wait"
            }
            Self::IdSpaceFills { .. } => {
                "bring that node back; if clients reach it and its peers do not, stop it; only if \
                 it is gone for good, run `starling ring remove NODE --apply`"
            }
            Self::RecoversVotes(_) => {
                "if its disk is full, free up space; if an owner is down, start or remove it; \
                 otherwise wait"
            }
            Self::LacksVoters(_) => {
                "put the lost disks back, or see `starling ring accept-loss --help`"
            }
            Self::Damaged(_) => {
                "see its log for what is damaged, and check its disk; if the number does not fall \
                 while all owners are up, the log says how to let the node copy all its data again"
            }
        };
        advice.to_owned()
    }

    /// Returns whether the node refuses most or all writes because of this problem.
    fn refuses_writes(&self) -> bool {
        match self {
            Self::CertificateExpired { .. }
            | Self::StoreFailed(_)
            | Self::DiskFull
            | Self::DiskNearlyFull
            | Self::FullWhileCatchingUp { .. }
            | Self::Guest
            | Self::Left
            | Self::Removed
            | Self::NoVnodes => true,
            Self::Stopping
            | Self::Duplicate
            | Self::NoCluster
            | Self::Unformed(_)
            | Self::AwaitingLayout
            | Self::AwaitsConnections(_)
            | Self::FetchesMissedWrites(_)
            | Self::CatchingUp { .. }
            | Self::Damaged(_)
            | Self::AwaitsOwners(_)
            | Self::PossibleLoss(_)
            | Self::Lagging
            | Self::TooManyClients(_)
            | Self::SweepWaits(_)
            | Self::RecoversVotes(_)
            | Self::LacksVoters(_)
            | Self::LongEventLog { .. }
            | Self::IdSpaceFills { .. }
            | Self::RenewalRefused(_)
            | Self::CertificateEnds { .. } => false,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. Next: {}", self.what(), self.next())
    }
}

impl From<&Problem> for wire::Reason {
    fn from(problem: &Problem) -> Self {
        Self {
            code: problem.code().to_owned(),
            what: problem.what(),
            next: problem.next(),
            refuses_writes: problem.refuses_writes(),
        }
    }
}

/// Returns a number of vnodes, followed by the form of a verb that agrees with the number.
fn count_vnodes(count: u64, singular: &str, plural: &str) -> String {
    match count {
        1 => format!("1 vnode {singular}"),
        _ => format!("{count} vnodes {plural}"),
    }
}

fn some_of(names: &[String]) -> String {
    match names {
        [first, second, others @ ..] if others.len() > 1 => {
            format!("{first}, {second} and {} more nodes", others.len())
        }
        _ => names.join(", "),
    }
}

fn full_while_catching_up(takes_deletes: bool) -> String {
    let (state, refused, possible) = match takes_deletes {
        true => (
            "nearly full",
            "writes that grow the store",
            "reads and deletes",
        ),
        false => ("full", "all writes", "reads"),
    };
    format!(
        "the disk is {state}, and may lack the space to catch up: {refused} are refused; where \
         too few other owners have caught up, {possible} need an answer from every owner, and \
         strong keys, finds, watches and backups fail"
    )
}

fn id_space_fills(absent: Option<&str>, percent: u64) -> String {
    let absent = absent.unwrap_or("a node");
    let (level, when) = match percent {
        ..100 => (format!("{percent} % full"), "once it is full,"),
        _ => ("full".to_owned(), "from now on,"),
    };
    format!(
        "the space for operation ids is {level}, because {absent} is away; writes still succeed, \
         but {when} a new write that is retried can count twice"
    )
}

fn long_event_log(owner: &str, percent: u64, cut_vnodes: u64) -> String {
    match cut_vnodes {
        0 => format!(
            "the event log is at {percent} % of its limit, because {owner} lacks writes; beyond \
             the limit writes still succeed, but {owner} has to copy whole vnodes"
        ),
        _ => format!(
            "the event log has reached its limit, because {owner} lacks writes; writes still \
             succeed, but {owner} has to copy {cut_vnodes} of the vnodes whole, and a write that \
             was retried there can count twice"
        ),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_new_disk_advises_removing_the_missing_owner_and_not_itself() {
        let advice = super::Problem::AwaitsOwners(vec!["kv-3".to_owned()]).next();
        assert!(advice.contains("ring remove kv-3 "), "{advice}");
    }
}
