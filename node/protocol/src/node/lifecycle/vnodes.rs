//! Access to the vnodes that this node owns, and recovery from read errors.
//!
//! | failure | consequence |
//! |---|---|
//! | a read | the request is refused; nothing has changed, and the vnode goes on |
//! | a change | the request is refused, and the vnode restarts to discard the partial change |
//! | the restart | the vnode is out of use until it can be read |
//!
//! A disk usually fails for a moment or for a few blocks, so a restart follows at once. Each
//! restart adds an actor to the vnode's clock forever: a vnode that keeps failing restarts more and
//! more rarely ([`Backoff`](crate::node::lifecycle::backoff::Backoff)).
//!
//! The data of an unreadable vnode is left untouched, and peers get a storage error rather than
//! "not an owner". The scrub pass finds out whether the error is permanent.

use std::collections::BTreeSet;
use std::time::Duration;

use super::bucket_indexes::BucketIndexes;
use super::field_indexes::FieldIndexes;
use crate::base::keys::{DroppedBuckets, damaged_key};
use crate::base::messages::Refusal;
use crate::base::storage::{ReadAhead, Source, SourceError, Stage, Table};
use crate::node::batch::{Batch, Output};
use crate::node::lifecycle::Slots;
use crate::node::lifecycle::quarantine::Quarantine;
use crate::node::lifecycle::scrub_pass::Pass;
use crate::node::lifecycle::slots::Unreadable;
use crate::node::lifecycle::topology::Topology;
use crate::node::shards::Shard;
use crate::vnode::core::{Conditions, Limits, Vnode, VnodeSetup};
use crate::vnode::owners::{CatchUp, PeerView};
use common::gate::Gate;
use common::time::Time;
use crdt::Clock;
use ring::{NodeId, ReplicaCount, VnodeId};
use wire::Durability;

/// The vnodes that this node owns, in use or not.
#[derive(Debug)]
pub(crate) struct Vnodes {
    pub(super) slots: Slots<Vnode, Quarantine>,
    pub(crate) topology: Topology,
    pub(crate) conditions: Conditions,
    /// When the vnodes could last store new values, which a full disk prevents.
    pub(crate) grew_at: Time,
    /// The bytes that were pulled into the disk's reserve since there was last ample space.
    pub(crate) fetched_bytes: u64,
    dropped: DroppedBuckets,
    /// The last shutdown may have lost acknowledged writes: the machine crashed.
    may_lack_writes: bool,
    /// The store has been searched for unowned vnodes left by an earlier process.
    pub(super) has_looked_for_leftovers: bool,
    /// The number of unowned vnodes whose deletion was last staged.
    pub(super) last_dropped: usize,
    pub(super) random: fastrand::Rng,
    pub(crate) pass: Pass,
    pub(super) bucket_indexes: BucketIndexes,
    pub(crate) field_indexes: FieldIndexes,
    /// When to wake quiet vnodes, in milliseconds since the Unix epoch.
    pub(super) alarms: BTreeSet<(u64, VnodeId)>,
    /// When to wake quiet vnodes to expire records, which age by the steady clock.
    pub(super) record_alarms: BTreeSet<(Time, VnodeId)>,
    /// How many vnodes have been put into quarantine since the node started.
    pub(super) quarantines: u64,
    /// The damage that failed the current batch.
    pub(super) damage: Option<(VnodeId, String)>,
    /// The last read error that has not been logged yet.
    pub(super) read_error: Option<String>,
    /// The vnodes with strong keys that have started since this was last emptied.
    pub(crate) started: Vec<VnodeId>,
    /// Whether conditional writes are chosen as intents. Before, they need consents.
    pub(crate) chooses_intents: bool,
    /// The vnodes with work on their pledges that have started since this was last emptied.
    pub(crate) unsettled: Vec<VnodeId>,
}

