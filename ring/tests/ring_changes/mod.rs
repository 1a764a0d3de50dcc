//! A model of changing the owners of partitions under load. The nodes run the product's state
//! machine for the ring ([`ring::change`]); replicas and operations are modelled.
//!
//! Each deliberate bug has a **trace** of some ten steps that breaks a promise with the bug and is
//! harmless without it, because random runs rarely find some of them. Two kinds of random runs
//! follow: variations of the traces, and storms in which everything is random. After each step an
//! oracle checks what every possible read would show.
//!
//! Left out: bases of clocks (sets are exact here), records of operations, counters, hints and
//! time.
#![expect(
    clippy::print_stdout,
    reason = "what the runs have met is worth seeing"
)]

mod bugs;
mod node;
mod operations;
mod oracle;
mod storm;
mod traces;
mod variations;
mod vnode;
mod world;

use std::collections::BTreeMap;

use bugs::Bug;
use traces::{trace_of, world_of};
use world::Violation;

/// Follows the trace of a bug, with or without it.
fn follow(trace: Bug, bug: Option<Bug>) -> Result<(), Violation> {
    let mut world = world_of(trace, bug);
    for step in trace_of(trace) {
        world.carry_out(&step)?;
    }
    world.settle()
}

/// Returns how many random runs there are: the number in this variable, or `usual`.
fn seeds(variable: &str, usual: u64) -> u64 {
    let chosen = std::env::var(variable).ok();
    chosen.and_then(|count| count.parse().ok()).unwrap_or(usual)
}

#[test]
fn every_trace_is_harmless_without_its_bug() {
    for trace in Bug::ALL {
        assert_eq!(follow(trace, None), Ok(()), "{trace:?}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn every_bug_breaks_a_promise_in_its_trace() {
    for bug in Bug::ALL {
        if let Bug::Product(mutant) = bug {
            ring::mutants::activate(Some(mutant));
        }
        let caught = follow(bug, Some(bug));
        ring::mutants::activate(None);
        println!("{bug:?}: {caught:?}");
        assert!(caught.is_err(), "{bug:?} was not caught");
    }
}

#[test]
fn variations_of_the_traces_keep_every_promise() {
    for seed in 0..seeds("STARLING_RING_VARIATIONS", 1_000) {
        assert_eq!(variations::run(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn storms_keep_every_promise() {
    let mut total = BTreeMap::new();
    for seed in 0..seeds("STARLING_RING_STORMS", 100) {
        let counts = storm::run(seed, None);
        let counts = counts.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        for (what, count) in counts {
            *total.entry(what).or_insert(0) += count;
        }
    }
    println!("{total:?}");
}
