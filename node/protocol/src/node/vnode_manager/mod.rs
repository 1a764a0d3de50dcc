//! The vnode manager: the state machine that holds all vnodes of a shard, driven by the committer.
//!
//! The committer takes every [`Input`] that waits, calls [`VnodeManager::handle_batch`] once,
//! writes the returned changes as one atomic batch, raises the requested [`Commit::barrier`], calls
//! [`VnodeManager::handle_committed`], and only then sends the [`Output`]s. If the batch cannot be
//! written, [`VnodeManager::handle_failure`] returns the answers instead, and every vnode restarts
//! from the store. What has to be synced is acknowledged later, by [`VnodeManager::handle_sync`].
//!
//! The manager owns all state and routes each input to a handler, which borrows only the fields
//! that it needs (`handlers`).

mod cap;
mod handlers;
mod housekeeping;
mod passes;
mod replies;
mod report;
mod requests;
mod syncs;
#[cfg(test)]
mod tests;
mod timers;
mod writes;
#[cfg(feature = "mutants")]
mod wrong;

use std::collections::BTreeSet;

use crate::base::disk_space::{REPORT_LASTS, Room};
use crate::base::messages::Refusal;
use crate::base::storage::{Source, SourceError};
use crate::mutants::mutant;
use crate::node::batch::{Batch, ClientWrite, Pending};
use crate::node::consents::Consents;
use crate::node::intents::Intents;
use crate::node::lifecycle::Vnodes;
use crate::node::repair::anti_entropy::Pulls;
use crate::node::repair::hints::Hints;
use crate::node::repair::ring_change::RingWork;
use crate::node::repair::scrub::Scrub;
use crate::node::repair::surveys::Surveys;
use crate::node::replication::{Pace, Peers, Stamps};
use crate::node::rights_queue::RightsQueue;
use crate::node::shards::Shard;
use crate::node::strong::StrongKeys;
use crate::node::watches::Watches;
use crate::vnode::Vnode;
use crate::vnode::retries::FinishedReports;
use common::time::{Moment, Time};
use housekeeping::Housekeeping;
use ring::{NodeId, ReplicaCount, Ring};
use syncs::Syncs;

pub use crate::base::certainty::Certainty;
pub use crate::base::storage::ReadAhead;
pub use crate::node::batch::{Commit, Held, Input, Output, StrongScope, WriteError};
pub use crate::node::lifecycle::{Quarantine, Unreadable};
pub use crate::node::repair::scrub::ScrubCounts;
pub use crate::node::replication::{Past, VnodeManagerConfig};
pub use crate::vnode::owners::Lag;
pub use cap::LogUsage;
pub use report::WatchCounts;

/// Manages all vnodes of a [`Shard`].
#[derive(Debug)]
pub struct VnodeManager {
    config: VnodeManagerConfig,
    hlc: Stamps,
    keeps_time: bool,
    vnodes: Vnodes,
    peers: Peers,
    pace: Pace,
    pulls: Pulls,
    /// The vnodes' outstanding work for a ring change.
    ring_work: RingWork,
    scrub: Scrub,
    surveys: Surveys,
    hints: Hints,
    /// Requests that wait for rights of bounded counters.
    rights_queue: RightsQueue,
    consents: Consents,
    intents: Intents,
    strong: StrongKeys,
    watches: Watches,
    /// Requests that wait for the current batch.
    pending: Vec<Pending>,
    housekeeping: Housekeeping,
    passes: passes::Passes,
    syncs: Syncs,
    /// The free bytes of the disk, as measured last.
    free_bytes: u64,
    /// The level of the disk in the last batch without ample space, and the time of that batch.
    last_full: (Room, Time),
    /// How often a journal was cut at the cap.
    journal_cuts: u64,
    /// Whether a node that owns data is away, also one that shares no vnode with this node.
    is_member_absent: bool,
    /// Until when records are kept for a node that was away.
    keeps_records_until: Time,
    /// Which operations their clients will not send again.
    reports: FinishedReports,
    /// Records that were forgotten because their operations were finished.
    freed_records: u64,
    last_tick: Time,
    /// Inputs that were refused because their deadline had passed.
    expired: u64,
}

