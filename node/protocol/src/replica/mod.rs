//! All vnodes of a node: the state machine that the committer drives.
//!
//! The committer takes every [`Input`] that waits, calls [`Replica::handle_batch`] once, writes the
//! returned changes as one atomic batch, raises the requested [`Commit::barrier`], calls
//! [`Replica::handle_committed`], and only then sends the [`Output`]s. If the batch cannot be
//! written, [`Replica::handle_failure`] returns the answers instead, and every vnode restarts from
//! the store.
//!
//! This type hands each input to the module that it concerns. What concerns all vnodes is here: the
//! topology, calls to peers, deadlines, stamps, and the schedule of housekeeping.

pub(crate) mod calls;
mod config;
mod deadlines;
mod housekeeping;
mod io;
mod pending;
mod read_ahead;
mod replication;
mod requests;
mod stamps;
mod timers;
pub(crate) mod topology;
mod wall_clock;

use std::collections::BTreeMap;

pub use crate::anti_entropy::lag::Lag;
use crate::anti_entropy::pull_order::PullOrder;
use crate::counters::{RightsQueue, Work};
use crate::disk_space::Room;
use crate::hints::Hints;
use crate::lifecycle::vnodes::Vnodes;
pub use crate::lifecycle::{Quarantine, Unreadable};
use crate::messages::{Again, Refusal};
use crate::mutants::mutant;
use crate::scrub::Scrub;
pub use crate::scrub::ScrubCounts;
use crate::shards::Shard;
use crate::storage::{Source, SourceError, Stage};
use crate::time::{Moment, Time};
use crate::transfer::pace::Pace;
use crate::transfer::ring_change::RingWork;
use crate::vnode::{Limits, Vnode};
use calls::{Call, PeerState};
pub use config::ReplicaConfig;
use housekeeping::Housekeeping;
pub use io::{Commit, Held, Input, Output, WriteError};
pub(crate) use pending::Pending;
pub use read_ahead::ReadAhead;
use ring::{NodeId, VnodeId};
pub use stamps::Past;
use stamps::Stamps;
use timers::Syncs;
use wire::Durability;

/// All vnodes of a node, or those of one of its [`Shard`]s.
#[derive(Debug)]
pub struct Replica {
    pub(crate) config: ReplicaConfig,
    pub(crate) random: fastrand::Rng,
    pub(crate) hlc: Stamps,
    pub(crate) vnodes: Vnodes,
    pub(crate) hints: Hints,
    pub(crate) scrub: Scrub,
    pub(crate) peers: BTreeMap<NodeId, PeerState>,
    /// Calls that have not been answered yet, by their tags.
    pub(crate) calls: BTreeMap<u64, Call>,
    pub(crate) next_tag: u64,
    /// Requests that wait for rights of bounded counters.
    pub(crate) rights_queue: RightsQueue,
    /// What a change of the ring asks of the vnodes.
    pub(crate) ring_work: RingWork,
    pub(crate) pace: Pace,
    /// Some vnode may lack what another owner has.
    pub(crate) may_pull: bool,
    pub(crate) pull_order: PullOrder,
    /// Requests that wait for the current batch.
    pub(crate) pending: Vec<Pending>,
    housekeeping: Housekeeping,
    syncs: Syncs,
    last_tick: Time,
    /// Inputs that were refused because their deadline had passed.
    expired: u64,
}

/// The current batch, until it is written.
pub(crate) struct Batch<'a> {
    pub(crate) now: Moment,
    pub(crate) stage: Stage<'a>,
    pub(crate) barrier: Durability,
    /// A sync in the background is due.
    sync: bool,
    pub(crate) outputs: Vec<Output>,
    pub(crate) touched: Vec<VnodeId>,
    pub(crate) read_ahead: Vec<ReadAhead>,
}

impl Batch<'_> {
    /// Returns how durable the batch must be before its outputs are sent.
    fn required_barrier(&self) -> Durability {
        mutant!(AckBeforeWrite => return Durability::Memory);
        self.barrier
    }
}

