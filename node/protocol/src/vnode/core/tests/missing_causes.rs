//! Missing causes: rows that arrived before some of their events, when those events are lost.

use std::cell::Cell;

use crate::base::storage::{Stage, Table};
use crate::mutants::{Mutant, assert_catches};
use crate::vnode::core::Action;
use crate::vnode::core::tests::full_sync::{absorb, lose_the_disk, sync};
use crate::vnode::core::tests::{Disk, NODES, Owner, changes, exchange_clocks, pull_all, put};
use crdt::kinds::Leaf;
use crdt::{Context, Dot};
use ring::NodeId;

/// Three owners of a deleted value. All had the removal and trimmed it. Then the disks of the last
/// two were replaced by copies from before the removal. Returns the dot of the removal, too.
fn restored() -> ([Owner; 3], Dot) {
    let mut owners = NODES.map(Owner::new);
    let old = owners[0].write(1, &Context::default(), put("old")).unwrap();
    pull_all(&mut owners);
    let copies = owners.each_ref().map(|owner| owner.disk.0.clone());
    let clear = Action::Clear(Some(Leaf::Value));
    let removal = owners[0].write(2, &old.contexts[0], clear).unwrap();
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    for owner in &mut owners {
        assert!(owner.trim() > 0);
        assert_eq!(owner.stored(Table::Dotlog), 0);
    }
    for (owner, copy) in owners.iter_mut().zip(copies).skip(1) {
        owner.disk = Disk(copy, Cell::new(0));
        owner.restart(50);
        assert_eq!(owner.values(), ["old"]);
    }
    let removal = changes(&removal)[0].event.dot;
    assert!(!owners[1].vnode.clock().contains(removal));
    (owners, removal)
}

/// Transfers the first page of a full sync and then gives the sync up.
pub(crate) fn sync_first_page(owner: &mut Owner, from: &Owner) {
    owner.vnode.begin_sync(node_of(from));
    let (_, sync) = owner.vnode.next_page().unwrap();
    let stage = Stage::new(&from.disk);
    let page = from.vnode.answer_sync(&sync, &from.limits, &stage).unwrap();
    absorb(owner, &page);
    owner.vnode.interrupt_sync();
    for unreachable in NODES {
        owner.vnode.handle_unreachable(unreachable);
    }
    // The sync would wait for the unreachable owners, until a pull shows that waiting blocks other
    // events.
    owner.vnode.begin_sync(node_of(from));
    owner.add_contexts();
}

/// Lets the owners compare clocks, pull and sync until their clocks are equal. Returns the number
/// of no-ops created.
fn converge(owners: &mut [Owner; 3]) -> usize {
    let mut no_ops = 0;
    for _ in 0..4 {
        exchange_clocks(owners);
        for owner in &mut *owners {
            no_ops +=
                usize::from(owner.commit(|vnode, stage, _| vnode.resolve_missing_causes(stage)));
        }
        pull_all(owners);
        for asking in 0..3 {
            let mut syncing = std::mem::replace(&mut owners[asking], Owner::new(NODES[asking]));
            for from in owners.iter() {
                if !syncing.vnode.clock().covers(from.vnode.clock()) {
                    sync(&mut syncing, from);
                }
            }
            owners[asking] = syncing;
        }
    }
    let [a, b, c] = owners.each_ref().map(|owner| owner.vnode.clock());
    assert!(a == b && b == c);
    no_ops
}

fn node_of(owner: &Owner) -> NodeId {
    NodeId(owner.vnode.actor().node)
}

#[test]
fn a_removal_that_is_lost_during_a_full_sync_takes_effect_on_every_owner() {
    let (mut owners, removal) = restored();
    let [source, owner, _] = &mut owners;
    sync_first_page(owner, source);
    assert!(owner.values().is_empty());
    assert!(owner.vnode.missing_causes().contains(removal));
    lose_the_disk(source);
    assert_eq!(converge(&mut owners), 1);
    for owner in &owners {
        assert!(owner.values().is_empty());
        assert!(owner.vnode.missing_causes().is_empty());
    }
}

#[test]
fn missing_causes_survive_a_restart() {
    let (mut owners, removal) = restored();
    let [source, owner, _] = &mut owners;
    sync_first_page(owner, source);
    lose_the_disk(source);
    owner.restart(51);
    assert!(owner.vnode.missing_causes().contains(removal));
    converge(&mut owners);
    assert!(owners.iter().all(|owner| owner.values().is_empty()));
}

