//! Applies a client's write at the coordinator's vnode: assigns dots, stages the rows, and returns
//! the deltas for the other owners.

use std::collections::BTreeSet;

use crate::base::command::{Action, Command, FieldEdit, QuorumClocks, Rejected, Sending, Written};
use crate::base::event::Event;
use crate::base::keys::RowKey;
use crate::base::lifetimes::Lifetimes;
use crate::base::messages::{Change, KeyedRow, ReadRows, RowsRead};
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::core::draft::{Draft, Recording, omitted_after};
use crate::vnode::core::plan::{Checked, Plan, Planned, Planner};
use crate::vnode::core::state::EventOrigin;
use crate::vnode::core::{Conditions, Limits, State, Vnode};
use crate::vnode::retries::{Record, RowChange, may_give_evidence};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::counter::{self, Share};
use crdt::{Actor, Context, Dot, Hlc, OpId, Row};

impl Vnode {
    /// Bounds the context of a client that keeps putting without a read, where each put adds a dot.
    /// A context that covers all versions of the value gets the clock's bases, as after a local
    /// read. Stand-ins must not do this, because stand-ins drop rows that are still valid.
    pub(crate) fn shorten_contexts(
        &self,
        command: &Command,
        written: &mut Written,
        stage: &Stage<'_>,
    ) -> Result<(), SourceError> {
        for (target, context) in command.targets.iter().zip(&mut written.contexts) {
            let rest = context.dots().without_archive();
            let exact = rest.ranges().filter(|&(_, first, _)| first > 1);
            // A value outside of maps is the only row of its key.
            if exact.count() > MOST_EXACT_DOTS
                && let [
                    FieldEdit {
                        path,
                        action: Action::Put(_),
                    },
                ] = &target.edits[..]
                && path.names().is_empty()
            {
                let row = stage.row(&target.prefix.row(Leaf::Value, &[]))?;
                if row.versions().keys().all(|&dot| context.contains(dot)) {
                    context.fill(&self.state.clock);
                }
            }
        }
        Ok(())
    }

