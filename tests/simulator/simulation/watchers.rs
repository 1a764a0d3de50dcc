//! The simulator with watchers of all buckets. Their copies must equal the buckets, and never step
//! back.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_WATCH_SEEDS=n` | runs n new seeds; without it none |
//! | `STARLING_WATCH_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use protocol::mutants::{Mutant, activate};
use simulator::sim::{self, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run: sim::run_with_watchers,
    new_seeds: "STARLING_WATCH_SEEDS",
    replayed_seed: "STARLING_WATCH_SEED",
};

#[test]
fn fixed_seeds_violate_no_invariant_with_watchers() {
    RUNNER.run_all(0..FIXED).assert_has(SOMETIMES);
}

/// Runs only with `STARLING_WATCH_SEEDS`.
#[test]
fn new_seeds_violate_no_invariant_with_watchers() {
    RUNNER.run_new();
}

/// If a change of the simulator makes the search long, let it begin at the seed that is printed.
#[test]
fn a_consumer_must_save_the_empty_cursor_before_it_forgets_a_partition() {
    let ends_well = |seed| sim::run_with_watchers(seed, false).is_ok();
    activate(Some(Mutant::ResetBeforeSave));
    let caught = (902..2_000).find(|&seed| !ends_well(seed));
    activate(None);
    println!("caught by seed {caught:?}");
    assert!(caught.is_some_and(ends_well), "{caught:?}");
}

#[test]
fn replay() {
    RUNNER.replay();
}

/// The number of seeds that always run, from 0.
const FIXED: u64 = 60;

/// The paths that the fixed seeds must take at least once.
const SOMETIMES: &[&str] = &[
    "a change of owners ended",
    "a disk was wiped",
    "a full sync was finished",
    "a watcher crashed",
    "a watcher got a clear",
    "a watcher got a part",
    "a watcher got a removal",
    "a watcher was reset",
    "an archive was used",
    "the copy of a watcher was checked",
];
