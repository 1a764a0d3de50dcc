//! Tests hedge delays, stalled and slow peers, ranks and the hedge budget.

use std::time::Duration;

use super::LatencyTracker;
use crate::NodeId;

const LONGEST: Duration = Duration::from_millis(50);
const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn at(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Sends a hundred requests that `peer` answers after `ms` milliseconds.
fn answering(tracker: &mut LatencyTracker, peer: NodeId, from: u64, ms: u64) {
    for number in 0..100 {
        let request = (at(from + number), number);
        tracker.handle_sent(peer, request);
        tracker.handle_answer(at(from + number + ms), peer, request);
    }
}

fn tracker_after(ms: u64) -> LatencyTracker {
    let mut tracker = LatencyTracker::new(LONGEST);
    answering(&mut tracker, A, 0, ms);
    tracker
}

#[test]
fn the_hedge_delay_follows_response_times_within_limits() {
    assert_eq!(LatencyTracker::new(LONGEST).hedge_delay(), LONGEST);
    let mean = tracker_after(10).hedge_delay();
    assert!(mean >= at(10) && mean < at(15));
    assert_eq!(tracker_after(0).hedge_delay(), at(2));
    assert_eq!(tracker_after(900).hedge_delay(), LONGEST);
}

#[test]
fn a_peer_with_an_overdue_request_is_stalled_until_it_answers() {
    let mut tracker = tracker_after(10);
    tracker.handle_sent(A, (at(1_000), 500));
    assert!(!tracker.is_stalled(at(1_010), A));
    assert!(tracker.is_stalled(at(1_100), A) && !tracker.is_stalled(at(1_100), B));
    assert!(tracker.rank(at(1_100), A) > tracker.rank(at(1_100), B));
    tracker.handle_answer(at(1_100), A, (at(1_000), 500));
    assert!(!tracker.is_stalled(at(1_100), A));
}

#[test]
fn a_failed_request_is_not_open_and_is_not_measured() {
    let mut tracker = tracker_after(10);
    let mean = tracker.hedge_delay();
    for number in 0..50 {
        tracker.handle_sent(A, (at(1_000), number));
        tracker.handle_failure(A, (at(1_000), number));
    }
    assert!(!tracker.is_stalled(at(9_000), A));
    assert_eq!(tracker.hedge_delay(), mean);
}

#[test]
fn one_request_in_twenty_is_hedged_with_a_small_burst() {
    let mut tracker = LatencyTracker::new(LONGEST);
    let may_hedge = |tracker: &mut LatencyTracker| tracker.may_hedge(at(0), [A].into_iter(), B);
    let burst = (0..100).filter(|_| may_hedge(&mut tracker)).count();
    assert_eq!(burst, 10);
    let mut hedges = 0;
    for _ in 0..1_000 {
        tracker.handle_started();
        hedges += u32::from(may_hedge(&mut tracker));
    }
    assert_eq!(hedges, 50);
}

#[test]
fn a_hedge_from_a_stalled_to_a_responsive_peer_is_free() {
    let mut tracker = tracker_after(10);
    tracker.handle_sent(A, (at(1_000), 500));
    let hedges = (0..100).filter(|_| tracker.may_hedge(at(2_000), [A].into_iter(), B));
    assert_eq!(hedges.count(), 100);
    tracker.handle_sent(B, (at(1_000), 501));
    let hedges = (0..100).filter(|_| tracker.may_hedge(at(2_000), [A].into_iter(), B));
    assert_eq!(hedges.count(), 10, "all are slow");
}

#[test]
fn faster_peers_are_asked_first_and_slow_ones_are_tried_again() {
    let mut tracker = LatencyTracker::new(LONGEST);
    answering(&mut tracker, A, 0, 40);
    answering(&mut tracker, B, 0, 3);
    assert!(tracker.rank(at(200), A) > tracker.rank(at(200), B));
    assert_eq!(tracker.rank(at(9_000), A), tracker.rank(at(9_000), B));
}

#[test]
fn batches_of_open_requests_count_and_small_differences_do_not() {
    let mut tracker = LatencyTracker::new(LONGEST);
    answering(&mut tracker, A, 0, 1);
    answering(&mut tracker, B, 0, 0);
    assert_eq!(tracker.rank(at(100), A), tracker.rank(at(100), B));
    (0..31).for_each(|number| tracker.handle_sent(A, (at(100), number)));
    assert_eq!(tracker.rank(at(100), A), tracker.rank(at(100), B));
    tracker.handle_sent(A, (at(100), 31));
    assert!(tracker.rank(at(100), A) > tracker.rank(at(100), B));
}

#[test]
fn a_much_slower_peer_is_slow_until_its_average_has_decayed() {
    let mut tracker = LatencyTracker::new(LONGEST);
    answering(&mut tracker, A, 0, 40);
    assert!(tracker.is_slow(at(200), A, [B].into_iter()), "B is tried");
    answering(&mut tracker, B, 0, 3);
    let is_slow = |tracker: &LatencyTracker, ms, peer, other| {
        tracker.is_slow(at(ms), peer, [other].into_iter())
    };
    assert!(is_slow(&tracker, 200, A, B) && !is_slow(&tracker, 200, B, A));
    assert!(is_slow(&tracker, 4_000, A, B));
    assert!(!is_slow(&tracker, 60_000, A, B), "it is tried again");
    // One answer that is as late as before shows it at once. Many fast ones show that the peer has
    // recovered.
    tracker.handle_sent(A, (at(12_200), 900));
    tracker.handle_answer(at(12_300), A, (at(12_200), 900));
    assert!(is_slow(&tracker, 12_300, A, B));
    answering(&mut tracker, A, 12_400, 1);
    assert!(!is_slow(&tracker, 12_600, A, B));
}

#[test]
fn one_late_answer_or_equally_slow_peers_make_no_peer_slow() {
    let mut tracker = LatencyTracker::new(LONGEST);
    answering(&mut tracker, A, 0, 1);
    tracker.handle_sent(A, (at(100), 900));
    tracker.handle_answer(at(120), A, (at(100), 900));
    assert!(!tracker.is_slow(at(120), A, [B].into_iter()));
    answering(&mut tracker, A, 200, 60);
    answering(&mut tracker, B, 200, 80);
    // B was not asked since, which does not make it faster.
    assert!(!tracker.is_slow(at(20_000), A, [B].into_iter()));
    assert!(!tracker.is_slow(at(400), A, std::iter::empty()));
}

#[test]
fn the_hedge_delay_follows_a_change() {
    let mut tracker = tracker_after(2);
    (0..40).for_each(|time| answering(&mut tracker, A, 100 * time, 30));
    assert!(tracker.hedge_delay() >= at(30));
}
