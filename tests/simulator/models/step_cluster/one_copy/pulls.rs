//! Owners that lack more events than one pull can bring.

use std::ops::Range;

use super::{Owners, add_elements, delete, expiring, offer, retry, shows_nothing, with_context};
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, counter};
use crdt::{Context, Row};
use protocol::batch::WriteError;
use protocol::messages::{Absorb, Bundle, PeerReply, PeerRequest, Pull};
use protocol::mutants::{Mutant, assert_catches};
use protocol::storage::decode_row;
use protocol::vnode::{Action, Command, Limits, Rejected};
use protocol::vnode_manager::VnodeManagerConfig;
use simulator::step_cluster::{StepCluster, command, dots_of, increment};
use wire::{Durability, Expiry, Precondition, StrongAction};

fn with_short_pulls(absent: usize) -> Owners {
    let limits = Limits {
        events_per_pull: 2,
        ..Limits::default()
    };
    Owners::with(absent, limits)
}

/// Returns owners of which the absent one has missed some writes of the third.
fn lagging() -> Owners {
    let mut owners = with_short_pulls(0);
    owners.cluster.cut(owners.absent);
    for key in 0..5 {
        owners.cluster.put(owners.third, &key.to_string()).unwrap();
    }
    owners.cluster.advance(10);
    owners
}

/// Writes the key at the other owner, and returns the reply to a pull of only this event.
fn write_and_pull(owners: &mut Owners, context: &Context) -> Bundle {
    let write = with_context(command(2, Action::Put("new".into())), context);
    apply_and_pull(owners, write)
}

fn apply_and_pull(owners: &mut Owners, write: Command) -> Bundle {
    let written = owners.cluster.write_at(owners.other, write, false).unwrap();
    let pull = PeerRequest::Pull(Pull {
        vnode: owners.cluster.vnode(),
        incarnation: 0,
        want: dots_of(&written).into_iter().collect(),
        have: owners.cluster.clock(owners.absent).unwrap(),
        need: None,
    });
    match owners.cluster.ask(owners.absent, owners.other, pull) {
        Some(PeerReply::Pulled(pulled)) => pulled.bundle,
        other => panic!("{other:?}"),
    }
}

fn absorb(owners: &mut Owners, bundle: Bundle) {
    let absorb = PeerRequest::Absorb(Box::new(Absorb {
        vnode: owners.cluster.vnode(),
        durability: Durability::Synced,
        bundle,
    }));
    let reply = owners.cluster.ask(owners.other, owners.absent, absorb);
    assert_eq!(reply, Some(PeerReply::Acked));
}

fn stored_row(owners: &Owners) -> Row {
    let (key, stored) = owners.cluster.row(owners.absent, "k");
    decode_row(&key, &stored).unwrap()
}

#[test]
fn an_overwritten_value_that_arrives_after_a_short_pull_stays_overwritten() {
    assert_catches(Mutant::UnsearchedEventsIgnored, || {
        let mut owners = lagging();
        let old = owners
            .cluster
            .write(owners.third, 1, Action::Put("old".into()));
        let context = Context::of([old.changes[0].event.dot].into_iter().collect());
        owners.cluster.advance(10);
        let bundle = write_and_pull(&mut owners, &context);
        absorb(&mut owners, bundle);
        let late = PeerRequest::Replicate(old);
        owners.cluster.ask(owners.third, owners.absent, late);
        stored_row(&owners).versions().len() == 1
    });
}

#[test]
fn a_short_pull_brings_the_event_that_the_wanted_one_has_overwritten() {
    assert_catches(Mutant::OverwrittenAttemptNotSent, || {
        let mut owners = lagging();
        for key in ["a", "b", "c"] {
            owners.cluster.put(owners.other, key).unwrap();
        }
        let first = owners.cluster.write_at(owners.other, offer(1, 5), false);
        let first = dots_of(&first.unwrap())[0];
        let bundle = apply_and_pull(&mut owners, offer(2, 7));
        bundle.events.iter().any(|event| event.dot == first)
    });
}

