//! A node: its disk, two clocks, and the process with the machines while it runs.

use std::collections::BTreeMap;
use std::time::Duration;

use super::disk::Image;
use super::disk_space::{AMPLE, RESERVE};
use super::monotonic::DurableRead;
use super::queue::Instant;
use super::server::Stack;
use super::vnode_managers::VnodeManagers;
use crdt::Dot;
use protocol::control::StoredState;
use protocol::disk_space::RoomGauge;
use protocol::event::Event;
use protocol::keys::RowKey;
use protocol::server::CommitQueue;
use protocol::storage::WriteBatch;
use protocol::time::{Moment, Time};
use protocol::vnode_manager::{Certainty, Output, Past, VnodeManagerConfig};
use ring::{NodeId, VnodeId};
use store::{MemoryEngine, StoreError};
use wire::Durability;

/// A simulated node.
#[derive(Debug)]
pub(crate) struct SimNode {
    pub(crate) id: NodeId,
    pub(crate) engine: MemoryEngine,
    /// What the node has stored of its cluster.
    pub(crate) state_file: Option<StoredState>,
    /// Whether the stored state belongs to another forming.
    pub(crate) is_foreign: bool,
    /// When the disk was last replaced or lost data to damage.
    pub(crate) disk_since: Instant,
    /// The next process notices that it starts from a copy.
    pub(crate) is_restored: bool,
    pub(crate) process: Option<SimProcess>,
    /// The number of the current process. Events for earlier processes are dropped.
    pub(crate) incarnation: u32,
    /// When the process started. Its monotonic clock counts from here.
    pub(crate) started_at: Instant,
    /// How far the wall clock is ahead, in milliseconds.
    pub(crate) wall_ahead: i64,
    /// The value of `wall_ahead` when the replica took its last batch.
    pub(crate) batch_wall_ahead: i64,
    pub(crate) paused_until: Instant,
    /// The disk writes nothing until this time.
    pub(crate) stalled_until: Instant,
    /// The additional transit time of the messages between its replicas and those of others.
    pub(crate) length_of_links: Instant,
    /// The free space of its disk.
    pub(crate) free_bytes: u64,
    /// When the disk has space again; 0 if it was never full.
    pub(crate) full_until: Instant,
    /// The node does not start until all faults are healed.
    pub(crate) is_held_down: bool,
    /// The machine went down with its last process, so packets are dropped instead of refused.
    pub(crate) is_unplugged: bool,
    /// The node's last process shut down cleanly.
    pub(crate) has_said_goodbye: bool,
    /// The last known state of the clock, which a real node stores on its disk.
    pub(crate) past: Past,
    /// Copies of the disk, oldest first.
    pub(crate) copies: Vec<DiskCopy>,
    /// The vnode in which a bit was flipped last.
    pub(crate) flipped: Option<VnodeId>,
}

/// A copy of a disk.
#[derive(Debug, Clone)]
pub(crate) struct DiskCopy {
    pub(crate) image: Image,
    pub(crate) state_file: Option<StoredState>,
    pub(crate) past: Past,
}

/// The running process of a node.
#[derive(Debug)]
pub(crate) struct SimProcess {
    pub(crate) manager: VnodeManagers,
    pub(crate) stack: Stack,
    pub(crate) gauge: RoomGauge,
    /// Inputs that wait for the committer.
    pub(crate) inbox: CommitQueue,
    /// Whether the inbox holds a tick.
    pub(crate) has_tick: bool,
    /// Whether the committer is working or scheduled.
    pub(crate) is_busy: bool,
    /// The current batch.
    pub(crate) batch: Option<InFlight>,
    /// The result of a sync in the background that the committer has not noticed yet.
    pub(crate) synced: Option<Result<(), StoreError>>,
    /// Whether the replica has been told its vnodes.
    pub(crate) has_topology: bool,
    pub(crate) has_recovered: bool,
    /// Whether the recovered state has been checked.
    pub(crate) is_checked: bool,
    /// How often a vnode had been quarantined when this was last checked.
    pub(crate) quarantines: u64,
    /// How many vnodes were in quarantine then.
    pub(crate) quarantined: usize,
    /// The next scheduled timeout of the machines.
    pub(crate) wake_at: Option<Instant>,
    /// The events and durability levels of the writes that peers sent. They say what an ack
    /// promises.
    pub(crate) peer_writes: BTreeMap<u64, (Vec<Dot>, Durability)>,
    /// The calls of peers that are durable reads.
    pub(crate) durable_reads: BTreeMap<u64, DurableRead>,
    /// The deadlines of the calls of peers.
    pub(crate) deadlines: BTreeMap<u64, Instant>,
}