#[test]
fn a_pulled_row_brings_the_missing_causes_of_its_sender() {
    let (mut owners, removal) = restored();
    let [source, owner, other] = &mut owners;
    sync_first_page(owner, source);
    lose_the_disk(source);
    owner.write(3, &Context::default(), put("new")).unwrap();
    other.pull(owner);
    assert_eq!(other.values(), ["new"]);
    assert!(other.vnode.missing_causes().contains(removal));
}

#[test]
fn events_that_the_sender_of_a_row_has_trimmed_are_missing_causes() {
    let (mut owners, removal) = restored();
    let [source, owner, _] = &mut owners;
    source.write(3, &Context::default(), put("new")).unwrap();
    owner.pull(source);
    assert_eq!(owner.values(), ["new"]);
    assert!(owner.vnode.missing_causes().contains(removal));
    lose_the_disk(source);
    converge(&mut owners);
    assert!(owners.iter().all(|owner| owner.values() == ["new"]));
}

#[test]
fn events_beyond_the_limit_of_a_pull_are_missing_causes() {
    let mut owners = NODES.map(Owner::new);
    let old = owners[0].write(1, &Context::default(), put("old")).unwrap();
    pull_all(&mut owners);
    let clear = Action::Clear(Some(Leaf::Value));
    owners[0].write(2, &Context::default(), put("new")).unwrap();
    let removal = owners[0].write(3, &old.contexts[0], clear).unwrap();
    let removal = changes(&removal)[0].event.dot;
    let [source, owner, _] = &mut owners;
    source.limits.events_per_pull = 1;
    owner.pull(source);
    assert_eq!(owner.values(), ["new"]);
    assert!(!owner.vnode.clock().contains(removal));
    assert!(owner.vnode.missing_causes().contains(removal));
    lose_the_disk(source);
    converge(&mut owners);
    assert!(owners.iter().all(|owner| owner.values() == ["new"]));
}

#[test]
fn nothing_is_replaced_while_an_owner_still_has_the_events() {
    let (mut owners, removal) = restored();
    let [source, owner, _] = &mut owners;
    sync_first_page(owner, source);
    let clock = owner.vnode.clock().clone();
    exchange_clocks(&mut owners);
    for owner in &mut owners {
        assert!(!owner.commit(|vnode, stage, _| vnode.resolve_missing_causes(stage)));
    }
    assert!(owners[1].vnode.missing_causes().contains(removal));
    assert_eq!(owners[1].vnode.clock(), &clock);
    assert_eq!(converge(&mut owners), 0);
    for owner in &owners {
        assert!(owner.values().is_empty());
        assert!(owner.vnode.missing_causes().is_empty());
    }
}

#[test]
fn a_vnode_with_missing_causes_is_not_scrubbed() {
    let (mut owners, _) = restored();
    let [source, owner, _] = &mut owners;
    sync_first_page(owner, source);
    lose_the_disk(source);
    exchange_clocks(&mut owners);
    assert!(!owners[1].vnode.is_catching_up());
    assert!(!owners[1].vnode.may_be_compared());
    converge(&mut owners);
    assert!(owners[1].vnode.may_be_compared());
}

/// Lets `owner` learn the incarnation of `peer`.
fn introduce(peer: &mut Owner, owner: &mut Owner) {
    let fingerprint = peer.vnode.fingerprint(node_of(owner)).unwrap();
    owner.vnode.observe(node_of(peer), &fingerprint);
}

#[test]
fn causes_are_not_lost_while_their_sender_runs_even_if_its_last_report_lacks_them() {
    assert_catches(Mutant::CausesLostByOldReport, || {
        let mut owners = NODES.map(Owner::new);
        let [source, owner, _] = &mut owners;
        introduce(source, owner);
        exchange_clocks(&mut owners);
        let [source, owner, _] = &mut owners;
        let first = source.write(1, &Context::default(), put("old")).unwrap();
        source.write(2, &first.contexts[0], put("new")).unwrap();
        // The source has truncated the first event.
        let cause = changes(&first)[0].event.dot;
        let mut bundle = owner.bundle_from(source, source.vnode.clock().dots().clone());
        bundle.events.retain(|event| event.dot != cause);
        bundle.trimmed.insert(cause);
        bundle.missing_causes.insert(cause);
        owner.absorb(&bundle);
        owner.commit(|vnode, stage, _| vnode.resolve_missing_causes(stage));
        let is_awaited = owner.vnode.missing_causes().contains(cause);
        lose_the_disk(source);
        introduce(source, owner);
        converge(&mut owners);
        is_awaited && owners[1].vnode.missing_causes().is_empty()
    });
}
