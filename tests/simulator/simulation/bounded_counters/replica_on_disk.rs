//! An owner of the counter: its replica, and the disk that survives restarts.

use std::time::Duration;

use crdt::kinds::Leaf;
use crdt::kinds::bounded::{self, Ledger, Rights};
use crdt::kinds::map::Path;
use crdt::{Clock, Context, OpId};
use protocol::keys::KeyPrefix;
use protocol::messages::Fingerprint;
use protocol::storage::{Stage, Table, decode_row};
use protocol::time::Moment;
use protocol::vnode::{Action, Command, Limits, Vnode};
use protocol::vnode_manager::{Input, Output, Past, VnodeManager, VnodeManagerConfig};
use ring::{BucketId, ClusterId, NodeId, PartitionId, QBits, ReplicaCount, Ring, Token, VnodeId};
use simulator::rings::of_equal_nodes;
use simulator::sim::disk::Image;
use store::{Engine, MemoryEngine};
use wire::Durability;

/// A replica on its disk.
#[derive(Debug)]
pub(crate) struct ReplicaOnDisk {
    pub(crate) id: NodeId,
    /// The number of the current process.
    pub(crate) incarnation: u64,
    event_log_bytes: u64,
    replica: VnodeManager,
    engine: MemoryEngine,
    images: Vec<Image>,
    /// How many keys it has written or deleted; each counts once per batch.
    pub(crate) written: usize,
}

/// What can happen to a disk.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DiskFault {
    /// It is replaced by an empty one.
    Empty,
    /// It is replaced by an older copy.
    Old(usize),
    /// It loses some of the batches that were not synced.
    Crash(usize),
}

impl ReplicaOnDisk {
    /// Creates a node on an empty disk. Each call needs a new seed.
    pub(crate) fn new(id: NodeId, incarnation: u64, seed: u64, event_log_bytes: u64) -> Self {
        Self {
            id,
            incarnation,
            event_log_bytes,
            replica: replica(id, false, seed, event_log_bytes),
            engine: MemoryEngine::new(),
            images: Vec::new(),
            written: 0,
        }
    }

    /// Restarts the process on the same disk.
    pub(crate) fn restart(&mut self, incarnation: u64, seed: u64) {
        self.engine.crash_process();
        self.incarnation = incarnation;
        self.replica = replica(self.id, false, seed, self.event_log_bytes);
    }

    /// Damages the disk and restarts the process.
    pub(crate) fn damage_disk(&mut self, fault: DiskFault, incarnation: u64, seed: u64) {
        match fault {
            DiskFault::Empty => self.engine = MemoryEngine::new(),
            DiskFault::Old(which) => {
                if let Some(image) = self.images.get(which % self.images.len().max(1)) {
                    self.engine = image.restore().expect("a new engine has no faults");
                }
            }
            DiskFault::Crash(keep) => self.engine.crash_machine(|unsynced| keep % (unsynced + 1)),
        }
        self.incarnation = incarnation;
        self.replica = replica(self.id, true, seed, self.event_log_bytes);
    }

    pub(crate) fn is_log_cut(&self) -> bool {
        self.replica.log_usage().cut_vnodes > 0
    }

    pub(crate) fn copy_disk(&mut self) {
        self.images
            .push(Image::of(&self.engine).expect("no fault is injected"));
    }

    /// Passes the ring to the process, as its first batch.
    pub(crate) fn set_topology(&mut self, now: Moment) -> Vec<Output> {
        let counts = vec![ReplicaCount::DEFAULT];
        let ring = Box::new(ring());
        let topology = Input::Topology {
            ring,
            counts,
            new_counts: Vec::new(),
        };
        self.handle(now, topology)
    }

    /// Handles one batch and writes it.
    pub(crate) fn handle(&mut self, now: Moment, input: Input) -> Vec<Output> {
        let disk = &self.engine;
        let commit = self.replica.handle_batch(now, vec![input], disk);
        let mut commit = commit.expect("the disk has no errors");
        self.written += commit.changes.iter().count();
        self.engine
            .write(&commit.changes)
            .expect("no fault is injected");
        self.engine
            .barrier(commit.barrier)
            .expect("no fault is injected");
        self.replica.handle_committed(now.time, commit.barrier);
        if commit.sync {
            self.engine
                .barrier(Durability::Synced)
                .expect("no fault is injected");
            commit.outputs.extend(self.replica.handle_sync(true));
        }
        commit.outputs
    }

    pub(crate) fn vnode(&self) -> &Vnode {
        self.replica.vnode(id()).expect("every node owns it")
    }

    /// Returns the clock that would survive a power loss.
    pub(crate) fn durable(&self) -> Clock {
        let stranger = Fingerprint {
            vnode: id(),
            incarnation: 0,
            clock: 0,
            known_durable: 0,
            archive: None,
        };
        let difference = self.vnode().difference(&stranger);
        difference.expect("no clock has this hash").durable
    }

    /// Returns the rights of all nodes, as stored on this node's disk.
    pub(crate) fn ledger(&self) -> Ledger {
        let mut ledger = Ledger::default();
        self.each_row(|node, rights| ledger.set(node, rights));
        ledger
    }

    /// Returns additions minus spends, as stored on this node's disk.
    pub(crate) fn balance(&self) -> i128 {
        let mut balance = 0;
        self.each_row(|_, rights| balance += i128::from(rights.added) - i128::from(rights.used));
        balance
    }

    fn each_row(&self, mut visit: impl FnMut(u64, Rights)) {
        let (from, to) = prefix().leaf_range(&Path::root(), Leaf::Rights);
        let disk = &self.engine;
        let rows = Stage::new(disk).range(Table::Data, &from, &to, usize::MAX);
        for (key, stored) in rows.expect("the disk has no errors") {
            let row = decode_row(&key, &stored).expect("a valid row");
            let part = key.get(key.len() - 8..).expect("a part has eight bytes");
            let node = bounded::node_of(part).expect("a part is a node id");
            visit(node, Rights::of(&row).expect("valid rights"));
        }
    }
}

/// Returns the command of an operation that adds, or spends if the amount is negative.
pub(crate) fn command(operation: usize, amount: i64, age_ms: u64) -> Command {
    let sequence = operation as u64;
    let name = OpId {
        client: 1,
        sequence,
    };
    let action = Action::Bounded(amount);
    let command = Command::single(prefix(), action, Context::default(), name);
    let digest = u32::from(amount.unsigned_abs() as u16);
    Command {
        digest,
        age_ms,
        ..command
    }
}

pub(crate) fn id() -> VnodeId {
    VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    }
}

fn prefix() -> KeyPrefix {
    KeyPrefix::new(3, Token(7), BucketId(1), b"tickets", b"")
}

fn replica(id: NodeId, behind: bool, seed: u64, event_log_bytes: u64) -> VnodeManager {
    let config = VnodeManagerConfig {
        compare_every: Duration::from_millis(100),
        pull_delay: Duration::ZERO,
        sync_every: Duration::from_millis(100),
        call_timeout: Duration::from_millis(400),
        limits: Limits {
            event_log_bytes,
            events_per_summary: 4,
            ..Limits::default()
        },

        ..VnodeManagerConfig::default()
    };
    VnodeManager::new(id, config, behind, seed, Past::default())
}

fn ring() -> Ring {
    let bits = QBits::new(0).expect("a ring may have one partition");
    of_equal_nodes(ClusterId(1), 3, bits, ReplicaCount::DEFAULT)
}
