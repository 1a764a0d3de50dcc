//! The windows of a vnode's keys ([`crdt::window`]), from their end to their removal.
//!
//! ```text
//!   its end has passed ──> closed ──┤──> its versions are removed ──┤──> its row is removed
//!   it has no versions ─────────────────────────────────────────────┤──> its row is removed
//!   a version has no window row ────────────────────────────────────┤──> the row is written
//! ```
//!
//! Each `┤` is a **barrier**: every owner holds durably all that this vnode had before it, and this
//! vnode has all that they had by then. An owner that knows a window as closed neither joins nor
//! extends it. So after the first barrier, every extension and every version is here, also from
//! another region. The second one keeps the row until no owner has a version that needs it.
//!
//! Every step is an event, and may be taken twice. The first owner takes them at once, and the
//! others if it has not done so some seconds later. The vnode remembers the windows that end next,
//! and the sweep for expired versions finds the others.
//!
//! A window that a missing owner may know waits for that owner, which may have extended it. All
//! others would fill the disks during a long outage. So a window that is opened while an owner is
//! silent or has a full disk notes the time. If no node has heard that owner since, or the owner
//! confirms after a barrier that its disk has stayed full, the barrier does without it.

mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use crate::base::command::{Command, Target};
use crate::base::keys::RowKey;
use crate::base::storage::{ReadAhead, SourceError, Stage};
use crate::base::windows::{Windows, last_end};
use crate::mutants::mutant;
use crate::partition::vnode::{State, Vnode};
use common::time::Time;
use crdt::Row;
use crdt::dots::DotSet;
use crdt::kinds::extremum;
use crdt::window::End;
use ring::NodeId;
pub(crate) use sweep::WindowSweeper;

/// The windows that a vnode is going to look at, by the keys of their rows.
#[derive(Debug, Default)]
pub(super) struct WindowQueue {
    /// A time that has passed by every wall clock.
    passed_ms: u64,
    /// Those that end next, each with its time. Some were extended since.
    due: BTreeSet<(u64, RowKey)>,
    /// Those that wait for all owners, and those that wait only for the present ones.
    lanes: [Lane; 2],
    pub(super) absence: Option<Absence>,
}

/// Owners of a vnode that do not answer, or have a full disk.
#[derive(Debug)]
pub(crate) struct Absence {
    pub(crate) owners: Vec<NodeId>,
    /// They know no window that was opened after this time.
    pub(crate) since_ms: u64,
    /// Those with a full disk have confirmed that in answers to questions from this time or later.
    pub(crate) confirmed_at: Time,
}

/// Windows that wait for barriers with the same owners.
#[derive(Debug, Default)]
struct Lane {
    /// Those that wait for `barrier`.
    waiting: BTreeMap<RowKey, Step>,
    barrier: DotSet,
    /// When the barrier was set, and when the owners that it needs had passed it.
    began_at: Time,
    passed_at: Option<Time>,
    /// Those that need a later barrier.
    next: BTreeMap<RowKey, Step>,
}

/// For whom a window waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Awaited {
    AllOwners,
    PresentOwners,
}

/// What is to be done with a window after a barrier.
#[derive(Debug)]
enum Step {
    /// To remove its versions, from this row on.
    RemoveVersions(Vec<u8>),
    /// To remove its row, now that its versions are gone.
    RemoveRow,
    /// To remove its row, if it still has no versions.
    RemoveUnused,
    /// To write its row with the end that a version has noted.
    WriteRow(End),
}

impl WindowQueue {
    /// May a window with this end be closed? A wrong clock must not close it for all owners.
    pub(super) fn may_close(&self, end: End) -> bool {
        let has_passed = |time_ms| time_ms <= self.passed_ms.saturating_add(STAMPS_AHEAD_MS);
        !end.is_closed() && end.time_ms().is_some_and(has_passed)
    }

