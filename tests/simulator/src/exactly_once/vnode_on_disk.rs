//! A vnode with its own disk, without a node around it.

use std::ops::ControlFlow;
use std::time::Duration;

use super::TTL_GRACE_MS;
use crdt::{Context, Hlc, Row};
use protocol::keys::{KeyPrefix, RowKey};
use protocol::messages::{Bundle, Change, KeyedRow, Page, Pulled, Range, Selection};
use protocol::storage::{Source, Stage, Table};
use protocol::time::Time;
use protocol::vnode::clears::Clears;
use protocol::vnode::{
    Command, Conditions, Limits, Rejected, Vnode, VnodeSetup, Written, read_rows,
};
use ring::{BucketId, NodeId, PartitionId, QBits, ReplicaCount, Token, VnodeId};
use store::{Engine, MemoryEngine};

/// A vnode with its own disk.
#[derive(Debug)]
pub struct VnodeOnDisk {
    /// The id of its node.
    pub node: u64,
    /// The vnode.
    pub vnode: Vnode,
    engine: MemoryEngine,
}

impl VnodeOnDisk {
    /// Creates a vnode on an empty disk. Each call needs a new nonce.
    #[must_use]
    pub fn begin(node: u64, nonce: u64) -> Self {
        let engine = MemoryEngine::new();
        let mut owner = Self {
            node,
            vnode: recovered(node, nonce, &engine),
            engine,
        };
        owner.commit(|vnode, stage| vnode.checkpoint(stage));
        owner
    }

    /// Restarts the vnode on the same disk, which has kept everything that was written.
    pub(super) fn restart(&mut self, nonce: u64) {
        self.vnode = recovered(self.node, nonce, &self.engine);
    }

    /// Applies a client's write.
    ///
    /// # Errors
    /// If the vnode refuses it.
    pub fn write(&mut self, hlc: Hlc, command: &Command) -> Result<Written, Rejected> {
        let limits = Limits::default();
        let written = self.commit(|vnode, stage| {
            vnode.write(hlc, command, &limits, &Conditions::default(), stage)
        });
        written.expect("the disk has no errors")
    }

    /// Applies deltas. If they contain the total of increments that are missing here, it ignores
    /// them and pulls the rows later.
    pub fn receive(&mut self, hlc: Hlc, changes: &[Change]) -> Vec<Change> {
        if self.vnode.lacks_increments(changes).is_some() {
            return Vec::new();
        }
        let answers = self.commit(|vnode, stage| vnode.receive(hlc, changes, stage));
        answers.expect("the disk has no errors")
    }

    /// Applies rows together with their events.
    pub(super) fn absorb(&mut self, hlc: Hlc, bundle: &Bundle) -> Vec<Change> {
        let answers = self.commit(|vnode, stage| vnode.absorb(hlc, bundle, stage));
        answers.expect("the disk has no errors")
    }

    /// Sends a pull to `source` and returns its answer, or `None` if nothing is missing.
    #[must_use]
    pub fn pull_from(&mut self, source: &Self) -> Option<Pulled> {
        self.compare(source);
        let from = NodeId(source.node);
        let pull = self
            .vnode
            .due_pull(Time::default(), from, Duration::default())?;
        let disk = &source.engine;
        let stage = Stage::new(disk);
        let pulled = source.vnode.answer_pull(&pull, &Limits::default(), &stage);
        Some(pulled.expect("the disk has no errors"))
    }

    /// Applies the answer to a pull. Starts a full sync for events that the source has trimmed.
    pub fn apply_pulled(&mut self, hlc: Hlc, from: u64, pulled: &Pulled) -> Vec<Change> {
        if pulled.incarnation != self.vnode.actor().nonce {
            return Vec::new();
        }
        let answers = self.absorb(hlc, &pulled.bundle);
        self.vnode.handle_pulled(NodeId(from), pulled.more);
        let lacking = pulled.trimmed.difference(self.vnode.clock().dots());
        if !lacking.is_empty() {
            self.vnode.begin_sync(NodeId(from));
        }
        answers
    }

    /// Returns the next page of a full sync from `source`, if one is in progress.
    pub(super) fn next_page(&self, source: &Self) -> Option<Page> {
        let (_, sync) = self.vnode.next_page()?;
        let disk = &source.engine;
        let stage = Stage::new(disk);
        let page = source.vnode.answer_sync(&sync, &Limits::default(), &stage);
        Some(page.expect("the disk has no errors"))
    }

    pub(super) fn apply_page(&mut self, hlc: Hlc, page: &Page) -> Vec<Change> {
        let answers = self.commit(|vnode, stage| vnode.absorb_page(hlc, page, stage));
        answers.expect("the disk has no errors")
    }

