//! What the owners contribute to a backup.

use std::time::Duration;

use crdt::dots::DotSet;
use protocol::keys::ALL_BUCKETS;
use protocol::messages::{ChangePage, Poll, PollAnswer, PollScope, Shape, Start};
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::Action;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};

fn three_owners() -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    cluster.advance(3);
    let nodes = cluster.nodes();
    (cluster, nodes)
}

/// `None` if the owner has no page yet.
fn page(
    cluster: &mut StepCluster,
    node: NodeId,
    start: Start,
    covers: &DotSet,
) -> Option<ChangePage> {
    let poll = Poll {
        needs_current_owner: false,
        vnode: cluster.vnode(),
        scope: PollScope {
            bucket: ALL_BUCKETS,
            rows: (Vec::new(), vec![u8::MAX]),
        },
        shape: Shape::Parts,
        start,
        covers: covers.clone(),
        r: 1,
        durability: wire::Durability::Wal,
        keep_ms: 3_600_000,
        wait_until: None,
        patience: Duration::from_secs(1),
    };
    let ticket = cluster.poll(node, poll);
    match cluster.polled(ticket)?.unwrap() {
        PollAnswer::Page(page) => Some(*page),
        _ => None,
    }
}

#[test]
fn an_owner_that_lacks_what_another_had_does_not_answer() {
    assert_catches(Mutant::OneOwnerAsked, || {
        let (mut cluster, [a, _, c]) = three_owners();
        cluster.cut(c);
        cluster.put(a, "k").unwrap();
        let heard = page(&mut cluster, a, Start::Now, &DotSet::default())
            .unwrap()
            .position
            .shown;
        let early = page(&mut cluster, c, Start::Snapshot, &heard);
        cluster.heal();
        cluster.advance(30);
        early
            .or_else(|| page(&mut cluster, c, Start::Snapshot, &heard))
            .unwrap()
            .updates
            .len()
            == 1
    });
}

#[test]
fn a_retry_that_waits_to_be_taken_back_counts_once() {
    assert_catches(Mutant::DuplicateBackedUp, || {
        let (mut cluster, [a, b, c]) = three_owners();
        let twice = |cluster: &mut StepCluster| {
            let page = page(cluster, a, Start::Snapshot, &DotSet::default()).unwrap();
            page.counted_twice.values().sum::<i64>()
        };
        cluster.cut(c);
        for node in [a, b] {
            cluster
                .write_at(node, command(1, Action::Bounded(1)), false)
                .unwrap();
        }
        cluster.advance(10);
        let open = twice(&mut cluster);
        cluster.heal();
        cluster.advance(30);
        (open, twice(&mut cluster)) == (1, 0)
    });
}

#[test]
fn the_journal_of_all_buckets_outlasts_the_event_log() {
    let (mut cluster, [a, b, _]) = three_owners();
    let none = DotSet::default();
    cluster.put(a, "before").unwrap();
    let first = page(&mut cluster, a, Start::Snapshot, &none).unwrap();
    cluster.put(a, "k").unwrap();
    cluster.advance(600);
    let next = page(&mut cluster, b, Start::At(first.position), &none).unwrap();
    assert_eq!(
        (first.updates.len(), next.updates.len(), next.is_scanned),
        (1, 1, false)
    );
}