    /// Reads the state that a write returns, before another write can change the rows. The write
    /// stands even if the rows are unreadable or too large for a message. `now_ms` is `None` if the
    /// clock is not confirmed.
    pub(crate) fn read_back(
        &self,
        command: &Command,
        written: &Written,
        now_ms: Option<u64>,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Option<Box<RowsRead>> {
        let mut read = ReadRows {
            vnode: self.state.id,
            selection: *command.read_back.clone()?,
            // A session has to remember every event that the returned state reflects.
            whole_clock: true,
            durable: None,
            bodies_up_to: None,
            archive: None,
            with_windows: command.has_lifetimes(),
            shown_at_ms: None,
        };
        let mut found = self.read(&read, limits, stage).ok()?;
        if found.is_err() {
            // The key may be too large only because of expired rows and reset counters.
            read.shown_at_ms = Some(now_ms?);
            found = self.read(&read, limits, stage).ok()?;
        }
        let mut read = found.ok()?;
        if written.repeated
            && let Some(record) = self.state.records.get(command.operation, stage).ok()?
        {
            for ((key, result), dot) in record.results().zip(record.applied.dots()) {
                show_result(&mut read.rows, key, result, (dot, record.hlc));
            }
        } else if let Sending::Changes(changes) = &written.sending {
            // Later writes may have arrived while the write's intent waited for its votes.
            for Change { event, .. } in changes {
                if let Some(result) = event.operation.and_then(|operation| operation.result)
                    && counted(&read.rows, event) != Some(result.into())
                {
                    mutant!(LaterCountReturned => break);
                    show_result(&mut read.rows, &event.row, result, (event.dot, event.hlc));
                }
            }
        }
        Some(Box::new(read))
    }

    /// Applies a client's write.
    ///
    /// # Errors
    /// The outer error is a store failure, which aborts the batch. The inner rejects the write.
    pub fn write(
        &mut self,
        hlc: Hlc,
        command: &Command,
        limits: &Limits,
        conditions: &Conditions,
        stage: &mut Stage<'_>,
    ) -> Result<Result<Written, Rejected>, SourceError> {
        Ok(
            match self.decide(self.actor(), hlc, command, limits, conditions, stage)? {
                Ok(Decision::Repeat(written)) => Ok(written),
                Ok(Decision::Apply(plans, recording)) => {
                    let draft = Draft::of(self.state.next_dot(), hlc, command, plans, recording);
                    Ok(self.writer().carry_out(hlc, command, draft, stage)?)
                }
                Err(rejected) => Err(rejected),
            },
        )
    }

    /// Decides what a write does, whose events would be those of `actor`. Changes no row, event or
    /// record.
    pub(super) fn decide(
        &mut self,
        actor: Actor,
        hlc: Hlc,
        command: &Command,
        limits: &Limits,
        conditions: &Conditions,
        stage: &Stage<'_>,
    ) -> Checked<Decision> {
        if self.is_copying(command, stage)? {
            return Ok(Err(Rejected::StillCopying));
        }
        let is_retry = command.age_ms > 0;
        if is_retry && let Err(rejected) = self.cuts.check_room_for_retry() {
            return Ok(Err(rejected));
        }
        let decision = (self.writer()).decide(actor, hlc, command, limits, conditions, stage)?;
        if is_retry
            && matches!(decision, Ok(Decision::Repeat(_)))
            && let Some(record) = self.state.records.get(command.operation, stage)?
        {
            // Keep the record even if the log is truncated (*recorded*): yet another attempt may
            // have reached an owner that has been unreachable since.
            let firsts = record.applied.spans().map(|(first, _)| first);
            self.cuts.retries.join(&firsts.collect());
        }
        Ok(decision)
    }

    /// Returns true if the operation's events arrive only at the end of a full sync. A copied total
    /// may include the operation already, so the vnode can neither apply nor confirm the write.
    fn is_copying(&self, command: &Command, stage: &Stage<'_>) -> Result<bool, SourceError> {
        if !self.full_sync.is_under_way() {
            return Ok(false);
        }
        let record = self.state.records.get(command.operation, stage)?;
        Ok(record.is_some_and(|record| {
            record.digest == command.digest
                && record.applied.dots().any(|dot| self.sync_will_bring(dot))
        }))
    }
}

/// Returns the value of an increment's counter in these rows, at the time of that increment.
fn counted(rows: &[KeyedRow], increment: &Event) -> Option<i128> {
    let (lifetimes, head) = (Lifetimes::of(rows), increment.row.head());
    let mut shares = rows.iter().filter(|it| it.key.head() == head).cloned();
    shares.try_fold(0_i128, |sum, KeyedRow { key, mut row }| {
        // An increment that has waited for longer than its time to live still counts itself.
        if key != increment.row {
            lifetimes.apply(&mut row);
            row.hide_expired(increment.hlc.milliseconds());
        }
        sum.checked_add(share_of(&key, &row).ok()?.value())
    })
}

/// Replaces a counter by its value right after an increment of the share `key`.
fn show_result(rows: &mut Vec<KeyedRow>, key: &RowKey, result: i64, (dot, hlc): (Dot, Hlc)) {
    rows.retain(|other| other.key.head() != key.head());
    let mut share = Share::default();
    share.add(1, result);
    let row = Row::write(dot, counter::version(&share, hlc, None), Context::default());
    let (at, key) = (rows.partition_point(|other| other.key < *key), key.clone());
    rows.insert(at, KeyedRow { key, row });
}

/// Applies the writes of clients to a vnode.
pub(super) struct Writer<'a> {
    pub(super) state: &'a mut State,
}