    /// Compares clocks with another owner.
    pub fn compare(&mut self, other: &Self) {
        let node = NodeId(other.node);
        let Some(fingerprint) = self.vnode.fingerprint(node) else {
            return;
        };
        match other.vnode.difference(&fingerprint) {
            Some(difference) => {
                let now = Time::default();
                self.vnode.handle_difference(now, node, difference);
            }
            None => self.vnode.handle_equal(node),
        }
    }

    /// Does the housekeeping that a node does twice a second. Returns the changes that it made:
    /// cancelled duplicate increments and removed counter shares.
    pub fn housekeep(&mut self, hlc: Hlc) -> Vec<Change> {
        let limits = Limits::default();
        self.vnode.handle_synced();
        let answers = self.commit(|vnode, stage| {
            let mut answers = vnode.cancel_duplicates(hlc, stage)?;
            answers.extend(vnode.trim(hlc, &limits, stage)?.own_changes);
            vnode.settle_rows(&limits, stage)?;
            Ok::<_, protocol::storage::SourceError>(answers)
        });
        answers.expect("the disk has no errors")
    }

    /// Removes versions whose expiry passed longer than the grace period ago.
    pub(super) fn sweep(&mut self, now_ms: u64) -> usize {
        let swept =
            self.commit(|vnode, stage| vnode.sweep_expired(now_ms, &Limits::default(), stage));
        swept.expect("the disk has no errors")
    }

    /// Removes some of the operation records, `after` the first call. Returns their number.
    pub fn sweep_records(&mut self, after: Duration) -> usize {
        let limits = Limits::default();
        self.vnode.age_records(Time::default(), &limits);
        let swept = self.commit(|vnode, stage| {
            vnode.sweep_records(Time::at(after), &limits, &Conditions::default(), stage)
        });
        swept.expect("the disk has no errors")
    }

    /// Returns the number of stored entries of one table.
    #[must_use]
    pub fn stored(&self, table: Table) -> usize {
        let disk = &self.engine;
        let mut count = 0;
        let scanned = disk.scan(table, &[], &[0xff; 64], &mut |_, _| {
            count += 1;
            ControlFlow::Continue(())
        });
        scanned.expect("the disk has no errors");
        count
    }

    /// Returns the context that a client gets if it reads the key here.
    #[must_use]
    pub fn seen(&self, prefix: &KeyPrefix) -> Context {
        let mut context = Row::default();
        context.fill(self.vnode.clock());
        let mut seen = context.seen();
        for keyed in self.rows_of(prefix) {
            keyed
                .row
                .versions()
                .keys()
                .for_each(|&dot| seen.insert(dot));
        }
        seen
    }

    fn rows_of(&self, prefix: &KeyPrefix) -> Vec<KeyedRow> {
        self.select(&Selection::Key(prefix.clone()))
    }

    /// Returns the rows between two keys.
    pub(super) fn rows_between(&self, (from, to): (Vec<u8>, Vec<u8>)) -> Vec<Row> {
        let range = Range {
            from: from.into(),
            to: to.into(),
            reverse: false,
            limit: None,
        };
        let rows = self.select(&Selection::Range(range)).into_iter();
        rows.map(|keyed| keyed.row).collect()
    }

    /// Returns a stored row.
    #[must_use]
    pub fn row(&self, key: &RowKey) -> Row {
        let disk = &self.engine;
        Stage::new(disk).row(key).expect("the disk has no errors")
    }

    fn select(&self, selection: &Selection) -> Vec<KeyedRow> {
        let disk = &self.engine;
        let read = read_rows(disk, selection, &Clears::default(), &Limits::default());
        read.expect("the disk has no errors")
            .expect("the rows are within the limits")
            .rows
    }

    /// Runs `work` as one batch and writes its changes.
    fn commit<T>(&mut self, work: impl FnOnce(&mut Vnode, &mut Stage<'_>) -> T) -> T {
        let disk = &self.engine;
        let mut stage = Stage::new(disk);
        let done = work(&mut self.vnode, &mut stage);
        let batch = stage.into_changes();
        self.engine.write(&batch).expect("no fault is injected");
        done
    }
}

fn recovered(node: u64, nonce: u64, engine: &MemoryEngine) -> Vnode {
    let setup = VnodeSetup {
        node: NodeId(node),
        bits: QBits::new(0).expect("a ring may have one partition"),
        nonce,
        may_lack_writes: false,
    };
    let id = VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    };
    let vnode = Vnode::recover(id, setup, engine);
    vnode.expect("the disk has no errors")
}

/// Returns the prefix of one of the keys of a run.
pub(super) fn prefix(key: u8) -> KeyPrefix {
    KeyPrefix::new(3, Token(u64::from(key)), BucketId(1), &[key], b"")
}

/// Returns a time at which everything that expired before `now_ms` can be removed.
pub(super) fn after_grace_period(now_ms: u64) -> u64 {
    now_ms + 2 * TTL_GRACE_MS
}
