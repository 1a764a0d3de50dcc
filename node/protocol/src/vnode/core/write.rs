//! Applies a client's write at the coordinator's vnode: assigns dots, stages the rows, and returns
//! the deltas for the other owners.

use std::collections::BTreeSet;

use crate::base::command::{Action, Command, FieldEdit, QuorumClocks, Rejected, Sending, Written};
use crate::base::event::{Event, Operation};
use crate::base::keys::RowKey;
use crate::base::messages::{Change, KeyedRow, ReadRows, RowsRead};
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::core::plan::{Body, Plan, Planned, Planner, Seen};
use crate::vnode::core::state::EventOrigin;
use crate::vnode::core::{Conditions, Limits, State, Vnode};
use crate::vnode::retries::{Record, RowChange, may_give_evidence};
use crdt::dots::DotSet;
use crdt::kinds::counter::{self, Share};
use crdt::kinds::{Leaf, register};
use crdt::window::Window as Lifetime;
use crdt::{Context, Dot, Hlc, OpId, Row, Version};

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
        is_repeated: bool,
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
        if is_repeated
            && let Some(record) = self.state.records.get(command.operation, stage).ok()?
        {
            show_results(&record, &mut read.rows);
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
        if self.is_copying(command, stage)? {
            return Ok(Err(Rejected::StillCopying));
        }
        if command.age_ms == 0 {
            return self.writer().write(hlc, command, limits, conditions, stage);
        }
        if let Err(rejected) = self.cuts.check_room_for_retry() {
            return Ok(Err(rejected));
        }
        let written = self
            .writer()
            .write(hlc, command, limits, conditions, stage)?;
        if written.as_ref().is_ok_and(|written| written.repeated)
            && let Some(record) = self.state.records.get(command.operation, stage)?
        {
            // Keep the record even if the log is truncated (*recorded*): yet another attempt may
            // have reached an owner that has been unreachable since.
            let firsts = record.applied.spans().map(|(first, _)| first);
            self.cuts.retries.join(&firsts.collect());
        }
        Ok(written)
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

/// Replaces each incremented counter by its value right after the operation.
fn show_results(record: &Record, rows: &mut Vec<KeyedRow>) {
    for ((key, result), dot) in record.results().zip(record.applied.dots()) {
        rows.retain(|other| other.key.head() != key.head());
        let mut share = Share::default();
        share.add(1, result);
        let version = counter::version(&share, record.hlc, None);
        let row = Row::write(dot, version, Context::default());
        let at = rows.partition_point(|other| other.key < *key);
        rows.insert(
            at,
            KeyedRow {
                key: key.clone(),
                row,
            },
        );
    }
}

/// Applies the writes of clients to a vnode.
pub(super) struct Writer<'a> {
    pub(super) state: &'a mut State,
}

