//! `hll`: the results of concurrent additions and removals.

use bytes::Bytes;

use crate::common::{Delta, Replica};
use crate::semantics::{apply, observers};
use crdt::kinds::Edit;
use crdt::kinds::hll::{Block, estimate, observation, observe};

/// The block that all hashes here belong to.
const PART: Bytes = Bytes::from_static(&[0]);

/// Adds the `number`-th of several different things.
fn sees(replica: &mut Replica, number: u64) -> Option<Delta> {
    let observation = observation(number << 50 | 1 << 49);
    assert_eq!(observation.block, 0);
    let edit = observe(&replica.row(&PART), [(observation.index, observation.rank)]);
    let edit = edit.expect("every row here holds registers");
    edit.map(|edit| apply(replica, &PART, edit, 1))
}

fn removes(replica: &mut Replica) -> Option<Delta> {
    let edit = Edit::remove(&replica.row(&PART));
    Some(apply(replica, &PART, edit, 1))
}

/// Returns two replicas that have both seen thing 1.
fn two_with_one() -> (Replica, Replica, Option<Delta>) {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let one = sees(&mut a, 1);
    one.iter().for_each(|delta| b.receive(delta));
    (a, b, one)
}

#[track_caller]
fn all_count<const N: usize>(deltas: [Option<Delta>; N], expected: u64) {
    let deltas: Vec<Delta> = deltas.into_iter().flatten().collect();
    for observer in observers(&deltas) {
        let block = Block::of(&observer.filled(&PART));
        let block = block.expect("every row here holds registers");
        assert_eq!(estimate(&[block]), expected);
    }
}

/// `hll` | add x, add y | both count |
#[test]
fn concurrent_additions_of_different_things_all_count() {
    let (mut a, mut b, one) = two_with_one();
    all_count([one, sees(&mut a, 2), sees(&mut b, 3)], 3);
}

/// `hll` | add x, add x | counted once |
#[test]
fn concurrent_additions_of_one_thing_count_once() {
    let (mut a, mut b, one) = two_with_one();
    all_count([one, sees(&mut a, 2), sees(&mut b, 2)], 2);
}

#[test]
fn an_addition_survives_a_concurrent_removal_with_its_whole_block() {
    let (mut a, mut b, one) = two_with_one();
    // A block is written as a whole, so it brings everything that its writer knew.
    all_count([one, sees(&mut a, 2), removes(&mut b)], 2);
}

#[test]
fn a_removal_takes_what_it_saw() {
    let (_, mut b, one) = two_with_one();
    all_count([one, removes(&mut b)], 0);
}

#[test]
fn a_repeated_addition_is_not_written_and_does_not_survive_a_removal() {
    let (mut a, mut b, one) = two_with_one();
    let again = sees(&mut a, 1);
    assert!(again.is_none());
    all_count([one, again, removes(&mut b)], 0);
}

#[test]
fn concurrent_removals_leave_an_empty_sketch() {
    let (mut a, mut b, one) = two_with_one();
    all_count([one, removes(&mut a), removes(&mut b)], 0);
}
