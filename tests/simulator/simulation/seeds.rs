//! Runs the simulator with fixed seeds. `make sim` runs fresh ones.

use std::collections::BTreeSet;

use simulator::sim::{self, Features, Plan, RunFailure, SOMETIMES, SeedRunner, World};

const LARGE: SeedRunner = SeedRunner {
    run: |seed, verbose| sim::run(Plan::of(seed), verbose),
    new_seeds: "STARLING_SEEDS",
    replayed_seed: "STARLING_SEED",
    paths: SOMETIMES,
};

const SMALL: SeedRunner = SeedRunner {
    run: |seed, verbose| sim::run(World::small(seed).plan(seed), verbose),
    paths: &[],
    ..LARGE
};

#[test]
fn fixed_seeds_violate_no_invariant_and_take_the_rare_paths() {
    let mut coverage = SMALL.run_all(0..SMALL_SEEDS);
    coverage.join(&LARGE.run_all((0..LARGE_SEEDS).chain(SEEDS_OF_RARE_PATHS)));
    assert_eq!(coverage.unreached(SOMETIMES), [""; 0]);
}

#[test]
fn further_seeds_draw_the_remaining_pairs_of_features() {
    let mut pairs = BTreeSet::new();
    let has_new_pair = |seed: &u64| {
        let (features, known) = (Features::of(*seed), pairs.len());
        for one in features.iter() {
            pairs.extend(features.iter().map(|other| (one, other)));
        }
        pairs.len() > known
    };
    let mut seeds = Vec::from_iter((0..20 * LARGE_SEEDS).filter(has_new_pair));
    seeds.retain(|&seed| seed >= LARGE_SEEDS);
    LARGE.run_all(seeds);
}

#[test]
#[should_panic(expected = "failed seeds:\n  a panic: {2}\n  naming: {0, 1, 3}")]
fn all_seeds_run_and_the_failed_ones_are_listed_by_invariant() {
    let run: fn(u64, bool) -> _ = |seed, _is_verbose| {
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
    SeedRunner { run, ..LARGE }.run_all(0..4);
}

#[test]
fn a_seed_always_gives_the_same_trace() {
    for (runner, seeds) in [(LARGE, 0..4), (SMALL, 0..100)] {
        for seed in seeds {
            let trace = || {
                let result = (runner.run)(seed, false);
                result.map_or_else(|failure| failure.trace, |report| report.trace)
            };
            assert_eq!(
                trace(),
                trace(),
                "seed {seed} ran differently the second time"
            );
        }
    }
}

/// How many seeds always run, from 0.
const SMALL_SEEDS: u64 = 5_000;
const LARGE_SEEDS: u64 = 100;
/// Large seeds for paths that the others miss. In this order, they have a backup that fails, a
/// removed node that is refused, a lost session, and a key that is too large for a watcher.
/// If a path is no longer taken, `make sim WORLD=large` prints seeds that take it. One in six plans
/// with n = 1, `Sessions` and `MachineCrashes` loses a session, and one in thirty with `Watchers`
/// and `SmallMessages` has such a key.
const SEEDS_OF_RARE_PATHS: [u64; 4] = [131, 222, 228, 391];
