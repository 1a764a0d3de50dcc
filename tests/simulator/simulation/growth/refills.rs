//! A refill costs in proportion to the rows and the missed writes, whatever its cause.

use super::assert_linear;
use super::mixed_data::MixedData;
use protocol::storage::Table;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::change::Phase;
use ring::{ClusterId, NodeId, NodeRole, NodeState, QBits, Region, ReplicaCount, RingState, Zone};
use simulator::rings::of_zones;
use simulator::step_cluster::{Costs, StepCluster};

const N: ReplicaCount = ReplicaCount::DEFAULT;
const LOST: NodeId = NodeId(3);
const NEW: NodeId = NodeId(4);

#[test]
fn a_new_disk_after_an_outage_is_filled_in_linear_time() {
    assert_linear(|keys| {
        let mut data = load(keys, config());
        miss_writes(&mut data, keys);
        data.cluster.replace_disk(LOST);
        data.cluster.heal();
        refill(data, &[LOST])
    });
}

#[test]
fn a_replacement_is_filled_in_linear_time() {
    assert_linear(|keys| {
        let mut data = load(keys, config());
        miss_writes(&mut data, keys);
        change_ring(&mut data.cluster, Some(NodeState::Removed), &[NEW], "east");
        refill(data, &[NEW])
    });
}

#[test]
fn a_joining_node_is_filled_in_linear_time() {
    assert_linear(|keys| {
        let mut data = load(keys, config());
        data.delete_large_set();
        change_ring(&mut data.cluster, Some(NodeState::Draining), &[NEW], "east");
        refill(data, &[NEW])
    });
}

#[test]
fn a_new_region_is_filled_in_linear_time() {
    assert_linear(|keys| {
        let mut data = load(keys, config());
        data.delete_large_set();
        let west = [4, 5, 6].map(NodeId);
        change_ring(&mut data.cluster, None, &west, "west");
        refill(data, &west)
    });
}

#[test]
fn a_damaged_vnode_is_refilled_in_linear_time() {
    assert_linear(|keys| {
        let mut data = load(keys, config());
        let cluster = &mut data.cluster;
        let (key, _) = cluster.row(LOST, "k");
        cluster.store(LOST, Table::Data, &key, Some(b"damaged"));
        assert!(cluster.read(LOST, "k").is_err());
        data.delete_large_set();
        refill(data, &[LOST])
    });
}

#[test]
fn an_owner_catches_up_with_a_truncated_log_in_linear_time() {
    assert_linear(|keys| {
        let mut config = config();
        config.limits.event_log_bytes = 50 * keys as u64;
        let mut data = load(keys, config);
        miss_writes(&mut data, keys);
        assert_eq!(data.cluster.manager(NodeId(1)).log_usage().cut_vnodes, 1);
        data.cluster.heal();
        refill(data, &[LOST])
    });
}

#[test]
fn an_owner_catches_up_with_missed_batches_in_linear_time() {
    assert_linear(|keys| {
        let mut data = load(keys, config());
        data.cluster.cut(LOST);
        (0..keys / 20).for_each(|_| data.write_batch());
        data.cluster.advance(10);
        data.cluster.heal();
        refill(data, &[LOST])
    });
}

/// Returns small pages, and no scrub, whose work depends on time and not on the job.
fn config() -> VnodeManagerConfig {
    let mut config = VnodeManagerConfig {
        verify_rows: 0,
        scrub_rows: 0,
        ..VnodeManagerConfig::default()
    };
    config.limits.rows_per_page = 32;
    config.limits.events_per_pull = 512;
    config
}

fn zone(region: &str) -> Zone {
    Zone::default().in_region(Region::new(region).unwrap())
}

/// Returns three owners with data, and three nodes without a role.
fn load(keys: usize, config: VnodeManagerConfig) -> MixedData {
    let zones = std::iter::repeat_n(zone("east"), 3);
    let ring = of_zones(ClusterId(1), zones, QBits::new(0).unwrap(), N);
    let cluster = StepCluster::with_strong_keys(6, ring, config);

    MixedData::load(cluster, keys)
}

fn miss_writes(data: &mut MixedData, writes: usize) {
    data.cluster.cut(LOST);
    data.cluster.advance(10);
    data.delete_large_set();
    (0..writes).for_each(|_| data.write_any());
    data.cluster.advance(10);
}

/// Gives roles to new nodes, and perhaps another state to the third owner.
fn change_ring(cluster: &mut StepCluster, third: Option<NodeState>, new: &[NodeId], region: &str) {
    let mut ring = RingState::new(cluster.ring().layout().clone());
    let mut role = ring.roles().role(LOST).unwrap().clone();
    let joining = NodeRole {
        zone: zone(region),
        ..role.clone()
    };
    role.stamp.counter += 1;
    role.state = third.unwrap_or(role.state);
    let joining = new.iter().map(|&node| (node, joining.clone()));
    ring.set_roles(&joining.chain([(LOST, role)]).collect());
    ring.add(ring.newest().next(ring.roles()).unwrap());
    cluster.set_ring(ring.ring(ClusterId(1), ring.oldest().id()));
    cluster.begin_phase(Phase::Fill(ring.newest().id()));
}

/// Lets the client write until these nodes have all earlier writes. Returns the work until their
/// rows equal those of the first owner.
fn refill(mut data: MixedData, nodes: &[NodeId]) -> Costs {
    let earlier = data.cluster.clock(NodeId(1)).unwrap();
    data.cluster.take_costs();
    let is_filled = |cluster: &StepCluster, node| {
        cluster
            .clock(node)
            .is_some_and(|clock| clock.covers(&earlier))
    };
    let mut rounds = 0..10_000;
    while !nodes.iter().all(|&node| is_filled(&data.cluster, node)) {
        rounds.next().expect("the refill ends");
        data.write_any();
        data.cluster.advance_in_steps(1, 10);
    }
    let cluster = &mut data.cluster;
    let mut rounds = 0..200;
    while !nodes
        .iter()
        .all(|&node| cluster.rows(node) == cluster.rows(NodeId(1)))
    {
        rounds.next().expect("the rows become equal");
        cluster.advance_in_steps(10, 20);
    }
    cluster.take_costs()
}
