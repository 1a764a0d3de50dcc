//! `counter`: the results of concurrent increments, resets, retries and cancellations.

use bytes::Bytes;

use crate::common::{Delta, Replica};
use crate::semantics::{observers, permutations};
use crdt::codec::Encoder;
use crdt::kinds::counter::{Share, value, version};
use crdt::{Actor, Applications, Dot, Hlc, Row};

fn part(actor: Actor) -> Bytes {
    let mut encoder = Encoder::default();
    actor.encode(&mut encoder);
    encoder.finish().into()
}

fn share(row: &Row) -> Share {
    Share::of(row).expect("every row here holds shares")
}

fn change(replica: &mut Replica, part: Bytes, change: impl FnOnce(&mut Share)) -> Delta {
    let row = replica.row(&part);
    let mut share = share(&row);
    change(&mut share);
    replica.write(part, Some(version(&share, Hlc::at(1), None)), row.seen())
}

fn increment(replica: &mut Replica, amount: i64) -> Delta {
    let dot = replica.clock.next(replica.actor);
    change(replica, part(dot.actor), |share| {
        share.add(dot.counter, amount);
    })
}

fn reset(replica: &mut Replica) -> Vec<Delta> {
    let parts: Vec<Bytes> = replica.rows.keys().cloned().collect();
    let reset = |part| change(replica, part, Share::reset);
    parts.into_iter().map(reset).collect()
}

fn cancel(replica: &mut Replica, duplicate: Dot, amount: i64) -> Delta {
    change(replica, part(duplicate.actor), |share| {
        share.cancel(duplicate.counter, amount);
    })
}

fn total(replica: &Replica) -> i128 {
    value(replica.rows.values()).expect("every row here holds shares")
}

#[track_caller]
fn all_count(deltas: &[Delta], expected: i128) {
    for observer in observers(deltas) {
        assert_eq!(total(&observer), expected);
    }
}

/// Returns two replicas that both count 10, and the delta of it.
fn two_with_ten() -> (Replica, Replica, Delta) {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let ten = increment(&mut a, 10);
    b.receive(&ten);
    (a, b, ten)
}

/// `counter` | add a, add b | a + b |
#[test]
fn concurrent_increments_add_up() {
    let (mut a, mut b, ten) = two_with_ten();
    let deltas = [
        ten,
        increment(&mut a, 3),
        increment(&mut a, -1),
        increment(&mut b, 5),
    ];
    all_count(&deltas, 17);
}

/// `counter` | add a, reset | a |
#[test]
fn a_reset_removes_what_it_saw_and_leaves_a_concurrent_increment() {
    let (mut a, mut b, ten) = two_with_ten();
    let mut deltas = vec![ten, increment(&mut a, 3)];
    deltas.extend(reset(&mut b));
    all_count(&deltas, 3);
    deltas.push(increment(&mut b, 4));
    all_count(&deltas, 7);
}

#[test]
fn concurrent_resets_count_once() {
    let (mut a, mut b, ten) = two_with_ten();
    let mut deltas = vec![ten];
    deltas.extend(reset(&mut a));
    deltas.extend(reset(&mut b));
    all_count(&deltas, 0);
}

/// `counter` | add a, the same again by a retry | a, once |
#[test]
fn an_increment_applied_at_two_coordinators_counts_once() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let (first, retry) = (increment(&mut a, 7), increment(&mut b, 7));
    let mut record = Applications::new(retry.dot, retry.dot.counter);
    record.insert(first.dot, first.dot.counter);
    assert_eq!(record.at_offset(0).next(), Some(first.dot));
    a.receive(&retry);
    let cancelled = cancel(&mut a, retry.dot, 7);
    all_count(&[first, retry, cancelled], 7);
}

#[test]
fn an_increment_cancelled_twice_is_subtracted_once() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let (first, retry) = (increment(&mut a, 7), increment(&mut b, 7));
    a.receive(&retry);
    b.receive(&first);
    let cancelled = [cancel(&mut a, retry.dot, 7), cancel(&mut b, retry.dot, 7)];
    a.receive(&cancelled[1]);
    let third = cancel(&mut a, retry.dot, 7);
    let [one, two] = cancelled;
    all_count(&[first, retry, one, two, third], 7);
}

#[test]
fn a_cancellation_and_a_concurrent_reset_do_not_count_twice() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let (first, retry) = (increment(&mut a, 7), increment(&mut b, 7));
    a.receive(&retry);
    b.receive(&first);
    let mut deltas = vec![first, retry.clone(), cancel(&mut a, retry.dot, 7)];
    deltas.extend(reset(&mut b));
    all_count(&deltas, 0);
    deltas.push(increment(&mut a, 2));
    all_count(&deltas, 2);
}

#[test]
fn cancelling_a_reset_increment_changes_nothing() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let retry = increment(&mut b, 7);
    let mut deltas = vec![retry.clone()];
    deltas.extend(reset(&mut b));
    // The reset did not see the winner, so it counts.
    deltas.push(increment(&mut a, 7));
    deltas.iter().for_each(|delta| a.receive(delta));
    deltas.push(cancel(&mut a, retry.dot, 7));
    all_count(&deltas, 7);
}

#[test]
fn a_reset_after_a_cancellation_removes_only_the_winner() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let (first, retry) = (increment(&mut a, 7), increment(&mut b, 7));
    a.receive(&retry);
    let mut deltas = vec![first, retry.clone(), cancel(&mut a, retry.dot, 7)];
    deltas.extend(reset(&mut a));
    all_count(&deltas, 0);
}

/// A coordinator: a replica, and the completion record of the one increment.
#[derive(Debug, Clone)]
struct Coordinator {
    replica: Replica,
    record: Applications,
}

/// Both pull from each other and join their records, and each cancels the duplicates.
fn meet(a: &mut Coordinator, b: &mut Coordinator) {
    a.replica.pull(&b.replica, b"");
    b.replica.pull(&a.replica, b"");
    b.record.join(&a.record);
    a.record = b.record.clone();
    for coordinator in [a, b] {
        let duplicates: Vec<Dot> = coordinator.record.at_offset(0).skip(1).collect();
        for duplicate in duplicates {
            let row = coordinator.replica.row(&part(duplicate.actor));
            if !share(&row).is_settled(duplicate.counter) {
                cancel(&mut coordinator.replica, duplicate, 7);
            }
        }
    }
}

#[test]
fn three_coordinators_that_sync_in_pairs_count_once() {
    let fresh = |node| {
        let mut replica = Replica::new(node);
        let dot = increment(&mut replica, 7).dot;
        let record = Applications::new(dot, dot.counter);
        Coordinator { replica, record }
    };
    for order in permutations(&[(0, 1), (0, 2), (1, 2)]) {
        let mut all = [fresh(1), fresh(2), fresh(3)];
        for &(i, j) in order.iter().chain(&order) {
            let (left, right) = all.split_at_mut(j);
            meet(&mut left[i], &mut right[0]);
            assert_eq!(total(&left[i].replica), 7, "{order:?}");
            assert_eq!(total(&right[0].replica), 7, "{order:?}");
        }
    }
}
