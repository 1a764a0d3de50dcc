//! The statistics of a node's vnodes and store, for the status, the metrics and the log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::disk_space::Room;
use crate::base::field_index::IndexId;
use crate::node::repair::hints::{Hints, KeptFor};
use crate::node::vnode_manager::{
    Lag, LogUsage, Quarantine, ScrubCounts, Unreadable, VnodeManager, WatchCounts,
};
use crate::vnode::core::Vnode;
use common::health::{Condition, Impairment};
use common::time::Time;
use crdt::clock::ClockSize;
use ring::{NodeId, Region, VnodeId};
use wire::Refill;

/// The state of a node's vnodes and store at one moment.
#[derive(Clone, Debug, Default)]
pub struct Statistics {
    /// The vnodes that are not damaged, in the order of their ids.
    pub each: Vec<VnodeStatistics>,
    /// Their number.
    pub vnodes: u64,
    /// The number of them that are catching up and do not count for reads.
    pub catching_up: u64,
    /// The progress of the vnodes that copy their data from other owners.
    pub refill: Option<Refill>,
    /// The vnodes that are not used because they are damaged or cannot be read, each with a
    /// message.
    pub quarantined: BTreeMap<VnodeId, String>,
    /// The number of vnodes that do not vote on strong keys yet.
    pub recovering_votes: u64,
    /// Those among them that wait for an operator to accept a loss.
    pub lacking_voters: u64,
    /// How often this node has become the proposer of a partition.
    pub takeovers: u64,
    /// The sum of the vnodes' progress for each index, in percent of one vnode.
    pub index_progress: BTreeMap<IndexId, u64>,
    /// How many values each index skips in the vnodes.
    pub index_skips: BTreeMap<IndexId, u64>,
    /// How often a vnode has rebuilt a damaged index.
    pub index_rebuilds: u64,
    /// What watches cost.
    pub watches: WatchCounts,
    /// The number of operation records.
    pub records: u64,
    /// How many were freed early.
    pub freed_records: u64,
    /// The size of all clocks together.
    pub clocks: ClockSize,
    /// The hints, by owner.
    pub hints: BTreeMap<NodeId, KeptFor>,
    /// The events and the bytes of all hints. An event that several owners lack counts once.
    pub hints_kept: (u64, u64),
    /// The events that were delivered to owners since the start, counted for each owner.
    pub hints_delivered: u64,
    /// A message for each part of the hints that is damaged or cannot be read.
    pub hints_damaged: BTreeSet<String>,
    /// This node's events that each peer lacks, and vice versa.
    pub lags: BTreeMap<NodeId, Lag>,
    /// The peers that may have writes from before this start that are missing here.
    pub peers_ahead: BTreeSet<NodeId>,
    /// The silent owners without which vnodes that have lost their data do not count for reads.
    pub needed_owners: BTreeSet<NodeId>,
    /// The vnodes that were refilled from too few intact owners.
    pub possible_losses: u64,
    /// The running owners that keep expired keys from being removed.
    pub sweep_blockers: BTreeSet<NodeId>,

