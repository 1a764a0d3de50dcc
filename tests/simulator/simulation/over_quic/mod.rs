//! The simulator over real connections. The node's own code encodes, frames and encrypts the
//! messages and sends them with quinn and TLS, through in-memory UDP sockets that lose, duplicate,
//! delay and reorder packets as the seed says.
//!
//! Everything else is the same as in other runs: clients, nemesis, disks, invariants. Time is
//! tokio's paused clock, so simulated hours take moments. Keys and connection ids come from the
//! operating system and not from the seed. So the fate of each packet is repeatable, but not its
//! bytes.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_WIRE_SEEDS=n` | runs n new seeds |
//! | `STARLING_WIRE_SEED=n` | the seed for [`replay`], which prints a log if it fails |

mod certificates;
mod connections;
mod network;

use connections::Connections;
use simulator::sim::{self, Plan, RunResult, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run,
    new_seeds: "STARLING_WIRE_SEEDS",
    replayed_seed: "STARLING_WIRE_SEED",
    paths: SOMETIMES,
};

#[test]
fn fixed_seeds_violate_no_invariant_over_real_connections() {
    assert_eq!(RUNNER.run_all(0..FIXED).unreached(SOMETIMES), [""; 0]);
}

#[test]
#[ignore = "needs STARLING_WIRE_SEEDS"]
fn new_seeds_violate_no_invariant_over_real_connections() {
    RUNNER.run_new();
}

#[test]
#[ignore = "needs STARLING_WIRE_SEED"]
fn replay() {
    RUNNER.replay();
}

fn run(seed: u64, verbose: bool) -> RunResult {
    let plan = Plan::over_wire(seed);
    let nodes = Connections::new(seed, plan.links());
    sim::run_over(plan, Box::new(nodes), verbose)
}

/// The number of seeds that always run, from 0.
const FIXED: u64 = 12;

/// The paths that the fixed seeds must take at least once.
const SOMETIMES: &[&str] = &[
    "a call failed without a connection",
    "a connection was lost",
    "a message took more than one packet",
    "a message was sent on the bulk stream",
    "a node reconnected",
    "a packet was duplicated",
    "a packet was dropped by a cut",
    "a packet overtook another",
    "a packet was lost",
    "a packet was too large for the path",
    "a process crashed",
    "a quorum read was checked",
];
