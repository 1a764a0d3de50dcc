//! Tracks the lifetimes of a vnode's keys ([`crdt::window`]) from their end to their removal.
//!
//! ```text
//!   its end has passed ──> closed ──┤──> its versions are removed ──┤──> its row is removed
//!   it has no versions ─────────────────────────────────────────────┤──> its row is removed
//!   a version has no lifetime row ──────────────────────────────────┤──> the row is written
//! ```
//!
//! Each `┤` is a **barrier**: every owner durably holds all events that this vnode had before the
//! barrier, and this vnode has all events that the owners had by then. An owner that knows a
//! lifetime is closed neither writes into nor extends that lifetime. So after the first barrier,
//! every extension and every version has arrived, even from other regions. The second barrier keeps
//! the lifetime's row until no owner has a version that depends on the row.
//!
//! Every step is an event, and is safe to repeat. The first owner acts at once, and the other
//! owners step in after some seconds. The vnode queues the lifetimes that end next. Further
//! lifetimes of watched buckets wait in its `overflow`, and the sweep for expired versions finds
//! the rest.
//!
//! An absent owner may have extended any lifetime that it knows, so such lifetimes wait for that
//! owner. If all other lifetimes waited too, a long outage would fill the disks. So a lifetime
//! records its opening time if an owner is silent or has a full disk. The barrier skips that owner
//! if no node has had contact with the owner since, or if the owner confirms after a barrier that
//! its disk has stayed full.
//!
//! Until its rows are removed, a large expired key slows down the writes that reuse its name.

mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use crate::base::command::{Command, Target};
use crate::base::keys::RowKey;
use crate::base::lifetimes::{Lifetimes, last_end};
use crate::base::storage::{ReadAhead, SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::core::{State, Vnode};
use common::time::Time;
use crdt::Row;
use crdt::dots::DotSet;
use crdt::kinds::extremum;
use crdt::window::End;
use ring::NodeId;
pub(crate) use sweep::LifetimeSweeper;

/// The lifetimes that a vnode has yet to process, identified by their row keys.
#[derive(Debug, Default)]
pub(super) struct LifetimeQueue {
    /// A time that has passed on every wall clock.
    passed_ms: u64,
    /// The lifetimes to check next, by due time. An entry is stale if its lifetime was extended.
    due: BTreeSet<(u64, RowKey)>,
    /// The first lane waits for all owners, the second only for the owners that are not absent.
    lanes: [Lane; 2],
    pub(super) absence: Option<Absence>,
}

/// Owners of a vnode that do not answer, or have a full disk.
#[derive(Debug)]
pub(crate) struct Absence {
    pub(crate) owners: Vec<NodeId>,
    /// The absent owners know no lifetime that was opened after this time.
    pub(crate) since_ms: u64,
    /// Each owner with a full disk has confirmed that state in reply to a request sent at or after
    /// this time.
    pub(crate) confirmed_at: Time,
}

/// Lifetimes whose barriers need the same set of owners.
#[derive(Debug, Default)]
struct Lane {
    /// The lifetimes that wait for `barrier`.
    waiting: BTreeMap<RowKey, Step>,
    /// This vnode's clock when the barrier was set.
    barrier: DotSet,
    /// When the barrier was set.
    began_at: Time,
    /// When the required owners were first seen to have passed the barrier.
    passed_at: Option<Time>,
    /// The lifetimes that were queued after `barrier` was set, and so need the next barrier.
    next: BTreeMap<RowKey, Step>,
}

/// The owners that a lifetime's barrier needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Awaited {
    AllOwners,
    PresentOwners,
}

/// The action to take on a lifetime after a barrier.
#[derive(Debug)]
enum Step {
    /// Remove the lifetime's versions, starting at this row key.
    RemoveVersions(Vec<u8>),
    /// Remove the lifetime's row, now that the versions are gone.
    RemoveRow,
    /// Remove the lifetime's row, if the lifetime still has no versions.
    RemoveUnused,
    /// Write the missing row of a lifetime, with the end that a version carries.
    WriteRow(End),
}