impl Writer<'_> {
    fn decide(
        &mut self,
        actor: Actor,
        hlc: Hlc,
        command: &Command,
        limits: &Limits,
        conditions: &Conditions,
        stage: &Stage<'_>,
    ) -> Checked<Decision> {
        // The record of the first attempt may be gone by now, so this attempt could count
        // twice.
        if limits.retry_window.has_passed(command.elapsed_ms()) {
            return Ok(Err(Rejected::TooLate {
                window_ms: limits.retry_window.milliseconds(),
            }));
        }
        if !conditions.room.takes_writes() {
            return Ok(Err(Rejected::DiskFull));
        }
        let earlier = match self.earlier(command, stage)? {
            Ok(earlier) => earlier,
            Err(rejected) => return Ok(Err(rejected)),
        };
        if !earlier.dots.is_empty() {
            // The answer would show a state that lacks an acknowledged write.
            let is_behind = |heard: &QuorumClocks| !self.state.clock.dots().covers(&heard.by_any);
            if command.needs_recent_state() && command.heard.as_deref().is_some_and(is_behind) {
                return Ok(Err(Rejected::OwnersDiffer));
            }
            // The answer would tell the time to live by a clock that may be wrong.
            let mut expiries = command.targets.iter().filter_map(|target| target.expiry);
            if expiries.any(|expiry| expiry.is_reported)
                && !conditions.certainty.suffices(command.can_hear)
                && Planner::new(self.state, limits, conditions, stage).needs_time(command)?
            {
                return Ok(Err(Rejected::TimeUnknown));
            }
            return Ok(Ok(Decision::Repeat(self.repeat(
                command,
                &earlier.dots,
                stage,
            )?)));
        }
        // These limits come after the search for earlier attempts: a retry of an applied
        // write needs no space, and must not be refused.
        if !conditions.room.takes(command.grows()) {
            return Ok(Err(Rejected::DiskFull));
        }
        if command.lacks_space {
            return Ok(Err(Rejected::OwnersFull));
        }
        if self.state.records.count() >= limits.records {
            return Ok(Err(Rejected::TooManyRecords {
                limit: limits.records,
            }));
        }
        for target in &command.targets {
            if !self
                .state
                .rows
                .has_required_size(target, hlc.milliseconds(), stage)?
            {
                return Ok(Err(Rejected::KeyTooLarge));
            }
        }
        let planner = Planner::new(self.state, limits, conditions, stage);
        let Planned { plans, is_step } = match planner.plan(actor, hlc.milliseconds(), command)? {
            Ok(planned) => planned,
            Err(rejected) => return Ok(Err(rejected)),
        };
        debug_assert!(
            plans.iter().all(|plan| plan.target < command.targets.len()),
            "each plan belongs to a target, whose context gets the dot"
        );
        let recording = match earlier.is_recorded {
            _ if is_step => Recording::Never,
            true => Recording::Again,
            false if command.finished.is_some() && conditions.may_defer_records => {
                Recording::Deferred
            }
            false => Recording::First,
        };
        Ok(Ok(Decision::Apply(plans, recording)))
    }

    /// Looks for earlier applications of the operation in this vnode. Rejects a reused id.
    fn earlier(
        &self,
        command: &Command,
        stage: &Stage<'_>,
    ) -> Result<Result<Earlier, Rejected>, SourceError> {
        let record = self.state.records.get(command.operation, stage)?;
        let mut earlier = Earlier {
            dots: Vec::new(),
            is_recorded: record.is_some(),
        };
        if let Some(record) = record {
            if record.digest != command.digest {
                return Ok(Err(Rejected::OperationReused));
            }
            // A record may arrive before the events that it lists.
            let applied = record.applied.dots();
            let here = applied.filter(|&dot| self.state.clock.contains(dot));
            earlier.dots.extend(here);
            // The rest of a batch may be at a single owner, so a part must not confirm the retry.
            if !earlier.dots.is_empty() && !record.has_whole_application_in(&self.state.clock) {
                return Ok(Err(Rejected::StillCopying));
            }
        }
        // A vnode that lost its records with a disk recognises a retry by the versions that carry
        // the operation's id.
        if earlier.dots.is_empty() && command.age_ms > 0 {
            for row in command.rows_with_id() {
                let row = stage.row(&row)?;
                let dot = row.version_of(command.operation).map(|(dot, _)| dot);
                if dot.is_some_and(|dot| !self.state.clock.contains(dot)) {
                    return Ok(Err(Rejected::StillCopying));
                }
                earlier.dots.extend(dot);
            }
        }
        Ok(Ok(earlier))
    }

    /// Answers a retry of an operation that was applied under `dots`. The coordinator collects the
    /// acknowledgements again.
    fn repeat(
        &self,
        command: &Command,
        dots: &[Dot],
        stage: &Stage<'_>,
    ) -> Result<Written, SourceError> {
        debug_assert!(
            dots.iter().all(|&dot| self.state.clock.contains(dot)),
            "a retry is confirmed only by events that are here"
        );
        let (mut log, mut is_logged) = (self.state.log.reader(stage), false);
        for &dot in dots {
            is_logged = is_logged || log.event(dot)?.is_some();
        }
        let mut all = DotSet::default();
        dots.iter().for_each(|&dot| all.insert(dot));
        // An increment may have been added to a total that the client has not seen.
        let record = self.state.records.get(command.operation, stage)?;
        let increments = record.iter().flat_map(Record::dots_in_shares).collect();
        let seen = all.difference(&increments);
        // Once the log is trimmed, dots cannot be matched to keys. A dot covers only its own event,
        // so an extra dot in a context is harmless.
        let context_of = |given: &Context| {
            let mut context = given.clone();
            context.join(&Context::of(seen.clone()));
            context
        };
        let targets = command.targets.iter();
        Ok(Written {
            contexts: targets.map(|target| context_of(&target.context)).collect(),
            omitted: omitted_after(command, increments),
            sending: if is_logged {
                Sending::Again(all)
            } else {
                Sending::Held(self.state.owners.durable_holders(dots))
            },
            repeated: true,
            is_unfinished: false,
            rows: None,
            end: None,
            at_ms: 0,
        })
    }

    /// Stages the rows, the events and the record of a write.
    fn carry_out(
        &mut self,
        hlc: Hlc,
        command: &Command,
        mut draft: Draft,
        stage: &mut Stage<'_>,
    ) -> Result<Written, SourceError> {
        self.state.expect_unused_lifetimes(command, stage)?;
        let recording = draft.recording;
        let mut changed_rows = Vec::new();
        let rows_before = std::mem::take(&mut draft.rows_before);
        for (Change { event, delta }, before) in draft.changes.iter().zip(rows_before) {
            debug_assert_eq!(
                event.dot,
                self.state.next_dot(),
                "the own dots have no gaps"
            );
            if recording == Recording::Again
                || self.state.records.may_have_aliases(&event.row)
                || self.state.may_count_twice(&event.row)
                || may_give_evidence(event, delta, &before)
            {
                // The plan does not show cleared versions, but these may have aliases here, too.
                let covered = delta.context().clone();
                changed_rows.push((event.row.clone(), stage.row(&event.row)?, covered));
            }
            let is_first = event.dot.counter == event.first;
            let origin = if recording == Recording::Deferred {
                EventOrigin::Deferred
            } else if command.age_ms > 0 && is_first && recording != Recording::Never {
                EventOrigin::Retry
            } else {
                EventOrigin::Other
            };
            self.state.apply(event, before, delta, origin, stage);
        }
        let events: Vec<&Event> = draft.changes.iter().map(|change| &change.event).collect();
        let id = command.operation;
        match recording {
            Recording::Again => self.state.record_events(&events, stage)?,
            Recording::First => self.state.record_first_events(id, &events, stage),
            Recording::Deferred => self.state.defer_record(id, &events),
            Recording::Never => {}
        }
        // This comes last, since removals of aliases and cancellations take further dots.
        (draft.changes).extend(self.follow_up(hlc, id, &changed_rows, stage)?);
        let mut written = draft.into_written(command);
        if written.sending == Sending::Nothing {
            written.sending = self.state.sending_of_no_change(command);
        }
        Ok(written)
    }

    /// Removes the aliases and cancels the duplicates that a write has outdated. Each row comes
    /// with its state before the write, and with the versions that the write covered.
    fn follow_up(
        &mut self,
        hlc: Hlc,
        id: OpId,
        rows: &[(RowKey, Row, Context)],
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let mut changes = Vec::new();
        let mut duplicates = BTreeSet::new();
        for (key, before, covered) in rows {
            let change = RowChange {
                key,
                before,
                events: &[],
                write: Some((id, covered)),
                theirs: None,
            };
            self.state.keep_early_evidence(&change, stage)?;
            changes.extend(self.state.remove_aliases(hlc, &change, stage)?);
            duplicates.extend(self.state.duplicates_in(&change, stage)?);
        }
        mutant!(ResetLeavesDuplicateToOthers => duplicates.clear());
        changes.extend(self.state.cancel_duplicates_of(hlc, duplicates, stage)?);
        Ok(changes)
    }
}

