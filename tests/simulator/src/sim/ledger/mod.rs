//! The ledger: every event that a vnode created, every operation of a client, and every promise of
//! a node to keep an event. The invariants compare it with what the nodes store and answer.

mod commands;
mod ownership;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use crate::history::History;
use crate::invariants::{Observation, TABLE, Violation};
use crate::sim::expiring_clients::ExpiringOperation;
use crate::sim::monotonic::MonotonicResult;
use crate::sim::plan::Plan;
use crate::sim::queue::{Instant, MS};
use crate::sim::regions::region_of;
use crdt::kinds::cleared;
use crdt::kinds::map::Path;
use crdt::window::WindowId as LifetimeId;
use crdt::{Context, Dot, OpId};
use protocol::cluster::BucketProperties;
use protocol::event::Event;
use protocol::keys::{KeyPrefix, RowKey};
use protocol::vnode::{Action, FieldEdit};
use ring::{BucketId, VnodeId};
use wire::{Durability, Key, Kind, Scope};

pub(crate) use commands::{ChangedDefault, Revocation};

/// The record of a run.
#[derive(Debug)]
pub(crate) struct Ledger {
    /// The plan of the run.
    pub(crate) plan: Plan,
    /// The keys that clients use.
    pub(crate) subjects: Vec<TestKey>,
    /// The generations of each bucket that a node has known.
    pub(crate) generations: BTreeMap<String, BTreeSet<BucketId>>,
    /// The generations that some node has known to be dropped.
    pub(crate) dropped: BTreeSet<BucketId>,
    /// When the deletion of a generation was acknowledged, if it has waited for the owners.
    pub(crate) deleted: BTreeMap<BucketId, Instant>,
    /// The acknowledged creations of the operators' own buckets.
    pub(crate) created: Vec<(String, BucketProperties)>,
    /// The changes to the defaults of the operators' buckets.
    pub(crate) defaults: Vec<ChangedDefault>,
    /// The acknowledged declarations of shapes, with the names of their buckets.
    pub(crate) shapes: Vec<(String, wire::Shape)>,
    /// When an operator last asked to grant the guest a right.
    pub(crate) granted: Option<Instant>,
    pub(crate) revocations: Vec<Revocation>,
    /// What clients were told about strong keys and the lease.
    pub(crate) history: History,
    /// The operations on keys that expire as a whole, in the order in which they began.
    pub(crate) expiring: Vec<ExpiringOperation>,
    /// The first violation that has not ended the run yet.
    violation: RefCell<Option<Violation>>,
    /// The operations of all clients, ordered by their start.
    pub(crate) operations: Vec<SimOperation>,
    /// Whether a node has lost acknowledged writes without knowing it, and still answers reads.
    pub(crate) has_unknown_loss: bool,
    /// Whether an event may be lost for good, because a crash took a batch or a disk was replaced.
    pub(crate) has_loss: bool,
    /// As many disks as a key has owners were full at the same time.
    pub(crate) were_all_owners_full: bool,
    /// Whether a node has lost its `cluster.state`, or was removed.
    pub(crate) has_lost_state: bool,
    /// A machine has lost power, and with it some batches.
    pub(crate) has_power_failure: bool,
    /// Whether an event log was cut at its cap.
    pub(crate) has_cuts: bool,
    /// The events of nodes that had reached no other node since their start, and so used their own
    /// wrong clocks.
    pub(crate) wrongly_timed: BTreeSet<Dot>,
    /// The events by which a fold has reset a share, each with the last increment that it moved.
    pub(crate) moves: BTreeMap<Dot, u64>,
    /// The lifetime into which the first attempt of each operation has written.
    pub(crate) lifetimes: BTreeMap<OpId, LifetimeId>,
    /// Whether a record was freed early.
    pub(crate) has_freed_records: bool,
    /// The nodes whose disk was replaced by an empty one or an older copy.
    pub(crate) new_disks: BTreeSet<usize>,
    /// The nodes that have returned to an older ring, because they lost their state.
    pub(crate) forgot_layout: BTreeSet<usize>,
    /// The nodes that were removed from the cluster.
    removed: BTreeSet<usize>,
    /// The vnodes that nodes have left. A node's later acknowledgements for such a vnode are not
    /// recorded as promises.
    left: BTreeSet<(usize, VnodeId)>,
    /// When a node has last left each vnode.
    pub(crate) last_left: BTreeMap<VnodeId, Instant>,
    /// When nodes got vnodes that they had not owned.
    got: BTreeMap<(usize, VnodeId), Instant>,
    /// The true time, in milliseconds since the Unix epoch.
    pub(crate) wall_ms: u64,
    /// The events that owners have trimmed from their dotlogs.
    trimmed: BTreeSet<(VnodeId, Dot)>,
    entries: Vec<LedgerEntry>,
    by_dot: BTreeMap<Dot, usize>,
    by_key: BTreeMap<KeyPrefix, Vec<usize>>,
    promises: BTreeMap<Dot, BTreeMap<usize, Promise>>,
    acked: BTreeMap<usize, Vec<Acked>>,
    revoked: u64,
    /// The results of monotonic reads, by key.
    shown: BTreeMap<usize, Vec<MonotonicResult>>,
    /// The hints that stand-ins keep, and since when.
    hints: BTreeMap<(usize, Dot), Instant>,
    /// The hints that stand-ins have dropped.
    dropped_hints: BTreeSet<(usize, Dot)>,
}