impl LifetimeQueue {
    /// Returns true if a lifetime is open and its `end` has passed by the cluster's time. A single
    /// wrong wall clock must not close a lifetime for all owners.
    pub(super) fn may_close(&self, end: End) -> bool {
        let has_passed = |time_ms| time_ms <= self.passed_ms.saturating_add(STAMPS_AHEAD_MS);
        !end.is_closed() && end.time_ms().is_some_and(has_passed)
    }

    /// Returns the earliest due time in the queue.
    pub(super) fn next_due_ms(&self) -> Option<u64> {
        self.due.first().map(|&(at_ms, _)| at_ms)
    }

    /// Returns true if no lifetime waits for a barrier.
    pub(super) fn is_idle(&self) -> bool {
        let is_empty = |lane: &Lane| lane.waiting.is_empty() && lane.next.is_empty();
        self.lanes.iter().all(is_empty)
    }

    /// Returns the owners that the lifetime in `row` must wait for. Absent owners are skipped only
    /// if the lifetime was opened during their absence.
    fn awaited_by(&self, row: &Row) -> Awaited {
        let Some(absence) = &self.absence else {
            return Awaited::AllOwners;
        };
        mutant!(KnownWindowSwept => return Awaited::PresentOwners);
        match extremum::opened_ms(row) {
            Some(opened_ms) if opened_ms > absence.since_ms => Awaited::PresentOwners,
            Some(_) | None => Awaited::AllOwners,
        }
    }

    fn lane(&mut self, awaited: Awaited) -> &mut Lane {
        let [all, present] = &mut self.lanes;
        match awaited {
            Awaited::AllOwners => all,
            Awaited::PresentOwners => present,
        }
    }

    /// Queues a lifetime for the next barrier. Returns false if the lifetime is already queued or
    /// the lane is full. The sweep finds a rejected lifetime again.
    fn enqueue(&mut self, key: &RowKey, row: &Row, step: Step) -> bool {
        let Lane { waiting, next, .. } = self.lane(self.awaited_by(row));
        let is_known = waiting.contains_key(key) || next.contains_key(key);
        let is_taken = !is_known && waiting.len() + next.len() < MAX_WAITING;
        if is_taken {
            next.insert(key.clone(), step);
        }
        is_taken
    }
}

impl State {
    /// Schedules a check of the lifetime in `row`, for when this owner's turn comes.
    pub(super) fn expect_lifetime(&mut self, key: &RowKey, row: &Row) {
        debug_assert!(key.lifetime().is_some(), "the row holds a lifetime");
        self.rows.expiry.expect_more();
        let Some(at_ms) = extremum::end(row).and_then(|end| self.turn_ms(key, end)) else {
            return;
        };
        self.expect_lifetime_at(at_ms, key);
    }

    /// Schedules an immediate check of the lifetimes whose last versions `command` may remove.
    pub(super) fn expect_unused_lifetimes(
        &mut self,
        command: &Command,
        stage: &Stage<'_>,
    ) -> Result<(), SourceError> {
        let removes = |target: &&Target| !target.grows() && !target.edits.is_empty();
        let targets = command
            .targets
            .iter()
            .filter(|target| target.expiry.is_some());
        for target in targets.filter(removes) {
            for lifetime in Lifetimes::read(stage, &target.prefix)?.iter() {
                self.expect_lifetime_at(0, &target.prefix.lifetime(lifetime.id));
            }
        }
        Ok(())
    }

    fn expect_lifetime_at(&mut self, at_ms: u64, key: &RowKey) {
        let due = &mut self.rows.lifetimes.due;
        due.insert((at_ms, key.clone()));
        if due.len() > MAX_DUE
            && let Some((last_ms, last)) = due.pop_last()
            && self.journals.has_row(last.as_bytes())
        {
            self.rows.expiry.spill(last_ms, last);
        }
        debug_assert!(
            self.rows.lifetimes.due.len() <= MAX_DUE,
            "the queue is bounded"
        );
    }

    /// Returns when this owner should sweep a lifetime; `None` if the lifetime never ends.
    fn turn_ms(&self, key: &RowKey, end: End) -> Option<u64> {
        let is_first = self.counters.first_owner == Some(NodeId(self.actor.node));
        // Watchers wait for the closing event, so every owner closes a watched lifetime without
        // delay.
        let is_awaited = !end.is_closed() && self.journals.has_row(key.as_bytes());
        let delay_ms = if is_first || is_awaited {
            0
        } else {
            OTHERS_WAIT_MS
        };
        Some(end.time_ms()?.saturating_add(delay_ms))
    }
}

