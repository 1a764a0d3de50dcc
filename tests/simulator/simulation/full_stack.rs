//! The simulator with the full stack on a stable ring. It has what runs with a changing ring leave
//! out: sloppy writes, damaged rows and scrubs, here with gossip and through the API.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_FULL_SEEDS=n` | runs n new seeds; without it none |
//! | `STARLING_FULL_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use protocol::mutants::{self, Mutant};
use simulator::sim::{self, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run: sim::run_full_stack,
    new_seeds: "STARLING_FULL_SEEDS",
    replayed_seed: "STARLING_FULL_SEED",
};

#[test]
fn fixed_seeds_violate_no_invariant_with_the_full_stack() {
    RUNNER.run_all(0..FIXED).assert_has(SOMETIMES);
}

#[test]
fn a_reply_before_the_state_is_stored_is_caught() {
    mutants::activate(Some(Mutant::ReplyBeforePersist));
    let failure = (0..FIXED).find_map(|seed| sim::run_full_stack(seed, false).err());
    mutants::activate(None);
    assert_eq!(failure.map(|it| it.invariant), Some("agreed_state"));
}

#[test]
fn a_seed_always_gives_the_same_trace_with_the_full_stack() {
    for run in [sim::run_full_stack, sim::run_changing] {
        for seed in 0..3 {
            let trace = || run(seed, false).map_or_else(|it| it.trace, |it| it.trace);
            assert_eq!(
                trace(),
                trace(),
                "seed {seed} ran differently the second time"
            );
        }
    }
}

/// Runs only with `STARLING_FULL_SEEDS`.
#[test]
fn new_seeds_violate_no_invariant_with_the_full_stack() {
    RUNNER.run_new();
}

#[test]
fn replay() {
    RUNNER.replay();
}

/// The number of seeds that always run, from 0.
const FIXED: u64 = 100;

/// The paths that the fixed seeds must take at least once.
const SOMETIMES: &[&str] = &[
    "a bucket was acknowledged",
    "a member was considered down",
    "a monotonic read was checked",
    "a node was drained",
    "a request succeeded through the API",
    "a session read was checked",
    "a stand-in acknowledged a write",
    "a suspicion was refuted",
    "an acknowledged state was checked",
    "the API refused a request",
    "the state could not be stored",
];