#[test]
fn an_owner_that_missed_a_delete_keeps_no_first_try_when_it_acknowledges_the_next_delete() {
    assert_catches(Mutant::RemovalLeavesAlias, || {
        let mut owners = Owners::new(0);
        let (absent, other) = (owners.absent, owners.other);
        owners.write(other, &offer(1, 5));
        owners.cluster.advance(10);
        // The first try overwrites the offer whose delete its owner misses.
        owners.try_first(&offer(3, 7));
        owners.cluster.write(other, 2, Action::Clear(None));
        let offered = Action::one(Leaf::Max, Update::Offer(7));
        let retried = owners.cluster.write(other, 3, offered);
        let deleted = owners.cluster.write(other, 4, Action::Clear(None));
        let replies = [retried, deleted].map(|write| {
            owners
                .cluster
                .ask(other, absent, PeerRequest::Replicate(write))
        });
        let is_acknowledged = replies[1] == Some(PeerReply::Acked);
        let is_wrong = is_acknowledged && !stored_row(&owners).versions().is_empty();
        owners.cluster.heal();
        !is_wrong && shows_nothing(&owners.read_at_rest())
    });
}

/// Returns whether a row that comes without its event loses its context after the cut has healed.
fn is_settled_later(change: impl Fn(&mut Bundle)) -> bool {
    let mut owners = lagging();
    let mut bundle = write_and_pull(&mut owners, &Context::default());
    // The sender could have trimmed the event.
    bundle.events.clear();
    change(&mut bundle);
    absorb(&mut owners, bundle);
    assert!(!stored_row(&owners).context().is_empty());
    owners.cluster.heal();
    owners.cluster.advance(60);
    stored_row(&owners).context().is_empty()
}

#[test]
fn a_row_that_comes_without_its_event_is_settled_later() {
    assert_catches(Mutant::PulledContextStays, || is_settled_later(|_| ()));
}

#[test]
fn a_row_is_settled_when_another_owner_sends_the_events_that_its_sender_had_trimmed() {
    assert_catches(Mutant::PulledContextStays, || {
        is_settled_later(|bundle| {
            let row = &mut bundle.rows[0].row;
            bundle.trimmed = row.context().dots().clone();
            row.set_context(Context::default());
        })
    });
}

#[test]
fn a_deleted_write_of_many_rows_is_not_shown_before_the_owners_have_compared_clocks() {
    assert_catches(Mutant::LargePullGivenUp, || {
        (0..3).all(|absent| {
            let (mut owners, write) = (with_short_pulls(absent), add_elements(1, 9));
            owners.try_first(&write);
            owners.cluster.advance(1);
            owners.retry_and_go_on(&write, &delete(2));
            owners.cluster.cut(owners.third);
            let read = owners.try_read(owners.other);
            read.is_ok_and(|rows| shows_nothing(&rows))
        })
    });
}

#[test]
fn a_strong_key_comes_with_the_events_of_all_its_writes() {
    assert_catches(Mutant::StrongRowTravelsAlone, || {
        let mut config = VnodeManagerConfig::default();
        config.limits.events_per_pull = 2;
        let ring = with_short_pulls(0).cluster.ring().clone();
        let mut cluster = StepCluster::with_strong_keys(3, ring, config);
        cluster.advance(5);
        let [proposer, _, absent] = cluster.nodes();
        for sequence in 1..=10 {
            if sequence == 2 {
                cluster.advance(5);
                cluster.cut(absent);
            }
            let write = StrongAction::Write {
                value: Some(vec![1].into()),
                condition: Precondition::None,
                ttl_ms: None,
                extended_ttl: None,
            };
            let ticket = cluster.send_strong(proposer, "k", sequence, write);
            cluster.await_strong(ticket).unwrap();
        }
        let have = cluster.clock(absent).unwrap();
        let pull = PeerRequest::Pull(Pull {
            vnode: cluster.vnode(),
            incarnation: 0,
            want: cluster.clock(proposer).unwrap().missing_from(&have),
            have,
            need: None,
        });
        let Some(PeerReply::Pulled(pulled)) = cluster.ask(absent, proposer, pull) else {
            panic!("the pull is answered")
        };
        let events = pulled.bundle.events.iter();
        events.filter(|event| event.operation.is_some()).count() == 9
    });
}

