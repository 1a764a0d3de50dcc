//! The records of operations that a client reports as finished.

use protocol::storage::Table;
use protocol::vnode::{Action, Command};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};
use store::Engine;
use wire::mutants::{Mutant, activate};
use wire::{FinishedTracker, OperationEnding, Outcome};

/// A client that increments one counter.
struct Client {
    tracker: FinishedTracker,
    next: u64,
}

impl Client {
    fn new() -> Self {
        let tracker = FinishedTracker::new(1);
        Self { tracker, next: 1 }
    }

    /// Makes an increment that is applied, whatever the client learns of it.
    fn increment(&mut self, cluster: &mut StepCluster, at: NodeId, ending: OperationEnding) {
        let increment = Command {
            finished: Some(self.tracker.finished()),
            ..command(self.next, Action::Increment(1))
        };
        let done = cluster.coordinate(at, increment, 2, 0, false);
        done.expect("two owners are up");
        self.tracker.handle_end(self.next, ending);
        self.next += 1;
    }
}

fn cluster_with(config: VnodeManagerConfig) -> StepCluster {
    let mut cluster = StepCluster::new(3, 3, config);
    cluster.advance(3);
    cluster
}

fn stored_records(cluster: &StepCluster, node: NodeId) -> u64 {
    cluster.engine(node).statistics().rows_of(Table::Records)
}

#[test]
fn one_key_takes_more_writes_than_a_vnode_may_have_records() {
    let mut config = VnodeManagerConfig::default();
    config.limits.records = 50;
    let mut cluster = cluster_with(config);
    let mut client = Client::new();
    let nodes: [NodeId; 3] = cluster.nodes();
    for _ in 0..20 {
        (0..100).for_each(|_| client.increment(&mut cluster, nodes[0], ONCE));
        cluster.advance(1);
    }
    cluster.advance(10);
    for node in nodes {
        // No later write has reported on the last one.
        assert!((1..20).contains(&stored_records(&cluster, node)));
    }
}

#[test]
fn records_are_kept_while_an_owner_is_down_and_take_limited_memory() {
    let mut config = VnodeManagerConfig::default();
    config.limits.deferred_records = 10;
    let mut cluster = cluster_with(config);
    let mut client = Client::new();
    let [a, _, c] = cluster.nodes();
    cluster.cut(c);
    for _ in 0..30 {
        client.increment(&mut cluster, a, ONCE);
        cluster.advance(1);
    }
    assert_eq!(cluster.manager(a).freed_records(), 0);
    assert_eq!(stored_records(&cluster, a), 20);
    cluster.heal();
    cluster.advance(10);
    assert_eq!(cluster.manager(a).freed_records(), 10);
}

/// Returns whether all owners recognise a late retry of an operation that has ended in this way.
fn is_retry_recognised(ending: OperationEnding) -> bool {
    let mut cluster = cluster_with(VnodeManagerConfig::default());
    let mut client = Client::new();
    let nodes: [NodeId; 3] = cluster.nodes();
    client.increment(&mut cluster, nodes[0], ending);
    client.increment(&mut cluster, nodes[0], ONCE);
    cluster.advance(20);
    nodes.into_iter().all(|node| {
        let retry = Command {
            age_ms: 20_000,
            ..command(1, Action::Increment(1))
        };
        let written = cluster.write_at(node, retry, false);
        written.is_ok_and(|written| written.repeated)
    })
}

#[test]
fn the_record_of_a_retried_operation_stays_and_the_mutant_frees_it() {
    let lost_answer = OperationEnding::Failed(Outcome::MaybeApplied);
    for ending in [lost_answer, OperationEnding::Succeeded(2)] {
        assert!(is_retry_recognised(ending));
        activate(Some(Mutant::RetriedRecordFreed));
        let is_recognised = is_retry_recognised(ending);
        activate(None);
        assert!(!is_recognised);
    }
}

const ONCE: OperationEnding = OperationEnding::Succeeded(1);
