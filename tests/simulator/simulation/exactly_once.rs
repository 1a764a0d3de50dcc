//! Exactly-once writes: operations are retried through two to four coordinators, with faults in
//! between.
//!
//! `STARLING_MODEL_SEEDS` sets how many seeds run with each number of coordinators (default 150).

use simulator::environment::number;
use simulator::exactly_once::{self, RetryCoverage, RetryOptions};

#[test]
fn writes_through_two_coordinators_count_once() {
    run_seeds(2);
}

#[test]
fn writes_through_three_coordinators_count_once() {
    let coverage = run_seeds(3);
    assert!(coverage.retries > 0 && coverage.recognised > 0 && coverage.reused > 0);
    assert!(coverage.crashes > 0 && coverage.outages > 0);
    assert!(coverage.internal_events > 0 && coverage.expired > 0 && coverage.removed_shares > 0);
}

#[test]
fn writes_through_four_coordinators_count_once() {
    run_seeds(4);
}

#[test]
fn writes_count_once_in_every_schedule_of_five_steps() {
    let count = exactly_once::every_schedule(5);
    assert_eq!(count, Ok(9_usize.pow(4)));
}

fn run_seeds(owners: u64) -> RetryCoverage {
    let mut coverage = RetryCoverage::default();
    for seed in 0..seeds() {
        let options = RetryOptions {
            owners,
            loss: [10, 40, 80][usize::try_from(seed % 3).expect("a remainder is small")],
        };
        match exactly_once::run(seed, options) {
            Ok(run) => coverage.add(&run),
            Err(what) => panic!("seed {seed} of {options:?}: {what}"),
        }
    }
    coverage
}

fn seeds() -> u64 {
    number("STARLING_MODEL_SEEDS").unwrap_or(150)
}