    /// How far each other region is behind this node.
    pub region_lags: BTreeMap<Region, Duration>,
    /// The approximate number of rows.
    pub rows: u64,
    /// The number of events in the dotlog.
    pub events: u64,
    /// How much of its cap the event log takes.
    pub log: LogUsage,
    /// How much of its space for operation ids the fullest vnode has used while a node is away.
    pub id_space_percent: u64,
    /// The bytes of the store's files.
    pub disk_bytes: u64,
    /// How often the store has slowed its writers down, or stopped them.
    pub stalls: u64,
    /// How many rows and ranges the store has looked up behind its cache of rows.
    pub lookups: u64,
    /// The memory of the store's caches.
    pub cache_bytes: u64,
    /// The memory of the store's write buffers.
    pub write_buffer_bytes: u64,
    /// The memory of the deferred records.
    pub record_bytes: u64,
    /// The number of stamps from peers that were too far in the future.
    pub stamps_ahead: u64,
    /// How far the wall clock is ahead of the cluster's median time, in milliseconds; 0 if they
    /// agree.
    pub clock_ahead_ms: i64,
    /// A peer whose clock contradicts this node's, and how far that is ahead of it.
    pub clock_dispute: Option<(NodeId, i64)>,
    /// Which writes the free disk space allows.
    pub room: Room,
    /// The level that peers may still assume, shortly after space was freed.
    pub room_known_to_peers: Room,
    /// The free bytes of the disk. `None` if the store is in memory.
    pub free_bytes: Option<u64>,
    /// The files that wait for a compaction.
    pub unsorted_files: u64,
    /// Their bytes.
    pub unsorted_bytes: u64,
    /// The share of the writes that are refused because of them, in thousandths.
    pub pressure: u16,
    /// The results of comparing contents with the other owners.
    pub scrub: ScrubCounts,
    /// How long ago, in milliseconds, the vnode that was compared longest ago was found equal to
    /// all its other owners. If it never was, the time since the start.
    pub unagreed_ms: u64,
    /// How long ago each other pass over the store was last complete.
    pub pass_ages: BTreeMap<&'static str, Duration>,
    /// The limit on the connections of clients, if it is reached.
    pub connections_at_limit: Option<u64>,
    /// When the statistics were collected.
    pub shown_at: Time,
    /// Why the last failed batch failed.
    pub failure: Option<String>,
}

/// The statistics of one vnode.
#[derive(Clone, Copy, Debug)]
pub struct VnodeStatistics {
    /// The vnode.
    pub id: VnodeId,
    /// The number of other owners.
    pub others: u8,
    /// It is catching up and does not count for reads.
    pub is_catching_up: bool,
    /// It does not vote on strong keys yet.
    pub recovers_votes: bool,
    /// When the last scrub pass began that found it equal to all other owners. `None` if there was
    /// none since the start.
    pub agreed: Option<Time>,
}

/// An operation id and a span, in a tree whose nodes are about half full.
const DEFERRED_RECORD_BYTES: u64 = 128;

/// Returns the size of all clocks together.
fn clocks(manager: &VnodeManager) -> ClockSize {
    let sizes = manager.vnodes().map(|vnode| vnode.clock().size());
    sizes.fold(ClockSize::default(), |all, one| ClockSize {
        actors: all.actors + one.actors,
        beyond_bases: all.beyond_bases + one.beyond_bases,
    })
}

/// Returns the progress of the refills of two shards together.
fn sum_of(one: Refill, other: Refill) -> Refill {
    Refill {
        vnodes: one.vnodes + other.vnodes,
        rows: one.rows + other.rows,
        rows_per_second: one.rows_per_second + other.rows_per_second,
        parts_left: one.parts_left + other.parts_left,
        parts_per_second: one.parts_per_second + other.parts_per_second,
        stalled_seconds: one.stalled_seconds.max(other.stalled_seconds),
        is_paused: one.is_paused && other.is_paused,
    }
}