impl Vnode {
    /// Records a time that has passed on every wall clock.
    pub(crate) fn set_passed_ms(&mut self, passed_ms: u64) {
        self.state.rows.lifetimes.passed_ms = passed_ms;
    }

    /// Returns the keys to read ahead for the lifetimes that are due within `times_ms`.
    pub(crate) fn ending_keys(&self, times_ms: Range<u64>) -> impl Iterator<Item = ReadAhead> {
        let due = self.state.rows.lifetimes.due.iter();
        let due = due.take_while(move |(at_ms, _)| *at_ms < times_ms.end);
        let due = due.filter(move |(at_ms, _)| *at_ms >= times_ms.start);
        due.map(|(_, lifetime)| ReadAhead::of_key(&lifetime.prefix()))
    }

    /// Returns the owners that have blocked a barrier for `REPORT_AFTER`, and that the sweep would
    /// skip if they were stopped.
    pub(crate) fn sweep_blockers(&self, now: Time) -> impl Iterator<Item = NodeId> {
        let LifetimeQueue {
            lanes,
            absence,
            passed_ms,
            ..
        } = &self.state.rows.lifetimes;
        // Exempt only a lasting absence. An owner that keeps restarting begins a new absence each
        // time, and must be reported.
        let skipped = absence
            .as_ref()
            .filter(|absence| absence.since_ms + OTHERS_WAIT_MS < *passed_ms);
        let stuck = lanes.iter().filter(move |lane| {
            !lane.waiting.is_empty() && now.since(lane.began_at) >= REPORT_AFTER
        });
        let blockers = stuck.flat_map(|lane| {
            let peers = self.peers();
            let behind = peers.filter(|(_, view)| !view.durable().dots().covers(&lane.barrier));
            let mut blockers = Vec::from_iter(behind);
            if blockers.is_empty() {
                // A slow owner can also hold up the barrier with events that nobody can fetch.
                // Healthy owners are only a few events ahead.
                let clock = &self.state.clock;
                let ahead = self.peers().filter(|(_, view)| !clock.covers(view.clock()));
                blockers
                    .extend(ahead.max_by_key(|(_, view)| view.clock().missing_from(clock).len()));
            }
            blockers
        });
        blockers
            .map(|(owner, _)| owner)
            .filter(move |owner| skipped.is_none_or(|absence| !absence.owners.contains(owner)))
    }

    /// Sets the owners that are silent or have a full disk.
    pub(crate) fn set_absence(&mut self, absence: Option<Absence>) {
        self.state.rows.lifetimes.absence = absence;
    }

    /// Returns when the command's first key expires, if the client asked for that and the key
    /// exists.
    pub(crate) fn reported_end(
        &self,
        command: &Command,
        now_ms: u64,
        stage: &Stage<'_>,
    ) -> Result<Option<End>, SourceError> {
        let first = command.targets.first();
        let Some(target) =
            first.filter(|target| target.expiry.is_some_and(|expiry| expiry.is_reported))
        else {
            return Ok(None);
        };
        let lifetimes = Lifetimes::read(stage, &target.prefix)?;
        let rows = &self.state.rows;
        let Some(shown) = rows.shown_lifetime(&target.prefix, &lifetimes, now_ms, stage)? else {
            return Ok(None);
        };
        let unused = rows.unused_after(shown, &target.prefix, &lifetimes, now_ms, stage)?;
        let used = lifetimes.iter().filter(|it| !unused.contains(&it.id));
        Ok(last_end(used.chain([shown]).map(|lifetime| lifetime.end)))
    }
}

/// The most lifetimes in a vnode's `due` queue.
const MAX_DUE: usize = 512;
/// The most lifetimes that wait for barriers in each lane.
const MAX_WAITING: usize = 2_048;

/// How long the other owners leave a lifetime to the first owner.
const OTHERS_WAIT_MS: u64 = 15_000;

/// How far the stamp of a write may be ahead of the cluster's time.
const STAMPS_AHEAD_MS: u64 = 1_000;

/// How long a barrier may be blocked before the operator is told which owner is the cause.
const REPORT_AFTER: Duration = Duration::from_secs(40);
