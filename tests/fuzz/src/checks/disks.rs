//! What a node reads back from its disk: proposals, claims, archives and subscriptions in its rows,
//! journals, summaries, checkpoints and marks, logged events, and records.
//!
//! ```text
//!   input = u8 which entry | its new value, or the new body of its row
//! ```

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;

use protocol::keys::summary_key;
use protocol::messages::{Poll, PollScope, Shape, Start};
use protocol::storage::{Source, Table, decode_row, encode_row};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{BucketId, NodeId};
use simulator::step_cluster::{StepCluster, increment};
use wire::{LeaseAction, Precondition, StrongAction};

/// A table, a key and its value.
type Entry = (Table, Vec<u8>, Vec<u8>);

/// A node starts with that entry and is used. No node panics or hangs because of it.
pub fn check(input: &[u8]) {
    let Some((&which, value)) = input.split_first() else {
        return;
    };
    let (mut cluster, node) = used_cluster();
    let Some((table, key, stored)) = entries(&cluster, node).into_iter().nth(which.into()) else {
        return;
    };
    // The fuzzer would hardly find the checksum of a row.
    let value = match decode_row(&key, &stored) {
        Ok(row) => encode_row(&key, &row.map_bodies(|_| Bytes::copy_from_slice(value))).to_vec(),
        Err(_) => value.to_vec(),
    };
    cluster.store(node, table, &key, Some(&value));
    cluster.restart(node);
    cluster.advance(1);
    use_everything(&mut cluster, node, 100);
    cluster.advance(2);
}

/// Returns each entry as it is.
pub fn seeds() -> Vec<Vec<u8>> {
    let (cluster, node) = used_cluster();
    let entries = entries(&cluster, node);
    let has_key = |part: &[u8]| entries.iter().any(|(_, key, _)| key.starts_with(part));
    assert!(has_key(&summary_key(cluster.vnode())) && has_key(b"journal"));
    let vnode = cluster.manager(node).vnode(cluster.vnode());
    assert!(vnode.is_some_and(|vnode| vnode.clock().dots().archive().is_some()));
    let seed = |(which, (_, key, stored)): (u8, &Entry)| {
        let row = decode_row(key, stored).unwrap_or_default();
        let body = row
            .versions()
            .values()
            .next()
            .map(|version| &version.body[..]);
        [&[which], body.unwrap_or(stored)].concat()
    };
    (0..=u8::MAX).zip(&entries).map(seed).collect()
}

/// Returns a cluster, and a node that has stored something of each sort.
fn used_cluster() -> (StepCluster, NodeId) {
    let mut config = VnodeManagerConfig::default();
    let limits = &mut config.limits;
    limits.actors_per_archive = 2;
    limits.events_per_summary = 1;
    let ring = StepCluster::new(3, 3, config.clone()).ring().clone();
    let mut cluster = StepCluster::with_strong_keys(3, ring, config);
    let nodes = cluster.nodes::<3>();
    for (sequence, node) in (1..).zip(nodes) {
        let written = cluster.write_at(node, increment(sequence), true);
        written.expect("the write is valid");
    }
    cluster.advance(3);
    use_everything(&mut cluster, nodes[0], 10);
    cluster.advance(1);
    (cluster, nodes[0])
}

fn use_everything(cluster: &mut StepCluster, node: NodeId, sequence: u64) {
    let poll = Poll {
        needs_current_owner: false,
        vnode: cluster.vnode(),
        scope: PollScope {
            bucket: BucketId(1),
            rows: (Vec::new(), vec![u8::MAX]),
        },
        shape: Shape::Parts,
        start: Start::Snapshot,
        covers: Default::default(),
        r: 1,
        durability: wire::Durability::Wal,
        keep_ms: 60_000,
        wait_until: None,
        patience: Duration::from_secs(1),
    };
    cluster.poll(node, poll);
    _ = cluster.write_at(node, increment(sequence), true);
    let put = StrongAction::Write {
        value: Some(b"v".to_vec().into()),
        condition: Precondition::None,
        ttl_ms: None,
        extended_ttl: None,
    };
    cluster.send_strong(node, "name", sequence + 1, put);
    let acquire = StrongAction::Lease(LeaseAction::Acquire {
        ttl_ms: 5_000,
        note: "note".to_owned(),
        wait_ms: None,
    });
    cluster.send_strong(node, "lock", sequence + 2, acquire);
}

fn entries(cluster: &StepCluster, node: NodeId) -> Vec<Entry> {
    let mut entries = Vec::new();
    for table in Table::ALL {
        let mut add = |key: &[u8], stored: &[u8]| {
            entries.push((table, key.to_vec(), stored.to_vec()));
            ControlFlow::Continue(())
        };
        let scanned = cluster.engine(node).scan(table, &[], &[0xff], &mut add);
        scanned.expect("no fault is injected");
    }
    entries
}