impl Statistics {
    /// Collects the statistics of a vnode manager. Those of the store are left to its driver.
    pub fn of(now: Time, manager: &VnodeManager) -> Self {
        let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let each: Vec<VnodeStatistics> = manager
            .vnodes()
            .map(|vnode| VnodeStatistics {
                id: vnode.id(),
                others: u8::try_from(vnode.peers().count()).unwrap_or(u8::MAX),
                is_catching_up: vnode.is_catching_up(),
                recovers_votes: manager.recovers_votes(vnode),
                agreed: manager.agreed(vnode.id()),
            })
            .collect();
        let shared = each.iter().filter(|vnode| vnode.others > 0);
        let agreed = shared.map(|vnode| vnode.agreed.unwrap_or_default());
        let unagreed = agreed.min().map(|oldest| now.since(oldest).as_millis());
        Self {
            vnodes: count(each.len()),
            catching_up: count(each.iter().filter(|vnode| vnode.is_catching_up).count()),
            lacking_voters: count(
                manager
                    .vnodes()
                    .filter(|vnode| vnode.lacks_voters())
                    .count(),
            ),
            recovering_votes: count(each.iter().filter(|vnode| vnode.recovers_votes).count()),
            refill: manager.refill(now),
            takeovers: manager.takeovers(),
            index_progress: manager.index_progress(),
            index_skips: manager.index_skips(),
            index_rebuilds: manager.index_rebuilds(),
            watches: manager.watch_counts(),
            each,
            quarantined: manager
                .quarantined()
                .map(|(id, damaged)| (id, quarantine_message(id, damaged)))
                .chain(
                    manager
                        .unreadable()
                        .map(|(id, unreadable)| (id, unreadable_message(id, unreadable))),
                )
                .collect(),
            records: manager.vnodes().map(Vnode::records).sum(),
            freed_records: manager.freed_records(),
            record_bytes: count(manager.awake().map(Vnode::deferred_records).sum())
                * DEFERRED_RECORD_BYTES,
            clocks: clocks(manager),
            hints: manager.hints().kept(),
            hints_kept: manager.hints().total(),
            hints_delivered: manager.hints().delivered(),
            hints_damaged: damaged_hints(manager.hints()),
            lags: manager.lags(now),
            peers_ahead: manager.peers_ahead(),
            needed_owners: manager.needed_owners(),
            possible_losses: count(manager.possible_losses()),
            sweep_blockers: manager
                .awake()
                .flat_map(|vnode| vnode.sweep_blockers(now))
                .collect(),
            region_lags: manager.region_lags(now),
            events: manager.awake().map(Vnode::logged_events).sum(),
            log: manager.log_usage(),
            id_space_percent: manager.id_space_percent(),
            stamps_ahead: manager.stamps_ahead(),
            clock_ahead_ms: manager.wall_ahead_ms(),
            clock_dispute: manager.clock_dispute(),
            room: manager.room(),
            room_known_to_peers: manager.room_known_to_peers(now),
            scrub: manager.scrub_counts(),
            shown_at: now,
            pass_ages: manager.pass_ages(now),
            unagreed_ms: u64::try_from(unagreed.unwrap_or(0)).unwrap_or(u64::MAX),
            ..Self::default()
        }
    }

    /// Returns what a node with these vnodes can do. `serving` is what it could if they had no
    /// problem.
    pub fn condition(&self, serving: &Condition) -> Condition {
        let recovering = self.each.iter().filter(|vnode| vnode.recovers_votes);
        let recovering = recovering.map(|vnode| (vnode.id, Impairment::RecoversVotes));
        let catching_up = self.each.iter().filter(|vnode| vnode.is_catching_up);
        let catching_up = catching_up.map(|vnode| (vnode.id, Impairment::CatchingUp));
        let damaged = self.quarantined.keys().map(|&id| (id, Impairment::Damaged));
        // A node that has just started knows nothing about its vnodes yet.
        let is_known = self.vnodes > 0 || !self.quarantined.is_empty();
        Condition {
            takes_writes: self.room.takes_growth() && self.failure.is_none(),
            keeps_hints: !self.hints.is_empty(),
            impaired: is_known.then(|| recovering.chain(catching_up).chain(damaged).collect()),
            ..*serving
        }
    }

