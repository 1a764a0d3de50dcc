//! The simulator with a ring that changes: nodes join, leave, get other weights and are removed
//! while clients work and everything else goes wrong, too. All of these runs have the full stack.
//!
//! The rules themselves have a model of their own in `ring/tests/ring_changes`.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_RING_SEEDS=n` | runs n new seeds; without it none |
//! | `STARLING_RING_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use protocol::mutants::Mutant;
use ring::mutants::Mutant as RingMutant;
use simulator::environment::number;
use simulator::sim::{self, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run: sim::run_changing,
    new_seeds: "STARLING_RING_SEEDS",
    replayed_seed: "STARLING_RING_SEED",
};

#[test]
fn fixed_seeds_violate_no_invariant_while_owners_change() {
    RUNNER.run_all(0..FIXED).assert_has(SOMETIMES);
}

#[test]
fn seeds_that_failed_before_violate_no_invariant_while_owners_change() {
    RUNNER.run_all(FAILED_BEFORE);
}

#[test]
fn owners_by_the_newest_layout_alone_are_caught() {
    assert_caught(Bug::Ring(RingMutant::NewestOwnersOnly), 0);
}

#[test]
fn a_layout_that_is_forgotten_while_it_is_read_is_caught() {
    assert_caught(Bug::Ring(RingMutant::ForgottenWhileRead), 5);
}

/// It is caught only because no node makes a layout then. The model shows the harm that it does.
#[test]
fn ignoring_uninvolved_nodes_is_caught() {
    assert_caught(Bug::Ring(RingMutant::UninvolvedIgnored), 0);
}

#[test]
fn a_quorum_over_the_union_of_all_owners_is_caught() {
    assert_caught(Bug::Node(Mutant::QuorumOfUnion), 392);
}

/// Searches for a seed that fails with a deliberate bug and passes without it. `known` did so last
/// time: if a change of the simulator makes the search long, enter the seed that is printed.
///
/// Random runs hardly find the other bugs of ring changes. The model in `ring/tests/ring_changes`
/// has a trace for each, and `step_cluster/ring_changes.rs` has tests for those of single vnodes.
fn assert_caught(bug: Bug, known: u64) {
    let first = number("STARLING_FIRST").unwrap_or(known);
    bug.activate();
    let caught = (first..first + WITHIN).find_map(|seed| sim::run_changing(seed, false).err());
    Bug::deactivate();
    let failure = caught.unwrap_or_else(|| panic!("{bug:?} was not caught"));
    let (seed, what) = (failure.plan.seed, &failure.what);
    println!("{bug:?}: seed {seed}: {}: {what:.100}", failure.invariant);
    let without = sim::run_changing(seed, false);
    assert!(without.is_ok(), "seed {seed} fails without {bug:?}");
}

/// A deliberate bug in one of two crates.
#[derive(Debug, Clone, Copy)]
enum Bug {
    Ring(RingMutant),
    Node(Mutant),
}

impl Bug {
    fn activate(self) {
        match self {
            Self::Ring(mutant) => ring::mutants::activate(Some(mutant)),
            Self::Node(mutant) => protocol::mutants::activate(Some(mutant)),
        }
    }

    fn deactivate() {
        ring::mutants::activate(None);
        protocol::mutants::activate(None);
    }
}

/// Runs only with `STARLING_RING_SEEDS`.
#[test]
fn new_seeds_violate_no_invariant_while_owners_change() {
    RUNNER.run_new();
}

#[test]
fn replay() {
    RUNNER.replay();
}

/// How many seeds look for a mutant.
const WITHIN: u64 = 1_200;

/// The number of seeds that always run, from 0.
const FIXED: u64 = 300;

/// Seeds that found a bug during development.
const FAILED_BEFORE: [u64; 3] = [
    103_944_612_151_896,
    270_144_334_855_356,
    270_144_334_856_347,
];

/// The paths that the fixed seeds must take at least once.
const SOMETIMES: &[&str] = &[
    "a change of owners ended",
    "a disk was wiped",
    "a layout was made",
    "a node crashed before it stored the state",
    "a node crashed between storing and replying",
    "a node was removed",
    "a process crashed",
    "a quorum read was checked",
    "a removed node was refused",
    "a role was changed",
    "a running node was removed",
    "a vnode got a new owner",
    "a vnode was left",
];
