//! Damage to the hint store of a stand-in. No batch may fail, and only the damaged hints may be
//! affected.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::step_cluster::five;
use crdt::dots::DotSet;
use crdt::{Clock, Dot};
use protocol::messages::{Kept, PeerReply, PeerRequest, Pull, Refusal};
use protocol::repair::hints::HintConfig;
use protocol::storage::{KeyRange, Source, Table, WriteBatch};
use protocol::vnode::Action;
use protocol::vnode_manager::WriteError;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, StoredEntry, command};
use store::{Engine, MemoryEngine};

#[test]
fn damaged_hints_affect_neither_batches_nor_other_hints() {
    let (mut cluster, dot) = with_hint();
    let [first, second, third, stand_in, _] = cluster.nodes();
    damage_hint(cluster.engine(stand_in));
    let damaged = stored(cluster.engine(stand_in));
    // Only the stand-in can reach the owner that lacks the write.
    cluster.heal();
    cluster.cut_link(first, third);
    cluster.cut_link(second, third);
    cluster.advance(10);
    assert!(!cluster.has_seen(third, dot));
    let hints = cluster.manager(stand_in).hints();
    assert!(hints.is_empty() && hints.damaged().count() == 1);
    assert_eq!(
        stored(cluster.engine(stand_in)),
        damaged,
        "the damaged bytes have changed"
    );
    // The stand-in refuses further hints for these owners, with the reason.
    let changes = cluster.write(first, 2, put());
    let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
    assert_eq!(reply, Some(PeerReply::Refused(Refusal::Storage)));
    let refused = cluster.write_at(stand_in, command(3, put()), true);
    assert_eq!(refused, Err(WriteError::Refused(Refusal::Storage)));
    cluster.heal();
    cluster.advance(10);
    assert!(
        cluster.has_seen(third, dot),
        "the other owners did not deliver the write"
    );
    assert_eq!(cluster.failures(), 0);
}

#[test]
fn a_write_to_damaged_hints_is_refused_and_fails_no_batch() {
    let (mut cluster, _) = with_hint();
    let [first, _, _, stand_in, _] = cluster.nodes();
    damage_hint(cluster.engine(stand_in));
    let changes = cluster.write(first, 2, put());
    let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
    assert_eq!(reply, Some(PeerReply::Refused(Refusal::Storage)));
    assert_eq!(cluster.manager(stand_in).hints().damaged().count(), 1);
    assert_eq!(cluster.failures(), 0);
}

#[test]
fn hints_are_delivered_after_a_temporary_read_error() {
    let (mut cluster, dot) = with_unreadable_hint();
    let [_, _, third, stand_in, _] = cluster.nodes();
    cluster.advance(5);
    assert!(!cluster.has_seen(third, dot));
    assert_eq!(unavailable(&cluster, stand_in), (0, 0));
    cluster.engine(stand_in).heal();
    cluster.advance(5);
    assert!(cluster.has_seen(third, dot));
    assert!(cluster.manager(stand_in).hints().is_empty());
    assert_eq!(cluster.failures(), 0);
}

#[test]
fn hints_that_stay_unreadable_are_delivered_after_a_restart() {
    let (mut cluster, dot) = with_unreadable_hint();
    let [_, _, third, stand_in, _] = cluster.nodes();
    cluster.advance(60);
    assert_eq!(unavailable(&cluster, stand_in), (0, 1));
    cluster.engine(stand_in).heal();
    cluster.restart(stand_in);
    cluster.advance(5);
    assert!(cluster.has_seen(third, dot));
    assert_eq!(unavailable(&cluster, stand_in), (0, 0));
    assert_eq!(cluster.failures(), 0);
}

#[test]
fn hints_are_delivered_after_a_long_read_error_without_a_restart() {
    let (mut cluster, dot) = with_unreadable_hint();
    let [_, _, third, stand_in, _] = cluster.nodes();
    cluster.advance(300);
    assert_eq!(unavailable(&cluster, stand_in), (0, 1));
    cluster.engine(stand_in).heal();
    // The node retries about once a minute by now.
    cluster.advance(65);
    assert_eq!(unavailable(&cluster, stand_in), (0, 0));
    assert!(cluster.has_seen(third, dot));
    assert_eq!(cluster.failures(), 0);
}

/// The owner is unreachable, so only the pulls of another owner read the hints. Every other pull
/// fails.
#[test]
fn hints_stay_available_if_reads_succeed_in_between() {
    let (mut cluster, dot) = with_hint();
    let [first, _, _, stand_in, _] = cluster.nodes();
    let mut want = DotSet::default();
    want.insert(dot);
    let pull = PeerRequest::Pull(Pull {
        vnode: cluster.vnode(),
        incarnation: 0,
        want,
        have: Clock::default(),
        need: None,
    });
    for _ in 0..25 {
        make_hint_unreadable(cluster.engine(stand_in));
        let reply = cluster.ask(first, stand_in, pull.clone());
        assert_eq!(reply, Some(PeerReply::Refused(Refusal::Storage)));
        cluster.engine(stand_in).heal();
        cluster.advance(1);
        let reply = cluster.ask(first, stand_in, pull.clone());
        assert!(matches!(reply, Some(PeerReply::Pulled(_))), "{reply:?}");
    }
    assert_eq!(unavailable(&cluster, stand_in), (0, 0));
}

