//! Runs the simulator: whole clusters in virtual time, with one seed after the other.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_SEEDS=n` | runs n new seeds; without it none |
//! | `STARLING_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use simulator::sim::{self, SOMETIMES, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run: sim::run,
    new_seeds: "STARLING_SEEDS",
    replayed_seed: "STARLING_SEED",
};

#[test]
fn fixed_seeds_violate_no_invariant() {
    RUNNER.run_all(0..FIXED).assert_has(SOMETIMES);
}

#[test]
fn seeds_that_failed_before_violate_no_invariant() {
    RUNNER.run_all(FAILED_BEFORE.iter().copied());
}

/// Runs only with `STARLING_SEEDS`, as `make sim` does.
#[test]
fn new_seeds_violate_no_invariant() {
    RUNNER.run_new();
}

#[test]
fn a_seed_always_gives_the_same_trace() {
    for seed in 0..25 {
        let traces = [sim::run(seed, false), sim::run(seed, false)].map(|run| match run {
            Ok(report) => report.trace,
            Err(failure) => failure.trace,
        });
        assert_eq!(
            traces[0], traces[1],
            "seed {seed} ran differently the second time"
        );
    }
}

#[test]
fn replay() {
    RUNNER.replay();
}

/// The number of seeds that always run, from 0.
const FIXED: u64 = 3_000;

/// Seeds that found a bug during development.
const FAILED_BEFORE: &[u64] = &[
    333,
    353,
    413,
    417,
    473,
    478,
    513,
    1_206,
    1_363,
    1_667,
    2_094,
    2_211,
    2_373,
    2_509,
    2_613,
    2_717,
    2_897,
    3_311,
    3_862,
    3_920,
    4_623,
    4_634,
    6_770,
    8_884,
    21_968,
    22_441,
    23_654,
    24_310,
    25_141,
    27_457,
    27_469,
    27_870,
    304_535,
    7_006_202,
    910_003_771,
    910_006_136,
    940_011_282,
    970_007_107,
    700_000_004_621,
    700_000_010_014,
    800_000_010_066,
    215_008_035_147_251,
    1_200_001_747,
    3_000_032_265,
    3_000_047_697,
    3_000_055_423,
    3_000_094_428,
    3_000_114_160,
    3_000_117_068,
];
