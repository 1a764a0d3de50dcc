//! The simulator: runs whole clusters in virtual time, driven by one seed.
//!
//! It drives the node's own [`Replica`](protocol::replica::Replica) and
//! [`Coordinator`](protocol::coordinator::Coordinator) over the memory engine, which
//! separates what is in memory from what is synced. Everything that the shell of a node does is an
//! event in one queue: a message arrives, a batch is taken, written, synced, its outputs are
//! released, a timer expires. A crash can happen between any two events. All randomness comes from
//! the seed, so a seed repeats its run exactly; the hash of `trace` verifies that.
//!
//! Runs with the **full stack** also drive [`Control`](protocol::control::Control), with exchange
//! and gossip, and send all requests through the [`ClientApi`](protocol::api::ClientApi). The ring
//! changes only in such runs. The others are given their ring and hand operations straight to the
//! coordinators: that is cheaper, and reaches options that the API does not offer.
//!
//! ```text
//!   seed ─> Plan (which faults, how often)
//!             │            faults                       healing     convergence
//!             ├──────────────────────────────────────────┼───────────┤
//!   clients   read, write, retry                          stop        then: all invariants
//!   nemesis   cuts, crashes, lost disks, pauses, ...      heals all
//!   always    invariants at each commit, start and read
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `plan` | everything that a seed decides before the first event |
//! | `queue` | virtual time |
//! | `simulation` | the event loop |
//! | `node` | a node: disk, clocks, process |
//! | `replicas` | the replicas of a node, one for each of its shards |
//! | `committer` | the committer: from inputs to outputs, step by step |
//! | `network` | messages, with loss, delay, duplication and cuts |
//! | `wire` | the same over real connections, in runs that have them |
//! | `clients`, `generator`, `attempts` | clients: their operations, retries and contexts |
//! | `sessions` | what the sessions of clients have seen |
//! | `monotonic` | the results of monotonic reads |
//! | `nemesis` | fault injection |
//! | `observations`, `deadlines` | what the invariants are checked with |
//! | `damage` | damaged and lost rows |
//! | `control`, `state_file` | full stack: the control machine, its messages and its file |
//! | `api`, `operators` | full stack: the requests of clients and of operators |
//! | `drops` | full stack: a bucket that is filled, emptied and dropped |
//! | `strong_clients`, `voters` | full stack: strong keys and leases, and their faults |
//! | `watchers` | full stack: consumers of changes, and their copies |
//! | `regions` | long links, cuts and scopes; regions that join and leave |
//! | `owners` | who is bound by which promises while the ring changes |
//! | `ledger`, `record` | the record of everything that happened |
//! | `convergence` | heals all faults and waits until nothing changes |
//! | `coverage`, `trace`, `summaries` | which paths a run took, its hash, and its log |
//! | `seed_runner` | runs with many seeds, as the tests and the environment ask for them |
//!
//! Method: TigerBeetle's VOPR and FoundationDB's simulation (Zhou et al., SIGMOD'21).

mod access;
mod api;
pub(crate) mod backups;
mod buckets;
mod clients;
mod committer;
mod control;
mod convergence;
mod coverage;
mod damage;
mod deadlines;
pub mod disk;
mod features;
mod formings;
mod generator;
mod leases;
pub(crate) mod ledger;
pub(crate) mod monotonic;
mod nemesis;
mod network;
mod node;
mod observations;
pub(crate) mod open_faults;
mod operators;
mod owners;
mod plan;
pub(crate) mod probes;
pub(crate) mod queue;
mod record;
pub(crate) mod regions;
pub(crate) mod replicas;
mod requests;
pub(crate) mod restores;
mod seed_runner;
pub(crate) mod sessions;
mod simulation;
pub(crate) mod snapshots;
mod standstill;
mod state_file;
pub(crate) mod strong_clients;
mod summaries;
mod trace;
mod trims;
mod voters;
mod watchers;
mod wire;

use std::fmt;

pub use coverage::{Coverage, SOMETIMES};
pub use features::{Feature, Features};
pub(crate) use node::wall_ms;
pub use plan::Plan;
use ring::QBits;
pub use seed_runner::SeedRunner;
use simulation::Simulation;
pub use wire::{LinkFaults, Wire, WireEvent, WireEventKind};

/// Two partitions, so that some nodes have several vnodes and others only one.
pub(crate) fn bits() -> QBits {
    QBits::new(1).expect("a ring may have two partitions")
}

/// The result of a run without violations.
#[derive(Debug)]
pub struct Report {
    /// How often the run took each path.
    pub coverage: Coverage,
    /// The hash of all events.
    pub trace: u64,
}

/// A violated invariant, and how to repeat the run.
#[derive(Debug)]
pub struct RunFailure {
    /// The plan; its seed repeats the run.
    pub plan: Plan,
    /// The name of the invariant.
    pub invariant: &'static str,
    /// When, in microseconds of virtual time.
    pub at: u64,
    /// How it was violated.
    pub what: String,
    /// The hash of all events until then.
    pub trace: u64,
    /// The log of the run, if it was requested.
    pub lines: Vec<String>,
}

impl fmt::Display for RunFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            plan,
            invariant,
            at,
            what,
            ..
        } = self;
        writeln!(
            f,
            "{invariant} is violated after {}.{:06} s: {what}",
            at / 1_000_000,
            at % 1_000_000
        )?;
        writeln!(f, "  plan: {plan}")?;
        let variable = match plan.over_wire {
            true => "STARLING_WIRE_SEED",
            false => "STARLING_SEED",
        };
        write!(
            f,
            "  to repeat it: {variable}={} cargo test --workspace --test simulation replay -- \
             --nocapture",
            plan.seed
        )
    }
}

/// How a run ended.
pub type RunResult = Result<Report, Box<RunFailure>>;

/// Runs a plan. Records a log if `verbose` is set, which is part of a failure.
///
/// # Errors
/// If an invariant is violated.
pub fn run(plan: Plan, verbose: bool) -> RunResult {
    Simulation::new(plan, None, verbose).run()
}

/// Runs a plan over real connections. Records a log if `verbose` is set.
///
/// # Errors
/// If an invariant is violated.
pub fn run_over(plan: Plan, wire: Box<dyn Wire>, verbose: bool) -> RunResult {
    Simulation::new(plan, Some(wire), verbose).run()
}
