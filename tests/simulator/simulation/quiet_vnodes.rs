//! Work and traffic follow the partitions that are written, and a quiet vnode misses nothing.

use bytes::Bytes;

use crdt::{Context, OpId};
use protocol::keys::KeyPrefix;
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::{Action, Command, Vnode};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{BucketId, ClusterId, NodeId, PartitionId, QBits, ReplicaCount, VnodeId};
use simulator::environment::number;
use simulator::rings::of_equal_nodes;
use simulator::step_cluster::StepCluster;

#[test]
fn an_idle_node_compares_a_small_part_of_its_vnodes_and_visits_no_others() {
    let mut cluster = at_rest(3, 12);
    cluster.advance(10);
    // A fingerprint takes about 36 bytes, and each of three nodes has two peers.
    let of_all_vnodes = 10 * 6 * 4_096 * 36;
    assert!(cluster.take_bytes() < of_all_vnodes / 50);
    assert!(cluster.manager(NodeId(1)).awake().count() <= 4_096 / 16);
}

#[test]
fn a_write_wakes_only_its_own_partition() {
    let mut cluster = at_rest(3, 12);
    let id = write(&mut cluster, 7);
    cluster.advance(3);
    for node in [1, 2, 3].map(NodeId) {
        let replica = cluster.manager(node);
        assert_eq!(replica.vnode(id).unwrap().clock().dots().len(), 1);
        assert!(replica.awake().count() <= 4_096 / 16);
    }
}

#[test]
fn a_quiet_vnode_pulls_a_write_that_it_was_not_sent() {
    assert_catches(Mutant::QuietVnodeNeverWoken, || {
        let (mut cluster, [a, _, c]) = three_at_rest();
        cluster.put(a, "new").unwrap();
        cluster.advance(3);
        cluster.clock(c) == cluster.clock(a)
    });
}

#[test]
fn a_quiet_vnode_notices_that_another_owner_has_lost_its_disk() {
    assert_catches(Mutant::QuietVnodeNeverWoken, || {
        let (mut cluster, [a, _, c]) = three_at_rest();
        // It cannot refill, so it is all up to the others to notice.
        cluster.set_room(c, protocol::disk_space::Room::Scarce);
        cluster.replace_disk(c);
        cluster.advance(2);
        cluster.manager(a).lags(cluster.now().time)[&c].missing_there == 1
    });
}

#[test]
fn a_quiet_vnode_finds_the_write_of_an_owner_that_never_asks_it() {
    let (mut cluster, [a, _, c]) = three_at_rest();
    cluster.put(a, "new").unwrap();
    cluster.advance_only(c, 90);
    assert_eq!(cluster.clock(c), cluster.clock(a));
}

#[test]
fn the_records_of_a_quiet_vnode_expire() {
    let mut cluster = StepCluster::new(1, 1, VnodeManagerConfig::default());
    let [only] = cluster.nodes();
    cluster.put(only, "key").unwrap();
    cluster.advance(20);
    let records = |cluster: &StepCluster| cluster.manager(only).vnodes().map(Vnode::records).sum();
    assert_eq!(
        (cluster.manager(only).awake().count(), records(&cluster)),
        (0, 1_u64)
    );
    cluster.advance(40 * 60);
    assert_eq!(records(&cluster), 0_u64);
}

/// `STARLING_PARTITION_BITS` chooses another number of partitions than 1,024.
#[test]
fn two_hundred_nodes_converge_and_come_to_rest() {
    let bits = number("STARLING_PARTITION_BITS").map_or(10, |bits| bits.try_into().unwrap());
    let mut cluster = at_rest(200, bits);
    let written: Vec<VnodeId> = (0..1 << bits).map(|at| write(&mut cluster, at)).collect();
    cluster.advance_in_steps(100, 50);
    cluster.replace_disk(NodeId(7));
    cluster.advance_in_steps(300, 50);
    cluster.take_bytes();
    cluster.advance(5);
    let idle = cluster.take_bytes() / 5 / 200;
    let replicas: Vec<_> = (1..=200).map(|id| cluster.manager(NodeId(id))).collect();
    for id in written {
        let copies = replicas.iter().filter_map(|replica| replica.vnode(id));
        let events = copies.map(|copy| (copy.clock().dots().len(), copy.logged_events()));
        assert_eq!(events.collect::<Vec<_>>(), [(1, 0); 3], "{id:?}");
    }
    let sizes = replicas.iter().map(|replica| replica.owned());
    let least = sizes.clone().min().unwrap();
    let most = sizes.max().unwrap();
    let now = cluster.now().time;
    let peers = replicas
        .iter()
        .map(|replica| replica.lags(now).len())
        .max()
        .unwrap();
    println!("{least} to {most} vnodes, up to {peers} peers, {idle} bytes a second for each node");
    assert!(most - least <= 1 && idle < 100 * peers);
}

/// Returns a cluster with 2^`bits` partitions that has had time to come to rest.
fn at_rest(nodes: u64, bits: u8) -> StepCluster {
    let n = ReplicaCount::DEFAULT;
    let ring = of_equal_nodes(ClusterId(1), nodes, QBits::new(bits).unwrap(), n);
    let mut cluster = StepCluster::on_ring(nodes, ring, vec![n]);
    // After a start, the search for expired versions visits each vnode once, 256 in a second.
    cluster.advance(4 + (3 << bits) / nodes / 256);
    // A round of housekeeping takes many short steps, and each new vnode also builds its index.
    cluster.advance_in_steps(if nodes > 3 { 10 } else { 1_200 }, 5);
    cluster.take_bytes();
    cluster
}

/// Returns three owners of one partition that hold one key, and sleep.
fn three_at_rest() -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    let nodes = cluster.nodes();
    cluster.put(nodes[0], "old").unwrap();
    cluster.advance(15);
    assert!(
        nodes
            .iter()
            .all(|&node| cluster.manager(node).awake().count() == 0)
    );
    (cluster, nodes)
}

/// Writes a key at the first owner of a partition. The others have to pull it.
fn write(cluster: &mut StepCluster, partition: u32) -> VnodeId {
    let n = ReplicaCount::DEFAULT;
    let partition = PartitionId(partition);
    let (token, _) = partition.range(cluster.ring().layout().q_bits());
    let owner = cluster.ring().owners(n, partition).unwrap().first();
    let key = KeyPrefix::new(n.into(), token, BucketId(1), b"k", b"");
    let id = OpId {
        client: 1,
        sequence: 1,
    };
    let put = Action::Put(Bytes::from_static(b"v"));
    let command = Command::single(key, put, Context::default(), id);
    cluster.write_at(owner, command, false).unwrap();
    VnodeId { n, partition }
}
