//! A node with a wrong wall clock must use the time of the other nodes.

use bytes::Bytes;

use crate::step_cluster::five;
use crdt::Hlc;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::mutants::{Mutant, assert_catches};
use protocol::repair::hints::HintConfig;
use protocol::storage::Table;
use protocol::vnode::{Action, Rejected};
use protocol::vnode_manager::VnodeManagerConfig;
use protocol::vnode_manager::WriteError;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};
use store::Engine;

const DAY: i64 = 24 * 3_600 * 1_000;

/// Writes a register and returns how far its timestamp is from the true time, in milliseconds.
fn timestamp_error(cluster: &mut StepCluster, node: NodeId, sequence: u64) -> i64 {
    let assign = Action::one(Leaf::Register, Update::Assign(Bytes::from_static(b"v")));
    let stamp: Hlc = cluster.write(node, sequence, assign).changes[0].event.hlc;
    let error = i128::from(stamp.milliseconds()) - i128::from(cluster.now().wall_ms);
    i64::try_from(error).expect("an error of a few days")
}

#[test]
fn a_clock_that_is_a_day_ahead_is_corrected_after_contact_with_other_nodes() {
    let mut cluster = five(HintConfig::default());
    let [wrong, right, ..] = cluster.nodes::<5>();
    cluster.set_clock(wrong, DAY);
    cluster.restart(wrong);
    assert!(
        timestamp_error(&mut cluster, wrong, 1) > DAY / 2,
        "the node has not compared its clock yet"
    );
    cluster.advance(3);
    assert_eq!(cluster.manager(wrong).wall_ahead_ms(), DAY);
    assert!(timestamp_error(&mut cluster, wrong, 2).abs() <= 500);
    assert_eq!(cluster.manager(right).wall_ahead_ms(), 0);
    assert!(timestamp_error(&mut cluster, right, 3).abs() <= 500);
    cluster.set_clock(wrong, 0);
    assert!(timestamp_error(&mut cluster, wrong, 4).abs() <= 500);
    assert_eq!(cluster.manager(wrong).wall_ahead_ms(), 0);
}

#[test]
fn a_clock_that_is_a_day_behind_continues_from_the_last_timestamp() {
    let mut cluster = five(HintConfig::default());
    let [wrong, ..] = cluster.nodes::<5>();
    assert_eq!(timestamp_error(&mut cluster, wrong, 1), 0);
    cluster.set_clock(wrong, -DAY);
    cluster.restart(wrong);
    assert_eq!(timestamp_error(&mut cluster, wrong, 2), 0);
    cluster.advance(3);
    assert_eq!(cluster.manager(wrong).wall_ahead_ms(), -DAY);
    assert!(timestamp_error(&mut cluster, wrong, 3).abs() <= 500);
}

#[test]
fn a_wrong_clock_does_not_expire_versions_or_records() {
    let mut cluster = five(HintConfig::default());
    let [wrong, ..] = cluster.nodes::<5>();
    cluster.advance(1);
    let mut command = command(1, Action::Put(Bytes::from_static(b"for an hour")));
    command.ttl_ms = Some(3_600_000);
    let written = cluster.coordinate(wrong, command, 1, 1, false);
    assert!(written.is_ok(), "{written:?}");
    cluster.advance(2);
    let stored = |cluster: &StepCluster| {
        let statistics = cluster.engine(wrong).statistics();
        [Table::Data, Table::Records].map(|table| statistics.rows_of(table))
    };
    assert_eq!(stored(&cluster), [1, 1]);
    // By the node's own clock, both the version and the operation record have expired.
    cluster.cut(wrong);
    cluster.set_clock(wrong, DAY);
    cluster.restart(wrong);
    cluster.advance(10);
    assert_eq!(stored(&cluster), [1, 1]);
    cluster.heal();
    cluster.advance(10);
    assert_eq!(cluster.manager(wrong).wall_ahead_ms(), DAY);
    assert_eq!(stored(&cluster), [1, 1]);
}

#[test]
fn clock_jumps_of_an_isolated_node_do_not_change_its_timestamps() {
    let mut cluster = five(HintConfig::default());
    let [node, ..] = cluster.nodes::<5>();
    cluster.advance(3);
    cluster.cut(node);
    for (sequence, ahead) in (1..).zip([DAY, -DAY, 0]) {
        cluster.set_clock(node, ahead);
        cluster.advance(1);
        assert!(timestamp_error(&mut cluster, node, sequence).abs() <= 500);
    }
}

#[test]
fn a_node_sets_no_time_to_live_before_it_has_compared_its_clock() {
    for others_up in [1, 2] {
        let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
        let [wrong, _, third] = cluster.nodes();
        cluster.advance(3);
        if others_up == 1 {
            cluster.cut(third);
        }
        cluster.set_clock(wrong, DAY);
        cluster.restart(wrong);
        let put = |cluster: &mut StepCluster, sequence, ttl_ms| {
            let mut command = command(sequence, Action::Put(Bytes::new()));
            command.ttl_ms = ttl_ms;
            cluster.write_at(wrong, command, false).map(drop)
        };
        let refused = Err(WriteError::Rejected(Rejected::TimeUnknown));
        assert_eq!(put(&mut cluster, 1, Some(2_000)), refused);
        assert_eq!(put(&mut cluster, 2, None), Ok(()));
        cluster.advance(1);
        assert_eq!(put(&mut cluster, 3, Some(2_000)), Ok(()));
        assert!(timestamp_error(&mut cluster, wrong, 4).abs() <= 500);
    }
}

#[test]
fn a_node_without_vnodes_does_not_remember_its_wrong_clock_as_past() {
    assert_catches(Mutant::LoneClockBelieved, || {
        let three = StepCluster::new(3, 3, VnodeManagerConfig::default());
        let mut cluster = StepCluster::on_ring(4, three.ring().clone(), vec![three.vnode().n]);
        let [.., unused] = cluster.nodes::<4>();
        cluster.set_clock(unused, DAY);
        cluster.restart(unused);
        cluster.advance(3);
        cluster.manager(unused).past().passed_ms <= cluster.now().wall_ms
    });
}