impl State {
    /// Returns the events that owners must confirm for a write without changes. That write relies
    /// on earlier events, such as the first of two deletes, which a power failure could still undo.
    pub(super) fn sending_of_no_change(&self, command: &Command) -> Sending {
        mutant!(UnchangedAcknowledgedAtOnce => return Sending::Nothing);
        let Self {
            clock, owners, log, ..
        } = self;
        let unsafe_events = clock.dots().difference(&owners.durable_everywhere());
        let mut keys = command.targets.iter().map(|target| &target.prefix);
        // A stand-in knows no owners, and its coordinator refuses the write.
        if !owners.are_known() || keys.all(|key| log.possibly_of(&unsafe_events, key).is_empty()) {
            return Sending::Nothing;
        }
        // Older events may be a backlog that an owner cannot pull in time. The clock query has
        // found them at w owners, and an owner that confirms anything syncs all that it has.
        Sending::Again(unsafe_events.intersection(&log.recent_of(&command.tokens())))
    }
}

/// The traces of earlier attempts of an operation.
struct Earlier {
    /// The dots under which the operation was applied, as far as its events are here.
    dots: Vec<Dot>,
    is_recorded: bool,
}

/// A vnode's decision on a write: to answer it as a repeat, or to apply these plans.
pub(super) enum Decision {
    /// The write was applied before.
    Repeat(Written),
    Apply(Vec<Plan>, Recording),
}

/// Decodes the share of a counter in a row.
pub(crate) fn share_of(key: &RowKey, row: &Row) -> Result<Share, SourceError> {
    Share::of(row).map_err(|error| SourceError::senseless(key.as_bytes(), error))
}

/// The context of a put is shortened when it has more dots than this beside its version vector.
const MOST_EXACT_DOTS: usize = 4;