    /// Adds the statistics of another shard. Figures for the whole node are not added up.
    pub fn add(&mut self, other: &Self) {
        self.each.extend(&other.each);
        self.each.sort_unstable_by_key(|vnode| vnode.id);
        self.vnodes += other.vnodes;
        self.catching_up += other.catching_up;
        self.refill = self.refill.into_iter().chain(other.refill).reduce(sum_of);
        self.recovering_votes += other.recovering_votes;
        self.lacking_voters += other.lacking_voters;
        self.takeovers += other.takeovers;
        self.index_rebuilds += other.index_rebuilds;
        for (&index, percent) in &other.index_progress {
            *self.index_progress.entry(index).or_default() += percent;
        }
        for (&index, count) in &other.index_skips {
            *self.index_skips.entry(index).or_default() += count;
        }
        self.watches += other.watches;
        self.quarantined.extend(other.quarantined.clone());
        self.records += other.records;
        self.record_bytes += other.record_bytes;
        self.freed_records += other.freed_records;
        self.events += other.events;
        self.log.bytes += other.log.bytes;
        self.log.limit += other.log.limit;
        self.log.cut_vnodes += other.log.cut_vnodes;
        self.id_space_percent = self.id_space_percent.max(other.id_space_percent);
        self.clocks = ClockSize {
            actors: self.clocks.actors + other.clocks.actors,
            beyond_bases: self.clocks.beyond_bases + other.clocks.beyond_bases,
        };
        for (&owner, kept) in &other.hints {
            let of_owner = self.hints.entry(owner).or_insert_with(|| KeptFor {
                since_ms: u64::MAX,
                ..KeptFor::default()
            });
            of_owner.events += kept.events;
            of_owner.bytes += kept.bytes;
            of_owner.since_ms = of_owner.since_ms.min(kept.since_ms);
        }
        self.hints_kept.0 += other.hints_kept.0;
        self.hints_kept.1 += other.hints_kept.1;
        self.hints_delivered += other.hints_delivered;
        self.hints_damaged.extend(other.hints_damaged.clone());
        for (&peer, lag) in &other.lags {
            let of_peer = self.lags.entry(peer).or_default();
            of_peer.missing_here += lag.missing_here;
            of_peer.missing_there += lag.missing_there;
            of_peer.overdue_there += lag.overdue_there;
        }
        self.peers_ahead.extend(&other.peers_ahead);
        self.needed_owners.extend(&other.needed_owners);
        self.possible_losses += other.possible_losses;
        self.sweep_blockers.extend(&other.sweep_blockers);
        for (region, &lag) in &other.region_lags {
            let known = self.region_lags.entry(region.clone()).or_default();
            *known = lag.max(*known);
        }
        for (job, &age) in &other.pass_ages {
            let known = self.pass_ages.entry(job).or_default();
            *known = age.max(*known);
        }
        self.stamps_ahead += other.stamps_ahead;
        self.room = self.room.max(other.room);
        self.room_known_to_peers = self.room_known_to_peers.max(other.room_known_to_peers);
        self.scrub = ScrubCounts {
            walked: self.scrub.walked + other.scrub.walked,
            restored: self.scrub.restored + other.scrub.restored,
            lacking_there: self.scrub.lacking_there + other.scrub.lacking_there,
            given_up: self.scrub.given_up + other.scrub.given_up,
            alarms: self.scrub.alarms + other.scrub.alarms,
        };
        self.unagreed_ms = self.unagreed_ms.max(other.unagreed_ms);
        self.shown_at = self.shown_at.min(other.shown_at);
        if self.failure.is_none() {
            self.failure.clone_from(&other.failure);
        }
    }

    /// Logs the damage that was found or repaired, and the limits that were reached, since
    /// `earlier`.
    pub fn log_changes(&self, earlier: &Self) {
        for (id, message) in &self.quarantined {
            if earlier.quarantined.get(id) != Some(message) {
                tracing::error!("{message}");
            }
        }
        for id in earlier.quarantined.keys() {
            if !self.quarantined.contains_key(id) {
                let partition = id.partition.0;
                tracing::warn!(partition, "a vnode that was out of use has restarted");
            }
        }
        for message in self.hints_damaged.difference(&earlier.hints_damaged) {
            tracing::error!("{message}");
        }
        if self.log.cut_vnodes > 0 && earlier.log.cut_vnodes == 0 {
            tracing::warn!(
                limit_bytes = self.log.limit,
                "the event log has reached its limit and is cut: the owner that lacks these \
                 writes has to copy whole vnodes; see `starling status`"
            );
        }
        if let (Some(limit), None) = (self.connections_at_limit, earlier.connections_at_limit) {
            tracing::warn!(
                limit,
                "new clients are refused, but nodes and admins still get in: raise \
                 `limits.connections`, or share one client in each process"
            );
        }
        let restored = self.scrub.restored.saturating_sub(earlier.scrub.restored);
        if restored > 0 {
            tracing::error!(
                restored,
                "this node had lost rows that all other owners have, and has restored them: check \
                 its disk"
            );
        }
        let alarms = self.scrub.alarms.saturating_sub(earlier.scrub.alarms);
        if alarms > 0 {
            tracing::error!(
                alarms,
                "owners with equal clocks hold different rows, and it is unclear which are right; \
                 nothing was changed: check the disks of all owners, and compare important keys \
                 with `starling inspect`"
            );
        }
    }
}

