//! The model of counters: increments with operation ids, retries at other coordinators, resets and
//! cancellations, over a lossy network. An oracle knows the operations that were applied.
//!
//! A coordinator writes its whole share. The new state starts either from the row or from the last
//! state that the coordinator wrote, which leaves several versions in the row. When replicas learn
//! that an operation was applied under several dots, they cancel all but the smallest.
//!
//! *The rule that the oracle checks*: an operation that was applied counts once, unless a reset saw
//! its winning dot. A cancellation has no effect if a reset covered the duplicate.
//!
//! *A cancellation waits for the winner*: it is written only when the winner is known to be on a
//! second replica. Otherwise an increment can be lost: a client is told that its retry is on two
//! replicas, the retry is cancelled in favour of a winner that only one replica has, and that
//! replica's disk fails. The mutant [`Mutant::CancelsBeforeWinnerIsSafe`] does this.
//!
//! `STARLING_MODEL_SEEDS` sets the number of seeds for each setting (default 150).

use crate::counters::{History, Mutant, Node, Setting, Tally, run};

fn seeds() -> u64 {
    let asked = std::env::var("STARLING_MODEL_SEEDS").ok();
    asked.and_then(|seeds| seeds.parse().ok()).unwrap_or(150)
}

fn passes(setting: Setting) -> Tally {
    let mut total = Tally::default();
    for seed in 0..seeds() {
        let run = run(seed, setting, None).map_err(|failure| failure.to_string());
        total.add(&run.expect("the model agrees with the oracle"));
    }
    total
}

fn is_caught(mutant: Mutant, setting: Setting, within: u64) {
    let caught = (0..within).any(|seed| run(seed, setting, Some(mutant)).is_err());
    assert!(caught, "{mutant:?} passed {within} seeds of {setting:?}");
}

#[test]
fn operations_count_once_despite_retries_resets_and_lost_messages() {
    let total = passes(Setting::default());
    assert!(total.retries > 0 && total.resets > 0 && total.cancelled > 0);
}

#[test]
fn five_coordinators_count_once() {
    let total = passes(Setting {
        nodes: 5,
        ..Setting::default()
    });
    assert!(total.cancelled > 0);
}

#[test]
fn one_lost_disk_loses_no_increment_that_two_replicas_had() {
    let total = passes(Setting::losing());
    assert!(total.cancelled > 0);
}

#[test]
#[ignore = "a search: make mutants"]
fn mutants_are_caught() {
    is_caught(Mutant::WritesLastAmount, Setting::default(), 20);
    is_caught(Mutant::NeverCancels, Setting::default(), 20);
    is_caught(Mutant::CancelIgnoresReset, Setting::default(), 100);
}

#[test]
#[ignore = "a search: make mutants"]
fn the_mutant_that_cancels_before_the_winner_is_safe_is_caught() {
    is_caught(Mutant::CancelsBeforeWinnerIsSafe, Setting::losing(), 200);
}

/// Returns the value that is left after this sequence: coordinator a applies an operation that
/// reaches no other replica. The client retries at b, which reaches c, and gets an answer. Then a
/// learns of the retry and cancels it, and a's disk fails.
fn left_after_the_loss(mutant: Option<Mutant>) -> i128 {
    let [mut a, mut b, mut c] = [1, 2, 3].map(|node| Node::new(node, mutant));
    let operation = History::default().begin(0, 7);
    assert!(a.increment(operation, true).is_some());
    let retried = b.increment(operation, true).map(|(_, batch)| batch);
    c.handle(&retried.expect("b has no record of it"));
    a.pull(&b, None);
    let cancelled = a.cancel_duplicates();
    b.handle(&cancelled);
    c.handle(&cancelled);
    drop(a);
    b.pull(&c, None);
    b.counter(0).0
}

#[test]
fn an_increment_on_two_replicas_survives_the_loss_of_its_winner() {
    assert_eq!(left_after_the_loss(None), 7);
    assert_eq!(
        left_after_the_loss(Some(Mutant::CancelsBeforeWinnerIsSafe)),
        0
    );
}

#[test]
fn a_duplicate_is_cancelled_once_a_peer_has_pulled_the_winner() {
    let [mut a, mut b] = [1, 2].map(|node| Node::new(node, None));
    let operation = History::default().begin(0, 7);
    assert!(a.increment(operation, false).is_some() && b.increment(operation, false).is_some());
    b.pull(&a, None);
    assert_eq!(b.counter(0).0, 14);
    assert!(!b.cancel_duplicates().is_empty());
    assert_eq!(b.counter(0).0, 7);
    assert!(b.cancel_duplicates().is_empty());
}