/// A key that clients use.
#[derive(Debug, Clone)]
pub(crate) struct TestKey {
    pub(crate) bucket: String,
    pub(crate) kind: Kind,
    pub(crate) key: Key,
    pub(crate) prefix: KeyPrefix,
    pub(crate) vnode: VnodeId,
    /// The id in the keys of its rows.
    pub(crate) generation: BucketId,
    /// Whether a node has known that its generation is dropped.
    pub(crate) is_dropped: bool,
    /// Whether clients reset this counter.
    pub(crate) is_reset: bool,
}

/// An operation of a client, including all its attempts.
#[derive(Debug, Clone)]
pub(crate) struct SimOperation {
    pub(crate) id: OpId,
    /// The key that the operation reads, or the first key that it changes.
    pub(crate) subject: usize,
    /// The changes to each key; empty for a read.
    pub(crate) changes: Vec<KeyChange>,
    /// The time to live of the written versions.
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) quorum: u8,
    pub(crate) scope: Scope,
    /// For a sloppy write: how many owners must acknowledge it. Stand-ins may replace the others.
    pub(crate) min_owners: Option<u8>,
    pub(crate) durability: Durability,
    pub(crate) is_monotonic: bool,
    /// Whether the changes are sent as a plain load.
    pub(crate) is_load: bool,
    pub(crate) invoked: Instant,
    pub(crate) ended: Option<(Instant, ClientOutcome)>,
}

/// The changes of an operation to one key.
#[derive(Clone)]
pub(crate) struct KeyChange {
    pub(crate) subject: usize,
    /// The context that the client passes.
    pub(crate) context: Context,
    /// The context, encoded as a token.
    pub(crate) token: Vec<u8>,
    pub(crate) edits: Vec<FieldEdit>,
}

/// Leaves out the token, which only repeats the context.
impl fmt::Debug for KeyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyChange")
            .field("subject", &self.subject)
            .field("context", &self.context)
            .field("edits", &self.edits)
            .finish()
    }
}

impl SimOperation {
    /// Returns the amount that the operation adds to a bounded counter; negative for a spend.
    pub(crate) fn stock_change(&self, subject: usize) -> i64 {
        let changes = self
            .changes
            .iter()
            .filter(|change| change.subject == subject);
        let edits = changes.flat_map(|change| &change.edits);
        let amount = |edit: &FieldEdit| match edit.action {
            Action::Bounded(amount) => amount,
            _ => 0,
        };
        edits.map(amount).sum()
    }

    /// Returns the paths and amounts of the operation's increments of one key.
    pub(crate) fn increments_of(&self, subject: usize) -> impl Iterator<Item = (&Path, i64)> {
        let of_key = self
            .changes
            .iter()
            .filter(move |key_change| key_change.subject == subject);
        let edits = of_key.flat_map(|key_change| &key_change.edits);
        edits.filter_map(|edit| match edit.action {
            Action::Increment(amount) => Some((&edit.path, amount)),
            _ => None,
        })
    }
}

/// The outcome of an operation, as far as its client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientOutcome {
    /// The operation succeeded.
    Succeeded,
    /// No attempt was applied anywhere.
    NotApplied,
    /// An attempt may have been applied.
    Unknown,
}

