//! Two regions of three nodes: quorums, what crosses the link, and how far a region is behind.

use std::time::Duration;

use bytes::Bytes;

use crdt::{Context, OpId};
use protocol::coordinator::{
    ClientOperation, OperationError, OperationResult, ReadOperation, WriteOperation,
};
use protocol::health::{Assessment, BucketGroup, MemberReports};
use protocol::messages::Selection;
use protocol::mutants::{Mutant, assert_catches};
use protocol::time::Time;
use protocol::vnode::{Action, Command};
use ring::{ClusterId, NodeId, QBits, Region, ReplicaCount, Ring, RingState, Zone};
use simulator::rings::of_zones;
use simulator::step_cluster::StepCluster;
use wire::{Durability, Scope};

const N: ReplicaCount = ReplicaCount::DEFAULT;
const VALUE: usize = 10_000;
const EAST: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const WEST: [NodeId; 3] = [NodeId(4), NodeId(5), NodeId(6)];

/// Returns a ring of the first `nodes` nodes, with one partition.
fn ring(nodes: usize) -> Ring {
    let zones = ["east", "east", "east", "west", "west", "west"]
        .into_iter()
        .take(nodes);
    let zones = zones.map(|name| Zone::default().in_region(Region::new(name).unwrap()));
    of_zones(ClusterId(1), zones, QBits::new(0).unwrap(), N)
}

fn cluster_on(ring: Ring) -> StepCluster {
    let mut cluster = StepCluster::on_ring(6, ring, vec![N]);
    cluster.advance(3);
    cluster.take_link_bytes();
    cluster
}

fn cut(cluster: &mut StepCluster) {
    for (a, b) in EAST.into_iter().flat_map(|a| WEST.map(|b| (a, b))) {
        cluster.cut_link(a, b);
    }
}

/// Puts the key with this number, with w = 2.
fn put(
    cluster: &mut StepCluster,
    at: NodeId,
    key: u64,
    scope: Scope,
) -> Result<(), OperationError> {
    let value = Bytes::from(vec![7; VALUE]);
    let id = OpId {
        client: 1,
        sequence: key,
    };
    let prefix = cluster.prefix(&key.to_string());
    let write = WriteOperation {
        vnode: cluster.vnode(),
        command: Command::single(prefix, Action::Put(value), Context::default(), id),
        w: 2,
        pw: 0,
        scope,
        sloppy: false,
        durability: Durability::Wal,
        session: None,
        insists: false,
        deadline: Time::NEVER,
    };
    match cluster.operate(at, ClientOperation::Write(write)) {
        OperationResult::Written(done) => done.map(drop),
        other => panic!("{other:?}"),
    }
}

/// Returns whether a read with r = 2 finds the key with this number.
fn finds(
    cluster: &mut StepCluster,
    at: NodeId,
    key: u64,
    scope: Scope,
) -> Result<bool, OperationError> {
    let selection = Selection::Key(cluster.prefix(&key.to_string()));
    let read = ReadOperation {
        scope: Some(scope),
        ..ReadOperation::new(cluster.vnode(), selection, 2, Time::NEVER)
    };
    match cluster.operate(at, ClientOperation::Read(read)) {
        OperationResult::Read(done) => done.map(|done| !done.rows.is_empty()),
        other => panic!("{other:?}"),
    }
}

fn all_have(cluster: &mut StepCluster, nodes: &[NodeId], key: u64) -> bool {
    nodes.iter().all(|&node| {
        !cluster
            .read(node, &key.to_string())
            .unwrap()
            .rows
            .is_empty()
    })
}

#[test]
fn a_write_reaches_all_owners_and_crosses_the_link_once() {
    for scope in [Scope::Local, Scope::Each] {
        let mut cluster = cluster_on(ring(6));
        cluster.advance(10);
        let when_idle = cluster.take_link_bytes();
        put(&mut cluster, EAST[0], 1, scope).unwrap();
        assert!(all_have(&mut cluster, &WEST, 1));
        cluster.advance(10);
        let bytes = cluster.take_link_bytes() - when_idle;
        assert!((VALUE..2 * VALUE).contains(&bytes), "{bytes}");
    }
}

#[test]
fn a_write_for_each_region_does_not_depend_on_one_relay() {
    for down in WEST {
        let mut cluster = cluster_on(ring(6));
        // The coordinator reaches this node, and the others in its region do not.
        for other in WEST.into_iter().filter(|node| *node != down) {
            cluster.cut_link(down, other);
        }
        put(&mut cluster, EAST[0], 1, Scope::Each).unwrap();
        cluster.heal();
        cluster.cut(down);
        put(&mut cluster, EAST[0], 2, Scope::Each).unwrap();
    }
}

