//! The plan of a round: which faults happen when. It follows from a seed.
//!
//! A round is a time window with faults, after which all are healed. The plan first chooses which
//! kinds of faults a round has, so that rounds differ in more than their timing (swarm testing).

use std::fmt;
use std::time::Duration;

use starling_tests::netns::{Endpoint, Links};

/// The plan of one round.
#[derive(Debug, PartialEq, Eq)]
pub struct RoundPlan {
    /// The duration of the faults.
    pub window: Duration,
    /// The faults, ordered by their start.
    pub episodes: Vec<Episode>,
    /// A node that leaves when the faults begin, or joins if it has left before.
    pub changed_node: Option<usize>,
}

/// A fault and its duration.
#[derive(Debug, PartialEq, Eq)]
pub struct Episode {
    pub fault: Fault,
    /// The start, counted from the start of the window.
    pub begin: Duration,
    /// The end, which is not after the end of the window.
    pub end: Duration,
}

/// A fault that is active for some time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// The network is split into two sides. The clients are on one of them.
    Split {
        nodes: Vec<usize>,
        clients_too: bool,
    },
    /// Packets are lost in one direction between two endpoints.
    OneWay { from: Endpoint, to: Endpoint },
    /// This percentage of the packets is lost on every link.
    Loss { percent: u8 },
    /// A node is frozen with SIGSTOP, and continues at the end.
    Freeze { node: usize },
    /// Nodes are killed with SIGKILL, and start again at the end.
    Kill { nodes: Vec<usize> },
    /// A disk has no free space.
    FullDisk { node: usize },
    /// A wall clock is ahead by this many seconds, or behind if negative.
    Clock { node: usize, ahead: i64 },
}

impl RoundPlan {
    /// Returns the plan of a seed.
    pub fn draw(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let window = random.u64(WINDOW);
        let mut kinds: Vec<usize> = (0..KINDS.len()).collect();
        random.shuffle(&mut kinds);
        kinds.truncate(random.usize(2..=4));
        let mut episodes = Vec::new();
        for kind in kinds {
            for _ in 0..random.u8(1..=2) {
                let begin = random.u64(..window * 3 / 4);
                let end = (begin + random.u64(LENGTH)).min(window);
                episodes.push(Episode {
                    fault: KINDS[kind](&mut random),
                    begin: Duration::from_millis(begin),
                    end: Duration::from_millis(end),
                });
            }
        }
        episodes.sort_by_key(|episode| episode.begin);
        let changed_node = (random.u8(..3) > 0).then(|| random.usize(..NODES));
        Self {
            window: Duration::from_millis(window),
            episodes,
            changed_node,
        }
    }

    /// Returns all times at which a fault begins or ends, in order.
    pub fn moments(&self) -> Vec<Duration> {
        let both = |episode: &Episode| [episode.begin, episode.end];
        let mut moments: Vec<Duration> = self.episodes.iter().flat_map(both).collect();
        moments.sort();
        moments.dedup();
        moments
    }

    /// Returns the faults that are active at a time.
    pub fn active_at(&self, now: Duration) -> Vec<&Fault> {
        let is_on = |episode: &&Episode| (episode.begin..episode.end).contains(&now);
        let active = self.episodes.iter().filter(is_on);
        active.map(|episode| &episode.fault).collect()
    }

    /// Returns whether a disk is full at any time.
    pub fn fills_a_disk(&self) -> bool {
        let fills = |episode: &Episode| matches!(episode.fault, Fault::FullDisk { .. });
        self.episodes.iter().any(fills)
    }
}

impl Fault {
    /// Returns the name of the kind of fault.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Split { .. } => "network split",
            Self::OneWay { .. } => "one-way cut",
            Self::Loss { .. } => "packet loss",
            Self::Freeze { .. } => "SIGSTOP",
            Self::Kill { .. } => "kill -9",
            Self::FullDisk { .. } => "full disk",
            Self::Clock { .. } => "wrong clock",
        }
    }

    /// Adds the effect on the network to `links`.
    pub fn affect(&self, links: &mut Links) {
        match self {
            Self::Split { nodes, clients_too } => {
                let mut side: Vec<Endpoint> = nodes.iter().copied().map(Endpoint::Node).collect();
                if *clients_too {
                    side.push(Endpoint::Clients);
                }
                let others = endpoints().filter(|end| !side.contains(end));
                for other in others.collect::<Vec<Endpoint>>() {
                    side.iter().for_each(|end| links.cut_both(*end, other));
                }
            }
            Self::OneWay { from, to } => links.cut(*from, *to),
            Self::Loss { percent } => {
                for from in endpoints() {
                    let others = endpoints().filter(|to| *to != from);
                    others.for_each(|to| links.lose(from, to, *percent));
                }
            }
            Self::Freeze { .. }
            | Self::Kill { .. }
            | Self::FullDisk { .. }
            | Self::Clock { .. } => {}
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |nodes: &[usize]| {
            let names: Vec<String> = nodes
                .iter()
                .map(|at| Endpoint::Node(*at).to_string())
                .collect();
            names.join(" ")
        };
        match self {
            Self::Split { nodes, clients_too } => {
                let clients = if *clients_too { " clients" } else { "" };
                write!(f, "{}{clients} disconnected", names(nodes))
            }
            Self::OneWay { from, to } => write!(f, "{from} -> {to} cut"),
            Self::Loss { percent } => write!(f, "{percent} % of packets lost"),
            Self::Freeze { node } => write!(f, "{} frozen", Endpoint::Node(*node)),
            Self::Kill { nodes } => write!(f, "{} killed", names(nodes)),
            Self::FullDisk { node } => write!(f, "{}'s disk full", Endpoint::Node(*node)),
            Self::Clock { node, ahead } => {
                write!(f, "{}'s clock {ahead:+} s", Endpoint::Node(*node))
            }
        }
    }
}

