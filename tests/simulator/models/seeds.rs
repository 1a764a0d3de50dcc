//! As many seeds of the simulator as an unoptimised build can afford. The test binary `simulation`
//! runs hundreds of others.

use simulator::sim::{self, Plan};

#[test]
fn a_few_seeds_violate_no_invariant() {
    for seed in 1_000..1_004 {
        if let Err(failure) = sim::run(Plan::of(seed), false) {
            panic!("{failure}");
        }
    }
}

#[test]
fn a_poll_hears_the_owners_if_its_vnode_catches_up_in_the_same_batch() {
    if let Err(failure) = sim::run(Plan::of(9_800_832), false) {
        panic!("{failure}");
    }
}

#[test]
fn an_event_is_recorded_if_its_vnode_restarts_in_the_same_batch() {
    if let Err(failure) = sim::run(Plan::of(9_313_344), false) {
        panic!("{failure}");
    }
}
