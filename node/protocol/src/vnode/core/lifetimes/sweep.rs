//! Finds, closes and removes the lifetimes that have ended.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::{Awaited, LifetimeQueue, Step};
use crate::base::fingerprint::shows_something;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::lifetimes::Lifetimes;
use crate::base::messages::{Change, KeyedRow};
use crate::base::storage::{SourceError, Stage, Table, decode_keyed};
use crate::mutants::mutant;
use crate::vnode::core::{Limits, State};
use common::time::Time;
use crdt::dots::DotSet;
use crdt::kinds::extremum;
use crdt::window::{End, Window as Lifetime, WindowId as LifetimeId};
use crdt::{Context, Hlc, Row};

/// Sweeps the lifetimes of a vnode.
pub(crate) struct LifetimeSweeper<'a> {
    pub(in crate::vnode::core) state: &'a mut State,
    /// The rows reflect exactly the events in the clock. Otherwise the sweeper creates no events.
    pub(in crate::vnode::core) is_complete: bool,
}

/// The budget and the result of a call to [`LifetimeSweeper::sweep`].
#[derive(Debug)]
pub(crate) struct Swept {
    hlc: Hlc,
    /// The remaining read budget.
    rows_left: usize,
    /// The events created so far.
    pub(crate) made: Vec<Change>,
}

/// The progress of removing a lifetime's versions.
enum Removal {
    Done,
    /// The removal continues at this row key.
    Until(Vec<u8>),
    /// A version must stay for now, because of an alias in a lifetime that is not closed.
    Blocked,
}

impl Swept {
    /// Returns true if the budget is spent, so work may remain.
    pub(crate) fn has_more(&self) -> bool {
        self.rows_left == 0
    }

    fn spend(&mut self, rows: usize) {
        self.rows_left = self.rows_left.saturating_sub(rows.max(1));
    }
}

