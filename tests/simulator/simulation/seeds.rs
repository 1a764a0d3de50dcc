//! Runs the simulator with one seed after the other.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_SEEDS=n` | runs n new seeds; without it none |
//! | `STARLING_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use simulator::sim::{self, Plan, SOMETIMES, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run: |seed, verbose| sim::run(Plan::of(seed), verbose),
    new_seeds: "STARLING_SEEDS",
    replayed_seed: "STARLING_SEED",
    paths: SOMETIMES,
};

#[test]
fn fixed_seeds_violate_no_invariant() {
    let coverage = RUNNER.run_all(0..FIXED);
    assert_eq!(coverage.unreached(SOMETIMES), [""; 0]);
    assert_eq!(coverage.unmet_pairs(), []);
}

/// Runs only with `STARLING_SEEDS`, as `make sim` does.
#[test]
fn new_seeds_violate_no_invariant() {
    RUNNER.run_new();
}

#[test]
fn a_seed_always_gives_the_same_trace() {
    for seed in 0..8 {
        let trace = || (RUNNER.run)(seed, false).map_or_else(|it| it.trace, |it| it.trace);
        assert_eq!(
            trace(),
            trace(),
            "seed {seed} ran differently the second time"
        );
    }
}

#[test]
fn replay() {
    RUNNER.replay();
}

/// The number of seeds that always run, from 0.
const FIXED: u64 = 600;
