//! A retried increment beside a delete. The first attempt misses the delete and joins the old
//! lifetime. The retry creates the key again, and removes the row of that lifetime.

use super::Owners;
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::Action;
use wire::Expiry::IfNone;

/// Checks the healed owners for each choice of coordinators, which decides whose attempt counts.
fn holds_for_all(check: impl Fn(Owners) -> bool) -> bool {
    let mut pairs = (0..3).flat_map(|missing| [1, 2].map(|next| (missing, (missing + next) % 3)));
    pairs.all(|(missing, other)| {
        let mut owners = Owners::new();
        owners.write(other, Action::Increment(100), IfNone(60_000));
        owners.cut(missing);
        owners.delete(other);
        let mut write = owners.command("k", Some(Action::Increment(1)), IfNone(60_000));
        owners.send(missing, write.clone());
        write.age_ms = 1;
        owners.send(other, write);
        owners.heal();
        owners.cluster.advance(20);
        check(owners)
    })
}

#[test]
fn the_increment_counts_once() {
    assert_catches(Mutant::MissingRowTakenForExpired, || {
        holds_for_all(|mut owners| owners.count() == 1)
    });
}

#[test]
fn the_cancelled_attempt_leaves_no_row() {
    assert_catches(Mutant::CancelledShareStays, || {
        holds_for_all(|mut owners| {
            owners.cluster.advance(2_000);
            owners.stored_rows() == [0; 3]
        })
    });
}