/// Returns all nodes and the clients.
fn endpoints() -> impl Iterator<Item = Endpoint> {
    (0..NODES).map(Endpoint::Node).chain([Endpoint::Clients])
}

/// Returns one to `most` different nodes.
fn random_nodes(random: &mut fastrand::Rng, most: usize) -> Vec<usize> {
    let mut nodes: Vec<usize> = (0..NODES).collect();
    random.shuffle(&mut nodes);
    nodes.truncate(random.usize(1..=most));
    nodes.sort_unstable();
    nodes
}

/// Draws a random fault of one kind.
type Draw = fn(&mut fastrand::Rng) -> Fault;

const KINDS: &[Draw] = &[
    |random| Fault::Split {
        nodes: random_nodes(random, 2),
        clients_too: random.bool(),
    },
    |random| {
        let mut all: Vec<Endpoint> = endpoints().collect();
        random.shuffle(&mut all);
        Fault::OneWay {
            from: all[0],
            to: all[1],
        }
    },
    |random| Fault::Loss {
        percent: random.u8(5..=40),
    },
    |random| Fault::Freeze {
        node: random.usize(..NODES),
    },
    |random| {
        // Sometimes too few nodes for a quorum are left, or none.
        let most = if random.u8(..6) == 0 { NODES } else { 2 };
        let nodes = random_nodes(random, most);
        Fault::Kill { nodes }
    },
    |random| Fault::FullDisk {
        node: random.usize(..NODES),
    },
    |random| Fault::Clock {
        node: random.usize(..NODES),
        // The same limits as in the simulator.
        ahead: random.i64(-300..=300),
    },
];

/// Two more than the owners of a key, so that faults can affect all, some or none of them.
pub const NODES: usize = 5;
/// The duration of a round's faults, in milliseconds.
const WINDOW: std::ops::Range<u64> = 6_000..12_000;
/// The duration of one fault, in milliseconds. Nodes notice only the longer ones.
const LENGTH: std::ops::Range<u64> = 200..6_000;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Duration, Fault, Links, RoundPlan};

    #[test]
    fn a_seed_always_gives_the_same_plan() {
        assert_eq!(RoundPlan::draw(7), RoundPlan::draw(7));
        assert_ne!(RoundPlan::draw(7), RoundPlan::draw(8));
    }

    #[test]
    fn every_fault_ends_within_its_window() {
        for seed in 0..1_000 {
            let plan = RoundPlan::draw(seed);
            assert!(plan.active_at(plan.window).is_empty(), "seed {seed}");
            let last = plan.moments().last().copied();
            assert!(last.is_some_and(|last| last <= plan.window), "seed {seed}");
            assert!(
                plan.episodes
                    .iter()
                    .all(|episode| episode.begin < episode.end)
            );
        }
    }

    #[test]
    fn twenty_rounds_contain_every_kind_of_fault() {
        let plans: Vec<RoundPlan> = (0..20).map(RoundPlan::draw).collect();
        let episodes = plans.iter().flat_map(|plan| &plan.episodes);
        let kinds: BTreeSet<&str> = episodes.map(|episode| episode.fault.kind()).collect();
        assert_eq!(kinds.len(), super::KINDS.len(), "{kinds:?}");
    }

    #[test]
    fn a_split_does_not_disconnect_nodes_of_the_same_side() {
        let split = Fault::Split {
            nodes: vec![0, 1],
            clients_too: true,
        };
        let mut links = Links::default();
        split.affect(&mut links);
        let rules = links.rules(super::Endpoint::Node(1));
        assert!(
            !rules.contains("10.77.0.1 ") && !rules.contains("10.77.0.100 "),
            "{rules}"
        );
        assert!(
            rules.contains("10.77.0.3 ") && rules.contains("10.77.0.5 "),
            "{rules}"
        );
        assert_eq!(
            RoundPlan::draw(1).active_at(Duration::MAX),
            Vec::<&Fault>::new()
        );
    }
}
