//! Housekeeping is divided into small steps, so that no write waits for a whole round.

use std::time::Duration;

use bytes::Bytes;

use crdt::{Context, OpId};
use protocol::keys::KeyPrefix;
use protocol::storage::Table;
use protocol::time::{Moment, Time};
use protocol::vnode::{Action, Command};
use protocol::vnode_manager::{Input, Past, VnodeManager, VnodeManagerConfig};
use ring::{BucketId, ClusterId, NodeId, QBits, ReplicaCount, Token, VnodeId};
use simulator::rings::of_equal_nodes;
use store::{Engine, MemoryEngine};
use wire::Durability;

#[test]
fn housekeeping_trims_only_a_part_of_all_vnodes_in_one_batch() {
    let mut config = VnodeManagerConfig::default();
    config.limits.events_per_range = u64::MAX;
    let batches = write_and_trim(config);
    let all = usize::from(PARTITIONS) * WRITES;
    assert_eq!(batches.iter().sum::<usize>(), all);
    let most = batches.iter().max().copied().unwrap_or(0);
    assert!(most <= 2 * WRITES, "{most} of {all} entries in one batch");
}

#[test]
fn housekeeping_trims_many_puts_without_deleting_each() {
    let batches = write_and_trim(VnodeManagerConfig::default());
    assert_eq!(batches.iter().sum::<usize>(), 0);
}

#[test]
fn a_node_without_peers_trims_its_logs_while_nobody_writes() {
    let mut node = SingleNode::new(VnodeManagerConfig::default());
    node.put(0);
    node.run_for(30_000);
    assert_eq!(node.engine.statistics().rows_of(Table::Dotlog), 0);
}

#[test]
fn a_spend_that_waits_for_rights_is_not_made_after_its_deadline() {
    let events_after_pause = |pause_ms| {
        let mut node = SingleNode::new(VnodeManagerConfig::default());
        node.write(0, 1, Action::Bounded(5), Time::NEVER);
        let until = Time::at(Duration::from_secs(1));
        node.write(0, 2, Action::Bounded(-1), until);
        node.ms += pause_ms;
        node.run_for(5_000);
        let clocks = node
            .replica
            .vnodes()
            .map(|vnode| vnode.clock().dots().len());
        clocks.sum::<u64>()
    };
    assert_eq!((events_after_pause(0), events_after_pause(2_000)), (2, 1));
}

#[test]
fn the_sweep_keeps_up_with_writes_that_expire() {
    let mut config = VnodeManagerConfig::default();
    // By itself, the sweep then reads about half as many rows as are written.
    config.limits.rows_at_once = 16;
    let mut node = SingleNode::new(config);
    node.ttl_ms = Some(1_000);
    for sequence in 0..100_000 {
        node.put(sequence);
        node.run_for(4);
    }
    // A row is kept for a minute after its expiry, so a perfect sweep would leave 15,250.
    let rows = node.engine.statistics().rows_of(Table::Data);
    assert!(rows < 31_000, "{rows}");
}

/// Writes to all vnodes and lets their logs become empty. Returns how many single entries each
/// batch deleted.
fn write_and_trim(config: VnodeManagerConfig) -> Vec<usize> {
    let mut node = SingleNode::new(config);
    let all = usize::from(PARTITIONS) * WRITES;
    (0..all).for_each(|sequence| node.put(sequence as u64));
    let batches = node.run_for(3_000);
    assert_eq!(node.engine.statistics().rows_of(Table::Dotlog), 0);
    batches
}

/// The only node of a cluster, which owns all partitions.
struct SingleNode {
    engine: MemoryEngine,
    replica: VnodeManager,
    ms: u64,
    /// The time to live of all writes.
    ttl_ms: Option<u64>,
}

impl SingleNode {
    /// Hands in the ticks that the replica asks for. Returns how many entries each has deleted.
    fn run_for(&mut self, ms: u64) -> Vec<usize> {
        let mut batches = Vec::new();
        for _ in 0..ms {
            self.ms += 1;
            let due = self.replica.poll_timeout();
            if due.is_some_and(|due| due <= self.now().time) {
                batches.push(self.handle(Input::Tick));
            }
        }
        batches
    }

    fn new(config: VnodeManagerConfig) -> Self {
        let replica = VnodeManager::new(HERE, config, false, 1, Past::default());
        let mut node = Self {
            engine: MemoryEngine::new(),
            replica,
            ms: 0,
            ttl_ms: None,
        };
        let bits = QBits::new(PARTITION_BITS).expect("a valid number of partitions");
        node.handle(Input::Topology {
            ring: Box::new(of_equal_nodes(ClusterId(1), 1, bits, ALONE)),
            counts: vec![ALONE],
            new_counts: Vec::new(),
        });
        node
    }

    /// Writes a new key. Consecutive writes go to different partitions.
    fn put(&mut self, sequence: u64) {
        let value = Action::Put(Bytes::from_static(b"value"));
        self.write(sequence, sequence, value, Time::NEVER);
    }

    fn write(&mut self, key: u64, sequence: u64, action: Action, until: Time) {
        let partition = key % u64::from(PARTITIONS);
        let token = Token(partition << (64 - PARTITION_BITS));
        let name = key.to_be_bytes();
        let prefix = KeyPrefix::new(1, token, BucketId(1), &name, b"");
        let id = OpId {
            client: 1,
            sequence,
        };
        let bits = QBits::new(PARTITION_BITS).expect("a valid number of partitions");
        self.handle(Input::Write {
            ticket: sequence,
            vnode: VnodeId {
                n: ALONE,
                partition: bits.partition(token),
            },
            command: Command {
                ttl_ms: self.ttl_ms,
                ..Command::single(prefix, action, Context::default(), id)
            },
            durability: Durability::Wal,
            stands_in: false,
            until,
        });
    }

    /// Commits a batch and returns how many dotlog entries it removed.
    fn handle(&mut self, input: Input) -> usize {
        let now = self.now();
        let source = &self.engine;
        let commit = self.replica.handle_batch(now, vec![input], source);
        let commit = commit.expect("the memory engine can be read");
        let written = self.engine.write(&commit.changes);
        written.expect("the memory engine can be written");
        self.replica.handle_committed(now.time, commit.barrier);
        if commit.sync {
            assert_eq!(self.replica.handle_sync(true), [], "no write is synced");
        }
        let changes = commit.changes.iter();
        let trimmed =
            changes.filter(|(table, _, value)| *table == Table::Dotlog && value.is_none());
        trimmed.count()
    }

    fn now(&self) -> Moment {
        Moment {
            time: Time::at(Duration::from_millis(self.ms)),
            wall_ms: 1_700_000_000_000 + self.ms,
        }
    }
}

const HERE: NodeId = NodeId(1);
const ALONE: ReplicaCount = ReplicaCount::MIN;
const PARTITION_BITS: u8 = 4;
const PARTITIONS: u8 = 1 << PARTITION_BITS;
/// The number of writes to each partition, which is the most that one step handles.
const WRITES: usize = 256;