impl LifetimeSweeper<'_> {
    /// Queues work for the rows that the expiry sweep has found: lifetime rows, and rows with
    /// versions in a lifetime. Returns the number of lifetimes with new work.
    pub(in crate::vnode::core) fn inspect(
        &mut self,
        rows: &[KeyedRow],
        stage: &Stage<'_>,
    ) -> Result<usize, SourceError> {
        let mut used = BTreeMap::new();
        let passed_ms = self.queue().passed_ms;
        for KeyedRow { key, row } in rows {
            // A cancelled increment shows nothing, and so outlives the row of its lifetime.
            let is_shown = shows_something(key, row);
            mutant!(CancelledShareStays => if !is_shown { continue });
            let lifetimes = row.versions().windows().map(|(_, lifetime)| lifetime);
            let lifetimes = lifetimes.filter(|it| is_shown || it.end.has_passed(passed_ms));
            used.extend(lifetimes.map(|Lifetime { id, end }| (key.prefix().lifetime(id), end)));
        }
        let mut work = 0;
        for KeyedRow { key, row } in rows.iter().filter(|keyed| keyed.key.lifetime().is_some()) {
            let is_used = used.remove(key).is_some();
            work += usize::from(self.inspect_lifetime(key, row, is_used, stage)?);
        }
        // The remaining lifetimes have versions, but no row among `rows`. Recreate the row if the
        // store has none either.
        for (key, end) in used {
            let row = stage.row(&key)?;
            let is_missing = row.versions().is_empty();
            work +=
                usize::from(is_missing && self.queue().enqueue(&key, &row, Step::WriteRow(end)));
        }
        Ok(work)
    }

    /// Schedules the next step for the lifetime in `row`, and returns true if that is new work.
    /// `is_used` means that the lifetime is known to have versions.
    fn inspect_lifetime(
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
            self.state.expect_lifetime(key, row);
        }
        Ok(match is_due {
            true => self.is_complete,
            false => !is_used && self.enqueue_if_unused(key, row, stage)?,
        })
    }

    /// Queues an open lifetime without versions for removal. Returns true if the lifetime was newly
    /// queued.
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

    /// Closes the lifetimes that are due, takes the steps whose barrier has been passed, and sets
    /// the next barriers. `passed_ms` must have passed on every wall clock.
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
            let lane = self.state.rows.lifetimes.lane(awaited);
            debug_assert!(
                lane.waiting.len() + lane.next.len() <= super::MAX_WAITING,
                "a step requeues at most its own lifetime"
            );
            if lane.waiting.is_empty() && !lane.next.is_empty() {
                lane.waiting = std::mem::take(&mut lane.next);
                lane.barrier = self.state.clock.dots().clone();
                lane.began_at = now;
                lane.passed_at = None;
            }
        }
        Ok(swept)
    }

    fn queue(&mut self) -> &mut LifetimeQueue {
        &mut self.state.rows.lifetimes
    }

    /// Drops waiting lifetimes that another owner has already removed. That happens when a single
    /// broken link blocks only this vnode's barrier.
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
        if let Some(before) = self.state.durable_before_intent().cloned()
            && !before.dots().covers(&self.queue().lane(awaited).barrier)
        {
            return false;
        }
        mutant!(SweptUnheard => return true);
        let State {
            rows,
            owners,
            clock,
            ..
        } = &mut *self.state;
        let absence = rows.lifetimes.absence.as_ref();
        let absence = absence.filter(|_| awaited == Awaited::PresentOwners);
        let absent = absence.map(|absence| absence.owners.clone());
        let confirmed_at = absence.map_or(Time::NEVER, |absence| absence.confirmed_at);
        let lane = rows.lifetimes.lane(awaited);
        // An owner with a full disk may have found space since its last reply, and fetched the
        // lifetime while still open. So its confirmation must be no older than `passed_at`: from
        // then on, the other owners serve only the closed lifetime.
        owners.have_passed(&lane.barrier, clock, &absent.unwrap_or_default())
            && *lane.passed_at.get_or_insert(now) <= confirmed_at
    }

    /// Closes a lifetime that is due, or queues an already closed lifetime for a barrier. A
    /// lifetime that is not due is queued only if unused.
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
            // Writing the row makes the lifetime due again, which leads to the arm above.
            Some(end) => self.write_end(key, end.closed(), swept, stage),
            None => self.enqueue_if_unused(key, &row, stage).map(drop),
        }
    }

    /// Carries out `step` after its barrier, if the lifetime's current row still permits the step.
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
            // The barrier does not count: the row has changed since, or an absent owner may know
            // the lifetime after all. A lifetime that is still closed starts over.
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
            // The lifetime may have been used again while queued. Remove the versions first, or
            // deleting the row would bring them back.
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
            (Step::WriteRow(end), None)
                if end.has_passed(self.state.rows.lifetimes.passed_ms)
                    || self.has_versions(&key, stage)? =>
            {
                self.write_end(&key, end, swept, stage)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Removes the versions of a lifetime from the next rows of its key.
    fn remove_versions(
        &mut self,
        lifetime: &RowKey,
        from: &[u8],
        swept: &mut Swept,
        stage: &mut Stage<'_>,
    ) -> Result<Removal, SourceError> {
        let prefix = lifetime.prefix();
        let from = from.max(prefix.as_bytes());
        let step = stage.step(Table::Data, from, &prefix.end(), swept.rows_left.max(1))?;
        swept.spend(step.entries.len());
        for (key, stored) in step.entries.iter() {
            let KeyedRow { key, row } = decode_keyed(key, stored)?;
            let dots = versions_in(lifetime.lifetime(), &key, &row);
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

    /// Returns true if any row of the key has data in this lifetime, expired or not.
    fn has_versions(&self, lifetime: &RowKey, stage: &Stage<'_>) -> Result<bool, SourceError> {
        let mut is_found = false;
        let noted = Lifetimes::default();
        (self.state.rows).visit_shown(&lifetime.prefix(), &noted, 0, stage, |key, row| {
            is_found =
                shows_something(key, row) && !versions_in(lifetime.lifetime(), key, row).is_empty();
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
        debug_assert!(self.is_complete, "the rows must match the clock");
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
        debug_assert!(self.is_complete, "the rows must match the clock");
        // Events of shares and lifetimes are expected to leave a version, so the removal covers its
        // own dot too.
        dots.insert(self.state.next_dot());
        let removal = Row::delete(Context::of(dots));
        swept
            .made
            .push(self.state.own_change(swept.hlc, key, removal, stage)?);
        Ok(())
    }
}

/// Returns the dots of the versions in `row` that belong to lifetime `id`. Resets and cancellations
/// carry no lifetime, so shares are matched by their row key.
fn versions_in(id: Option<LifetimeId>, key: &RowKey, row: &Row) -> DotSet {
    if key.lifetime_of_share() == id {
        return row.versions().keys().copied().collect();
    }
    let of_lifetime = row
        .versions()
        .windows()
        .filter(|(_, lifetime)| Some(lifetime.id) == id);
    of_lifetime.map(|(dot, _)| dot).collect()
}

/// Returns true if a retry at another coordinator wrote any version in `dots` into a lifetime that
/// is not closed. Removing the version would remove that alias too.
fn has_open_alias(
    dots: &DotSet,
    key: &KeyPrefix,
    row: &Row,
    stage: &Stage<'_>,
) -> Result<bool, SourceError> {
    let operation_of = |dot| row.versions().get(&dot).and_then(|version| version.op);
    for (other, lifetime) in row
        .versions()
        .windows()
        .filter(|&(dot, _)| !dots.contains(dot))
    {
        if dots
            .iter()
            .any(|dot| operation_of(dot) == operation_of(other))
        {
            let end = extremum::end(&stage.row(&key.lifetime(lifetime.id))?);
            if !end.is_some_and(End::is_closed) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The most rows that one call reads, so that no write waits long.
const MAX_ROWS: usize = 256;
