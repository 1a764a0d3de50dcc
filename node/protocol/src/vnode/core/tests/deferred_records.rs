//! A deferred record, which only the event log holds, works like a stored record until its
//! operation is finished and every owner holds the events durably.

use super::{
    Action, Change, Command, ID, NODES, Owner, Stage, Table, Time, changes, command, edit,
    exchange_clocks, op_id,
};
use crate::base::messages::{Cursor, Sync};
use crate::vnode::core::{Conditions, Round};
use crate::vnode::retries::FinishedReports;
use crdt::{Clock, Hlc};
use wire::Finished;

/// Increments two fields of a map.
fn increment(op: u64) -> Command {
    let edits = ["a", "b"].map(|name| edit(&[name], Action::Increment(1)));
    command(op, edits.to_vec())
}

/// Applies a first attempt from a client that reports finished operations. Returns the deltas.
fn first_attempt(owner: &mut Owner, op: u64) -> Vec<Change> {
    let command = Command {
        finished: Some(Finished { start: 1, end: 1 }),
        ..increment(op)
    };
    changes(&owner.run(&command).unwrap()).to_vec()
}

fn replicate(owner: &mut Owner, changes: &[Change]) {
    let at = Hlc::at(2_000);
    owner.commit(|vnode, stage, _| vnode.receive_write(at, changes, true, stage).unwrap());
}

/// Three owners that have all applied the operations `1..=operations`.
fn owners_with(operations: u64) -> [Owner; 3] {
    let mut owners = NODES.map(Owner::new);
    for op in 1..=operations {
        let changes = first_attempt(&mut owners[0], op);
        replicate(&mut owners[1], &changes);
        replicate(&mut owners[2], &changes);
    }
    owners
}

/// Tells an owner that the operations before `end` are finished. Returns the number of records
/// freed.
fn report(owner: &mut Owner, end: u64) -> usize {
    let mut reports = FinishedReports::default();
    reports.handle_report(op_id(end), Finished { start: 1, end }, Time::default());
    owner.vnode.forget_finished(&reports)
}

fn recognises(owner: &mut Owner, op: u64) -> bool {
    owner.run(&increment(op)).unwrap().repeated
}

#[test]
fn only_the_record_of_a_finished_operation_is_never_stored() {
    let mut owners = owners_with(2);
    assert_eq!(report(&mut owners[0], 2), 0, "the events are not durable");
    exchange_clocks(&mut owners);
    for owner in &mut owners {
        assert!(recognises(owner, 1) && owner.stored(Table::Records) == 0);
        assert_eq!((report(owner, 2), owner.trim()), (1, 4));
        assert_eq!(
            (owner.stored(Table::Records), owner.vnode.records()),
            (1, 1)
        );
        assert!(recognises(owner, 2));
    }
}

#[test]
fn entries_stay_until_their_records_are_stored() {
    let mut owners = owners_with(7);
    exchange_clocks(&mut owners);
    let owner = &mut owners[1];
    owner.limits.events_per_trim = 2;
    owner.limits.events_per_range = 1;
    while owner.stored(Table::Dotlog) > 0 {
        owner.commit(|vnode, stage, limits| vnode.trimmer().trim_ranges(limits, stage).unwrap());
        owner.trim();
        assert!((1..=7).all(|op| recognises(owner, op)));
    }
    assert_eq!(owner.stored(Table::Records), 7);
}

#[test]
fn a_round_of_housekeeping_stores_few_records_and_counts_them_as_work() {
    let mut owners = owners_with(200);
    exchange_clocks(&mut owners);
    let owner = &mut owners[1];
    owner.limits.events_per_trim = 64;
    owner.limits.events_per_range = 1;
    let cleaned = owner.commit(|vnode, stage, limits| {
        let round = Round {
            hlc: Hlc::at(2_000),
            now: Time::default(),
            passed_ms: 0,
            reports: &FinishedReports::default(),
            limits,
            conditions: &Conditions::default(),
            takers: None,
        };
        vnode.clean(&round, stage).unwrap()
    });
    let stored = owner.stored(Table::Records);
    assert!((1..=16).contains(&stored), "{stored} records");
    assert!(cleaned.entries >= stored, "{} entries", cleaned.entries);
}

#[test]
fn a_start_finds_deferred_records_in_spite_of_a_summary() {
    let [_, mut owner, _] = owners_with(2);
    owner.limits.events_per_summary = 1;
    owner.vnode.handle_synced();
    owner.commit(|vnode, stage, limits| vnode.update_summary(limits, stage));
    owner.restart(8);
    assert_eq!(owner.vnode.deferred_records(), 2);
    assert!(recognises(&mut owner, 1) && recognises(&mut owner, 2));
}

#[test]
fn a_second_application_is_found_and_stays_known_after_a_start() {
    let mut owners = NODES.map(Owner::new);
    let [first, second] = [0, 1].map(|at| first_attempt(&mut owners[at], 1));
    let owner = &mut owners[2];
    replicate(owner, &first);
    replicate(owner, &second);
    owner.restart(8);
    assert!(owner.vnode.state.records.duplicates.contains(op_id(1)));
    assert_eq!(
        (owner.vnode.deferred_records(), owner.vnode.records()),
        (0, 1)
    );
}

#[test]
fn records_are_stored_at_once_above_the_limit() {
    let mut owner = Owner::new(NODES[0]);
    owner.conditions.may_defer_records = false;
    first_attempt(&mut owner, 1);
    assert_eq!(owner.stored(Table::Records), 1);
}

#[test]
fn a_full_sync_sends_each_record_once() {
    for stored_every in [1, 2, 13, 100] {
        let mut donor = Owner::new(NODES[0]);
        donor.limits.rows_per_page = 1;
        for op in 1..=40 {
            donor.conditions.may_defer_records = op % stored_every != 0;
            first_attempt(&mut donor, op);
        }
        let mut keys = Vec::new();
        let mut next = Some(Cursor::Records);
        while let Some(from) = next {
            let sync = Sync {
                vnode: ID,
                incarnation: 1,
                from,
                have: Clock::default(),
            };
            let stage = Stage::new(&donor.disk);
            let page = donor
                .vnode
                .answer_sync(&sync, &donor.limits, &stage)
                .unwrap();
            keys.extend(page.records.into_iter().map(|record| record.key));
            next = page.next;
        }
        assert!(keys.len() == 40 && keys.is_sorted_by(|a, b| a < b));
    }
}