/// A batch that is being written.
#[derive(Debug)]
pub(crate) struct InFlight {
    pub(crate) batch: WriteBatch,
    pub(crate) barrier: Durability,
    pub(crate) outputs: Vec<Output>,
    /// The vnodes whose rows or clocks it changes.
    pub(crate) touched: Vec<VnodeId>,
    pub(crate) events: BTreeMap<VnodeId, Vec<Event>>,
    pub(crate) rows: BTreeMap<VnodeId, Vec<RowKey>>,
}

impl SimNode {
    pub(crate) fn new(id: NodeId) -> Self {
        Self {
            id,
            engine: MemoryEngine::new(),
            state_file: None,
            is_foreign: false,
            disk_since: 0,
            is_restored: false,
            process: None,
            incarnation: 0,
            started_at: 0,
            wall_ahead: 0,
            batch_wall_ahead: 0,
            paused_until: 0,
            stalled_until: 0,
            length_of_links: 0,
            free_bytes: AMPLE,
            full_until: 0,
            is_held_down: false,
            is_unplugged: false,
            has_said_goodbye: false,
            past: Past::default(),
            copies: Vec::new(),
            flipped: None,
        }
    }

    /// Starts a process on the current disk.
    pub(crate) fn start(
        &mut self,
        now: Instant,
        (manager, shards): (&VnodeManagerConfig, usize),
        (stack, inbox): (Stack, CommitQueue),
        has_lost_data: bool,
        seed: u64,
    ) {
        self.incarnation += 1;
        self.paused_until = now;
        self.process = Some(SimProcess {
            manager: VnodeManagers::new(self.id, shards, manager, has_lost_data, seed, self.past),
            stack,
            gauge: RoomGauge::new(RESERVE),
            inbox,
            has_tick: false,
            is_busy: false,
            batch: None,
            synced: None,
            has_topology: false,
            has_recovered: false,
            is_checked: false,
            quarantines: 0,
            quarantined: 0,
            wake_at: None,
            peer_writes: BTreeMap::new(),
            durable_reads: BTreeMap::new(),
            deadlines: BTreeMap::new(),
        });
    }

    /// Returns the node's stored state, unless that state belongs to another forming.
    pub(crate) fn own_state_file(&self) -> Option<&StoredState> {
        self.state_file.as_ref().filter(|_| !self.is_foreign)
    }

    /// Ends the process at any point of its work.
    pub(crate) fn stop(&mut self) {
        self.past = self.known_past();
        self.process = None;
        self.incarnation += 1;
    }

    /// Returns the latest state of the clock that a process of this node has known.
    pub(crate) fn known_past(&self) -> Past {
        self.process.as_ref().map_or(self.past, |process| {
            let past = process.manager.past();
            let stamp = self.past.stamp.max(past.stamp);
            Past { stamp, ..past }
        })
    }

    /// Returns the monotonic time and the wall clock of the node.
    pub(crate) fn moment(&self, now: Instant) -> Moment {
        let time = Time::at(Duration::from_micros(now.saturating_sub(self.started_at)));
        let wall_ms = wall_ms(now).saturating_add_signed(self.wall_ahead);
        Moment { time, wall_ms }
    }

    /// Returns the time by which the node accepts requests, and how reliable that time is. As in
    /// the runtime, the steady clock extrapolates from the replica's corrected time at its last
    /// batch.
    pub(crate) fn corrected_moment(&self, now: Instant) -> (Moment, Certainty) {
        let Moment {
            time,
            wall_ms: own_ms,
        } = self.moment(now);
        let process = self.process.as_ref();
        let corrected = process.and_then(|process| {
            let ahead_ms = self.batch_wall_ahead - process.manager.timekeeper().wall_ahead_ms();
            let wall_ms = wall_ms(now).saturating_add_signed(ahead_ms);
            process
                .has_topology
                .then(|| (wall_ms, process.manager.timekeeper().certainty()))
        });
        let (wall_ms, certainty) = corrected.unwrap_or((own_ms, Certainty::Unknown));
        (Moment { time, wall_ms }, certainty)
    }

    /// Converts a time of the process's monotonic clock to virtual time.
    pub(crate) fn virtual_time(&self, time: Time) -> Instant {
        let since_start = u64::try_from(time.since_start().as_micros()).unwrap_or(u64::MAX);
        self.started_at.saturating_add(since_start)
    }
}

/// Returns the true wall clock time, in milliseconds since the Unix epoch.
pub(crate) fn wall_ms(now: Instant) -> u64 {
    EPOCH_MS + now / 1_000
}

/// The true wall clock time at the start of a run.
const EPOCH_MS: u64 = 1_700_000_000_000;
