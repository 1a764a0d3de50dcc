//! The simulator with a ring that changes: nodes join, leave, get other weights and are removed
//! while clients work and everything else goes wrong, too.
//!
//! The rules themselves have a model of their own in `ring/tests/ring_changes`.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_RING_SEEDS=n` | runs n new seeds; without it none |
//! | `STARLING_RING_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use protocol::mutants::Mutant;
use ring::mutants::Mutant as RingMutant;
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

/// Random runs hardly find some deliberate bugs. The model in `ring/tests/ring_changes` has a trace
/// for each, and `step_cluster/ring_changes.rs` has directed tests for those of single vnodes.
#[test]
fn most_mutants_of_ring_changes_are_caught() {
    for bug in CAUGHT {
        bug.activate();
        let caught = (0..WITHIN).find_map(|seed| {
            let run = sim::run_changing(seed, false);
            run.err().map(|failure| (seed, failure))
        });
        Bug::deactivate();
        let (seed, failure) = caught.unwrap_or_else(|| panic!("{bug:?} was not caught"));
        let what: String = failure.what.chars().take(100).collect();
        println!("{bug:?}: seed {seed}: {}: {what}", failure.invariant);
        let without = sim::run_changing(seed, false);
        assert!(without.is_ok(), "seed {seed} fails without {bug:?}");
    }
}

/// A deliberate bug in one of two crates.
#[derive(Debug, Clone, Copy)]
enum Bug {
    Ring(RingMutant),
    Node(Mutant),
}

/// The deliberate bugs that the simulator must catch.
const CAUGHT: [Bug; 4] = [
    Bug::Ring(RingMutant::NewestOwnersOnly),
    Bug::Ring(RingMutant::ForgottenWhileRead),
    Bug::Ring(RingMutant::UninvolvedIgnored),
    Bug::Node(Mutant::QuorumOfUnion),
];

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
    "a node was removed",
    "a process crashed",
    "a quorum read was checked",
    "a removed node was refused",
    "a role was changed",
    "a vnode got a new owner",
    "a vnode was left",
];
