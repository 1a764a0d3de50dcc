//! Strong keys in directed traces. Most deliberate bugs need an order of events that random runs
//! hardly ever produce.

mod player;
mod times;

use player::Player;
use protocol::mutants::{self, Mutant};

#[test]
fn every_mutant_of_strong_keys_is_caught_by_its_trace() {
    let mut wrong = Vec::new();
    for mutant in Mutant::STRONG {
        let trace = trace(&format!("{mutant:?}"));
        let without = Player::play(&trace);
        mutants::activate(Some(mutant));
        let with = Player::play(&trace);
        mutants::activate(None);
        println!("{mutant:?}: {with:?}");
        if without.is_err() || with.is_ok() {
            wrong.push((mutant, without, with));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn keys_are_served_while_a_majority_of_their_owners_is_there() {
    assert_eq!(Player::play(&trace("minority")), Ok(()));
}

#[test]
fn a_key_expires_after_its_time_and_never_before() {
    for name in [
        "reservation",
        "reserved-in-a-takeover",
        "reserved-in-a-restart",
    ] {
        assert_eq!(Player::play(&trace(name)), Ok(()), "{name}");
    }
}

#[test]
fn two_owners_that_cannot_talk_do_not_depose_each_other_in_turn() {
    assert_eq!(Player::play(&trace("duel")), Ok(()));
    assert_eq!(Player::play(&trace("relay")), Ok(()));
}

#[test]
fn the_late_answer_of_a_slow_proposer_counts() {
    assert_eq!(Player::play(&trace("overdue")), Ok(()));
}

#[test]
fn a_silent_holders_lease_ends_whatever_happens_to_its_proposer() {
    for name in ["takeovers", "unasked", "orphaned", "restless", "inherited"] {
        assert_eq!(Player::play(&trace(name)), Ok(()), "{name}");
    }
}

#[test]
fn a_waiter_that_gave_up_does_not_come_back() {
    assert_eq!(Player::play(&trace("left")), Ok(()));
}

#[test]
fn a_wrong_clock_neither_ends_a_record_early_nor_keeps_it() {
    assert_eq!(Player::play(&trace("jump")), Ok(()));
    assert_eq!(Player::play(&trace("future")), Ok(()));
}

#[test]
fn deleted_keys_and_abandoned_leases_leave_nothing_behind() {
    assert_eq!(Player::play(&trace("purge")), Ok(()));
}

#[test]
fn after_two_lost_disks_a_partition_waits_until_the_loss_is_accepted() {
    assert_eq!(Player::play(&trace("loss")), Ok(()));
    assert_eq!(Player::play(&trace("rollback")), Ok(()));
}

fn trace(name: &str) -> String {
    let mut lines = include_str!("traces.txt")
        .lines()
        .skip_while(|line| line.strip_suffix(':') != Some(name));
    assert!(lines.next().is_some(), "there is no trace {name}");
    lines
        .take_while(|line| !line.is_empty())
        .collect::<Vec<_>>()
        .join(";")
}
