//! Archives of old actors: contexts and messages stay short, and mean what they meant without.

use std::time::Duration;

use bytes::Bytes;

use crdt::kinds::Leaf;
use crdt::{Context, Dot};
use protocol::coordinator::{ClientOperation, OperationResult, ReadOperation};
use protocol::disk_space::Room;
use protocol::messages::{PeerRequest, Selection};
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::Action;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};

#[test]
fn a_thousand_restarts_lengthen_neither_contexts_nor_messages() {
    let (mut cluster, [a, b, _]) = three();
    let fresh = traffic(&mut cluster, b, 1);
    for _ in 0..100 {
        restart(&mut cluster, a, 10);
        let listed = get(&mut cluster, b).dots().without_archive();
        // A token takes 26 bytes, and about 20 for each actor that it lists.
        assert!(listed.actors().count() <= 17, "{listed:?}");
    }
    cluster.advance(10);
    assert!(get(&mut cluster, b).dots().actors().count() > 1_000);
    // A whole clock would take 19,000 bytes.
    assert!(traffic(&mut cluster, b, 2) < fresh + 5_000);
}

#[test]
fn an_archive_is_not_named_while_an_owner_lacks_it() {
    let (mut cluster, [a, b, c]) = three();
    cluster.cut(c);
    restart(&mut cluster, a, 20);
    assert_eq!(get(&mut cluster, b).dots().archive(), None);
    cluster.heal();
    cluster.advance(10);
    assert!(
        get(&mut cluster, b)
            .dots()
            .without_archive()
            .actors()
            .count()
            < 8
    );
}

#[test]
fn an_owner_that_lacks_the_archive_gets_the_whole_context() {
    assert_catches(Mutant::ArchiveIgnoredByReplica, || {
        let (mut cluster, [a, b, c]) = three();
        let old = cluster.write(a, 1, put("old"));
        restart(&mut cluster, a, 10);
        cluster.advance(10);
        let context = get(&mut cluster, b);
        cluster.replace_disk(c);
        write(
            &mut cluster,
            b,
            2,
            Action::Clear(Some(Leaf::Value)),
            context,
        );
        cluster.ask(a, c, PeerRequest::Replicate(old));
        versions(&mut cluster, c).is_empty()
    });
}

#[test]
fn a_late_write_of_an_archived_actor_is_not_overwritten() {
    assert_catches(Mutant::ArchiveCoversLateDot, || {
        let (mut cluster, [a, b, c]) = three();
        cluster.write(c, 1, put("old"));
        cluster.advance(5);
        let late = cluster.write(c, 2, put("late"));
        cluster.replace_disk(c);
        restart(&mut cluster, a, 10);
        cluster.advance(10);
        let context = get(&mut cluster, b);
        write(&mut cluster, b, 3, put("new"), context);
        cluster.ask(c, a, PeerRequest::Replicate(late));
        versions(&mut cluster, a).len() == 2
    });
}

#[test]
fn a_vnode_that_has_an_archive_but_not_its_events_does_not_claim_them() {
    assert_catches(Mutant::ArchiveUsedUncovered, || {
        let (mut cluster, [a, b, c]) = three();
        // It pulls nothing, but takes the archive, which does not count as growth.
        cluster.set_room(c, Room::Scarce);
        let missed = cluster.write(a, 1, put("missed")).changes[0].event.dot;
        restart(&mut cluster, a, 10);
        cluster.advance(10);
        assert!(get(&mut cluster, b).dots().archive().is_some());
        !cluster.has_seen(c, missed)
    });
}

fn three() -> (StepCluster, [NodeId; 3]) {
    let config = VnodeManagerConfig::default();
    let mut cluster = StepCluster::new(3, 3, config);
    cluster.advance(3);
    let nodes = cluster.nodes();
    (cluster, nodes)
}

/// Restarts a node once a second. Each time it overwrites another key than `k`.
fn restart(cluster: &mut StepCluster, node: NodeId, times: u64) {
    for _ in 0..times {
        cluster.restart(node);
        let ms = cluster.now().wall_ms;
        let mut put = command(ms, put("v"));
        put.targets[0].prefix = cluster.prefix("other");
        put.targets[0].siblings = wire::Siblings::Latest;
        cluster.coordinate(node, put, 1, 0, false).unwrap();
        cluster.advance(1);
    }
}

fn put(value: &'static str) -> Action {
    Action::Put(Bytes::from(value))
}

/// Changes the key `k` at all owners.
fn write(cluster: &mut StepCluster, at: NodeId, sequence: u64, action: Action, context: Context) {
    let mut command = command(sequence, action);
    command.targets[0].context = context;
    cluster.coordinate(at, command, 3, 0, false).unwrap();
}

/// Reads the key `k` from two owners, and returns its context.
fn get(cluster: &mut StepCluster, at: NodeId) -> Context {
    let deadline = cluster.now().time.after(Duration::from_secs(1));
    let selection = Selection::Key(cluster.prefix("k"));
    let read = ReadOperation::new(cluster.vnode(), selection, 2, deadline);
    match cluster.operate(at, ClientOperation::Read(read)) {
        OperationResult::Read(Ok(done)) => done.context,
        failed => panic!("{failed:?}"),
    }
}

/// Returns the bytes of a get, a put with its context, and the comparisons that follow.
fn traffic(cluster: &mut StepCluster, at: NodeId, sequence: u64) -> usize {
    cluster.take_bytes();
    let context = get(cluster, at);
    write(cluster, at, sequence, put("v"), context);
    cluster.advance(3);
    cluster.take_bytes()
}

/// Returns the versions of the key `k` at one owner.
fn versions(cluster: &mut StepCluster, at: NodeId) -> Vec<Dot> {
    let rows = cluster.read(at, "k").unwrap().rows;
    rows.iter()
        .flat_map(|keyed| keyed.row.versions().keys().copied())
        .collect()
}
