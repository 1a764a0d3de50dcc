//! The simulator with a cluster that ages quickly: nodes restart often and write archives, event
//! logs are cut, and a bucket is dropped again and again. The ring changes in half of the runs.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_LIFE_SEEDS=n` | runs n new seeds; without it none |
//! | `STARLING_LIFE_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use simulator::sim::{self, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run: sim::run_long_lived,
    new_seeds: "STARLING_LIFE_SEEDS",
    replayed_seed: "STARLING_LIFE_SEED",
};

#[test]
fn fixed_seeds_violate_no_invariant_in_a_long_life() {
    RUNNER
        .run_all((0..FIXED).chain(FAILED_BEFORE))
        .assert_has(SOMETIMES);
}

/// Runs only with `STARLING_LIFE_SEEDS`.
#[test]
fn new_seeds_violate_no_invariant_in_a_long_life() {
    RUNNER.run_new();
}

#[test]
fn replay() {
    RUNNER.replay();
}

/// The number of seeds that always run, from 0.
const FIXED: u64 = 200;

/// Seeds that found a bug during development.
const FAILED_BEFORE: [u64; 1] = [3_429];

/// The paths that the fixed seeds must take at least once.
const SOMETIMES: &[&str] = &[
    "a bucket was dropped",
    "a change of owners ended",
    "a full sync was finished",
    "an archive was used",
    "an event log was cut",
    "an operator wrote a key",
];