impl VnodeManager {
    /// Creates an empty vnode manager. [`Input::Topology`] starts the vnodes.
    ///
    /// `may_lack_writes` says that the last shutdown may have lost acknowledged writes, because the
    /// machine crashed. `seed` must be random, being the source of actor nonces and jitter. `past`
    /// is the time state that the previous process stored.
    pub fn new(
        node: NodeId,
        config: VnodeManagerConfig,
        may_lack_writes: bool,
        seed: u64,
        past: Past,
    ) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        Self {
            hlc: Stamps::new(past, config.max_drift_ms),
            keeps_time: config.shard.is_first(),
            vnodes: Vnodes::new(
                node,
                config.shard,
                config.initial_conditions.clone(),
                may_lack_writes,
                random.fork(),
            ),
            hints: Hints::new(&config.hints, config.shard),
            peers: Peers::new(config.call_timeout),
            config,
            pulls: Pulls::new(random),
            scrub: Scrub::default(),
            surveys: Surveys::default(),
            rights_queue: RightsQueue::default(),
            consents: Consents::default(),
            intents: Intents::default(),
            strong: StrongKeys::default(),
            watches: Watches::default(),
            ring_work: RingWork::default(),
            pace: Pace::default(),
            pending: Vec::new(),
            housekeeping: Housekeeping::default(),
            passes: passes::Passes::default(),
            syncs: Syncs::default(),
            free_bytes: u64::MAX,
            last_full: (Room::Ample, Time::default()),
            journal_cuts: 0,
            is_member_absent: false,
            keeps_records_until: Time::default(),
            reports: FinishedReports::default(),
            freed_records: 0,
            last_tick: Time::default(),
            expired: 0,
        }
    }

    /// Handles a batch of inputs in order. `now` is the node's own, uncorrected time.
    ///
    /// # Errors
    /// The store cannot be read. Nothing of the batch may be written; call
    /// [`VnodeManager::handle_failure`].
    pub fn handle_batch(
        &mut self,
        now: Moment,
        inputs: Vec<Input>,
        source: &dyn Source,
    ) -> Result<Commit, SourceError> {
        let mut batch = Batch::new(self.hlc.correct(now), inputs.len(), source);
        self.vnodes.conditions.certainty = self.hlc.certainty();
        self.hints.handle_time(batch.now.time);
        if self.vnodes.takes_growth() {
            self.vnodes.grew_at = batch.now.time;
            self.vnodes.fetched_bytes = 0;
        } else {
            self.last_full = (self.room(), batch.now.time);
        }
        if inputs.iter().any(Input::serves_client) {
            self.pace.handle_client(batch.now.time);
        }
        // List the waiting requests first, so that all can be refused if the batch fails midway.
        self.pending.clear();
        self.pending.extend(inputs.iter().filter_map(Pending::of));
        let inputs = self.refuse_overdue(inputs, &mut batch);
        if let Err(error) = self.handle_all(inputs, &mut batch) {
            self.vnodes.note_damage(&error);
            return Err(error);
        }
        self.vnodes.publish_archives(&mut batch);
        self.await_sync(&mut batch);
        mutant!(StateAfterBatch => wrong::return_last_states(&mut batch.outputs));
        let now = batch.now.time;
        let commit = batch.finish();
        self.syncs.handle_changes(&commit.changes);
        if commit.sync {
            self.syncs.begin(now);
        }
        Ok(commit)
    }

    /// Notes whether the store is behind with its compactions. Transfers slow down meanwhile.
    pub fn set_compaction_lag(&mut self, lags: bool) {
        self.pace.compaction_lags = lags;
    }

    /// Returns refusals for a batch that could not be built or written. Every vnode restarts from
    /// the store, since the state in memory may include unwritten changes.
    pub fn handle_failure(&mut self, refusal: Refusal, source: &dyn Source) -> Vec<Output> {
        self.vnodes.restart_all(self.last_tick, source);
        self.stand_in().load_hints(source);
        self.ring_work.handle_failure();
        self.peers.forwarded.clear();
        let mut pending = std::mem::take(&mut self.pending);
        self.rights_queue.give_up(&mut pending);
        self.consents.give_up(&mut pending);
        self.intents.give_up(&mut pending);
        self.strong.give_up(&mut pending);
        self.watches.give_up(&mut pending);
        self.pulls.give_up(&mut pending);
        self.pace.end_batch(self.last_tick);
        // A request may have arrived in this batch and wait in a queue as well.
        let mut listed = BTreeSet::new();
        let pending = pending.into_iter().filter(|it| listed.insert(*it));
        let refusals = pending.map(|waiting| waiting.refused(refusal));
        refusals.chain(self.give_up_syncs(refusal)).collect()
    }

    /// Returns which writes the free disk space allows.
    pub fn room(&self) -> Room {
        self.vnodes.conditions.room
    }

    /// Returns the level that peers may still assume, and refuse writes for.
    pub(crate) fn room_known_to_peers(&self, now: Time) -> Room {
        match self.last_full {
            (room, at) if now.since(at) < REPORT_LASTS => room,
            _ => Room::Ample,
        }
    }

    /// Sets which writes the free disk space allows. When space is low, writes that grow the store
    /// are refused, and anti-entropy only finishes short catch-ups. When space runs out, every
    /// write is refused and housekeeping stops.
    pub fn set_room(&mut self, room: Room) {
        self.vnodes.conditions.room = room;
    }

    fn handle_all(&mut self, inputs: Vec<Input>, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let mut handled = Ok(());
        for input in inputs {
            // Settings are never resent, and so are applied even after an error.
            if handled.is_ok() || input.is_setting() {
                let result = self.handle(input, batch);
                handled = handled.and(result);
                mutant!(EntriesChangeEarly => self.update_field_indexes(batch));
            }
        }
        handled?;
        // If the disk refuses the deletion again, no request should fail with it.
        if self.pending.is_empty() {
            self.vnodes.retry_drop(batch);
        }
        self.continue_writes(batch)?;
        self.rights().retry(batch)?;
        self.strong().drive(batch)?;
        // Polls scan by the index, and write only to the reserved bucket, which is not indexed.
        self.vnodes.update_bucket_indexes(&mut batch.stage)?;
        self.watches().drive(batch)?;
        self.update_field_indexes(batch);
        for (ticket, search) in std::mem::take(&mut batch.finds) {
            let result = self.vnodes.search(&search, &batch.stage);
            batch.outputs.push(Output::Found { ticket, result });
        }
        Ok(())
    }

    fn update_field_indexes(&mut self, batch: &mut Batch<'_>) {
        let vnodes = &mut self.vnodes;
        mutant!(EntriesAwaitPolicies => if vnodes.conditions.policies.indexes.is_none() { return });
        vnodes.update_field_indexes(&mut batch.stage);
    }

    fn handle(&mut self, input: Input, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        match input {
            Input::Write {
                ticket,
                vnode,
                command,
                durability,
                stands_in,
                until,
            } => {
                if !stands_in {
                    let write = ClientWrite {
                        ticket,
                        command,
                        durability,
                        until,
                    };
                    return self.admit_write(vnode, write, batch);
                }
                let result = self.stand_in().write(vnode, &command, durability, batch)?;
                batch.answer_write(ticket, result, (vnode, durability));
            }
            Input::Read { ticket, read, .. } => self.handle_read(ticket, &read, batch)?,
            Input::Hold {
                ticket,
                vnode,
                dots,
                need,
                from,
            } => self
                .replication()
                .confirm_for_write(ticket, from, vnode, dots, need, batch),
            Input::Request {
                from,
                call,
                request,
                ..
            } => self.handle_request(from, call, request, batch)?,
            Input::Reply { from, tag, reply } => self.handle_reply(from, tag, reply, batch)?,
            Input::Repair {
                from,
                vnode,
                prefix,
            } => _ = self.replication().repair(from, vnode, prefix, batch),
            Input::Strong {
                ticket,
                command,
                until,
            } => self.strong().handle_command(ticket, *command, until, batch),
            Input::Poll { ticket, poll } => self.watches().handle_poll(ticket, poll, batch),
            Input::Find { ticket, search, .. } => batch.finds.push((ticket, *search)),
            Input::InterruptPolls => self.watches().interrupt(batch),
            Input::EvictPoll(ticket) => self.watches().evict(ticket, batch),
            Input::Scrub => {
                self.scrubber().request_all(batch.now.time);
                self.vnodes.field_indexes.review();
            }
            Input::Unreadable(id) => self.vnodes.suspect(id),
            Input::Served(at) => self.pace.handle_client(at),
            Input::Knocked(peer, result) => {
                if result == wire::KnockResult::Refused {
                    self.intents.handle_death(peer);
                }
                let presence = &mut self.consents.presence;
                presence.handle_knock(peer, result, batch.now.time);
            }
            Input::Tick => self.handle_tick(batch)?,
            Input::Phase(_)
            | Input::TransferLimit(_)
            | Input::Dropped(_)
            | Input::DiskWasLost
            | Input::AcknowledgeLoss
            | Input::MemberAbsence(_)
            | Input::Policies(_)
            | Input::StrongScope(_)
            | Input::Topology { .. } => self.handle_setting(input, batch),
        }
        Ok(())
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`handle` takes all other inputs"
    )]
    fn handle_setting(&mut self, input: Input, batch: &mut Batch<'_>) {
        match input {
            Input::Phase(phase) => {
                let vnodes = &mut self.vnodes;
                let peers = &mut self.peers;
                self.ring_work.begin(phase, vnodes, peers, batch);
                self.intents().review();
            }
            Input::TransferLimit(bytes_per_second) => self.pace.set(bytes_per_second),
            Input::Dropped(dropped) => self.vnodes.set_dropped(dropped, batch),
            Input::DiskWasLost => self.vnodes.catch_up_after_loss(batch),
            Input::AcknowledgeLoss => {
                self.vnodes.wake_all();
                self.vnodes.visit_awake(Vnode::acknowledge_loss);
            }
            Input::MemberAbsence(is_absent) => self.is_member_absent = is_absent,
            Input::Policies(policies) => {
                if policies.intents_since_ms.is_some() {
                    self.intents().switch();
                }
                self.vnodes.conditions.policies = policies;
                self.vnodes.field_indexes.review();
                self.vnodes.wake_all();
            }
            Input::Topology {
                ring,
                counts,
                new_counts,
            } => self.handle_topology(*ring, &counts, &new_counts, batch),
            Input::StrongScope(scope) => {
                self.vnodes.topology.strong = scope;
                self.strong().handle_topology(batch);
            }
            _ => {}
        }
    }

    /// Refuses the inputs whose deadline has passed, and returns the others.
    fn refuse_overdue(&mut self, mut inputs: Vec<Input>, batch: &mut Batch<'_>) -> Vec<Input> {
        let now = batch.now.time;
        for overdue in inputs.extract_if(.., |input| input.is_overdue(now)) {
            self.expired += 1;
            batch.outputs.extend(overdue.refused());
        }
        inputs
    }

    /// Applies a new ring: drops the vnodes that are no longer owned, starts the newly owned
    /// vnodes, and updates every vnode's list of owners.
    fn handle_topology(
        &mut self,
        ring: Ring,
        counts: &[ReplicaCount],
        new_counts: &[ReplicaCount],
        batch: &mut Batch<'_>,
    ) {
        let mut owned = ring.vnodes_of(self.vnodes.topology.node(), counts);
        let shard = self.config.shard;
        let mut shards = Shard::all(shard.count());
        let first_used = shards.find(|shard| owned.iter().any(|&id| shard.has(id)));
        self.keeps_time = first_used.map_or(0, Shard::index) == shard.index();
        owned.retain(|id| shard.has(*id));
        // Set the ring first: a vnode that starts without knowing its peers would skip catching up.
        self.vnodes.topology.set_ring(ring);
        self.vnodes.drop_unowned(batch);
        self.vnodes.start_new(&owned, new_counts, batch);
        let mut peers = BTreeSet::new();
        let distant = self.vnodes.topology.distant().clone();
        for id in owned {
            let others = self.vnodes.other_owners(id);
            peers.extend(&others);
            let first_owner = self.vnodes.topology.stable_first_owner(id);
            let regions = self.vnodes.topology.owners_by_region(id);
            if let Some(vnode) = self.vnodes.get_mut(&id) {
                vnode.set_owners(others);
                vnode.set_regions(&distant, regions);
                vnode.set_first_owner(first_owner);
            }
        }
        self.peers.set(&peers, batch.now.time);
        self.surveys.give_up();
        self.consents.handle_topology(&peers, batch.now.time);
        self.hlc.expect_peers(&peers);
        self.vnodes.conditions.certainty = self.hlc.certainty();
        self.strong().handle_topology(batch);
        self.intents().review();
        if self.hints.are_loaded() {
            let topology = &self.vnodes.topology;
            self.hints.set_owners(|id| topology.all_owners(id));
        } else {
            self.stand_in().load_hints(batch.stage.source());
        }
    }
}