#[test]
fn a_cut_stops_only_the_requests_for_each_region() {
    let mut cluster = cluster_on(ring(6));
    cut(&mut cluster);
    for (at, key) in [(EAST[1], 1), (WEST[1], 2)] {
        put(&mut cluster, at, key, Scope::Local).unwrap();
        assert_eq!(finds(&mut cluster, at, key, Scope::Local), Ok(true));
        let written = put(&mut cluster, at, 10 + key, Scope::Each);
        let read = finds(&mut cluster, at, key, Scope::Each);
        for error in [written.unwrap_err(), read.unwrap_err()] {
            let OperationError::RegionUnavailable { lacking } = error else {
                panic!("{error:?}");
            };
            assert_ne!(EAST.contains(&lacking.unwrap()), EAST.contains(&at));
        }
    }
    cluster.heal();
    assert_eq!(finds(&mut cluster, WEST[0], 1, Scope::Local), Ok(false));
    assert_eq!(finds(&mut cluster, WEST[0], 1, Scope::Each), Ok(true));
}

#[test]
fn a_backlog_crosses_the_link_once() {
    assert_catches(Mutant::EveryOwnerPullsFromAfar, || {
        let mut cluster = cluster_on(ring(6));
        cut(&mut cluster);
        (1..=100).for_each(|key| put(&mut cluster, EAST[0], key, Scope::Local).unwrap());
        cluster.advance(30);
        cluster.heal();
        cluster.advance(4);
        let has_all = (1..=100).all(|key| all_have(&mut cluster, &WEST, key));
        cluster.advance(10);
        has_all && cluster.take_link_bytes() < 130 * VALUE
    });
}

#[test]
fn the_others_pull_by_themselves_if_the_first_owner_cannot() {
    let mut cluster = cluster_on(ring(6));
    let [.., relay, second, third] = cluster.nodes::<6>();
    cut(&mut cluster);
    put(&mut cluster, EAST[0], 1, Scope::Local).unwrap();
    cluster.heal();
    EAST.into_iter()
        .for_each(|node| cluster.cut_link(node, relay));
    cluster.advance(12);
    assert!(all_have(&mut cluster, &[relay, second, third], 1));
}

#[test]
fn a_joining_region_writes_to_the_regions_that_older_layouts_read() {
    let bug = common::mutants::Mutant::LocalSkipsLayoutWithoutRegion;
    common::mutants::assert_catches(bug, || {
        let mut state = RingState::new(ring(3).layout().clone());
        state.add(state.newest().next(ring(6).layout().roles()).unwrap());
        let mut cluster = cluster_on(state.ring(ClusterId(1), state.oldest().id()));
        cluster.set_ring_of(WEST[0], state.ring(ClusterId(1), state.newest().id()));
        cut(&mut cluster);
        let is_written = put(&mut cluster, WEST[0], 1, Scope::Local).is_ok();
        // This node still reads by the layout without the west, so the cut does not stop it.
        finds(&mut cluster, EAST[0], 1, Scope::Each) == Ok(is_written)
    });
}

#[test]
fn the_first_owner_of_a_joining_region_is_no_quorum() {
    let step = ring(3)
        .layout()
        .step(ring(6).layout().roles(), &[N], 1)
        .unwrap();
    let first = step.owners(N, ring::PartitionId(0)).unwrap().as_slice()[3];
    let mut cluster = cluster_on(Ring::new(ClusterId(1), step));
    let alone = put(&mut cluster, first, 1, Scope::Local);
    assert_eq!(alone, Err(OperationError::NotOwner));
    cut(&mut cluster);
    assert_eq!(put(&mut cluster, EAST[0], 2, Scope::Local), Ok(()));
    assert!(put(&mut cluster, EAST[0], 3, Scope::Each).is_err());
}

#[test]
fn the_lag_of_a_region_is_the_age_of_what_most_of_its_owners_lack() {
    let mut cluster = cluster_on(ring(6));
    let lag = |cluster: &StepCluster| {
        let lags = cluster.manager(EAST[0]).region_lags(cluster.now().time);
        lags[&Region::new("west").unwrap()]
    };
    cluster.cut(WEST[2]);
    put(&mut cluster, EAST[0], 1, Scope::Local).unwrap();
    cluster.advance(60);
    assert_eq!(lag(&cluster), Duration::ZERO);
    cut(&mut cluster);
    for key in 2..62 {
        put(&mut cluster, EAST[0], key, Scope::Local).unwrap();
        cluster.advance(10);
    }
    assert!(
        (595..=600).contains(&lag(&cluster).as_secs()),
        "{:?}",
        lag(&cluster)
    );
    cluster.heal();
    cluster.advance(8);
    assert_eq!(lag(&cluster), Duration::ZERO);
}

#[test]
fn a_region_of_one_node_has_one_copy_but_strong_keys_count_all() {
    let state = RingState::new(ring(4).layout().clone());
    let groups = [false, true].map(|is_strong| BucketGroup {
        is_strong,
        names: vec!["any".to_owned()],
        ..BucketGroup::empty(N)
    });
    let health = Assessment::of(&state, &groups, &MemberReports::new());
    assert!(
        health
            .buckets
            .iter()
            .map(|buckets| buckets.copies)
            .eq([1, 4])
    );
}