/// The owner is unreachable, so nothing else reads the hints.
#[test]
fn a_write_that_finds_an_unreadable_hint_makes_the_hints_unavailable_only_temporarily() {
    let (mut cluster, dot) = with_hint();
    let [first, _, third, stand_in, _] = cluster.nodes();
    make_hint_unreadable(cluster.engine(stand_in));
    let changes = cluster.write(first, 2, put());
    let keep = PeerRequest::Keep(Kept::Changes(changes));
    let reply = cluster.ask(first, stand_in, keep.clone());
    assert_eq!(reply, Some(PeerReply::Refused(Refusal::Storage)));
    assert_eq!(unavailable(&cluster, stand_in), (0, 1));
    cluster.engine(stand_in).heal();
    cluster.advance(1);
    assert_eq!(unavailable(&cluster, stand_in), (0, 0));
    assert!(cluster.has_hint(stand_in, dot));
    let reply = cluster.ask(first, stand_in, keep);
    assert_eq!(reply, Some(PeerReply::Acked));
    cluster.heal();
    cluster.advance(5);
    assert!(cluster.has_seen(third, dot));
    assert!(cluster.manager(stand_in).hints().is_empty());
    assert_eq!(cluster.failures(), 0);
}

/// The node has restarted and does not know which hints it keeps.
#[test]
fn a_restarted_node_finds_its_hints_when_they_become_readable() {
    let (mut cluster, dot) = with_hint();
    let [first, _, third, stand_in, _] = cluster.nodes();
    // The whole table, so the node cannot even tell which owners the hints are for.
    cluster
        .engine(stand_in)
        .spoil(Table::Hints, &[0], &[u8::MAX]);
    cluster.restart(stand_in);
    assert!(cluster.manager(stand_in).hints().list_error().is_some());
    let changes = cluster.write(first, 2, put());
    let keep = PeerRequest::Keep(Kept::Changes(changes));
    let reply = cluster.ask(first, stand_in, keep);
    assert_eq!(reply, Some(PeerReply::Refused(Refusal::Storage)));
    cluster.engine(stand_in).heal();
    cluster.advance(1);
    assert_eq!(cluster.manager(stand_in).hints().list_error(), None);
    assert!(cluster.has_hint(stand_in, dot));
    cluster.heal();
    cluster.advance(5);
    assert!(cluster.has_seen(third, dot));
    assert_eq!(cluster.failures(), 0);
}

#[test]
fn a_restarted_node_finds_its_hints_after_a_long_read_error() {
    let (mut cluster, dot) = with_hint();
    let [_, _, third, stand_in, _] = cluster.nodes();
    cluster
        .engine(stand_in)
        .spoil(Table::Hints, &[0], &[u8::MAX]);
    cluster.restart(stand_in);
    cluster.advance(300);
    assert!(cluster.manager(stand_in).hints().list_error().is_some());
    cluster.engine(stand_in).heal();
    cluster.advance(65);
    assert_eq!(cluster.manager(stand_in).hints().list_error(), None);
    assert!(cluster.has_hint(stand_in, dot) && !cluster.has_seen(third, dot));
}

/// Returns how many hint stores are unavailable: damaged ones, and unreadable ones.
fn unavailable(cluster: &StepCluster, node: NodeId) -> (usize, usize) {
    let hints = cluster.manager(node).hints();
    (hints.damaged().count(), hints.unreadable().count())
}

/// Returns a cluster with a write that an owner lacks and only a stand-in can deliver, but not
/// read.
fn with_unreadable_hint() -> (StepCluster, Dot) {
    let (mut cluster, dot) = with_hint();
    let [first, second, third, stand_in, _] = cluster.nodes();
    cluster.heal();
    cluster.cut_link(first, third);
    cluster.cut_link(second, third);
    make_hint_unreadable(cluster.engine(stand_in));
    (cluster, dot)
}

fn make_hint_unreadable(engine: &MemoryEngine) {
    let (key, _) = rows(engine).remove(0);
    let end = [&key[..], &[0]].concat();
    engine.spoil(Table::Hints, &key, &end);
}

/// Returns a cluster with a write that an owner lacks and a stand-in keeps as a hint.
fn with_hint() -> (StepCluster, Dot) {
    let mut cluster = five(HintConfig::default());
    let [first, second, third, stand_in, _] = cluster.nodes();
    cluster.cut(third);
    let changes = cluster.write(first, 1, put());
    let dot = changes.changes[0].event.dot;
    cluster.ask(first, second, PeerRequest::Replicate(changes.clone()));
    let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
    assert_eq!(reply, Some(PeerReply::Acked));
    (cluster, dot)
}

fn put() -> Action {
    Action::Put(Bytes::from_static(b"v"))
}

/// Returns all entries of the hints table.
fn stored(engine: &MemoryEngine) -> Vec<StoredEntry> {
    let mut stored = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        stored.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    };
    engine
        .scan_range(Table::Hints, KeyRange::ALL, &mut visit)
        .expect("no fault is injected");
    stored
}

/// Returns the rows of the hints table. The byte after the vnode id is the kind of the entry.
fn rows(engine: &MemoryEngine) -> Vec<StoredEntry> {
    let stored = stored(engine).into_iter();
    stored.filter(|(key, _)| key[5] == 1).collect()
}

fn damage_hint(engine: &MemoryEngine) {
    let (key, mut row) = rows(engine).remove(0);
    row[3] ^= 4;
    let mut batch = WriteBatch::default();
    batch.put(Table::Hints, key, row);
    engine.write(&batch).expect("no fault is injected");
}