impl Vnodes {
    /// Creates a node without vnodes. The nonces of actors come from `random`.
    pub(crate) fn new(
        node: NodeId,
        shard: Shard,
        conditions: Conditions,
        may_lack_writes: bool,
        random: fastrand::Rng,
    ) -> Self {
        Self {
            slots: Slots::default(),
            topology: Topology::new(node, shard),
            conditions,
            grew_at: Time::default(),
            fetched_bytes: 0,
            dropped: DroppedBuckets::default(),
            may_lack_writes,
            has_looked_for_leftovers: false,
            last_dropped: 0,
            random,
            pass: Pass::default(),
            bucket_indexes: BucketIndexes::default(),
            field_indexes: FieldIndexes::default(),
            alarms: BTreeSet::new(),
            record_alarms: BTreeSet::new(),
            quarantines: 0,
            damage: None,
            read_error: None,
            started: Vec::new(),
            chooses_intents: false,
            unsettled: Vec::new(),
        }
    }

    /// Returns a random duration up to `longest`.
    pub(crate) fn random_part_of(&mut self, longest: Duration) -> Duration {
        longest.mul_f64(self.random.f64())
    }

    /// Returns the nonce for a new actor.
    pub(crate) fn random_nonce(&mut self) -> u64 {
        self.random.u64(..)
    }

    /// Returns true if there is enough free disk space for writes that grow the store.
    pub(crate) fn takes_growth(&self) -> bool {
        self.conditions.room.takes_growth()
    }

    /// Returns true if the disk has space for the pulls of at least some vnodes.
    pub(crate) fn has_room_for_pulls(&self) -> bool {
        let conditions = &self.conditions;
        self.takes_growth() || (conditions.room.takes_writes() && conditions.has_room_for_reads)
    }

    /// Returns true if anti-entropy may pull the missing events of a vnode. The reserve of a full
    /// disk is only for a catch-up that one pull from each owner can finish: a longer one could use
    /// up the space without ever ending.
    pub(crate) fn has_room_for(&self, vnode: &Vnode, limits: &Limits) -> bool {
        let is_near = |(_, view): (NodeId, &PeerView)| {
            view.clock().missing_from(vnode.clock()).len() <= limits.events_per_pull as u64
        };
        self.takes_growth()
            || (self.has_room_for_pulls()
                && vnode.is_catching_up()
                && !vnode.full_sync().is_under_way()
                && !self.topology.is_receiving(vnode)
                && vnode.peers().all(is_near))
    }

    /// Returns a vnode that serves.
    pub(crate) fn get(&self, id: &VnodeId) -> Option<&Vnode> {
        self.slots.get(id)
    }

    /// Wakes and returns a serving vnode.
    pub(crate) fn get_mut(&mut self, id: &VnodeId) -> Option<&mut Vnode> {
        self.slots.get_mut(id)
    }