/// An event that a vnode created.
#[derive(Debug)]
pub(crate) struct LedgerEntry {
    pub(crate) event: Event,
    /// The operation that caused the event; `None` if the vnode created the event by itself.
    pub(crate) operation: Option<usize>,
    /// The value of the version that the event wrote; `None` for removals.
    pub(crate) body: Option<Bytes>,
    /// The expiry of that version, in milliseconds since the Unix epoch.
    pub(crate) expires_ms: Option<u64>,
    /// The events that this event may remove: those that its client had seen or, without a context,
    /// those that its coordinator had seen.
    pub(crate) covers: Context,
    /// The events recorded so far that cover this one.
    pub(crate) covered_by: Vec<Dot>,
}

impl LedgerEntry {
    /// Returns whether this event removes the version that `other` wrote.
    fn takes(&self, other: &Event) -> bool {
        self.covers.contains(other.dot) && self.is_about(&other.row)
    }

    /// Returns whether the event belongs to this row, or clears a range that contains the row.
    pub(crate) fn is_about(&self, row: &RowKey) -> bool {
        match self.event.row.cleared() {
            None => self.event.row == *row,
            Some((from, to)) => {
                let range = &from[..]..&to[..];
                range.contains(&row.as_bytes())
                    && !cleared::is_exempt(row.leaf())
                    && row.lifetime().is_none()
            }
        }
    }
}

/// A write that a coordinator acknowledged.
#[derive(Debug, Clone)]
pub(crate) struct Acked {
    pub(crate) operation: usize,
    pub(crate) dots: Vec<Dot>,
    pub(crate) w: u8,
    /// The region in which the write has its quorum; `None` if it has a quorum in every region.
    pub(crate) region: Option<usize>,
    /// The number of copies that the ledger must know of, by region.
    pub(crate) counted_regions: BTreeMap<usize, usize>,
    /// How many promises had been revoked when the write began. `None` for a retry, which may rely
    /// on older promises.
    pub(crate) revoked: Option<u64>,
    pub(crate) at: Instant,
}

/// What a crash destroys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crash {
    /// Everything that no barrier covered.
    Process,
    /// Everything that was not synced.
    Machine,
    /// The whole disk, or everything since a backup.
    Disk,
}

/// A node's promise to keep an event.
#[derive(Debug, Clone, Copy)]
struct Promise {
    level: Durability,
    /// Since when the node has held the event without interruption.
    since: Instant,
}

impl Ledger {
    pub(crate) fn new(plan: Plan) -> Self {
        Self {
            plan,
            subjects: Vec::new(),
            generations: BTreeMap::new(),
            dropped: BTreeSet::new(),
            granted: None,
            revocations: Vec::new(),
            history: History::default(),
            expiring: Vec::new(),
            deleted: BTreeMap::new(),
            created: Vec::new(),
            defaults: Vec::new(),
            shapes: Vec::new(),
            violation: RefCell::default(),
            operations: Vec::new(),
            has_unknown_loss: false,
            has_loss: false,
            were_all_owners_full: false,
            has_lost_state: false,
            has_power_failure: false,
            has_cuts: false,
            wrongly_timed: BTreeSet::new(),
            moves: BTreeMap::new(),
            lifetimes: BTreeMap::new(),
            has_freed_records: false,
            new_disks: BTreeSet::new(),
            forgot_layout: BTreeSet::new(),
            removed: BTreeSet::new(),
            left: BTreeSet::new(),
            last_left: BTreeMap::new(),
            got: BTreeMap::new(),
            wall_ms: 0,
            trimmed: BTreeSet::new(),
            entries: Vec::new(),
            by_dot: BTreeMap::new(),
            by_key: BTreeMap::new(),
            promises: BTreeMap::new(),
            acked: BTreeMap::new(),
            revoked: 0,
            shown: BTreeMap::new(),
            hints: BTreeMap::new(),
            dropped_hints: BTreeSet::new(),
        }
    }

    /// Checks all invariants with an observation.
    pub(crate) fn check(&self, observation: &Observation<'_>) {
        for (name, check) in TABLE {
            if let Err(what) = check(observation, self) {
                self.violate(name, what);
            }
        }
    }

