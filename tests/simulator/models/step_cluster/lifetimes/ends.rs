//! Which end a key gets.

use bytes::Bytes;

use super::{LATE, Owners, SOON, add};
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::batch::WriteError;
use protocol::messages::{PeerRequest, Replicate, Selection};
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::{Action, Rejected, Sending};
use wire::Expiry::{self, After, AtLeast, IfNone};
use wire::{Durability, Siblings};

#[test]
fn a_write_without_an_end_wins_against_a_concurrent_expiry() {
    let mut owners = Owners::new();
    owners.add(0, "x", Expiry::Never);
    owners.cut(2);
    owners.expire(2, After(SOON));
    owners.add(0, "y", Expiry::Never);
    assert_eq!(owners.elements_after_healing(), ["x", "y"]);
}

#[test]
fn a_renewal_gives_an_old_key_the_new_default_unless_it_was_told_to_last() {
    for (before, was_deleted) in [
        (Expiry::Default, false),
        (Expiry::Default, true),
        (Expiry::Never, false),
    ] {
        let mut owners = Owners::new();
        if was_deleted {
            owners.add(0, "x", After(LATE));
            owners.delete(0);
        }
        owners.add(0, "x", before);
        let asked = owners.expire(0, AtLeast(SOON)).unwrap();
        assert_eq!(asked.time_ms(), None, "a client only extends");
        let mut renewal = owners.command("k", Some(add("y")), AtLeast(SOON));
        renewal.targets[0].expiry.as_mut().unwrap().is_asked = false;
        let end = owners.send(0, renewal).unwrap();
        assert_eq!(end.time_ms().is_some(), before == Expiry::Default);
    }
}

#[test]
fn a_value_that_has_lost_does_not_show_again_when_the_winner_expires() {
    let assign = Action::one(Leaf::Register, Update::Assign(Bytes::new()));
    for action in [assign, Action::Put(Bytes::new())] {
        for has_lifetimes in [true, false] {
            let mut owners = Owners::new();
            owners.cut(2);
            for (owner, ttl_ms) in [(2, None), (0, Some(20_000))] {
                let expiry = ttl_ms.map_or(Expiry::Never, After);
                let mut write = owners.command("k", Some(action.clone()), expiry);
                write.targets[0].siblings = Siblings::Latest;
                if !has_lifetimes {
                    write.targets[0].expiry = None;
                    write.ttl_ms = ttl_ms;
                }
                owners.send(owner, write);
                owners.cluster.advance(1);
            }
            owners.heal();
            let key = Selection::Key(owners.cluster.prefix("k"));
            for is_shown in [true, false] {
                owners.cluster.advance(10);
                assert_eq!(!owners.read(key.clone()).is_empty(), is_shown);
            }
        }
    }
}

#[test]
fn a_late_attempt_in_a_swept_lifetime_does_not_undo_a_later_end() {
    // The first owner sweeps the lifetime of the deleted key during one of these delays.
    for (delay, seconds_cut) in (0..15).flat_map(|delay| [(delay, 0), (delay, 3)]) {
        let mut owners = Owners::new();
        owners.add(0, "deleted", After(LATE));
        owners.delete(0);
        owners.cluster.advance_in_steps(delay, 100);
        owners.cut(2);
        owners.cluster.advance(seconds_cut);
        let mut write = owners.command("k", Some(add("x")), After(LATE));
        owners.send(2, write.clone());
        owners.cluster.advance(1);
        write.age_ms = 1_000;
        owners.send(1, write);
        owners.expire(1, After(10 * SOON));
        owners.heal();
        owners.cluster.advance(5);
        assert_eq!(owners.elements(), ["x"], "{delay}, {seconds_cut}");
        owners.cluster.advance(20);
        assert!(owners.elements().is_empty(), "{delay}, {seconds_cut}");
    }
}

#[test]
fn both_attempts_open_one_lifetime_although_only_one_owner_has_swept_the_old_one() {
    assert_catches(Mutant::DeletedEndInherited, || {
        (0..15).all(|delay| {
            let mut owners = Owners::new();
            owners.add(0, "deleted", After(LATE));
            owners.delete(0);
            owners.cluster.advance_in_steps(delay, 100);
            owners.cut(2);
            let mut write = owners.command("k", Some(add("x")), After(LATE));
            owners.send(2, write.clone());
            owners.cluster.advance(5);
            // The owner of the retry has no memory of the sweep.
            owners.cluster.restart(owners.all[1]);
            owners.cluster.advance(5);
            write.age_ms = 10_000;
            owners.send(1, write);
            owners.expire(1, After(10 * SOON));
            assert_eq!(owners.elements_after_healing(), ["x"]);
            owners.cluster.advance(20);
            owners.elements().is_empty()
        })
    });
}