    /// Returns all vnodes that serve, in the order of their ids.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Vnode> {
        self.slots.values()
    }

    /// Returns the ids of all vnodes that serve, in order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &VnodeId> {
        self.slots.keys()
    }

    /// Returns every vnode that this node owns, in use or not.
    pub(crate) fn owned(&self) -> impl Iterator<Item = VnodeId> {
        self.slots.ids()
    }

    /// Returns how many vnodes this node owns, in use or not.
    pub(crate) fn count(&self) -> usize {
        self.slots.len()
    }

    /// Returns the vnodes that are out of use after a read error.
    pub(crate) fn unreadable(&self) -> impl Iterator<Item = (VnodeId, &Unreadable<Vnode>)> {
        self.slots.unreadable()
    }

    /// Returns the buckets whose rows are deleted.
    pub(crate) fn dropped(&self) -> &DroppedBuckets {
        &self.dropped
    }

    /// Makes all vnodes hide, and eventually delete, the rows of the `dropped` buckets.
    pub(crate) fn set_dropped(&mut self, dropped: DroppedBuckets, batch: &mut Batch<'_>) {
        for id in self.keys().copied().collect::<Vec<_>>() {
            if let Some(vnode) = self.slots.get_mut(&id) {
                vnode.set_dropped(&dropped);
                batch.touched.push(id);
            }
        }
        self.dropped = dropped;
        self.bucket_indexes.handle_dropped_buckets();
    }

    /// Tells the rest of the node which archives this batch has changed.
    pub(crate) fn publish_archives(&mut self, batch: &mut Batch<'_>) {
        for &vnode in &batch.touched {
            if let Some(archives) = self.get_mut(&vnode).and_then(Vnode::take_archives) {
                batch.outputs.push(Output::Archives { vnode, archives });
            }
        }
    }

    /// Returns the last read error, once.
    pub(crate) fn take_read_error(&mut self) -> Option<String> {
        self.read_error.take()
    }

    /// Returns the refusal for a vnode that is not serving: damaged, unreadable or not owned.
    pub(crate) fn refusal(&self, id: VnodeId) -> Refusal {
        if !self.topology.is_owner(id) {
            Refusal::NotOwner
        } else if self.slots.damage(id).is_some() {
            Refusal::Quarantined
        } else if self.slots.contains(id) {
            Refusal::Storage
        } else {
            Refusal::NotOwner
        }
    }

    /// Runs `change` on a vnode atomically. After a read error nothing is staged, the vnode
    /// restarts, and the inner result is a refusal.
    ///
    /// # Errors
    /// The vnode is damaged, which fails the batch.
    pub(crate) fn change<T>(
        &mut self,
        id: VnodeId,
        limits: &Limits,
        batch: &mut Batch<'_>,
        change: impl FnOnce(&mut Vnode, &Limits, &mut Stage<'_>) -> Result<T, SourceError>,
    ) -> Result<Result<T, Refusal>, SourceError> {
        let Some(vnode) = self.slots.get_mut(&id) else {
            return Ok(Err(self.refusal(id)));
        };
        vnode.allow_runs(self.conditions.policies.format >= Gate::COMPACT);
        let (done, changes) = {
            // A nested stage keeps a half-finished change out of the batch.
            let mut own = Stage::new(&batch.stage);
            let done = change(vnode, limits, &mut own);
            (done, own.into_changes())
        };
        match done {
            Ok(done) => {
                batch.stage.take(changes);
                Ok(Ok(done))
            }
            Err(error @ SourceError::Unreadable { .. }) => {
                // The vnode's memory may already reflect part of the discarded change.
                self.restart(id, &error, batch);
                Ok(Err(Refusal::Storage))
            }
            Err(error @ (SourceError::Corrupt { .. } | SourceError::Senseless { .. })) => {
                Err(error.within(id))
            }
        }
    }

    /// Turns a read error of a vnode into a refusal. A read changes nothing, so the vnode
    /// continues.
    ///
    /// # Errors
    /// The vnode is damaged, which fails the batch.
    pub(crate) fn checked<T>(
        &mut self,
        id: VnodeId,
        read: Result<T, SourceError>,
    ) -> Result<Result<T, Refusal>, SourceError> {
        match read {
            Ok(read) => Ok(Ok(read)),
            Err(error @ SourceError::Unreadable { .. }) => {
                self.read_error = Some(error.to_string());
                self.suspect(id);
                Ok(Err(Refusal::Storage))
            }
            Err(error @ (SourceError::Corrupt { .. } | SourceError::Senseless { .. })) => {
                Err(error.within(id))
            }
        }
    }

    /// Makes the scrub pass check a vnode soon, after a read error.
    pub(crate) fn suspect(&mut self, id: VnodeId) {
        self.pass.suspect(id);
    }

    /// Lets the scrub pass check the next `rows` stored entries.
    ///
    /// # Errors
    /// A vnode is damaged, which fails the batch.
    pub(crate) fn verify(&mut self, rows: usize, batch: &Batch<'_>) -> Result<(), SourceError> {
        let now = batch.now.time;
        let error = self.pass.run(now, rows, &mut self.slots, &batch.stage)?;
        for id in self.pass.checked.drain(..) {
            self.bucket_indexes.request_check(id);
        }
        self.read_error = error.or_else(|| self.read_error.take());
        Ok(())
    }

    /// Returns the range that the scrub pass reads next.
    pub(crate) fn next_to_verify(&self, rows: usize) -> Option<ReadAhead> {
        self.pass.upcoming(rows, &self.slots)
    }

    /// Starts the owned vnodes that have no slot yet. Vnodes whose replica count is in `new_counts`
    /// have never acknowledged a write, and need not catch up.
    pub(crate) fn start_new(
        &mut self,
        owned: &BTreeSet<VnodeId>,
        new_counts: &[ReplicaCount],
        batch: &mut Batch<'_>,
    ) {
        for &id in owned {
            // The same batch may have dropped the vnode.
            if !self.slots.contains(id)
                && let Some(mut vnode) = self.start(id, batch.now.time, &batch.stage)
            {
                if new_counts.contains(&id.n) && vnode.clock() == &Clock::default() {
                    vnode.mark_unused();
                }
                self.serve(vnode, batch);
            }
        }
    }

    /// Makes every vnode catch up as after a lost disk, unless the vnode is already doing so.
    pub(crate) fn catch_up_after_loss(&mut self, batch: &mut Batch<'_>) {
        batch.barrier = Durability::Synced;
        for id in self.owned().collect::<Vec<_>>() {
            CatchUp::mark_loss(id, &mut batch.stage);
            if self.get(&id).is_some_and(|vnode| !vnode.has_lost_data())
                && let Some(vnode) = self.start(id, batch.now.time, &batch.stage)
            {
                self.serve(vnode, batch);
            }
        }
    }

    /// Reloads every serving vnode after a failed batch, since memory may be ahead of the store.
    pub(crate) fn restart_all(&mut self, now: Time, source: &dyn Source) {
        self.bucket_indexes = BucketIndexes::default();
        self.field_indexes.review();
        self.handle_failed_batch(source);
        for id in self.keys().copied().collect::<Vec<_>>() {
            if let Some(vnode) = self.start(id, now, source) {
                self.slots.serve(id, vnode);
            }
        }
    }

    /// Restarts the unreadable vnodes whose backoff has elapsed.
    pub(crate) fn restart_unreadable(&mut self, batch: &mut Batch<'_>) {
        let now = batch.now.time;
        if self.next_restart().is_none_or(|next| now < next) {
            return;
        }
        let retries = self.slots.retries();
        let due = retries.filter(|(_, backoff)| backoff.next_restart() <= now);
        for id in due.map(|(id, _)| id).collect::<Vec<_>>() {
            if let Some(backoff) = self.slots.backoff(id) {
                backoff.count(now);
            }
            match self.start(id, now, &batch.stage) {
                Some(vnode) => self.serve(vnode, batch),
                // Readers must stop seeing a vnode that turns out to be damaged.
                None => batch.touched.push(id),
            }
        }
    }

    /// Returns when to restart the next vnode that could not be read. A restart writes, so none
    /// takes place while the disk is full.
    pub(crate) fn next_restart(&self) -> Option<Time> {
        let retries = self.slots.retries();
        let next = retries.map(|(_, backoff)| backoff.next_restart()).min();
        next.filter(|_| self.conditions.room.takes_writes())
    }

    /// Returns the parameters for starting a vnode. A fresh nonce gives the vnode a new actor.
    pub(crate) fn vnode_setup(&mut self, may_lack_writes: bool) -> VnodeSetup {
        VnodeSetup {
            node: self.topology.node(),
            bits: self.topology.bits(),
            nonce: self.random.u64(..),
            may_lack_writes,
        }
    }

    /// Restarts a vnode that has failed in the middle of a change.
    fn restart(&mut self, id: VnodeId, error: &SourceError, batch: &mut Batch<'_>) {
        if let Some(backoff) = self.slots.backoff(id) {
            backoff.forgive(batch.now.time);
        }
        let before = self.slots.take(id);
        self.set_unreadable(id, before, error);
        self.restart_unreadable(batch);
    }

    /// Loads a vnode from the store to replace the vnode that served last. On failure, marks the
    /// slot as damaged or unreadable and returns `None`.
    fn start(&mut self, id: VnodeId, now: Time, source: &dyn Source) -> Option<Vnode> {
        let before = self.slots.take(id);
        // A finished catch-up stays finished. If its last batches were lost, so was the deletion of
        // the stored marker.
        let may_lack_writes = before
            .as_deref()
            .map_or(self.may_lack_writes, Vnode::is_catching_up);
        let loaded = self.load(id, may_lack_writes, source);
        match loaded {
            Ok(loaded) => loaded.map(|mut vnode| {
                if let Some(before) = before {
                    vnode.handle_restart(&before);
                }
                vnode
            }),
            Err(error) => {
                self.set_unreadable(id, before, &error);
                if let Some(backoff) = self.slots.backoff(id) {
                    backoff.count(now);
                }
                None
            }
        }
    }

    /// Loads a vnode. If there is damage or a stored damage marker, quarantines the vnode and
    /// returns `None`.
    fn load(
        &mut self,
        id: VnodeId,
        may_lack_writes: bool,
        source: &dyn Source,
    ) -> Result<Option<Vnode>, SourceError> {
        if let Some(marker) = source.get(Table::Meta, &damaged_key(id))? {
            self.resume_quarantine(id, &marker, source);
            return Ok(None);
        }
        match self.recover(id, may_lack_writes, source) {
            Ok(vnode) => Ok(Some(vnode)),
            Err(error @ SourceError::Unreadable { .. }) => Err(error),
            Err(error @ (SourceError::Corrupt { .. } | SourceError::Senseless { .. })) => {
                self.quarantine(id, &error, source);
                Ok(None)
            }
        }
    }

    /// Starts an emptied vnode.
    pub(super) fn restart_empty(
        &mut self,
        id: VnodeId,
        source: &dyn Source,
    ) -> Result<Vnode, SourceError> {
        self.recover(id, self.may_lack_writes, source)
    }

    fn recover(
        &mut self,
        id: VnodeId,
        may_lack_writes: bool,
        source: &dyn Source,
    ) -> Result<Vnode, SourceError> {
        let mut vnode = Vnode::recover(id, self.vnode_setup(may_lack_writes), source)?;
        self.field_indexes.load(id, source)?;
        vnode.set_owners(self.topology.other_owners(id));
        vnode.set_regions(self.topology.distant(), self.topology.owners_by_region(id));
        vnode.set_first_owner(self.topology.stable_first_owner(id));
        vnode.set_dropped(&self.dropped);
        vnode.set_filling(self.topology.is_filling(id));
        self.started
            .extend(self.topology.is_strong(id).then_some(id));
        (self.unsettled).extend(vnode.has_unsettled_pledge().then_some(id));
        Ok(vnode)
    }

    /// Puts a vnode to use from this batch on.
    fn serve(&mut self, mut vnode: Vnode, batch: &mut Batch<'_>) {
        let id = vnode.id();
        debug_assert!(
            self.slots.get(&id).is_none(),
            "the previous vnode has stopped serving"
        );
        debug_assert!(
            self.slots.damage(id).is_none(),
            "a damaged vnode must be emptied first"
        );
        if vnode.clock() == &Clock::default() {
            vnode.checkpoint(&mut batch.stage);
        }
        if vnode.update_catch_up_marker(&mut batch.stage) {
            // The marker must survive this process as surely as the writes whose loss it records.
            batch.barrier = batch.barrier.max(Durability::Wal);
        }
        self.slots.serve(id, vnode);
        batch.touched.push(id);
    }

    fn set_unreadable(&mut self, id: VnodeId, before: Option<Box<Vnode>>, error: &SourceError) {
        let reason = error.to_string();
        self.read_error = Some(reason.clone());
        self.slots.set_unreadable(id, reason, before);
        self.suspect(id);
    }

    /// Returns true if the vnode may hold strong keys but cannot vote yet.
    pub(crate) fn recovers_votes(&self, vnode: &Vnode) -> bool {
        self.topology.is_strong(vnode.id()) && !vnode.is_voter()
    }

    /// Returns the other nodes that own a vnode.
    pub(crate) fn other_owners(&self, id: VnodeId) -> Vec<NodeId> {
        self.topology.other_owners(id)
    }
}
