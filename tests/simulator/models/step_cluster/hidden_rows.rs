//! Rows that users cannot see do not make a key too large to read.

use crdt::kinds::counter;
use protocol::coordinator::{ClientOperation, OperationError, OperationResult, ReadOperation};
use protocol::messages::Selection;
use protocol::time::Time;
use protocol::vnode::Action;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};

/// Returns owners of which the last is down, and a counter with this many reset shares.
fn with_reset_shares(shares: u64) -> (StepCluster, [NodeId; 3]) {
    let mut config = VnodeManagerConfig::default();
    config.limits.message_bytes = 50 * usize::try_from(shares).unwrap();
    let mut cluster = StepCluster::new(3, 3, config);
    cluster.advance(3);
    let owners @ [first, _, down] = cluster.nodes();
    cluster.cut(down);
    for share in 0..shares {
        write(&mut cluster, first, 2 * share, Action::Increment(5), 2);
        write(&mut cluster, first, 2 * share + 1, Action::Clear(None), 2);
        cluster.restart(first);
        cluster.advance(2);
    }
    (cluster, owners)
}

fn write(cluster: &mut StepCluster, at: NodeId, sequence: u64, action: Action, w: u8) {
    cluster
        .coordinate(at, command(sequence, action), w, 0, false)
        .unwrap();
}

fn count(cluster: &mut StepCluster, at: NodeId, may_abridge: bool) -> Result<i128, OperationError> {
    let key = Selection::Key(cluster.prefix("k"));
    let read = ReadOperation {
        may_abridge,
        ..ReadOperation::new(cluster.vnode(), key, 2, Time::NEVER)
    };
    match cluster.operate(at, ClientOperation::Read(read)) {
        OperationResult::Read(done) => Ok(counter::value(done?.rows.values()).unwrap()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_key_is_read_however_many_of_its_shares_wait_for_an_owner() {
    for shares in [20, 200] {
        let (mut cluster, [first, ..]) = with_reset_shares(shares);
        write(&mut cluster, first, 1_000, Action::Increment(1), 2);
        assert!(count(&mut cluster, first, false).is_err());
        assert_eq!(count(&mut cluster, first, true), Ok(1));
    }
}

#[test]
fn a_reset_that_is_left_out_does_not_bring_its_increments_back() {
    let (mut cluster, [first, second, down]) = with_reset_shares(20);
    write(&mut cluster, first, 1_000, Action::Increment(7), 2);
    cluster.cut_link(first, second);
    write(&mut cluster, first, 1_001, Action::Increment(1), 1);
    write(&mut cluster, second, 1_002, Action::Clear(None), 1);
    cluster.heal();
    cluster.cut(down);
    assert_ne!(count(&mut cluster, first, true), Ok(8));
    cluster.advance(5);
    assert_eq!(count(&mut cluster, first, true), Ok(1));
}
