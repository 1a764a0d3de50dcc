//! The table of invariants that every run is checked for, one file each.
//!
//! | invariant | guarantee | checked at |
//! |---|---|---|
//! | `access` | a client gets what it was granted, and no revoked right | every request |
//! | `agreed_state` | buckets, roles, marks are stored first; decisions agree | replies, writes |
//! | `aliases` | a removal of one copy of a retried write removes all copies | the end |
//! | `backups` | a backup holds what was acknowledged, a restore returns it | each of them |
//! | `buckets` | a change of a bucket is decided once | the end |
//! | `causality` | no sibling vanishes unread, nothing overwritten reappears | commits, the end |
//! | `contexts` | a context covers only what its reader saw, or what was overwritten | every read |
//! | `contiguity` | an actor's own events have no gaps | every commit |
//! | `convergence` | replicas become byte-identical | the end |
//! | `counters` | an increment counts once, however often it is retried | the end |
//! | `deadlines` | a request is not executed after its caller has given up | every batch |
//! | `disk_space` | a nearly full disk takes deletes and no values | every write |
//! | `drops` | no majority serves the keys of an emptied bucket | every request |
//! | `durability` | an acknowledged write survives as its level says | every start, the end |
//! | `expiry` | an expired value is not shown | every answer |
//! | `finds` | a find returns all matching documents, and no others | every find, the end |
//! | `formings` | nodes of two formings never work together | every connection |
//! | `hints` | a stand-in drops only hints that every owner holds | every dropped hint, the end |
//! | `leases` | no two clients rely on a lease at once | the end of the faults |
//! | `marks` | the marks for length estimates and clears match the stored rows | the end |
//! | `monotonic_reads` | a monotonic read returns no older state than an earlier one | every read |
//! | `merges` | concurrent writes merge as the manual says | quiet reads, the end |
//! | `naming` | a dot names one row and one operation, for ever | every commit |
//! | `one_copy` | a key that is used in turns behaves as one copy would | every answer |
//! | `one_winner` | the conditional writes of a document are linearizable | the end |
//! | `outcomes` | a write reported as *not applied* is not applied | the end |
//! | `progress` | requests succeed beside faults that last | the standstill |
//! | `quotas` | a client gets its quota at each node, and no more | every request |
//! | `quorum_reads` | a read sees each write whose quorum overlaps its own | every read |
//! | `quorums` | an acknowledged write has reached w nodes | every write |
//! | `readiness` | a ready node has what it missed; all get ready | starts, the end |
//! | `removals` | an acknowledged removal has removed what its client meant | every read |
//! | `retries` | a vnode that holds an operation's events recognises its retries | every write |
//! | `returned_states` | a write returns the state right after itself | every write |
//! | `sessions` | a session reads its own writes and never an older state | every read |
//! | `size_limits` | a full bucket refuses puts, and nothing else | every write |
//! | `spans` | an atomic batch arrives as a whole | every commit |
//! | `status` | `status` agrees with what requests do | the standstill |
//! | `stock` | a bounded counter is not oversold | every answer |
//! | `strong_keys` | the history of a strong key is linearizable | the end of the faults |
//! | `trimming` | every owner still has what was trimmed, after any crash | every start |
//! | `watches` | a watcher's copy equals what reads show | every page |
//! | `lifetimes` | a key lives as long as its clients were told, and no longer | every answer |
//!
//! Each one catches a deliberate bug: `simulation/mutants.rs` has the pairs.

mod access;
mod agreed_state;
mod aliases;
mod backups;
mod buckets;
mod causality;
mod contexts;
mod contiguity;
pub(crate) mod convergence;
mod counters;
mod deadlines;
mod disk_space;
mod drops;
mod durability;
mod expiry;
mod finds;
mod formings;
mod hints;
mod leases;
mod lifetimes;
mod marks;
mod merges;
pub(crate) mod monotonic_reads;
mod naming;
mod one_copy;
mod one_winner;
mod outcomes;
mod progress;
pub(crate) mod quorum_reads;
mod quorums;
mod quotas;
mod readiness;
mod removals;
mod retries;
mod returned_states;
mod sessions;
mod size_limits;
mod spans;
mod status;
mod stock;
mod strong_keys;
mod trimming;
mod watches;

use std::collections::{BTreeMap, BTreeSet};

use crate::concurrent::History;
use crate::linearizable;
use crate::one_copy::{OneCopy, Turn};
use crate::sim::backups::Backup;
use crate::sim::expiring_clients::ExpiringOperation;
use crate::sim::finds::{DocumentWrite, Find};
use crate::sim::ledger::{Acked, Ledger, SimOperation, TestKey};
use crate::sim::probes::Probe;
use crate::sim::queue::Instant;
use crate::sim::sessions::SeenKey;
use crate::sim::snapshots::Shown;
use crate::sim::strong_clients::StrongValues;
use crate::sim::vnode_managers::VnodeManagers;
use crdt::Dot;
use crdt::dots::DotSet;
use protocol::cluster::{ClusterState, Decisions};
use protocol::control::StoredState;
use protocol::coordinator::{ReadDone, WriteDone};
use protocol::event::Event;
use protocol::keys::RowKey;
use protocol::storage::Source;
use protocol::vnode::Vnode;
use ring::change::Mark;
use ring::{BucketId, QBits, ReplicaCount, VnodeId};
use wire::{Content, Failure, Key, Kind, NodeStatus, Quota, State};

