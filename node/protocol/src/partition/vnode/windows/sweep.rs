//! Finds the windows that have ended, closes them, and removes them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::{Awaited, Step, WindowQueue};
use crate::base::fingerprint::shows_something;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::{Change, KeyedRow};
use crate::base::storage::{SourceError, Stage, Table, decode_keyed};
use crate::base::windows::Windows;
use crate::mutants::mutant;
use crate::partition::vnode::{Limits, State};
use common::time::Time;
use crdt::dots::DotSet;
use crdt::kinds::extremum;
use crdt::window::{End, Window, WindowId};
use crdt::{Context, Hlc, Row};

/// Sweeps the windows of a vnode.
pub(crate) struct WindowSweeper<'a> {
    pub(in crate::partition::vnode) state: &'a mut State,
    /// The rows say what the clock says.
    pub(in crate::partition::vnode) is_complete: bool,
}

/// What one call of [`WindowSweeper::sweep`] has done.
#[derive(Debug)]
pub(crate) struct Swept {
    hlc: Hlc,
    /// How many more rows it may read.
    rows_left: usize,
    /// The events that it has made.
    pub(crate) made: Vec<Change>,
}

/// How far the removal of a window's versions has come.
enum Removal {
    Done,
    /// It continues at this row.
    Until(Vec<u8>),
    /// A version has to stay for now.
    Blocked,
}

impl Swept {
    /// Has it stopped at its limit?
    pub(crate) fn has_more(&self) -> bool {
        self.rows_left == 0
    }

    fn spend(&mut self, rows: usize) {
        self.rows_left = self.rows_left.saturating_sub(rows.max(1));
    }
}