fn increment_at_other(owners: &mut Owners, sequences: Range<u64>) {
    for write in sequences.map(increment) {
        owners.cluster.write_at(owners.other, write, false).unwrap();
    }
}

/// Returns true if the absent owner counts `last` increments after it has pulled only the last one.
fn counts_each_once(owners: &mut Owners, last: u64) -> bool {
    let bundle = apply_and_pull(owners, increment(last));
    absorb(owners, bundle);
    let stored = owners.cluster.user_rows(owners.absent).into_iter();
    let shares = Vec::from_iter(stored.map(|(key, row)| decode_row(&key, &row).unwrap()));
    counter::value(&shares).is_ok_and(|value| u64::try_from(value) == Ok(last))
}

#[test]
fn a_retried_increment_deep_in_a_backlog_counts_once() {
    assert_catches(Mutant::ShareTravelsAlone, || {
        let mut owners = with_short_pulls(0);
        owners.try_first(&increment(1));
        increment_at_other(&mut owners, 2..6);
        increment_at_other(&mut owners, 1..2);
        counts_each_once(&mut owners, 6)
    });
}

#[test]
fn a_known_duplicate_counts_once_beyond_the_history_that_fits_into_a_pull() {
    assert_catches(Mutant::ShareHidesDuplicates, || {
        // Which of the two attempts is cancelled depends on the order of the owners.
        (0..3).all(|absent| {
            let mut owners = with_short_pulls(absent);
            owners.cluster.cut(owners.absent);
            owners.cluster.cut(owners.third);
            let first_try = owners.cluster.write(owners.absent, 1, Action::Increment(1));
            increment_at_other(&mut owners, 2..16_400);
            increment_at_other(&mut owners, 1..2);
            let late = PeerRequest::Replicate(first_try);
            owners.cluster.ask(owners.absent, owners.other, late);
            counts_each_once(&mut owners, 16_400)
        })
    });
}

#[test]
fn an_owner_with_a_part_of_a_batch_does_not_confirm_its_retry() {
    assert_catches(Mutant::PartConfirmsRetry, || {
        let (mut owners, write) = (lagging(), add_elements(1, 2));
        let mut bundle = apply_and_pull(&mut owners, write.clone());
        // A sender that has truncated its log no longer knows which rows belong together.
        bundle.rows.truncate(1);
        absorb(&mut owners, bundle);
        let retried = owners.cluster.write_at(owners.absent, retry(&write), false);
        owners.cluster.heal();
        owners.cluster.advance(10);
        assert!(owners.write(owners.absent, &retry(&write)).repeated);
        matches!(retried, Err(WriteError::Rejected(Rejected::StillCopying)))
    });
}

#[test]
fn a_write_ignores_the_later_end_of_a_deleted_key() {
    assert_catches(Mutant::UnusedLifetimeJoined, || {
        let mut owners = Owners::new(0);
        owners.try_first(&expiring(add_elements(1, 1), Expiry::After(60_000)));
        owners.write(owners.other, &expiring(add_elements(2, 2), Expiry::Never));
        let bundle = apply_and_pull(&mut owners, expiring(delete(3), Expiry::Default));
        absorb(&mut owners, bundle);
        let mut write = expiring(add_elements(4, 3), Expiry::Default);
        write.targets[0].expiry.as_mut().unwrap().is_reported = true;
        let written = owners.cluster.write_at(owners.absent, write, false);
        let tells_end = written.unwrap().end.unwrap().time_ms().is_some();
        owners.cluster.heal();
        owners.cluster.advance(120);
        tells_end && shows_nothing(&owners.read_at_rest())
    });
}