/// An event of a run, which the invariants compare with the ledger.
pub(crate) enum Observation<'a> {
    /// A node committed a batch. Holds the changes to one vnode.
    Committed(Committed<'a>),
    /// A node started and recovered its vnodes.
    Recovered {
        node: usize,
        manager: &'a VnodeManagers,
        /// The n of each bucket in the node's `cluster.state`.
        counts: &'a [ReplicaCount],
    },
    /// A vnode accepted a client's write, or recognised it as a retry.
    WriteHandled {
        node: usize,
        operation: usize,
        /// The vnode already held events of the operation.
        is_known: bool,
        is_repeated: bool,
    },
    /// A stand-in drops a hint. Reported for each owner whose disk was not replaced.
    HintDropped {
        node: usize,
        dot: Dot,
        owner: usize,
        /// Whether the owner has the event.
        holds: bool,
    },
    /// A node executed work that is useful only while its caller waits.
    RequestExecuted {
        node: usize,
        what: &'static str,
        at: Instant,
        /// The end of the caller's wait.
        until: Instant,
    },
    /// A coordinator answered a read.
    Read(AnsweredRead<'a>),
    /// A coordinator acknowledged a write.
    Acknowledged(&'a Acked, &'a WriteDone),
    /// A client heard this state as the answer to its read.
    Heard(&'a SimOperation, &'a State),
    /// A read of a key that expires as a whole has shown these additions.
    ExpiringRead(&'a ExpiringOperation, &'a BTreeSet<u32>),
    /// A find has reached its end.
    Found {
        find: &'a Find,
        writes: &'a [DocumentWrite],
        /// Lost disks may have taken the writes from before this time.
        durable_since: Instant,
    },
    /// A read has seen all writes to a key that several callers share.
    Merged {
        key: &'a Key,
        kind: Kind,
        history: &'a History,
        state: &'a State,
    },
    /// The cluster has converged after callers have raced for a document.
    Contested {
        key: &'a Key,
        writes: &'a [linearizable::Write],
        last: linearizable::Document,
    },
    /// A request has succeeded for a key that is used in turns.
    TurnTaken {
        key: &'a str,
        before: &'a OneCopy,
        turn: &'a Turn,
    },
    /// A client heard that its read or write has failed.
    Refused(&'a Failure),
    /// A client heard that its session is lost.
    SessionLost,
    /// A request that needs a majority of the owners has succeeded in this generation of a bucket.
    Served {
        generation: BucketId,
        began: Instant,
    },
    /// A node has let a request of the shop or the guest pass, or has denied it.
    AccessDecided {
        node: usize,
        is_guest: bool,
        is_allowed: bool,
        /// When the disk of the node was last replaced.
        disk_since: Instant,
    },
    /// A node serves the process of a peer from now on.
    Admitted {
        node: usize,
        peer: usize,
        is_foreign: bool,
    },
    /// A node has shown rows of a bucket. `is_dropped` if the node may have confirmed its drop.
    RowsShown { node: usize, is_dropped: bool },
    /// A node has checked a request against the quota of its client, if the client has a quota.
    QuotaChecked {
        node: usize,
        quota: Option<Quota>,
        /// When this process has admitted the earlier requests of that client.
        admitted: &'a [Instant],
        now: Instant,
        is_refused: bool,
    },
    /// A replica has answered a client's write, with the given free space on its disk.
    SpaceChecked {
        node: usize,
        free_bytes: u64,
        /// The write stores a value.
        puts: bool,
        only_deletes: bool,
        /// The node lacks events that another owner has reported for this write.
        is_behind: bool,
        is_applied: bool,
        /// The write was refused for lack of space.
        is_refused: bool,
    },
    /// A node has let a write to the limited bucket pass, or has refused it for the limit.
    SizeChecked {
        node: usize,
        /// The size of the bucket at the node's last measurement, scaled to all partitions.
        size: u64,
        limit: Option<u64>,
        puts: bool,
        is_refused: bool,
    },
    /// A node no longer waits for a running peer, but lacks some of the events that the peer had
    /// when the node started.
    StartEnded {
        node: usize,
        peer: usize,
        lacking: &'a DotSet,
    },
    /// The status that an owner reports after the cluster has converged.
    StatusAtRest { node: usize, status: &'a NodeStatus },
    /// A watcher that had not caught up was shown these events.
    WatcherCatchesUp {
        vnode: VnodeId,
        quorum: ReadQuorum,
        shown: &'a DotSet,
    },
    /// A watcher has applied a page.
    PageApplied {
        /// The events that the watcher had been shown before this page, and including this page.
        before: &'a DotSet,
        shown: &'a DotSet,
        copy: &'a BTreeMap<Key, State>,
        /// The states that reads show at the page's clock, if the copy must equal them.
        expected: Option<&'a BTreeMap<Key, State>>,
    },
    /// A watcher was told to start again with a snapshot.
    WatcherReset { needs_majority: bool },
    /// A watcher of strong keys has caught up with the converged cluster.
    StrongKeysWatched {
        copy: &'a StrongValues,
        expected: &'a StrongValues,
    },
    /// A backup has read the last page of a partition.
    PartitionBackedUp {
        vnode: VnodeId,
        began: Instant,
        is_at_rest: bool,
        backup: &'a Backup,
        shown: &'a Shown,
    },
    /// A backup of the converged cluster has ended with these strong keys.
    StrongKeysBackedUp {
        copy: &'a StrongValues,
        expected: &'a StrongValues,
    },
    /// A key was restored into the converged cluster, and read afterwards.
    KeyRestored {
        subject: &'a TestKey,
        saved: &'a [Content],
        restored: &'a [Content],
    },
    /// The converged cluster has refused a request of a restore.
    RestoreFailed(&'a str),
    /// A request was tried beside lasting faults.
    Probed { probe: &'a Probe, is_promised: bool },
    /// `status` has said whether the requests for a partition succeed, and they were tried.
    Judged {
        vnode: VnodeId,
        is_strong: bool,
        is_said: bool,
        succeeds: bool,
    },
    /// The clients of strong keys and leases have ended their work.
    FaultsEnded,
    /// A node told a peer or an operator that it has this state.
    StateAcknowledged {
        node: usize,
        state: &'a ClusterState,
        stored: Option<&'a StoredState>,
    },
    /// A node told the members its progress in a change of the ring.
    MarkAnnounced {
        node: usize,
        mark: Option<Mark>,
        stored: Option<&'a StoredState>,
    },
    /// A node acknowledged a bucket. `holders` counts the data owners that have stored the bucket,
    /// and all data owners: in the ring before the decision, after that ring's change, and now.
    BucketAcknowledged {
        name: &'a str,
        holders: [(usize, usize); 3],
    },
    /// A node stored decisions about buckets. `elsewhere` holds the decisions on some disk.
    DecisionsStored {
        node: usize,
        stored: &'a Decisions,
        elsewhere: &'a Decisions,
    },
    /// All faults are healed and the cluster has converged.
    Converged(&'a [RestingNode<'a>]),
}

/// The changes of one batch to one vnode.
pub(crate) struct Committed<'a> {
    pub(crate) node: usize,
    pub(crate) vnode: &'a Vnode,
    /// The events that the batch added, the vnode's own and received ones.
    pub(crate) events: &'a [Event],
    /// The rows that the batch changed.
    pub(crate) rows: &'a [RowKey],
    pub(crate) source: &'a dyn Source,
}

/// An answered read.
pub(crate) struct AnsweredRead<'a> {
    pub(crate) subject: usize,
    pub(crate) quorum: ReadQuorum,
    pub(crate) done: &'a ReadDone,
    pub(crate) is_monotonic: bool,
    /// What the session has seen of the key, if the client uses a session.
    pub(crate) known: Option<&'a SeenKey>,
}

/// Which owners a read has heard, and when.
#[derive(Clone, Copy)]
pub(crate) struct ReadQuorum {
    pub(crate) r: u8,
    pub(crate) n: ReplicaCount,
    /// The region in which the read has its quorum; `None` if it has a quorum in every region.
    pub(crate) region: Option<usize>,
    pub(crate) began: Instant,
}

/// A node after the cluster has converged.
pub(crate) struct RestingNode<'a> {
    pub(crate) node: usize,
    pub(crate) bits: QBits,
    pub(crate) manager: &'a VnodeManagers,
    pub(crate) source: &'a dyn Source,
    pub(crate) state: &'a ClusterState,
}

/// The name of a violated invariant, and how it was violated.
pub(crate) type Violation = (&'static str, String);

/// Returns an error if an invariant is violated. Ignores the observations that it does not need.
type Check = fn(&Observation<'_>, &Ledger) -> Result<(), String>;

macro_rules! table {
    ($($name:ident),*) => {
        &[$((stringify!($name), $name::check)),*]
    };
}

/// All invariants, by the names of their files.
pub(crate) const TABLE: &[(&str, Check)] = table![
    naming,
    expiry,
    stock,
    contiguity,
    spans,
    causality,
    contexts,
    quorums,
    quorum_reads,
    removals,
    returned_states,
    monotonic_reads,
    sessions,
    durability,
    trimming,
    hints,
    deadlines,
    convergence,
    marks,
    aliases,
    retries,
    outcomes,
    one_copy,
    one_winner,
    merges,
    counters,
    agreed_state,
    buckets,
    drops,
    strong_keys,
    leases,
    access,
    backups,
    formings,
    readiness,
    size_limits,
    disk_space,
    quotas,
    progress,
    status,
    watches,
    lifetimes,
    finds
];

/// Returns the names of all invariants.
pub fn names() -> impl Iterator<Item = &'static str> {
    TABLE.iter().map(|(name, _)| *name)
}
