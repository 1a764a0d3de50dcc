//! Recovery with a summary reads few entries, and yields the same state as a full scan.

use std::cell::Cell;

use crate::base::storage::{KeyRange, Source, SourceError, Stage, Table, Visit};
use crate::mutants::{Mutant, assert_catches};
use crate::vnode::core::tests::{Disk, ID, NODES, Owner, changes, exchange_clocks, key, setup};
use crate::vnode::core::{Action, Vnode};
use crdt::Context;

/// A disk, and how many entries its scans have visited.
struct Counting<'a>(&'a Disk, Cell<usize>);

impl Source for Counting<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        self.0.get(table, key)
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        self.0.scan_range(table, range, &mut |key, value| {
            self.1.update(|entries| entries + 1);
            visit(key, value)
        })
    }
}

fn increment(owner: &mut Owner, ops: std::ops::Range<u64>) {
    for op in ops {
        owner
            .write(op, &Context::default(), Action::Increment(1))
            .unwrap();
    }
}

fn summarise(owner: &mut Owner) {
    owner.limits.events_per_summary = 1;
    owner.vnode.handle_synced();
    owner.commit(|vnode, stage, limits| vnode.update_summary(limits, stage));
}

#[test]
fn a_start_reads_only_the_entries_after_the_summary() {
    let mut owner = Owner::new(NODES[0]);
    increment(&mut owner, 1..2_001);
    summarise(&mut owner);
    increment(&mut owner, 2_001..2_011);
    let disk = Counting(&owner.disk, Cell::new(0));
    let started = Vnode::recover(ID, setup(NODES[0], 8), &disk).unwrap();
    // The first entry behind a gap of the summary may be a run that begins within the gap.
    assert_eq!(disk.1.get(), 10 + 1);
    assert_eq!(started.clock(), owner.vnode.clock());
    assert_eq!(started.log_bytes(), owner.vnode.log_bytes());
}

#[test]
fn retries_are_recognised_after_a_summary_and_the_first_pass_counts_the_records() {
    let mut owner = Owner::new(NODES[0]);
    increment(&mut owner, 1..1_001);
    summarise(&mut owner);
    increment(&mut owner, 1_001..1_011);
    owner.restart(8);
    increment(&mut owner, 5..6);
    increment(&mut owner, 1_005..1_006);
    assert_eq!((owner.counter(), owner.vnode.records()), (1_010, 1_000));
    for op in [0, 2_000] {
        owner.sweep_records_after(0);
        increment(&mut owner, op..op + 1);
    }
    assert_eq!(owner.vnode.records(), 1_012);
}

#[test]
fn a_summary_names_only_durable_events() {
    let mut owner = Owner::new(NODES[0]);
    increment(&mut owner, 1..6);
    owner.vnode.handle_synced();
    let durable = (owner.disk.0.clone(), owner.vnode.clock().clone());
    increment(&mut owner, 6..9);
    // The batches of these three increments are lost, but the later batch with the summary
    // survives.
    owner.disk.0 = durable.0;
    owner.commit(|vnode, stage, _| {
        vnode
            .summarised
            .write(&mut vnode.state, &vnode.cuts.retries, stage);
    });
    owner.restart(8);
    assert_eq!(*owner.vnode.clock(), durable.1);
}

#[test]
fn an_add_stays_withheld_after_recovery_from_a_summary() {
    assert_catches(Mutant::SummaryForgetsWithheld, || {
        let mut owners = NODES.map(Owner::new);
        exchange_clocks(&mut owners);
        let owner = &mut owners[0];
        owner
            .write(1, &Context::default(), Action::Bounded(5))
            .unwrap();
        summarise(owner);
        owner.restart(8);
        owner
            .vnode
            .state
            .rights(&Stage::new(&owner.disk))
            .spendable(&key())
            == Ok(0)
    });
}

#[test]
fn duplicates_are_found_whether_they_came_before_the_summary_or_after_it() {
    assert_catches(Mutant::SummaryForgetsDuplicates, || {
        let [mut owner, mut other, _] = NODES.map(Owner::new);
        for op in [1, 2] {
            increment(&mut owner, op..op + 1);
            let retry = other.write(op, &Context::default(), Action::Increment(1));
            owner.receive(changes(&retry.unwrap()));
            if op == 1 {
                summarise(&mut owner);
            }
        }
        owner.restart(8);
        owner.vnode.state.records.duplicates.operations().count() == 2
    });
}
