//! Runs the simulator with one seed after the other.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_SEEDS=n` | runs n new seeds |
//! | `STARLING_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use std::collections::BTreeSet;
use std::ops::Range;

use simulator::sim::{self, Features, Plan, RunFailure, SOMETIMES, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run: |seed, verbose| sim::run(Plan::of(seed), verbose),
    new_seeds: "STARLING_SEEDS",
    replayed_seed: "STARLING_SEED",
    paths: SOMETIMES,
};

#[test]
fn fixed_seeds_violate_no_invariant() {
    let mut unreached = RUNNER.run_all(0..FIXED).unreached(SOMETIMES);
    unreached.retain(|path| !RAREST.contains(path));
    assert_eq!(unreached, [""; 0]);
}

/// In this run, five of nine owners remain in three regions, and all get commands at once.
#[test]
fn a_bare_majority_across_regions_agrees_on_a_proposer() {
    RUNNER.run_all([11_660_884]);
}

#[test]
fn the_fixed_seeds_draw_every_pair_of_features_that_any_seed_does() {
    let pairs_of = |seeds: Range<u64>| {
        let mut pairs = BTreeSet::new();
        for features in seeds.map(Features::of) {
            for one in features.iter() {
                pairs.extend(features.iter().map(|other| (one, other)));
            }
        }
        pairs
    };
    let all = pairs_of(0..10 * FIXED);
    let fixed = pairs_of(0..FIXED);
    assert_eq!(all.difference(&fixed).next(), None);
}

#[test]
#[ignore = "needs STARLING_SEEDS: make sim"]
fn new_seeds_violate_no_invariant() {
    RUNNER.run_new();
}

#[test]
#[should_panic(expected = "failed seeds:\n  a panic: {2}\n  naming: {0, 1, 3}")]
fn all_seeds_run_and_the_failed_ones_are_listed_by_invariant() {
    let run = |seed, _is_verbose| {
        assert_ne!(seed, 2);
        Err(Box::new(RunFailure {
            plan: Plan::of(seed),
            invariant: "naming",
            at: 0,
            what: "this test says so".to_owned(),
            trace: 0,
            lines: Vec::new(),
        }))
    };
    SeedRunner { run, ..RUNNER }.run_all(0..4);
}

#[test]
fn a_seed_always_gives_the_same_trace() {
    for seed in 0..8 {
        let trace = || {
            (RUNNER.run)(seed, false).map_or_else(|failure| failure.trace, |report| report.trace)
        };
        assert_eq!(
            trace(),
            trace(),
            "seed {seed} ran differently the second time"
        );
    }
}

#[test]
#[ignore = "needs STARLING_SEED"]
fn replay() {
    RUNNER.replay();
}

/// The number of seeds that always run, from 0.
const FIXED: u64 = 600;
/// The paths that so few seeds may miss.
const RAREST: &[&str] = &[
    "a backup has failed",
    "a key could not be restored",
    "a session was lost",
];