impl Writer<'_> {
    fn write(
        &mut self,
        hlc: Hlc,
        command: &Command,
        limits: &Limits,
        conditions: &Conditions,
        stage: &mut Stage<'_>,
    ) -> Result<Result<Written, Rejected>, SourceError> {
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
            return self.repeat(command, &earlier.dots, stage).map(Ok);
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
        let Planned { plans, is_step } = match planner.plan(hlc.milliseconds(), command)? {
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
        self.state.expect_unused_lifetimes(command, stage)?;
        self.carry_out(hlc, command, plans, recording, stage)
            .map(Ok)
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
        let mut is_logged = false;
        for &dot in dots {
            is_logged |= self.state.log.event(dot, stage)?.is_some();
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

    /// Assigns consecutive dots to the plans, and stages their rows, events and record.
    fn carry_out(
        &mut self,
        hlc: Hlc,
        command: &Command,
        plans: Vec<Plan>,
        recording: Recording,
        stage: &mut Stage<'_>,
    ) -> Result<Written, SourceError> {
        let targets = command.targets.iter();
        let mut contexts: Vec<Context> = targets.map(|target| target.context.clone()).collect();
        let mut changes = Vec::with_capacity(plans.len());
        let mut changed_rows = Vec::new();
        let mut omitted = DotSet::default();
        let first = self.state.next_dot().counter;
        // Each event names the whole span, so that other owners can apply the batch
        // atomically.
        let last = first + (plans.len() as u64).saturating_sub(1);
        for plan in plans {
            let dot = Dot::new(self.state.actor, first + changes.len() as u64);
            debug_assert_eq!(dot, self.state.next_dot(), "the own dots have no gaps");
            let event = Event {
                dot,
                covers: plan.covers(dot, command),
                row: plan.row,
                first,
                last,
                hlc,
                operation: (recording != Recording::Never).then_some(Operation {
                    id: command.operation,
                    digest: command.digest,
                    effect: plan.body.effect(),
                    result: plan.result,
                }),
            };
            if let Some(context) = contexts.get_mut(plan.target) {
                // An increment's dot covers the share's whole total. If that includes increments
                // which the client has not seen, the dot must stay out of the client's context.
                let is_unseen =
                    |share| Seen::of(&event.row, &plan.before, share, context) != Seen::All;
                let hides_others = matches!(&plan.body, Body::Added(share, _) if is_unseen(share));
                if hides_others {
                    omitted.insert(event.dot);
                } else {
                    context.insert(event.dot);
                }
                context.join(&Context::of(plan.beside));
            }
            let asked_ms = command.remaining_ttl_ms(plan.target);
            let ttl_ms = plan.kept_ttl.map_or(asked_ms, |kept| kept.left_ms);
            let timestamp = plan
                .default_timestamp
                .unwrap_or_else(|| register::ordinary_timestamp(hlc));
            let delta = delta(
                plan.body,
                &event,
                timestamp,
                plan.context,
                ttl_ms,
                plan.lifetime,
            );
            if recording == Recording::Again
                || self.state.records.may_have_aliases(&event.row)
                || self.state.may_count_twice(&event.row)
                || may_give_evidence(&event, &delta, &plan.before)
            {
                // The plan does not show cleared versions, but these may have aliases here, too.
                let covered = delta.context().clone();
                changed_rows.push((event.row.clone(), stage.row(&event.row)?, covered));
            }
            let origin = if recording == Recording::Deferred {
                EventOrigin::Deferred
            } else if command.age_ms > 0 && changes.is_empty() && recording != Recording::Never {
                EventOrigin::Retry
            } else {
                EventOrigin::Other
            };
            self.state.apply(&event, plan.before, &delta, origin, stage);
            debug_assert!(
                self.state.clock.contains(dot),
                "the clock grows with the rows"
            );
            changes.push(Change { event, delta });
        }
        let events: Vec<&Event> = changes.iter().map(|change| &change.event).collect();
        let id = command.operation;
        match recording {
            Recording::Again => self.state.record_events(&events, stage)?,
            Recording::First => self.state.record_first_events(id, &events, stage),
            Recording::Deferred => self.state.defer_record(id, &events),
            Recording::Never => {}
        }
        // This comes last, since removals of aliases and cancellations take further dots.
        changes.extend(self.follow_up(hlc, id, &changed_rows, stage)?);
        Ok(Written {
            sending: if changes.is_empty() {
                self.sending_of_no_change(command)
            } else {
                Sending::Changes(changes)
            },
            contexts,
            omitted: omitted_after(command, omitted),
            repeated: false,
            is_unfinished: recording == Recording::Never,
            rows: None,
            end: None,
            at_ms: 0,
        })
    }

    /// Returns what the owners must confirm for a write that changes nothing. Such a write relies
    /// on earlier events, such as the first of two deletes, which a power failure could still undo.
    fn sending_of_no_change(&self, command: &Command) -> Sending {
        mutant!(UnchangedAcknowledgedAtOnce => return Sending::Nothing);
        let State {
            clock, owners, log, ..
        } = &*self.state;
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

/// Returns each actor's last increment that the contexts leave out after a command.
fn omitted_after(command: &Command, mut omitted: DotSet) -> DotSet {
    for target in &command.targets {
        omitted.join(&target.omitted);
    }
    let actors = omitted.ranges().map(|(actor, ..)| actor);
    actors
        .map(|actor| Dot::new(actor, omitted.last(actor)))
        .collect()
}

/// The traces of earlier attempts of an operation.
struct Earlier {
    /// The dots under which the operation was applied, as far as its events are here.
    dots: Vec<Dot>,
    is_recorded: bool,
}

/// How an applied operation is recorded for retries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recording {
    /// The events are added to an existing record.
    Again,
    /// A new record is stored.
    First,
    /// Only the event log holds the record, since the client may soon report the operation as
    /// finished.
    Deferred,
    /// No record: the events are one step of a delete, which the next attempt has to continue.
    Never,
}

/// Builds the delta of an event. The new version has `timestamp`, and expires `ttl_ms` after the
/// event.
fn delta(
    body: Body,
    event: &Event,
    timestamp: Hlc,
    mut context: Context,
    ttl_ms: Option<u64>,
    lifetime: Option<Lifetime>,
) -> Row {
    let hlc = event.hlc;
    // A clear or a reset never expires, or the removed data would come back.
    let is_removal = event.row.leaf() == Leaf::Cleared || matches!(body, Body::Reset(_));
    let may_expire = !is_removal && event.row.lifetime().is_none();
    let body = match body {
        Body::None => {
            // Such an event is expected to leave a version, so a removal covers its own dot (I2).
            if event.has_version() {
                context.insert(event.dot);
            }
            return Row::delete(context);
        }
        Body::Bytes(body) | Body::Reset(body) | Body::Rights(body, _) => body,
        Body::Added(mut share, amount) => {
            share.add(event.dot.counter, amount);
            share.encode()
        }
    };
    let ttl_ms = ttl_ms.filter(|_| may_expire);
    let version = Version {
        hlc: timestamp,
        op: event.operation.map(|operation| operation.id),
        expires_ms: ttl_ms.map(|ttl| hlc.milliseconds().saturating_add(ttl)),
        body,
    };
    let delta = Row::write(event.dot, version, context);
    match lifetime.filter(|_| may_expire) {
        Some(lifetime) => delta.in_window(lifetime),
        None => delta,
    }
}

/// Decodes the share of a counter in a row.
pub(crate) fn share_of(key: &RowKey, row: &Row) -> Result<Share, SourceError> {
    Share::of(row).map_err(|error| SourceError::senseless(key.as_bytes(), error))
}

/// The context of a put is shortened when it has more dots than this beside its version vector.
const MOST_EXACT_DOTS: usize = 4;