#[test]
fn a_repeated_write_tells_no_time_to_live_by_an_unconfirmed_clock() {
    let mut owners = Owners::new();
    let write = owners.command("k", Some(add("x")), After(LATE));
    owners.send(0, write.clone());
    owners.cluster.advance(5);
    let wrong = owners.all[1];
    owners.cluster.set_clock(wrong, 60_000);
    owners.cluster.restart(wrong);
    let refused = owners.cluster.write_at(wrong, write, false);
    assert_eq!(
        refused.err(),
        Some(WriteError::Rejected(Rejected::TimeUnknown))
    );
}

#[test]
fn an_end_that_only_an_abandoned_attempt_wrote_does_not_undo_a_later_one() {
    let ends_well = |expiry, [abandoned_ms, answered_ms]: [u64; 2]| {
        let mut owners = Owners::new();
        owners.add(0, "x", After(LATE / 2));
        owners.cut(2);
        owners.expire(0, After(2 * LATE));
        let mut write = owners.command("k", Some(add("y")), expiry);
        write.age_ms = abandoned_ms;
        owners.send(2, write.clone());
        // This attempt finds the end as it should be.
        write.age_ms = answered_ms;
        owners.send(0, write);
        owners.expire(0, After(10 * SOON));
        assert_eq!(owners.elements_after_healing(), ["x", "y"]);
        owners.cluster.advance(20);
        owners.elements().is_empty()
    };
    assert_catches(Mutant::AbandonedEndStays, || {
        let expiries = [AtLeast(LATE), IfNone(LATE)].into_iter();
        let mut cases = expiries.flat_map(|expiry| [(expiry, [0, 1]), (expiry, [1, 0])]);
        cases.all(|(expiry, ages)| ends_well(expiry, ages))
    });
}

#[test]
fn a_new_key_does_not_get_the_end_of_an_old_one_whose_row_names_a_missing_event() {
    assert_catches(Mutant::UnusedLifetimeKept, || {
        let mut owners = Owners::new();
        owners.add(0, "deleted", Expiry::Never);
        owners.cut(2);
        owners.delete(0);
        // Only the second change of the end leaves its owner.
        owners.expire(2, After(LATE));
        let [first, _, third] = owners.all;
        let persist = owners.command("k", None, Expiry::Never);
        let written = owners.cluster.write_at(third, persist, false).unwrap();
        let Sending::Changes(changes) = written.sending else {
            panic!("the end has changed")
        };
        let replicate = PeerRequest::Replicate(Replicate {
            vnode: owners.cluster.vnode(),
            durability: Durability::Synced,
            changes,
            archives: Vec::new(),
            finished: None,
            is_compact: false,
        });
        owners.cluster.ask(third, first, replicate);
        owners.add(0, "x", After(SOON));
        // Only in a small key do writes notice that a lifetime is unused.
        let many = (0..1_100).map(|number| Bytes::from(number.to_string()));
        let add_many = Action::each(Leaf::Element, many.collect(), &Update::Add);
        owners.write(0, add_many, Expiry::Default);
        owners.add(0, "y", Expiry::Default);
        owners.cluster.advance(5);
        owners.elements().is_empty()
    });
}

#[test]
fn a_shortened_end_replaces_one_that_an_abandoned_write_has_overwritten_at_one_owner() {
    assert_catches(Mutant::OverwrittenEndReturns, || {
        let mut owners = Owners::new();
        let [first, second, third] = owners.all;
        owners.add(0, "x", After(LATE));
        owners.cut(2);
        let abandoned = owners.command("k", None, After(2 * LATE));
        owners.cluster.write_at(first, abandoned, false).unwrap();
        let shortened = owners.expire(0, After(SOON));
        owners.cluster.cut(first);
        owners.cluster.reconnect(third);
        let unchanged = owners.command("k", None, IfNone(LATE));
        let done = owners.cluster.coordinate(second, unchanged, 2, 0, false);
        done.unwrap().end == shortened
    });
}