    /// Records that an invariant is violated, which ends the run.
    pub(crate) fn violate(&self, invariant: &'static str, what: String) {
        if self.plan.focus.is_none_or(|focus| focus == invariant) {
            self.violation.borrow_mut().get_or_insert((invariant, what));
        }
    }

    pub(crate) fn take_violation(&mut self) -> Result<(), Violation> {
        self.violation.get_mut().take().map_or(Ok(()), Err)
    }

    /// Records an event that a vnode has just created.
    pub(crate) fn enter(&mut self, mut entry: LedgerEntry) {
        let index = self.entries.len();
        let dot = entry.event.dot;
        let of_key = self.by_key.entry(entry.event.row.prefix()).or_default();
        for &earlier in of_key.iter() {
            let earlier = &mut self.entries[earlier];
            if entry.takes(&earlier.event) {
                earlier.covered_by.push(dot);
            }
            if earlier.takes(&entry.event) {
                entry.covered_by.push(earlier.event.dot);
            }
        }
        of_key.push(index);
        self.by_dot.insert(dot, index);
        self.entries.push(entry);
    }

    pub(crate) fn entry(&self, dot: Dot) -> Option<&LedgerEntry> {
        self.by_dot.get(&dot).map(|&index| &self.entries[index])
    }

    pub(crate) fn entries(&self) -> &[LedgerEntry] {
        &self.entries
    }

    /// Returns all events of a key.
    pub(crate) fn entries_of(&self, prefix: &KeyPrefix) -> impl Iterator<Item = &LedgerEntry> {
        let of_key = self.by_key.get(prefix);
        of_key
            .into_iter()
            .flatten()
            .map(|&index| &self.entries[index])
    }

    /// Returns the events of one operation.
    pub(crate) fn dots_of(&self, operation: usize) -> impl Iterator<Item = Dot> {
        let changes = self.operations[operation].changes.iter();
        let prefixes = changes.map(move |key_change| &self.subjects[key_change.subject].prefix);
        let events = prefixes.flat_map(move |prefix| self.entries_of(prefix));
        let own = events.filter(move |entry| entry.operation == Some(operation));
        own.map(|entry| entry.event.dot)
    }

    /// Returns whether a row belongs to a key whose generation is dropped.
    pub(crate) fn is_dropped(&self, row: &RowKey) -> bool {
        let mut dropped = self.subjects.iter().filter(|subject| subject.is_dropped);
        dropped.any(|subject| row.is_of(&subject.prefix))
    }

    /// Returns whether a version may be hidden or gone because of its expiry.
    pub(crate) fn may_have_expired(&self, entry: &LedgerEntry) -> bool {
        // A majority of wrong clocks removes the version at the wrong time, as the manual says.
        let has_passed = |expiry| {
            expiry <= self.wall_ms + self.plan.clock_error() / MS || !self.plan.has_agreed_time()
        };
        entry.expires_ms.is_some_and(has_passed)
    }

    /// Returns the key with this prefix, unless it is dropped: owners discard its rows then.
    pub(crate) fn subject_of(&self, prefix: &KeyPrefix) -> Option<&TestKey> {
        self.subjects
            .iter()
            .find(|subject| subject.prefix == *prefix && !subject.is_dropped)
    }

    /// Records a node's promise to keep an event at a durability level. A stand-in may acknowledge
    /// a hint that it drops in the same batch; this makes no promise, because every owner holds the
    /// event.
    pub(crate) fn promise(&mut self, dot: Dot, node: usize, level: Durability, now: Instant) {
        let is_dropped = self.dropped_hints.contains(&(node, dot));
        if is_dropped || self.removed.contains(&node) || self.has_left(node, dot) {
            return;
        }
        let holders = self.promises.entry(dot).or_default();
        let promise = holders.entry(node).or_insert(Promise { level, since: now });
        promise.level = level.max(promise.level);
    }

    /// Revokes the promises of a node that do not survive this kind of crash.
    pub(crate) fn crash(&mut self, node: usize, crash: Crash) {
        let survives = |level: Durability| match crash {
            Crash::Process => level >= Durability::Wal,
            Crash::Machine => level >= Durability::Synced,
            Crash::Disk => false,
        };
        for holders in self.promises.values_mut() {
            let before = holders.len();
            holders.retain(|&holder, promise| holder != node || survives(promise.level));
            self.revoked += u64::from(holders.len() < before);
        }
    }

