//! The simulator: runs whole clusters in virtual time, driven by one seed.
//!
//! It drives the node's own server and replicas over the memory engine, which separates what is in
//! memory from what is synced, and the machines of lease holders, watchers, backups and restores.
//! Everything that the shell of a node does is an event in one queue: a message arrives, a batch is
//! taken, written, synced, its outputs are released, a timer expires. A crash can happen between
//! any two events. All randomness comes from the seed, so a seed repeats its run exactly; the hash
//! of `trace` verifies that.
//!
//! ```text
//!   seed ─> Plan (which features, how often)
//!             │         faults            standstill     healing     convergence
//!             ├─────────────────────────┼──────────────┼───────────┤
//!   clients   read, write, retry         probes          stop        then: all invariants
//!   nemesis   cuts, crashes, pauses, ... faults stay     heals all
//!   always    invariants at each commit, start and read
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `worlds`, `features`, `plan`, `tuning`, `limits` | what a seed decides at the start |
//! | `queue`, `simulation` | virtual time, and the event loop |
//! | `node`, `disk` | a node: clocks, process, disk |
//! | `vnode_managers`, `committer` | a replica for each shard, and its way from inputs to outputs |
//! | `server` | the effects of a node's server |
//! | `control`, `state_file`, `formings` | messages of control machines, their file, new clusters |
//! | `network`, `wire` | messages, with loss, delay and cuts; the same over real connections |
//! | `calls`, `requests` | the client's retries and hedges; each attempt's way through the API |
//! | `pings`, `deaths` | how clients notice a dead node, and how long requests take beside one |
//! | `long_links` | strong keys at every owner while messages take long |
//! | `clients`, `generator`, `api` | clients: their operations, retries and contexts |
//! | `sessions`, `monotonic` | what sessions have seen, and the results of monotonic reads |
//! | `strong_clients`, `leases`, `voters` | strong keys and leases, and their faults |
//! | `expiring_clients`, `size_limits` | keys that expire as a whole; a bucket with a limit |
//! | `finds` | documents, their indexes, and finds |
//! | `turns` | keys that are used in turns |
//! | `contests` | documents that callers race for with conditional writes |
//! | `rivals` | keys that several callers write at once |
//! | `watchers`, `backups`, `restores`, `snapshots` | copies of buckets, and what they must hold |
//! | `operators`, `buckets`, `access` | commands, generations of buckets, access rules |
//! | `nemesis`, `damage`, `disk_space` | fault injection; damaged and lost rows; full disks |
//! | `triggers` | faults that are aimed at an attempt, a sweep, a truncation, a page or a claim |
//! | `restarts` | orderly restarts, and when a node is ready |
//! | `regions` | long links, cuts and scopes; regions that join and leave |
//! | `owners` | who is bound by which promises while the ring changes |
//! | `ledger`, `record` | the record of everything that happened |
//! | `observations`, `deadlines`, `trims` | what the invariants are checked with |
//! | `standstill`, `probes` | requests and verdicts beside faults that last |
//! | `sickness` | requests, watches and sweeps beside a node that stays sick |
//! | `convergence` | heals all faults and waits until nothing changes |
//! | `coverage`, `trace`, `summaries` | which paths a run took, its hash, and its log |
//! | `seed_runner` | runs with many seeds, as the tests and the environment ask for them |
//!
//! Method: TigerBeetle's VOPR and FoundationDB's simulation (Zhou et al., SIGMOD'21).

mod access;
mod api;
pub(crate) mod backups;
pub(crate) mod buckets;
mod calls;
mod clients;
mod committer;
mod contests;
mod control;
mod convergence;
mod coverage;
mod damage;
mod deadlines;
mod deaths;
pub mod disk;
pub(crate) mod disk_space;
pub(crate) mod expiring_clients;
mod features;
pub(crate) mod finds;
mod formings;
mod generator;
mod leases;
pub(crate) mod ledger;
mod limits;
mod long_links;
mod many_keys;
pub(crate) mod monotonic;
mod nemesis;
mod network;
mod node;
mod observations;
mod operators;
mod owners;
mod pages;
mod pings;
mod plan;
mod planned;
pub(crate) mod probes;
pub(crate) mod queue;
mod record;
pub(crate) mod regions;
mod requests;
mod restarts;
pub(crate) mod restores;
mod rivals;
mod seed_runner;
mod server;
pub(crate) mod sessions;
mod shared_faults;
mod sickness;
mod simulation;
mod size_limits;
pub(crate) mod snapshots;
mod standstill;
mod state_file;
pub(crate) mod strong_clients;
mod summaries;
mod trace;
mod triggers;
mod trims;
mod tuning;
mod turns;
pub(crate) mod vnode_managers;
mod voters;
mod watchers;
mod wire;
mod worlds;

use std::fmt;

pub use coverage::{Coverage, SOMETIMES};
pub use features::{Feature, Features};
pub(crate) use node::wall_ms;
pub use plan::Plan;
pub use seed_runner::{SeedRunner, first_new_seed};
use simulation::Simulation;
pub use wire::{LinkFaults, Wire, WireEvent, WireEventKind};
pub use worlds::World;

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
    /// The time of the violation, in microseconds of virtual time.
    pub at: u64,
    /// How the invariant was violated.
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
        let variable = match plan.world {
            _ if plan.over_wire => "STARLING_WIRE_SEED".to_owned(),
            World::Large => "STARLING_SEED".to_owned(),
            small => format!("WORLD={small} STARLING_SEED"),
        };
        write!(f, "  to repeat it: make replay {variable}={}", plan.seed)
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
