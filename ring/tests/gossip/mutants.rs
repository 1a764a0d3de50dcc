//! Deliberate bugs that the simulations must find. If they did not, they would prove nothing.
//!
//! Each test runs a scenario of another test, first with the bug and then without it. The property
//! that the other test checks must be violated only with the bug.

use std::time::Duration;

use crate::gossip::world::{World, seconds};
use ring::MemberState;
use ring::mutants::{self, Mutant};

/// Returns the results of a run with the bug and without it.
fn with_and_without<T>(mutant: Mutant, run: impl Fn() -> T) -> (T, T) {
    mutants::activate(Some(mutant));
    let with = run();
    mutants::activate(None);
    (with, run())
}

#[test]
fn without_a_minimum_deviation_the_first_late_heartbeat_is_suspicious() {
    // Each node is paused once: longer than the acceptable pause, but by less than a tenth of a
    // second of deviation.
    let suspected = || {
        let mut world = World::new(16, 11);
        world.run(seconds(80));
        for node in 0..16 {
            world.pause(node);
            world.run(Duration::from_millis(1_700));
            world.resume(node, true);
            world.run(seconds(5));
        }
        world.suspected()
    };
    let (with, without) = with_and_without(Mutant::PhiWithoutSigmaFloor, suspected);
    println!("   16 nodes, each away for 1.7 s: {with} suspicions with the bug, {without} without");
    assert!(with > 0 && without == 0, "{with} {without}");
}

#[test]
fn a_node_that_does_not_refute_stays_down_after_a_pause() {
    let all_alive = || {
        let mut world = World::new(10, 3);
        world.run(seconds(10));
        world.pause(0);
        world.run(seconds(30));
        assert!(world.all_see(0, MemberState::Down));
        world.resume(0, true);
        world.run(seconds(60));
        world.all_alive()
    };
    let (with, without) = with_and_without(Mutant::RefutationIgnored, all_alive);
    assert!(!with && without);
}
