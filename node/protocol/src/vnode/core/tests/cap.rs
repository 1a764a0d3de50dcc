//! Cuts of the event log while the third owner is away.

use crate::base::messages::Pull;
use crate::base::storage::{Stage, Table};
use crate::mutants::{Mutant, assert_catches};
use crate::vnode::core::Action;
use crate::vnode::core::tests::full_sync::{absorb, lose_the_disk, sync};
use crate::vnode::core::tests::{ID, NODES, Owner, exchange_clocks, pull_all, put};
use common::time::Time;
use crdt::kinds::Leaf;
use crdt::{Actor, Context, Dot};
use ring::NodeId;

/// Cuts the events that the third owner lacks.
fn cut(owner: &mut Owner) {
    cut_for(owner, &NODES[2..]);
}

/// Cuts the events that the `lagging` owners lack.
pub(super) fn cut_for(owner: &mut Owner, lagging: &[NodeId]) {
    owner
        .vnode
        .log_cutter()
        .begin_cut(Time::default(), |node| lagging.contains(&node), |_| false);
    while owner.commit(|vnode, stage, limits| vnode.log_cutter().cut_log(limits, stage).unwrap())
        > 0
    {}
}

/// Replicates the first owner's writes to the second owner, and cuts the first owner's log.
fn replicate_and_cut(owners: &mut [Owner; 3]) {
    let [first, second, _] = owners;
    second.pull(first);
    exchange_clocks(owners);
    cut(&mut owners[0]);
}

#[test]
fn an_owner_that_lacks_a_removal_is_not_trusted_during_a_full_sync() {
    assert_catches(Mutant::StaleSenderTrusted, || {
        let mut owners = NODES.map(Owner::new);
        exchange_clocks(&mut owners);
        let old = owners[0].write(1, &Context::default(), put("old")).unwrap();
        pull_all(&mut owners);
        for op in 2..9 {
            let removal = Action::Clear(Some(Leaf::Value));
            owners[0].write(op, &old.contexts[0], removal).unwrap();
        }
        replicate_and_cut(&mut owners);
        owners[0].trim();
        lose_the_disk(&mut owners[1]);
        exchange_clocks(&mut owners);
        // The refilling owner applies a page that no longer has the removed value.
        let [source, refilling, stale] = &mut owners;
        refilling.vnode.begin_sync(NODES[0]);
        let (_, sync) = refilling.vnode.next_page().unwrap();
        let page = source
            .vnode
            .answer_sync(&sync, &source.limits, &Stage::new(&source.disk));
        absorb(refilling, &page.unwrap());
        let pull = Pull {
            vnode: ID,
            incarnation: refilling.vnode.actor().nonce,
            want: stale.vnode.clock().dots().clone(),
            have: refilling.vnode.clock().clone(),
            need: None,
        };
        let pulled = stale
            .vnode
            .answer_pull(&pull, &stale.limits, &Stage::new(&stale.disk));
        refilling
            .vnode
            .sends_too_early(NODES[2], &pulled.unwrap().bundle)
    });
}

#[test]
fn a_full_owner_is_not_left_behind_while_another_lacks_events_of_an_earlier_cut() {
    assert_catches(Mutant::CopyingOwnerCountsAsIntact, || {
        let mut owners = NODES.map(Owner::new);
        exchange_clocks(&mut owners);
        owners[0].write(1, &Context::default(), put("cut")).unwrap();
        replicate_and_cut(&mut owners);
        // Now the second owner misses a write, and the third has all that is still logged.
        let [first, _, third] = &mut owners;
        first
            .write(2, &Context::default(), Action::Increment(1))
            .unwrap();
        third.pull(first);
        exchange_clocks(&mut owners);
        let (first, is_second) = (&mut owners[0], |node| node == NODES[1]);
        let mut cutter = first.vnode.log_cutter();
        cutter.begin_cut(Time::default(), is_second, is_second);
        first.vnode.bytes_to_cut() == 0
    });
}

#[test]
fn one_entry_of_an_unsettled_row_stays() {
    let mut owners = NODES.map(Owner::new);
    let mut context = Context::default();
    context.insert(Dot::new(Actor { node: 3, nonce: 7 }, 1));
    for op in 1..50 {
        context = owners[0]
            .write(op, &context, put("new"))
            .unwrap()
            .contexts
            .remove(0);
    }
    replicate_and_cut(&mut owners);
    assert_eq!(owners[0].stored(Table::Dotlog), 1);
}

#[test]
fn a_log_with_many_entries_that_must_stay_is_cut_no_further() {
    let mut owners = NODES.map(Owner::new);
    exchange_clocks(&mut owners);
    for op in 1..2_000 {
        let action = if op % 2 == 0 {
            Action::Bounded(1)
        } else {
            Action::Increment(1)
        };
        owners[0].write(op, &Context::default(), action).unwrap();
    }
    replicate_and_cut(&mut owners);
    cut(&mut owners[0]);
    assert_eq!(
        owners[0].vnode.state.log.unlogged().dots().ranges().count(),
        256
    );
}

#[test]
fn a_duplicate_that_a_full_sync_reveals_is_cancelled_before_its_end() {
    let mut owners = NODES.map(Owner::new);
    exchange_clocks(&mut owners);
    let none = Context::default();
    owners[2].write(1, &none, Action::Increment(5)).unwrap();
    for op in 1..4 {
        owners[0].write(op, &none, Action::Increment(5)).unwrap();
    }
    replicate_and_cut(&mut owners);
    let [source, _, returned] = &mut owners;
    sync(returned, source);
    assert_eq!(returned.counter(), 15);
}
