//! The vnode managers of a simulated node: one, or one for each of its shards. They are used like a
//! single one, and write their batches together.

use std::cell::OnceCell;

use protocol::disk_space::RoomGauge;
use protocol::messages::{Change, Refusal};
use protocol::repair::hints::Hints;
use protocol::server::Statistics;
use protocol::shards::{Dispatcher, Shard};
use protocol::storage::{Source, SourceError, WriteBatch};
use protocol::time::{Moment, Time};
use protocol::vnode::Vnode;
use protocol::vnode_manager::{
    Commit, Input, Output, Past, Quarantine, ScrubCounts, Unreadable, VnodeManager,
    VnodeManagerConfig,
};
use ring::{NodeId, VnodeId};
use wire::Durability;

/// All vnode managers of one process.
#[derive(Debug)]
pub(crate) struct VnodeManagers {
    shards: Vec<VnodeManager>,
    dispatcher: Dispatcher,
    /// The shards that ask for a sync in the background with the current batch.
    asking: Vec<usize>,
    /// The shards whose sync begins after the one in progress.
    queued: Vec<usize>,
    /// The shards for which a sync in the background is in progress.
    syncing: Vec<usize>,
    /// The next timeout, until a shard changes. Most events of a node only reach its server.
    timeout: OnceCell<Option<Time>>,
}

impl VnodeManagers {
    pub(crate) fn new(
        node: NodeId,
        shards: usize,
        config: &VnodeManagerConfig,
        has_lost_data: bool,
        seed: u64,
        past: Past,
    ) -> Self {
        let manager = |shard: Shard| {
            let config = VnodeManagerConfig {
                shard,
                ..config.clone()
            };
            let seed = seed.wrapping_add(u64::try_from(shard.index()).unwrap_or(0));
            VnodeManager::new(node, config, has_lost_data, seed, past)
        };
        Self {
            shards: Shard::all(shards).map(manager).collect(),
            dispatcher: Dispatcher::new(shards),
            asking: Vec::new(),
            queued: Vec::new(),
            syncing: Vec::new(),
            timeout: OnceCell::new(),
        }
    }

    /// Hands the inputs to their shards. Returns the combined writes and outputs of all shards.
    pub(crate) fn handle_batch(
        &mut self,
        now: Moment,
        inputs: Vec<Input>,
        source: &dyn Source,
    ) -> Result<Commit, SourceError> {
        self.timeout.take();
        let mut parts = vec![Vec::new(); self.shards.len()];
        for input in inputs {
            self.dispatcher
                .dispatch(input, |shard, input| parts[shard].push(input));
        }
        let mut all = Commit {
            changes: WriteBatch::default(),
            barrier: Durability::Memory,
            outputs: Vec::new(),
            touched: Vec::new(),
            sync: false,
            read_ahead: Vec::new(),
        };
        self.asking.clear();
        // Each shard has a committer of its own, and gets its inputs even if another one fails.
        let parts = parts
            .into_iter()
            .enumerate()
            .filter(|part| !part.1.is_empty());
        let commits: Vec<_> = parts
            .map(|(shard, inputs)| (shard, self.shards[shard].handle_batch(now, inputs, source)))
            .collect();
        for (shard, commit) in commits {
            let commit = commit?;
            for (table, keys) in commit.changes.removed() {
                all.changes.delete_range(table, keys.clone());
            }
            for (table, key, value) in commit.changes.iter() {
                match value {
                    Some(value) => all.changes.put(table, key, value),
                    None => all.changes.delete(table, key),
                }
            }
            all.barrier = all.barrier.max(commit.barrier);
            all.touched.extend(commit.touched);
            let outputs = commit.outputs.into_iter();
            all.outputs
                .extend(outputs.filter_map(|output| self.dispatcher.collect(shard, output)));
            if commit.sync {
                self.asking.push(shard);
            }
        }
        Ok(all)
    }

    pub(crate) fn handle_committed(&mut self, now: Time, barrier: Durability) {
        self.timeout.take();
        for manager in &mut self.shards {
            manager.handle_committed(now, barrier);
        }
        self.queued.append(&mut self.asking);
    }

    /// Returns true if a sync begins now. The shards share one sync at a time.
    pub(crate) fn poll_sync(&mut self, now: Time) -> bool {
        if !self.syncing.is_empty() {
            return false;
        }
        self.timeout.take();
        let shards = self.shards.iter_mut().enumerate();
        let again = shards.filter_map(|(shard, manager)| manager.poll_sync(now).then_some(shard));
        self.syncing = self.queued.drain(..).chain(again).collect();
        !self.syncing.is_empty()
    }

