//! Passes over a store keep up with the writes, and survive restarts.

use protocol::keys::KeyPrefix;
use protocol::retries::RetryWindow;
use protocol::storage::Table;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{BucketId, NodeId, Token};
use simulator::step_cluster::{StepCluster, increment, put};
use store::Engine;

const NODE: NodeId = NodeId(1);

#[test]
fn retry_records_stay_bounded_at_1_800_writes_a_second() {
    let mut config = VnodeManagerConfig::default();
    config.limits.retry_window = RetryWindow::of_milliseconds(1_000);
    let mut cluster = StepCluster::new(3, 3, config);
    cluster.advance(3);
    let mut sequences = 1..;
    let mut most = 0;
    for _ in 0..20 * 50 {
        for sequence in sequences.by_ref().take(36) {
            cluster.write_at(NODE, increment(sequence), false).unwrap();
        }
        cluster.advance_in_steps(1, 20);
        most = most.max(cluster.engine(NODE).statistics().rows_of(Table::Records));
    }
    // At two steps a second, the sweep would leave over 15,000 of the 36,000 records.
    assert!(most < 12_000, "{most} records");
}

#[test]
fn a_sweep_reaches_the_last_row_although_its_node_keeps_restarting() {
    let mut config = VnodeManagerConfig {
        verify_rows: 1,
        ..VnodeManagerConfig::default()
    };
    // A pass takes 250 seconds, and the node runs for 70 at a time.
    config.limits.rows_at_once = 2;
    let mut cluster = StepCluster::new(1, 1, config);
    cluster.advance(3);
    for key in 1..=1_000 {
        let mut command = put(key);
        command.targets[0].prefix = KeyPrefix::new(1, Token(key << 40), BucketId(1), b"k", b"");
        command.ttl_ms = (key == 1_000).then_some(1_000);
        cluster.write_at(NODE, command, false).unwrap();
    }
    let rows = [(); 8].map(|()| {
        cluster.restart(NODE);
        cluster.advance(70);
        cluster.rows(NODE).len()
    });
    assert_eq!((rows[0], rows[7]), (1_000, 999));
}