/// Returns the message for a damaged vnode.
fn quarantine_message(id: VnodeId, damaged: &Quarantine) -> String {
    let what = format!("partition {} (n = {})", id.partition.0, id.n);
    let reason = damaged.reason();
    match damaged.stuck() {
        Some(stuck) => format!(
            "{what} is damaged ({reason}) and cannot be emptied ({stuck}): stop this node, move \
             the directory `db` out of its data directory and start it again; it then copies its \
             data from the other owners"
        ),
        None if damaged.is_emptying() => {
            format!("{what} was damaged ({reason}) and is being refilled from the other owners")
        }
        None if !damaged.unused_at().is_empty() => {
            let nodes = damaged.unused_at().iter().map(ToString::to_string);
            format!(
                "{what} is damaged ({reason}) and out of use, and so is the copy on node {}. If \
                 that copy is damaged too, the nodes may be waiting for each other. To discard \
                 this copy, stop this node, move the directory `db` out of its data directory and \
                 start it again; it then copies its data from the owners that are in use",
                nodes.collect::<Vec<_>>().join(", node ")
            )
        }
        None => format!(
            "{what} is damaged ({reason}) and out of use: it is refilled once the other owners \
             have everything that it held; until then it is left unchanged, since it may be the \
             last copy"
        ),
    }
}

/// Returns the message for a vnode that cannot be read now.
fn unreadable_message(id: VnodeId, unreadable: &Unreadable<Vnode>) -> String {
    let next = if unreadable.has_served() {
        "the node retries, and scrubs this vnode next: if it cannot be read for ten seconds, it \
         counts as damaged; check the disk"
    } else {
        "it could not be opened since the node started, and is retried once a minute. Check the \
         disk. If it stays unreadable, stop this node, move the directory `db` out of its data \
         directory and start it again; it then copies its data from the other owners, if there are \
         any"
    };
    format!(
        "partition {} (n = {}) is out of use, because part of it could not be read ({}): {next}",
        id.partition.0,
        id.n,
        unreadable.reason()
    )
}

/// Returns a message for each part of the hints that is damaged or cannot be read.
fn damaged_hints(hints: &Hints) -> BTreeSet<String> {
    let what = |id: VnodeId| {
        let partition = id.partition.0;
        let n = id.n;
        format!("the hints for the owners of partition {partition} (n = {n})")
    };
    let damaged = hints.damaged().map(|(id, reason)| {
        format!(
            "{} are damaged ({reason}): this node neither delivers nor adds to them. The owners \
             get these writes from each other, except for those that only stand-ins acknowledged: \
             have clients repeat them. The damaged data stays on disk; check the disk",
            what(id)
        )
    });
    let unreadable = hints.unreadable().map(|(id, reason)| {
        format!(
            "{} could not be read ({reason}): this node neither delivers nor adds to them until it \
             can read them. It retries at least once a minute. The owners get these writes from \
             each other, except for those that only stand-ins acknowledged; check the disk",
            what(id)
        )
    });
    let not_found = hints.list_error().map(|reason| {
        format!(
            "part of the hint store could not be read ({reason}): the hints in it are not \
             delivered until this node can read it. It retries at least once a minute. All other \
             hints are delivered; check the disk"
        )
    });
    damaged.chain(unreadable).chain(not_found).collect()
}
