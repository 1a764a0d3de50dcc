//! The results of concurrent writes, for each kind of data.
//!
//! A test that shows a row of a table in `docs/data-types.md` repeats it in its doc comment, after
//! the heading of the section. The tidy test compares the two.
//!
//! Each test writes concurrently at small replicas. Further replicas receive the deltas in every
//! order, twice, and by pulls. All of them must show the same result.

mod bounded;
mod counter;
mod extremum;
mod flag;
mod hll;
mod list;
mod map;
mod register;
mod remove_wins;
mod set;
mod value;

use bytes::Bytes;

use crate::common::{Delta, Replica};
use crdt::kinds::Edit;
use crdt::{Hlc, OpId, Version};

/// Returns replicas that received the deltas in every order and twice, and one that pulled from the
/// last of them.
fn observers(deltas: &[Delta]) -> Vec<Replica> {
    let mut observers: Vec<Replica> = permutations(deltas)
        .into_iter()
        .map(|order| {
            let mut observer = Replica::new(90);
            for delta in order.iter().chain(order.iter().rev()) {
                observer.receive(delta);
            }
            observer
        })
        .collect();
    let mut puller = Replica::new(91);
    if let Some(last) = observers.last() {
        puller.pull(last, b"");
    }
    observers.push(puller);
    observers
}

/// Returns all orders of the items.
fn permutations<T: Clone>(items: &[T]) -> Vec<Vec<T>> {
    let Some((first, rest)) = items.split_first() else {
        return vec![Vec::new()];
    };
    let mut all = Vec::new();
    for order in permutations(rest) {
        for at in 0..=order.len() {
            let mut longer = order.clone();
            longer.insert(at, first.clone());
            all.push(longer);
        }
    }
    all
}

/// Writes an edit at a replica, with the timestamp `stamp`.
fn apply(replica: &mut Replica, part: &Bytes, edit: Edit, stamp: u64) -> Delta {
    let version = |body| Version::new(Hlc::at(stamp), None, body);
    replica.write(part.clone(), edit.body.map(version), edit.context)
}

fn version(body: &'static str, op: Option<OpId>) -> Version {
    Version {
        hlc: Hlc::at(1),
        op,
        expires_ms: None,
        body: Bytes::from_static(body.as_bytes()),
    }
}

fn op(sequence: u64) -> OpId {
    OpId {
        client: 1,
        sequence,
    }
}
