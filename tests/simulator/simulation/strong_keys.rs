//! The simulator with strong keys and leases beside all other kinds. Every history must be
//! linearizable, and no two leases may overlap.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_STRONG_SEEDS=n` | runs n new seeds; without it none |
//! | `STARLING_STRONG_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use simulator::sim::{self, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run: sim::run_with_strong_keys,
    new_seeds: "STARLING_STRONG_SEEDS",
    replayed_seed: "STARLING_STRONG_SEED",
};

#[test]
fn fixed_seeds_violate_no_invariant_with_strong_keys() {
    RUNNER
        .run_all((0..FIXED).chain(FAILED_BEFORE))
        .assert_has(SOMETIMES);
}

/// Runs only with `STARLING_STRONG_SEEDS`.
#[test]
fn new_seeds_violate_no_invariant_with_strong_keys() {
    RUNNER.run_new();
}

#[test]
fn replay() {
    RUNNER.replay();
}

/// The number of seeds that always run, from 0.
const FIXED: u64 = 60;

/// Seeds that found a bug during development.
const FAILED_BEFORE: [u64; 1] = [1_875];

/// The paths that the fixed seeds must take at least once.
const SOMETIMES: &[&str] = &[
    "a change of owners ended",
    "a disk was restored from a backup",
    "a disk was wiped",
    "a full sync was finished",
    "a lease was renewed",
    "a node was removed",
    "a strong operation was not applied",
    "a strong retry learnt the first outcome",
    "a tombstone was purged",
    "an event log was cut",
    "the condition of a strong write failed",
    "the holder of a lease fell silent",
];