    pub(crate) fn handle_sync(&mut self, is_done: bool) -> Vec<Output> {
        self.timeout.take();
        let mut outputs = Vec::new();
        for shard in std::mem::take(&mut self.syncing) {
            let answers = self.shards[shard].handle_sync(is_done).into_iter();
            outputs.extend(answers.filter_map(|output| self.dispatcher.collect(shard, output)));
        }
        outputs
    }

    pub(crate) fn handle_failure(&mut self, refusal: Refusal, source: &dyn Source) -> Vec<Output> {
        self.timeout.take();
        let mut outputs = Vec::new();
        self.asking.clear();
        for (shard, manager) in self.shards.iter_mut().enumerate() {
            let answers = manager.handle_failure(refusal, source).into_iter();
            outputs.extend(answers.filter_map(|output| self.dispatcher.collect(shard, output)));
        }
        outputs
    }

    pub(crate) fn set_space(&mut self, free_bytes: u64, gauge: &RoomGauge) {
        self.timeout.take();
        for manager in &mut self.shards {
            manager.handle_free(free_bytes);
            manager.set_room(gauge.room());
            manager.set_room_for_reads(gauge.has_room_for_reads(manager.free_for_reads()));
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let timeouts = self.shards.iter().filter_map(VnodeManager::poll_timeout);
        *self.timeout.get_or_init(|| timeouts.min())
    }

    pub(crate) fn vnode(&self, id: VnodeId) -> Option<&Vnode> {
        self.shards.iter().find_map(|manager| manager.vnode(id))
    }

    pub(crate) fn vnodes(&self) -> impl Iterator<Item = &Vnode> {
        self.shards.iter().flat_map(VnodeManager::vnodes)
    }

    pub(crate) fn planned_changes(&self) -> impl Iterator<Item = (Option<u64>, &[Change])> {
        self.shards.iter().flat_map(VnodeManager::planned_changes)
    }

    /// Returns the vnodes that do not vote on strong keys yet.
    pub(crate) fn recovering_votes(&self) -> impl Iterator<Item = VnodeId> {
        self.shards.iter().flat_map(|manager| {
            let recovering = manager
                .vnodes()
                .filter(|vnode| manager.recovers_votes(vnode));
            recovering.map(Vnode::id)
        })
    }

    pub(crate) fn has_cut_a_log(&self) -> bool {
        self.shards
            .iter()
            .any(|shard| shard.log_usage().cut_vnodes > 0)
    }

    pub(crate) fn owned(&self) -> usize {
        self.shards.iter().map(VnodeManager::owned).sum()
    }

    pub(crate) fn unreadable(&self) -> impl Iterator<Item = (VnodeId, &Unreadable<Vnode>)> {
        self.shards.iter().flat_map(VnodeManager::unreadable)
    }

    pub(crate) fn quarantined(&self) -> impl Iterator<Item = (VnodeId, &Quarantine)> {
        self.shards.iter().flat_map(VnodeManager::quarantined)
    }

    pub(crate) fn freed_records(&self) -> u64 {
        self.shards.iter().map(VnodeManager::freed_records).sum()
    }

    pub(crate) fn quarantines(&self) -> u64 {
        self.shards.iter().map(VnodeManager::quarantines).sum()
    }

    pub(crate) fn expired(&self) -> u64 {
        self.shards.iter().map(VnodeManager::expired).sum()
    }

    pub(crate) fn hints(&self) -> impl Iterator<Item = &Hints> {
        self.shards.iter().map(VnodeManager::hints)
    }

    pub(crate) fn scrub_counts(&self) -> impl Iterator<Item = ScrubCounts> {
        self.shards.iter().map(VnodeManager::scrub_counts)
    }

    pub(crate) fn take_read_error(&mut self) -> Option<String> {
        let errors = self.shards.iter_mut().map(VnodeManager::take_read_error);
        errors.fold(None, Option::or)
    }

    pub(crate) fn statistics(&self, now: Time) -> Statistics {
        let mut all = Statistics::of(now, &self.shards[0]);
        for manager in &self.shards[1..] {
            all.add(&Statistics::of(now, manager));
        }
        all
    }

    /// Returns the vnode manager that keeps the time of the node.
    pub(crate) fn timekeeper(&self) -> &VnodeManager {
        let found = self.shards.iter().find(|shard| shard.keeps_time());
        found.unwrap_or(&self.shards[0])
    }

    pub(crate) fn past(&self) -> Past {
        let pasts = self.shards.iter().map(VnodeManager::past);
        pasts.fold(Past::default(), |one, other| Past {
            stamp: one.stamp.max(other.stamp),
            passed_ms: one.passed_ms.max(other.passed_ms),
        })
    }
}
