//! The statistics of a node's vnodes and store, for the status, the metrics and the log. The
//! committer publishes them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt::clock::ClockSize;
use protocol::disk_space::Room;
use protocol::repair::hints::{Hints, KeptFor};
use protocol::replica::{Lag, LogUsage, Quarantine, Replica, ScrubCounts, Unreadable, WatchCounts};
use protocol::storage::Table;
use protocol::time::Time;
use protocol::vnode::Vnode;
use ring::{NodeId, Region, VnodeId};
use store::{Backlog, EngineStatistics};

/// The state of a node's vnodes and store at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Statistics {
    /// The vnodes that are not damaged, in the order of their ids.
    pub(crate) each: Vec<VnodeStatistics>,
    /// Their number.
    pub(crate) vnodes: u64,
    /// The number of them that are catching up and do not count for reads.
    pub(crate) catching_up: u64,
    /// The vnodes that are not used because they are damaged or cannot be read, each with a
    /// message.
    pub(crate) quarantined: BTreeMap<VnodeId, String>,
    /// The number of vnodes that do not vote on strong keys yet.
    pub(crate) recovering_votes: u64,
    /// Those among them that wait for an operator to accept a loss.
    pub(crate) lacking_voters: u64,
    /// How often this node has become the proposer of a partition.
    pub(crate) takeovers: u64,
    /// What watches cost.
    pub(crate) watches: WatchCounts,
    /// The number of operation records.
    pub(crate) records: u64,
    /// How many were freed early.
    pub(crate) freed_records: u64,
    /// The size of all clocks together.
    pub(crate) clocks: ClockSize,
    /// The hints, by owner.
    pub(crate) hints: BTreeMap<NodeId, KeptFor>,
    /// The events and the bytes of all hints. An event that several owners lack counts once.
    pub(crate) hints_kept: (u64, u64),
    /// The events that were delivered to owners since the start, counted for each owner.
    pub(crate) hints_delivered: u64,
    /// A message for each part of the hints that is damaged or cannot be read.
    pub(crate) hints_damaged: BTreeSet<String>,
    /// This node's events that each peer lacks, and vice versa.
    pub(crate) lags: BTreeMap<NodeId, Lag>,
    /// The peers that may have writes from before this start that are missing here.
    pub(crate) peers_ahead: BTreeSet<NodeId>,
    /// How far each other region is behind this node.
    pub(crate) region_lags: BTreeMap<Region, Duration>,
    /// The approximate number of rows.
    pub(crate) rows: u64,
    /// The number of events in the dotlog.
    pub(crate) events: u64,
    /// How much of its cap the event log takes.
    pub(crate) log: LogUsage,
    /// The bytes of the store's files.
    pub(crate) disk_bytes: u64,
    /// How often the store has slowed its writers down, or stopped them.
    pub(crate) stalls: u64,
    /// The number of stamps from peers that were too far in the future.
    pub(crate) stamps_ahead: u64,
    /// How far the wall clock is ahead of the cluster's median time, in milliseconds; 0 if they
    /// agree.
    pub(crate) clock_ahead_ms: i64,
    /// A peer whose clock contradicts this node's, and how far that is ahead of it.
    pub(crate) clock_dispute: Option<(NodeId, i64)>,
    /// Which writes the free disk space allows.
    pub(crate) room: Room,
    /// The free bytes of the disk. `None` if the store is in memory.
    pub(crate) free_bytes: Option<u64>,
    /// The store's backlog of compactions.
    pub(crate) backlog: Backlog,
    /// The results of comparing contents with the other owners.
    pub(crate) scrub: ScrubCounts,
    /// How long ago, in milliseconds, the vnode that was compared longest ago was found equal to
    /// all its other owners. If it never was, the time since the start.
    pub(crate) unagreed_ms: u64,
    /// When the statistics were collected.
    pub(crate) shown_at: Time,
    /// Why the last failed batch failed.
    pub(crate) failure: Option<String>,
}

/// The statistics of one vnode.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VnodeStatistics {
    /// The vnode.
    pub(crate) id: VnodeId,
    /// The number of other owners.
    pub(crate) others: u8,
    /// It is catching up and does not count for reads.
    pub(crate) is_catching_up: bool,
    /// It does not vote on strong keys yet.
    pub(crate) recovers_votes: bool,
    /// When the last scrub pass began that found it equal to all other owners. `None` if there was
    /// none since the start.
    pub(crate) agreed: Option<Time>,
}

/// Returns the size of all clocks together.
fn clocks(replica: &Replica) -> ClockSize {
    let sizes = replica.vnodes().map(|vnode| vnode.clock().size());
    sizes.fold(ClockSize::default(), |all, one| ClockSize {
        actors: all.actors + one.actors,
        beyond_bases: all.beyond_bases + one.beyond_bases,
    })
}

impl Statistics {
    /// Collects the statistics of a replica and its store.
    pub(crate) fn of(now: Time, replica: &Replica, engine: EngineStatistics) -> Self {
        let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let each: Vec<VnodeStatistics> = replica
            .vnodes()
            .map(|vnode| VnodeStatistics {
                id: vnode.id(),
                others: u8::try_from(vnode.peers().count()).unwrap_or(u8::MAX),
                is_catching_up: vnode.is_catching_up(),
                recovers_votes: replica.recovers_votes(vnode),
                agreed: replica.agreed(vnode.id()),
            })
            .collect();
        let shared = each.iter().filter(|vnode| vnode.others > 0);
        let agreed = shared.map(|vnode| vnode.agreed.unwrap_or_default());
        let unagreed = agreed.min().map(|oldest| now.since(oldest).as_millis());
        Self {
            vnodes: count(each.len()),
            catching_up: count(each.iter().filter(|vnode| vnode.is_catching_up).count()),
            lacking_voters: count(
                replica
                    .vnodes()
                    .filter(|vnode| vnode.lacks_voters())
                    .count(),
            ),
            recovering_votes: count(each.iter().filter(|vnode| vnode.recovers_votes).count()),
            takeovers: replica.takeovers(),
            watches: replica.watch_counts(),
            each,
            quarantined: replica
                .quarantined()
                .map(|(id, damaged)| (id, quarantine_message(id, damaged)))
                .chain(
                    replica
                        .unreadable()
                        .map(|(id, unreadable)| (id, unreadable_message(id, unreadable))),
                )
                .collect(),
            records: replica.vnodes().map(Vnode::records).sum(),
            freed_records: replica.freed_records(),
            clocks: clocks(replica),
            hints: replica.hints().kept(),
            hints_kept: replica.hints().total(),
            hints_delivered: replica.hints().delivered(),
            hints_damaged: damaged_hints(replica.hints()),
            lags: replica.lags(now),
            peers_ahead: replica.peers_ahead(),
            region_lags: replica.region_lags(now),
            rows: engine.rows_of(Table::Data),
            events: replica.awake().map(Vnode::logged_events).sum(),
            log: replica.log_usage(),
            disk_bytes: engine.disk_bytes,
            stalls: engine.stalls,
            stamps_ahead: replica.stamps_ahead(),
            clock_ahead_ms: replica.wall_ahead_ms(),
            clock_dispute: replica.clock_dispute(),
            room: Room::Ample,
            free_bytes: None,
            backlog: Backlog::default(),
            scrub: replica.scrub_counts(),
            shown_at: now,
            unagreed_ms: u64::try_from(unagreed.unwrap_or(0)).unwrap_or(u64::MAX),
            failure: None,
        }
    }

    /// Logs the damage that was found or repaired since `earlier`.
    pub(crate) fn log_changes(&self, earlier: &Self) {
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