impl Replica {
    /// Creates a node without vnodes; [`Input::Topology`] brings them.
    ///
    /// `may_lack_writes` says that the last shutdown may have lost acknowledged writes, because the
    /// machine crashed. `seed` must be random: the nonces of actors and jitter come from it. `past`
    /// is what the last process stored.
    #[must_use]
    pub fn new(
        node: NodeId,
        config: ReplicaConfig,
        may_lack_writes: bool,
        seed: u64,
        past: Past,
    ) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        Self {
            hlc: Stamps::new(past, config.max_drift_ms),
            vnodes: Vnodes::new(node, config.shard, may_lack_writes, random.fork()),
            hints: Hints::new(&config.hints, config.shard),
            config,
            random,
            scrub: Scrub::default(),
            peers: BTreeMap::new(),
            calls: BTreeMap::new(),
            next_tag: 0,
            rights_queue: RightsQueue::default(),
            ring_work: RingWork::default(),
            pace: Pace::default(),
            may_pull: false,
            pull_order: PullOrder::default(),
            pending: Vec::new(),
            housekeeping: Housekeeping::default(),
            syncs: Syncs::default(),
            last_tick: Time::default(),
            expired: 0,
        }
    }

    /// Handles a batch of inputs in order. `now` is what the node's own clocks say.
    ///
    /// # Errors
    /// The store cannot be read. Nothing of the batch may be written; call
    /// [`Replica::handle_failure`].
    pub fn handle_batch(
        &mut self,
        now: Moment,
        inputs: Vec<Input>,
        source: &dyn Source,
    ) -> Result<Commit, SourceError> {
        let mut batch = Batch {
            now: self.hlc.correct(now),
            stage: Stage::new(source),
            barrier: Durability::Memory,
            sync: false,
            outputs: Vec::with_capacity(inputs.len()),
            touched: Vec::with_capacity(inputs.len()),
            read_ahead: Vec::new(),
        };
        self.hints.handle_time(batch.now.time);
        if inputs.iter().any(Input::serves_client) {
            self.pace.handle_client(batch.now.time);
        }
        self.pending.clear();
        self.pending.extend(inputs.iter().filter_map(Pending::of));
        let inputs = self.refuse_overdue(inputs, &mut batch);
        if let Err(error) = self.handle_all(inputs, &mut batch) {
            self.vnodes.note_damage(&error);
            return Err(error);
        }
        batch.touched.sort_unstable();
        batch.touched.dedup();
        let barrier = batch.required_barrier();
        let changes = batch.stage.into_changes();
        self.syncs.handle_changes(&changes);
        let sync = batch.sync && barrier < Durability::Synced;
        if sync {
            self.syncs.begin(batch.now.time);
        }
        Ok(Commit {
            changes,
            barrier,
            outputs: batch.outputs,
            touched: batch.touched,
            sync,
            read_ahead: batch.read_ahead,
        })
    }

    /// Notes that the batch is written and its barrier raised.
    pub fn handle_committed(&mut self, now: Time, barrier: Durability) {
        self.pending.clear();
        if barrier == Durability::Synced {
            self.syncs.handle_synced(now);
            self.known_vnodes().for_each(Vnode::handle_synced);
            self.ring_work.begin_sync();
            self.ring_work.end_sync(true);
        } else if self.syncs.handle_written() {
            self.known_vnodes().for_each(Vnode::begin_disk_sync);
            self.ring_work.begin_sync();
        }
    }

    /// Notes that the sync has ended for which a [`Commit`] has asked. `is_done` says whether
    /// everything that was written before it is on the disk.
    pub fn handle_sync(&mut self, is_done: bool) {
        self.syncs.end(is_done);
        self.ring_work.end_sync(is_done);
        if is_done {
            self.known_vnodes().for_each(Vnode::end_disk_sync);
        }
    }

    fn known_vnodes(&mut self) -> impl Iterator<Item = &mut Vnode> {
        self.vnodes.known_mut().chain(self.hints.vnodes_mut())
    }

    /// Returns the answers to a batch that could not be made or written: nothing is acknowledged.
    /// Every vnode restarts from the store, since what it remembers may not be there.
    pub fn handle_failure(&mut self, refusal: Refusal, source: &dyn Source) -> Vec<Output> {
        self.vnodes.restart_all(self.last_tick, source);
        self.load_hints(source);
        self.ring_work.handle_failure();
        self.syncs.handle_failure();
        let mut pending = std::mem::take(&mut self.pending);
        self.rights_queue.give_up(&mut pending);
        let pending = pending.into_iter();
        pending.map(|waiting| waiting.refused(refusal)).collect()
    }

    /// Sets how much free disk space there is. If it is scarce, writes that grow the store are
    /// refused and nothing is pulled; if it is spent, every write is refused and housekeeping
    /// stops.
    pub fn set_room(&mut self, room: Room) {
        self.config.limits.room = room;
    }

    /// Returns which of the node's vnodes this replica has.
    #[must_use]
    pub fn shard(&self) -> Shard {
        self.config.shard
    }

    /// Returns a vnode that serves.
    #[must_use]
    pub fn vnode(&self, id: VnodeId) -> Option<&Vnode> {
        self.vnodes.get(&id)
    }

    /// Returns all vnodes that serve, in the order of their ids.
    pub fn vnodes(&self) -> impl Iterator<Item = &Vnode> {
        self.vnodes.values()
    }

    /// Returns how many vnodes this node owns, in use or not.
    #[must_use]
    pub fn owned(&self) -> usize {
        self.vnodes.count()
    }

    /// Returns the vnodes that are out of use until they can be read.
    pub fn unreadable(&self) -> impl Iterator<Item = (VnodeId, &Unreadable<Vnode>)> {
        self.vnodes.unreadable()
    }

    /// Returns the damaged vnodes: they are out of use.
    pub fn quarantined(&self) -> impl Iterator<Item = (VnodeId, &Quarantine)> {
        self.vnodes.quarantined()
    }

    /// Returns how many vnodes have been put into quarantine since the node started.
    #[must_use]
    pub fn quarantines(&self) -> u64 {
        self.vnodes.quarantines()
    }

    /// Returns the last read error, once: a request was refused because of it.
    pub fn take_read_error(&mut self) -> Option<String> {
        self.vnodes.take_read_error()
    }

    /// Returns what this node keeps for others as a stand-in.
    #[must_use]
    pub fn hints(&self) -> &Hints {
        &self.hints
    }

    fn handle_all(&mut self, inputs: Vec<Input>, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        for input in inputs {
            self.handle(input, batch)?;
        }
        self.retry_rights_requests(batch)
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
                if stands_in {
                    let result = self.write_as_stand_in(vnode, &command, durability, batch)?;
                    batch.outputs.push(Output::Written { ticket, result });
                } else {
                    let work = Work::Write {
                        ticket,
                        command,
                        durability,
                    };
                    self.handle_rights_request(vnode, work, until, batch)?;
                }
            }
            Input::Read { ticket, read, .. } => {
                let result = self.read(&read, batch)?;
                batch.outputs.push(Output::RowsRead { ticket, result });
            }
            Input::Hold {
                ticket,
                vnode,
                dots,
                from,
            } => {
                let durability = Durability::Memory;
                let again = Again {
                    vnode,
                    durability,
                    dots,
                };
                self.confirm_for_write(ticket, from, &again, batch);
            }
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
            } => self.repair(from, vnode, prefix, batch),
            Input::Scrub => self.begin_scrub(batch.now.time),
            Input::Unreadable(id) => self.vnodes.suspect(id),
            Input::Served(at) => self.pace.handle_client(at),
            Input::Tick => self.handle_tick(batch)?,
            Input::Phase(phase) => self.begin_phase(phase, batch),
            Input::TransferLimit(bytes_per_second) => self.pace.set(bytes_per_second),
            Input::Topology { ring, counts } => self.handle_topology(*ring, &counts, batch),
        }
        Ok(())
    }

    fn begin_scrub(&mut self, now: Time) {
        self.scrub.request(self.vnodes.keys().copied(), now);
    }

    /// Lets a vnode change what is stored: see [`Vnodes::change`].
    pub(crate) fn work<T>(
        &mut self,
        id: VnodeId,
        batch: &mut Batch<'_>,
        work: impl FnOnce(&mut Vnode, &Limits, &mut Stage<'_>) -> Result<T, SourceError>,
    ) -> Result<Result<T, Refusal>, SourceError> {
        self.vnodes.change(id, &self.config.limits, batch, work)
    }

    /// Turns a read error into a refusal: see [`Vnodes::checked`].
    pub(crate) fn looked<T>(
        &mut self,
        id: VnodeId,
        looked: Result<T, SourceError>,
    ) -> Result<Result<T, Refusal>, SourceError> {
        self.vnodes.checked(id, looked)
    }

    /// Returns why a vnode does not serve: see [`Vnodes::refusal`].
    pub(crate) fn unused(&self, id: VnodeId) -> Refusal {
        self.vnodes.refusal(id)
    }

    /// Returns the nodes beside this one that own a vnode.
    pub(crate) fn other_owners(&self, id: VnodeId) -> Vec<NodeId> {
        self.vnodes.topology.other_owners(id)
    }
}
