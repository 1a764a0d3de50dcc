//! A small bucket costs what it holds, however large the others in its vnode are.

use protocol::bucket_index::entry_key;
use protocol::keys::{KeyPrefix, data_range};
use protocol::messages::{PeerReply, PeerRequest, Range, ReadRows, RowsRead, Selection};
use protocol::mutants::{Mutant, assert_catches};
use protocol::storage::{Source, Table};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{BucketId, NodeId, Token};
use simulator::step_cluster::{StepCluster, put};

const SMALL: BucketId = BucketId(77);

fn beside(rows: u64) -> StepCluster {
    let mut cluster = StepCluster::with_rows(3, 3, VnodeManagerConfig::default(), rows);
    // Five keys are older than the index, and five are newer.
    write(&mut cluster, 0..5);
    cluster.advance(60);
    write(&mut cluster, 5..10);
    cluster
}

fn write(cluster: &mut StepCluster, keys: std::ops::Range<u64>) {
    for key in keys {
        write_as(cluster, key, key);
    }
}

fn write_as(cluster: &mut StepCluster, sequence: u64, key: u64) {
    let mut command = put(sequence);
    command.targets[0].prefix = KeyPrefix::new(3, Token(key << 40), SMALL, &key.to_be_bytes(), b"");
    cluster.write_at(NodeId(1), command, false).unwrap();
}

fn list(cluster: &mut StepCluster) -> RowsRead {
    let vnode = cluster.vnode();
    let (from, to) = data_range(vnode, cluster.ring().layout().q_bits());
    let range = Range {
        from: from.into(),
        to: to.into(),
        reverse: false,
        limit: None,
    };
    let read = ReadRows {
        vnode,
        selection: Selection::Keys {
            bucket: SMALL,
            range,
        },
        whole_clock: false,
        durable: None,
        bodies_up_to: None,
        archive: None,
        with_windows: false,
        shown_at_ms: None,
    };
    match cluster.ask(NodeId(2), NodeId(1), PeerRequest::Read(read)) {
        Some(PeerReply::Rows(read)) => read,
        other => panic!("{other:?}"),
    }
}

#[test]
fn listing_ten_keys_reads_as_much_beside_ten_times_the_rows() {
    let [small, large] = [2_000, 20_000].map(|rows| {
        let mut cluster = beside(rows);
        cluster.take_costs();
        let read = list(&mut cluster);
        assert_eq!((read.rows.len(), read.until), (10, None));
        cluster.take_costs().rows_read
    });
    assert!(small == large && large < 50, "{small} and {large} rows");
}

#[test]
fn a_write_right_after_a_restart_is_listed() {
    assert_catches(Mutant::RowNotIndexed, || {
        let mut cluster = beside(1_000);
        cluster.restart(NodeId(1));
        write(&mut cluster, 10..11);
        list(&mut cluster).rows.len() == 11
    });
}

#[test]
fn a_write_to_a_stored_row_does_not_write_its_entry_again() {
    let mut cluster = beside(1_000);
    let row = list(&mut cluster).rows[0].key.clone();
    let entry = entry_key(cluster.vnode(), SMALL, row.as_bytes());
    // Only the key of an entry counts, so a value shows whether the entry is written.
    cluster.store(NodeId(1), Table::Meta, &entry, Some(b"kept"));
    write_as(&mut cluster, 10, 0);
    let stored = cluster.engine(NodeId(1)).get(Table::Meta, &entry);
    assert_eq!(stored.unwrap().as_deref(), Some(&b"kept"[..]));
    assert_eq!(list(&mut cluster).rows.len(), 10);
}

#[test]
fn a_bucket_leaves_the_index_when_it_grows_and_keeps_its_keys() {
    let mut cluster = beside(100);
    write(&mut cluster, 10..300);
    cluster.advance(10);
    let large = protocol::bucket_index::unindexed(cluster.engine(NodeId(1)), cluster.vnode());
    assert!(large.unwrap().unwrap().contains(&SMALL));
    assert_eq!(list(&mut cluster).rows.len(), 300);
}

#[test]
fn the_scrub_restores_a_lost_entry() {
    let mut cluster = beside(1_000);
    let entry = entry_key(
        cluster.vnode(),
        SMALL,
        list(&mut cluster).rows[0].key.as_bytes(),
    );
    cluster.store(NodeId(1), Table::Meta, &entry, None);
    assert_eq!(list(&mut cluster).rows.len(), 9);
    cluster.advance(10);
    assert_eq!(list(&mut cluster).rows.len(), 10);
}