    /// Revokes all promises of a node for one vnode, which it has lost.
    pub(crate) fn lose_vnode(&mut self, node: usize, vnode: VnodeId) {
        let subjects = self
            .subjects
            .iter()
            .filter(|subject| subject.vnode == vnode);
        let entries = subjects.filter_map(|subject| self.by_key.get(&subject.prefix));
        for &entry in entries.flatten() {
            if let Some(holders) = self.promises.get_mut(&self.entries[entry].event.dot) {
                self.revoked += u64::from(holders.remove(&node).is_some());
            }
        }
    }

    /// Returns how many promises have been revoked so far.
    pub(crate) fn revoked(&self) -> u64 {
        self.revoked
    }

    /// Returns how many nodes are bound by a promise to keep an event.
    pub(crate) fn holders(&self, dot: Dot) -> usize {
        self.promises.get(&dot).map_or(0, BTreeMap::len)
    }

    /// Returns how many nodes in a region are bound by a promise to keep an event.
    pub(crate) fn holders_in(&self, dot: Dot, region: usize) -> usize {
        let holders = self.promises.get(&dot).into_iter().flat_map(BTreeMap::keys);
        holders
            .filter(|&&holder| region_of(&self.plan, holder) == region)
            .count()
    }

    /// Returns how many owners in a region have held an event without interruption since `since`.
    pub(crate) fn owners_holding(&self, dot: Dot, region: usize, since: Instant) -> usize {
        let holders = self.promises.get(&dot).into_iter().flatten();
        let holders = holders.filter(|&(&node, promise)| {
            // An owner that lost the event and received it again may have answered in between.
            !self.hints.contains_key(&(node, dot))
                && region_of(&self.plan, node) == region
                && promise.since <= since
        });
        holders.count()
    }

    /// Records that an owner has trimmed an event.
    pub(crate) fn trim(&mut self, vnode: VnodeId, dot: Dot) {
        self.trimmed.insert((vnode, dot));
    }

    /// Returns the events that owners of a vnode have trimmed.
    pub(crate) fn trimmed_of(&self, vnode: VnodeId) -> impl Iterator<Item = Dot> {
        let trimmed = self.trimmed.iter().filter(move |(id, _)| *id == vnode);
        trimmed.map(|&(_, dot)| dot)
    }

    /// Records that a stand-in keeps a hint.
    pub(crate) fn keep_hint(&mut self, node: usize, dot: Dot, now: Instant) {
        self.dropped_hints.remove(&(node, dot));
        self.hints.entry((node, dot)).or_insert(now);
    }

    /// Records that a stand-in has dropped a hint. Returns since when it had kept it.
    pub(crate) fn drop_hint(&mut self, node: usize, dot: Dot) -> Option<Instant> {
        self.dropped_hints.insert((node, dot));
        if let Some(holders) = self.promises.get_mut(&dot) {
            holders.remove(&node);
        }
        self.hints.remove(&(node, dot))
    }

    /// Returns the events that a node has promised to keep, with their durability levels.
    pub(crate) fn promised_by(&self, node: usize) -> impl Iterator<Item = (Dot, Durability)> {
        let held = self.promises.iter();
        held.filter_map(move |(&dot, holders)| Some((dot, holders.get(&node)?.level)))
    }

    /// Records a write that a coordinator acknowledged.
    pub(crate) fn ack(&mut self, acked: Acked) {
        for key_change in &self.operations[acked.operation].changes {
            let of_key = self.acked.entry(key_change.subject).or_default();
            of_key.push(acked.clone());
        }
    }

    /// Returns the acknowledged writes of a key.
    pub(crate) fn acked(&self, subject: usize) -> &[Acked] {
        self.acked.get(&subject).map_or(&[], Vec::as_slice)
    }

    /// Records the result of a monotonic read.
    pub(crate) fn show(&mut self, subject: usize, shown: MonotonicResult) {
        self.shown.entry(subject).or_default().push(shown);
    }

    /// Returns the results of the monotonic reads of a key.
    pub(crate) fn shown(&self, subject: usize) -> &[MonotonicResult] {
        self.shown.get(&subject).map_or(&[], Vec::as_slice)
    }
}