    /// Returns when the next window is known to end.
    pub(super) fn next_due_ms(&self) -> Option<u64> {
        self.due.first().map(|&(at_ms, _)| at_ms)
    }

    /// Does no window wait for a barrier?
    pub(super) fn is_idle(&self) -> bool {
        let is_empty = |lane: &Lane| lane.waiting.is_empty() && lane.next.is_empty();
        self.lanes.iter().all(is_empty)
    }

    /// Returns for whom the window with this row has to wait.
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

    /// Lets a window wait for the next barrier. False if it waits already, or too many others do:
    /// then the sweep finds it again.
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
    /// Remembers when the row of a window has to be looked at.
    pub(super) fn expect_window(&mut self, key: &RowKey, row: &Row) {
        self.rows.expiry.expect_more();
        let Some(at_ms) = extremum::end(row).and_then(|end| self.turn_ms(key, end)) else {
            return;
        };
        self.expect_window_at(at_ms, key);
    }

    /// Has the windows looked at from which a command may have removed the last versions.
    pub(super) fn expect_unused_windows(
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
            for window in Windows::read(stage, &target.prefix)?.iter() {
                self.expect_window_at(0, &target.prefix.window(window.id));
            }
        }
        Ok(())
    }

    fn expect_window_at(&mut self, at_ms: u64, key: &RowKey) {
        let due = &mut self.rows.windows.due;
        due.insert((at_ms, key.clone()));
        if due.len() > MAX_DUE {
            due.pop_last();
            if self.journals.has_row(key.as_bytes()) {
                self.rows.expiry.search_watched();
            }
        }
    }

    /// Returns when it is this owner's turn to sweep a window; `None` if that does not end.
    fn turn_ms(&self, key: &RowKey, end: End) -> Option<u64> {
        let is_first = self.counters.first_owner == Some(NodeId(self.actor.node));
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
    /// Notes a time that has passed by every wall clock.
    pub(crate) fn set_passed_ms(&mut self, passed_ms: u64) {
        self.state.rows.windows.passed_ms = passed_ms;
    }

    /// Returns the keys of the windows whose turn comes in this time.
    pub(crate) fn ending_keys(&self, times_ms: Range<u64>) -> impl Iterator<Item = ReadAhead> {
        let due = self.state.rows.windows.due.iter();
        let due = due.take_while(move |(at_ms, _)| *at_ms < times_ms.end);
        let due = due.filter(move |(at_ms, _)| *at_ms >= times_ms.start);
        due.map(|(_, window)| ReadAhead::of_key(&window.prefix()))
    }

    /// Returns the owners that hold up the sweep, and would not if they were stopped.
    pub(crate) fn sweep_blockers(&self, now: Time) -> impl Iterator<Item = NodeId> {
        let WindowQueue {
            lanes,
            absence,
            passed_ms,
            ..
        } = &self.state.rows.windows;
        // The absence of an owner that keeps restarting begins again and again.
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

    /// Notes which owners store nothing new.
    pub(crate) fn set_absence(&mut self, absence: Option<Absence>) {
        self.state.rows.windows.absence = absence;
    }

    /// Returns the end of a command's first key, if its client wants it and the key exists.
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
        let windows = Windows::read(stage, &target.prefix)?;
        let shown = self
            .state
            .rows
            .shown_window(&target.prefix, &windows, now_ms, stage)?;
        Ok(
            shown
                .and_then(|shown| last_end(windows.iter().chain([shown]).map(|window| window.end))),
        )
    }
}

/// The most windows whose end a vnode remembers, and the most that wait for barriers.
const MAX_DUE: usize = 512;
const MAX_WAITING: usize = 2_048;

/// How long the other owners leave a window to the first one.
const OTHERS_WAIT_MS: u64 = 15_000;

/// How far the stamp of a write may be ahead of the cluster's time.
const STAMPS_AHEAD_MS: u64 = 1_000;

/// After this time at one barrier, the operator is told which owner holds it up.
const REPORT_AFTER: Duration = Duration::from_secs(40);
