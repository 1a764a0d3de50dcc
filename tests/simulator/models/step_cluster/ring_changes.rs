//! The phases of a ring change: what they wait for, and for how long. A change has many steps, and
//! each of them waits for all nodes.

use std::time::Duration;

use protocol::keys::KeyPrefix;
use protocol::mutants::{self, Mutant};
use protocol::vnode::Action;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::change::Phase;
use ring::{
    BucketId, ClusterId, LayoutId, NodeId, NodeState, ReplicaCount, RingState, Roles, VnodeId,
};
use simulator::step_cluster::{StepCluster, command, increment};

#[test]
fn a_node_leaves_as_soon_as_the_new_owners_have_synced_its_data() {
    let mut cluster = StepCluster::new(4, 3, VnodeManagerConfig::default());
    let nodes = cluster.nodes::<4>();
    for key in 0..100 {
        put(&mut cluster, nodes[1], &format!("key {key}"));
    }
    cluster.advance(10);
    // All nodes sync this, so the next regular sync is far away.
    for owner in &nodes[..3] {
        put(&mut cluster, *owner, "last");
    }
    let newest = begin_to_leave(&mut cluster, nodes[0]);
    let filled = cluster.run_phase(Phase::Fill(newest));
    let left = cluster.run_phase(Phase::Leave(newest));
    let took = filled.zip(left).map(|(filled, left)| filled + left);
    println!("{took:?}");
    assert!(took.is_some_and(|took| took < Duration::from_millis(500)));
}

#[test]
fn a_new_owner_waits_for_an_owner_that_is_away() {
    let mutants = [Mutant::FilledByOneOwner, Mutant::OldCopyCounts];
    for mutant in [None].into_iter().chain(mutants.map(Some)) {
        mutants::activate(mutant);
        let mut cluster = StepCluster::new(4, 3, VnodeManagerConfig::default());
        let [leaver, absent, _, new] = cluster.nodes::<4>();
        cluster.cut(absent);
        put(&mut cluster, absent, "only here");
        let newest = begin_to_leave(&mut cluster, leaver);
        cluster.run_phase(Phase::Fill(newest));
        let vnode = cluster.manager(new).vnode(cluster.vnode());
        let waits_for = vnode.expect("it is in use").fills_from();
        assert_eq!(waits_for, Some(absent).filter(|_| mutant.is_none()));
        cluster.heal();
        assert!(cluster.run_phase(Phase::Fill(newest)).is_some());
    }
    mutants::activate(None);
}

#[test]
fn a_node_does_not_leave_while_a_new_owner_lacks_its_data() {
    for mutant in [None, Some(Mutant::LeftTooEarly)] {
        mutants::activate(mutant);
        let mut cluster = StepCluster::new(4, 3, VnodeManagerConfig::default());
        let leaver = cluster.nodes::<4>()[0];
        let newest = begin_to_leave(&mut cluster, leaver);
        assert!(cluster.run_phase(Phase::Fill(newest)).is_some());
        cluster.cut(leaver);
        put(&mut cluster, leaver, "only here");
        let has_left = cluster.run_phase(Phase::Leave(newest)).is_some();
        assert_eq!(has_left, mutant.is_some(), "{mutant:?}");
        cluster.heal();
        assert!(cluster.run_phase(Phase::Leave(newest)).is_some());
    }
    mutants::activate(None);
}

#[test]
fn records_count_towards_the_limit_of_a_transfer() {
    let mut config = VnodeManagerConfig::default();
    config.limits.rows_per_page = 8;
    let mut cluster = StepCluster::new(4, 3, config);
    let [leaver, _, _, new] = cluster.nodes::<4>();
    // One row, and more than 40 kB of records.
    for sequence in 1..=1_000 {
        let written = cluster.write_at(leaver, increment(sequence), false);
        written.expect("the write is accepted");
    }
    cluster.advance(30);
    cluster.limit_transfers(new, 20_000);
    let newest = begin_to_leave(&mut cluster, leaver);
    let took = cluster.run_phase(Phase::Fill(newest));
    assert!(took > Some(Duration::from_secs(2)), "{took:?}");
}

#[test]
fn the_limit_of_a_transfer_holds_before_all_nodes_know_the_new_layout() {
    let mut config = VnodeManagerConfig::default();
    config.limits.rows_per_page = 8;
    let mut cluster = StepCluster::new(4, 3, config);
    let [leaver, _, _, new] = cluster.nodes::<4>();
    for key in 0..100 {
        put(&mut cluster, leaver, &format!("key {key}"));
    }
    cluster.advance(30);
    cluster.limit_transfers(new, 10);
    begin_to_leave(&mut cluster, leaver);
    cluster.advance_in_steps(50, 100);
    let received = cluster.rows(new).len();
    assert!((1..50).contains(&received), "{received}");
}

#[test]
fn a_vnode_that_lags_all_the_time_does_not_keep_the_next_one_from_being_filled() {
    let config = VnodeManagerConfig {
        pulls: 1,
        ..VnodeManagerConfig::default()
    };
    let mut cluster = StepCluster::new(4, 3, config);
    let [leaver, _, _, new] = cluster.nodes::<4>();
    let newest = begin_to_leave(&mut cluster, leaver);
    let ring = cluster.ring().clone();
    let mut given = ring.vnodes_of(new, &[ReplicaCount::DEFAULT]);
    given.retain(|id| ring.is_changing(id.n, id.partition));
    let busy = *given.first().unwrap();
    let quiet = *given.last().unwrap();
    assert_ne!(busy, quiet);
    let write = |cluster: &mut StepCluster, vnode: VnodeId, sequence: u64| {
        let (token, _) = vnode.partition.range(ring.layout().q_bits());
        let mut put = command(sequence, Action::Put(vec![7; 3_000].into()));
        put.targets[0].prefix = KeyPrefix::new(3, token, BucketId(1), &sequence.to_be_bytes(), b"");
        let written = cluster.write_at(leaver, put, false);
        written.expect("the write is accepted");
    };
    write(&mut cluster, busy, 1);
    write(&mut cluster, quiet, 2);
    // The new owner gets the writes only by pulls, and they come faster than the limit allows.
    cluster.limit_transfers(new, 1_000);
    cluster.begin_phase(Phase::Fill(newest));
    for sequence in 3..100 {
        write(&mut cluster, busy, sequence);
        cluster.advance_in_steps(1, 100);
    }
    for id in [busy, quiet] {
        let vnode = cluster.manager(new).vnode(id).expect("it is in use");
        assert_eq!(vnode.fills_from(), None, "{id:?}");
    }
}

fn put(cluster: &mut StepCluster, node: NodeId, key: &str) {
    cluster.put(node, key).expect("the write is accepted");
}

/// Gives the nodes a ring in which one of them hands over what it owns. Returns its new layout.
pub(super) fn begin_to_leave(cluster: &mut StepCluster, leaver: NodeId) -> LayoutId {
    let mut state = RingState::new(cluster.ring().layout().clone());
    let mut role = state.roles().role(leaver).expect("a member").clone();
    role.stamp.counter += 1;
    role.state = NodeState::Draining;
    state.set_roles(&[(leaver, role)].into_iter().collect::<Roles>());
    let next = state.next_layout(&[ReplicaCount::DEFAULT], 16);
    state.add(next.expect("a layout"));
    cluster.set_ring(state.ring(ClusterId(1), state.oldest().id()));
    state.newest().id()
}