impl WindowSweeper<'_> {
    /// Looks at the rows that the sweep for expired versions has found: those of windows, and those
    /// with versions in windows. Returns how many have brought new work.
    pub(in crate::partition::vnode) fn inspect(
        &mut self,
        rows: &[KeyedRow],
        stage: &Stage<'_>,
    ) -> Result<usize, SourceError> {
        let mut used = BTreeMap::new();
        for KeyedRow { key, row } in rows {
            if shows_something(key, row) {
                let windows = row.versions().windows();
                used.extend(windows.map(|(_, Window { id, end })| (key.prefix().window(id), end)));
            }
        }
        let mut work = 0;
        for KeyedRow { key, row } in rows.iter().filter(|keyed| keyed.key.window().is_some()) {
            let is_used = used.remove(key).is_some();
            work += usize::from(self.inspect_window(key, row, is_used, stage)?);
        }
        for (key, end) in used {
            let row = stage.row(&key)?;
            let is_missing = row.versions().is_empty();
            work +=
                usize::from(is_missing && self.queue().enqueue(&key, &row, Step::WriteRow(end)));
        }
        Ok(work)
    }

    /// Returns whether the row of a window has brought new work. `is_used` if it is known to have
    /// versions.
    fn inspect_window(
        &mut self,
        key: &RowKey,
        row: &Row,
        is_used: bool,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        let Some(end) = extremum::end(row) else {
            return Ok(false);
        };
        let passed_ms = self.queue().passed_ms;
        let turn_ms = self.state.turn_ms(key, end);
        let is_due = turn_ms.is_some_and(|at_ms| at_ms <= passed_ms);
        if is_due && end.is_closed() {
            return Ok(self
                .queue()
                .enqueue(key, row, Step::RemoveVersions(Vec::new())));
        }
        if turn_ms.is_some() {
            self.state.expect_window(key, row);
        }
        Ok(match is_due {
            true => self.is_complete,
            false => !is_used && self.enqueue_if_unused(key, row, stage)?,
        })
    }

    /// Lets an open window without versions wait for its removal. Returns whether that is new.
    fn enqueue_if_unused(
        &mut self,
        key: &RowKey,
        row: &Row,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        let is_open = extremum::end(row).is_some_and(|end| !end.is_closed());
        let is_unused = is_open && !self.has_versions(key, stage)?;
        Ok(is_unused && self.queue().enqueue(key, row, Step::RemoveUnused))
    }

    /// Takes the next steps that are due. `passed_ms` has passed by every wall clock.
    pub(crate) fn sweep(
        &mut self,
        hlc: Hlc,
        now: Time,
        passed_ms: u64,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<Swept, SourceError> {
        let mut swept = Swept {
            hlc,
            rows_left: limits.rows_at_once.clamp(1, MAX_ROWS),
            made: Vec::new(),
        };
        self.queue().passed_ms = passed_ms;
        if !self.is_complete {
            return Ok(swept);
        }
        while !swept.has_more()
            && self
                .queue()
                .next_due_ms()
                .is_some_and(|at_ms| at_ms <= passed_ms)
            && let Some((_, key)) = self.queue().due.pop_first()
        {
            self.close(&key, &mut swept, stage)?;
        }
        for awaited in [Awaited::AllOwners, Awaited::PresentOwners] {
            if !self.queue().lane(awaited).waiting.is_empty()
                && self.has_passed_barrier(awaited, now)
            {
                while !swept.has_more()
                    && let Some((key, step)) = self.queue().lane(awaited).waiting.pop_first()
                {
                    self.take_step(key, step, awaited, &mut swept, stage)?;
                }
            } else {
                self.forget_removed(awaited, &mut swept, stage)?;
            }
            let lane = self.state.rows.windows.lane(awaited);
            if lane.waiting.is_empty() && !lane.next.is_empty() {
                lane.waiting = std::mem::take(&mut lane.next);
                lane.barrier = self.state.clock.dots().clone();
                lane.began_at = now;
                lane.passed_at = None;
            }
        }
        Ok(swept)
    }

    fn queue(&mut self) -> &mut WindowQueue {
        &mut self.state.rows.windows
    }

    /// Drops waiting windows that another owner has swept, as it does if only one link is cut.
    fn forget_removed(
        &mut self,
        awaited: Awaited,
        swept: &mut Swept,
        stage: &Stage<'_>,
    ) -> Result<(), SourceError> {
        while !swept.has_more()
            && let Some(first) = self.queue().lane(awaited).waiting.first_entry()
            && !matches!(first.get(), Step::WriteRow(_))
            && stage.row(first.key())?.versions().is_empty()
        {
            first.remove();
            swept.spend(1);
        }
        Ok(())
    }

    fn has_passed_barrier(&mut self, awaited: Awaited, now: Time) -> bool {
        mutant!(SweptUnheard => return true);
        let State {
            rows,
            owners,
            clock,
            ..
        } = &mut *self.state;
        let absence = rows.windows.absence.as_ref();
        let absence = absence.filter(|_| awaited == Awaited::PresentOwners);
        let absent = absence.map(|absence| absence.owners.clone());
        let confirmed_at = absence.map_or(Time::NEVER, |absence| absence.confirmed_at);
        let lane = rows.windows.lane(awaited);
        // A full owner that has found space since its last answer may have fetched an open window.
        // Once the others have passed the barrier, they only give it the closed one.
        owners.have_passed(&lane.barrier, clock, &absent.unwrap_or_default())
            && *lane.passed_at.get_or_insert(now) <= confirmed_at
    }

    /// Closes a window whose turn has come, and lets it wait for a barrier.
    fn close(
        &mut self,
        key: &RowKey,
        swept: &mut Swept,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        swept.spend(1);
        let row = self.state.rows.get(key, &self.state.clock, stage)?;
        let passed_ms = self.queue().passed_ms;
        let is_due = |&end: &End| {
            self.state
                .turn_ms(key, end)
                .is_some_and(|at_ms| at_ms <= passed_ms)
        };
        match extremum::end(&row).filter(is_due) {
            Some(end) if end.is_closed() => {
                self.queue()
                    .enqueue(key, &row, Step::RemoveVersions(Vec::new()));
                Ok(())
            }
            // The new version makes it due again.
            Some(end) => self.write_end(key, end.closed(), swept, stage),
            None => self.enqueue_if_unused(key, &row, stage).map(drop),
        }
    }

    fn take_step(
        &mut self,
        key: RowKey,
        step: Step,
        awaited: Awaited,
        swept: &mut Swept,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        swept.spend(1);
        let row = self.state.rows.get(&key, &self.state.clock, stage)?;
        let queue = self.queue();
        let needs_absent = queue.absence.is_some() && queue.awaited_by(&row) == Awaited::AllOwners;
        let barrier = &queue.lane(awaited).barrier;
        if !row.versions().keys().all(|&dot| barrier.contains(dot))
            || (needs_absent && awaited == Awaited::PresentOwners)
        {
            // It has changed since, or an absent owner was heard. If it is still closed, it begins
            // again.
            if extremum::end(&row).is_some_and(End::is_closed) {
                self.queue()
                    .enqueue(&key, &row, Step::RemoveVersions(Vec::new()));
            }
            return Ok(());
        }
        match (step, extremum::end(&row)) {
            (Step::RemoveVersions(from), Some(end)) if end.is_closed() => {
                match self.remove_versions(&key, &from, swept, stage)? {
                    Removal::Done => {
                        self.queue().lane(awaited).next.insert(key, Step::RemoveRow);
                    }
                    Removal::Until(from) => {
                        let lane = self.queue().lane(awaited);
                        lane.waiting.insert(key, Step::RemoveVersions(from));
                    }
                    Removal::Blocked => {}
                }
            }
            (Step::RemoveRow, Some(end)) if end.is_closed() => {
                self.remove(&key, row.versions().keys().copied().collect(), swept, stage)?;
            }
            // It was used again while it waited. Without the row its versions would come back.
            (Step::RemoveUnused, Some(end)) if end.is_closed() => {
                mutant!(RowRemovedBeforeVersions => {
                    return self.take_step(key, Step::RemoveRow, awaited, swept, stage)
                });
                self.queue()
                    .enqueue(&key, &row, Step::RemoveVersions(Vec::new()));
            }
            (Step::RemoveUnused, Some(_)) if !self.has_versions(&key, stage)? => {
                self.remove(&key, row.versions().keys().copied().collect(), swept, stage)?;
            }
            (Step::WriteRow(end), None) if self.has_versions(&key, stage)? => {
                self.write_end(&key, end, swept, stage)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Removes the versions of a window from the next rows of its key.
    fn remove_versions(
        &mut self,
        window: &RowKey,
        from: &[u8],
        swept: &mut Swept,
        stage: &mut Stage<'_>,
    ) -> Result<Removal, SourceError> {
        let prefix = window.prefix();
        let from = from.max(prefix.as_bytes());
        let step = stage.step(Table::Data, from, &prefix.end(), swept.rows_left.max(1))?;
        swept.spend(step.entries.len());
        for (key, stored) in step.entries.iter() {
            let KeyedRow { key, row } = decode_keyed(key, stored)?;
            let dots = versions_in(window.window(), &key, &row);
            if dots.is_empty() {
                continue;
            }
            if has_open_alias(&dots, &prefix, &row, stage)? {
                return Ok(Removal::Blocked);
            }
            self.remove(&key, dots, swept, stage)?;
        }
        Ok(step.next.map_or(Removal::Done, Removal::Until))
    }

    /// Does a row of its key show something in this window?
    fn has_versions(&self, window: &RowKey, stage: &Stage<'_>) -> Result<bool, SourceError> {
        let mut is_found = false;
        let noted = Windows::default();
        (self.state.rows).visit_shown(&window.prefix(), &noted, 0, stage, |key, row| {
            is_found =
                shows_something(key, row) && !versions_in(window.window(), key, row).is_empty();
            if is_found {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        Ok(is_found)
    }

    fn write_end(
        &mut self,
        key: &RowKey,
        end: End,
        swept: &mut Swept,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let body = extremum::encode_window(end, extremum::opened_ms(&stage.row(key)?));
        let change = (self.state).overwrite(swept.hlc, key, Some(body), None, stage)?;
        swept.made.push(change);
        Ok(())
    }

    fn remove(
        &mut self,
        key: &RowKey,
        mut dots: DotSet,
        swept: &mut Swept,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        // An event of a share or of a window is otherwise expected to show in its row.
        dots.insert(self.state.next_dot());
        let removal = Row::delete(Context::of(dots));
        swept
            .made
            .push(self.state.own_change(swept.hlc, key, removal, stage)?);
        Ok(())
    }
}

/// Returns the versions of a row that belong to a window. Resets and cancellations name none, but
/// the key of their share does.
fn versions_in(id: Option<WindowId>, key: &RowKey, row: &Row) -> DotSet {
    if key.window_of_share() == id {
        return row.versions().keys().copied().collect();
    }
    let of_window = row
        .versions()
        .windows()
        .filter(|(_, window)| Some(window.id) == id);
    of_window.map(|(dot, _)| dot).collect()
}

/// Was one of these versions also written into a window that is not closed, by a retry at another
/// coordinator? Its removal would take that alias along.
fn has_open_alias(
    dots: &DotSet,
    key: &KeyPrefix,
    row: &Row,
    stage: &Stage<'_>,
) -> Result<bool, SourceError> {
    let operation_of = |dot| row.versions().get(&dot).and_then(|version| version.op);
    for (other, window) in row
        .versions()
        .windows()
        .filter(|&(dot, _)| !dots.contains(dot))
    {
        if dots
            .iter()
            .any(|dot| operation_of(dot) == operation_of(other))
        {
            let end = extremum::end(&stage.row(&key.window(window.id))?);
            if !end.is_some_and(End::is_closed) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The most rows that one call reads, so that no write waits long.
const MAX_ROWS: usize = 256;
