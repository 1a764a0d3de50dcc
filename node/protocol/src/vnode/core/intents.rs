//! Plans the commands of an intent without changing the vnode, and applies them once the intent is
//! chosen ([`crate::node::intents`]).
//!
//! The commands of an intent see each other through an **overlay**: a stage with the planned rows,
//! which is thrown away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::base::command::{Command, Rejected, Sending, Written};
use crate::base::event::Event;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::{Bundle, Change, Intent, KeyedRow, Term};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::mutants::{Mutant, is_active, mutant};
use crate::vnode::core::draft::Draft;
use crate::vnode::core::plan::Checked;
use crate::vnode::core::write::Decision;
use crate::vnode::core::{Conditions, Limits, Vnode, refusals};
use crdt::dots::DotSet;
use crdt::{Actor, Clock, Dot, Hlc, OpId, Row};

/// An intent while its commands are planned.
#[derive(Debug)]
pub(crate) struct Planning<'a> {
    overlay: Stage<'a>,
    next_dot: Dot,
    events: Vec<Event>,
    rows: BTreeMap<RowKey, Row>,
    /// The running totals that the planned rows continue or reset.
    totals: DotSet,
    operations: BTreeSet<OpId>,
    /// The changed keys, each with whether a range of its rows is removed.
    keys: BTreeMap<KeyPrefix, bool>,
    bytes: usize,
}

/// The planned result of a command, which takes effect once its intent is chosen.
#[derive(Debug)]
pub(crate) enum Outcome {
    Write(Written),
    /// A refusal that binds no other attempt of the command.
    Refusal(Rejected),
    /// A refusal that all attempts get, and the change that records it unless there is a record.
    FinalRefusal(Rejected, Vec<Change>),
}

impl Outcome {
    pub(crate) fn changes(&self) -> &[Change] {
        match self {
            Self::Write(Written {
                sending: Sending::Changes(changes),
                ..
            })
            | Self::FinalRefusal(_, changes) => changes,
            Self::Write(_) | Self::Refusal(_) => &[],
        }
    }
}

impl Planning<'_> {
    /// Returns true if the command can be planned behind the earlier ones. The overlay shows
    /// neither their records, nor the clock and the clears that the removal of a range works with.
    pub(crate) fn admits(&self, command: &Command) -> bool {
        let has_range = command.targets_of_ranges().next().is_some();
        let mut earlier = (command.targets.iter()).filter_map(|it| self.keys.get(&it.prefix));
        !self.operations.contains(&command.operation)
            && !earlier.any(|&had_range| had_range || has_range)
            && self.operations.len() < MOST_COMMANDS
    }

    /// Adds the changes of a command, unless the intent would become too large.
    fn add(
        &mut self,
        command: &Command,
        changes: &[Change],
        rows_before: &[Row],
    ) -> Result<(), TooLarge> {
        let changes = changes.iter().zip(rows_before);
        let rows = Vec::from_iter(changes.clone().map(|(change, before)| {
            let (key, mut row) = (change.event.row.clone(), before.clone());
            row.join(&change.delta);
            KeyedRow { key, row }
        }));
        let size = |row: &KeyedRow| row.size() + row.key.as_bytes().len() + BYTES_PER_EVENT;
        let bytes = self.bytes + rows.iter().map(size).sum::<usize>();
        match self.events.is_empty() {
            true if bytes > MOST_BYTES => return Err(TooLarge::ForAnyIntent),
            false if bytes > SHARED_BYTES && !rows.is_empty() => {
                return Err(TooLarge::ForThisIntent);
            }
            true | false => self.bytes = bytes,
        }
        for (change, before) in changes {
            if change.event.row.leaf().is_total() {
                self.totals.join(versions_of(before).dots());
            }
            self.events.push(change.event.clone());
            self.next_dot.counter += 1;
        }
        let has_range = command.targets_of_ranges().next().is_some();
        for KeyedRow { key, row } in rows {
            *self.keys.entry(key.prefix()).or_default() |= has_range;
            self.show(&key, &row);
            self.rows.insert(key, row);
        }
        Ok(())
    }

    fn show(&mut self, key: &RowKey, row: &Row) {
        mutant!(CommandsOfIntentBlind => return);
        self.overlay.put_row(key, row);
    }
}

enum TooLarge {
    ForThisIntent,
    ForAnyIntent,
}

impl Vnode {
    /// Begins to plan an intent. `nonce` names the second actor, if the vnode needs a new one.
    pub(crate) fn begin_intent<'a>(&mut self, nonce: u64, stage: &'a Stage<'_>) -> Planning<'a> {
        let node = self.actor().node;
        let actor = *(self.state.voter.second_actor).get_or_insert(Actor { node, nonce });
        Planning {
            overlay: Stage::new(stage),
            next_dot: self.clock().next(actor),
            events: Vec::new(),
            rows: BTreeMap::new(),
            totals: DotSet::default(),
            operations: BTreeSet::new(),
            keys: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Gives up the second actor, because some of its planned dots may or may not become events.
    pub(crate) fn end_second_actor(&mut self) {
        self.state.voter.second_actor = None;
    }

    /// Plans the next command of an intent. Returns `None` if the command has to wait for the next
    /// intent. The inner error is a refusal that says nothing about the command's keys.
    pub(crate) fn plan_in_intent(
        &mut self,
        planning: &mut Planning<'_>,
        hlc: Hlc,
        command: &Command,
        limits: &Limits,
        conditions: &Conditions,
    ) -> Checked<Option<Outcome>> {
        let (first, overlay) = (planning.next_dot, &planning.overlay);
        let decision = self.decide(first.actor, hlc, command, limits, conditions, overlay)?;
        let earlier_refusal = match &decision {
            Err(rejected) if rejected.is_about_this_owner() => return Ok(Err(*rejected)),
            Ok(Decision::Repeat(_)) | Err(Rejected::OperationReused) => None,
            Ok(Decision::Apply(..)) | Err(_) => self.state.recorded_refusal(command, overlay)?,
        };
        let (outcome, rows_before) = match (earlier_refusal, decision) {
            (Some(rejected), _) => (Outcome::FinalRefusal(rejected, Vec::new()), Vec::new()),
            (None, Ok(Decision::Repeat(written))) => (Outcome::Write(written), Vec::new()),
            (None, Ok(Decision::Apply(plans, recording))) => {
                let mut draft = Draft::of(first, hlc, command, plans, recording);
                let rows_before = std::mem::take(&mut draft.rows_before);
                (Outcome::Write(draft.into_written(command)), rows_before)
            }
            (None, Err(rejected)) => match refusals::record_of(command, rejected, first, hlc) {
                Some(change) if !is_active(Mutant::ConditionRefusalUnrecorded) => {
                    let row = overlay.row(&change.event.row)?;
                    (Outcome::FinalRefusal(rejected, vec![change]), vec![row])
                }
                Some(_) | None => (Outcome::Refusal(rejected), Vec::new()),
            },
        };
        let outcome = match planning.add(command, outcome.changes(), &rows_before) {
            Ok(()) => outcome,
            Err(TooLarge::ForThisIntent) => return Ok(Ok(None)),
            Err(TooLarge::ForAnyIntent) => Outcome::Refusal(Rejected::TooManyBytes),
        };
        planning.operations.insert(command.operation);
        Ok(Ok(Some(outcome)))
    }

    /// Completes the intent that follows the one in this vnode's pledge.
    pub(crate) fn finish_intent(&self, planning: Planning<'_>, ballot: (Term, u64)) -> Intent {
        let clock = self.clock();
        let mut needs = planning.totals;
        for row in planning.rows.values() {
            needs.join(versions_of(row).dots());
        }
        mutant!(IntentWithoutCauses => needs = DotSet::default());
        needs = needs.intersection(clock.dots());
        needs.join(&self.needs_of_last_intent());
        let rows = planning.rows.into_iter();
        let changes = match planning.events.is_empty() {
            true => Bundle::default(),
            false => Bundle {
                events: planning.events,
                rows: rows.map(|(key, row)| KeyedRow { key, row }).collect(),
                bases: Clock::of(clock.dots().bases()),
                missing_causes: clock.dots().clone(),
                sender: self.actor().nonce,
                ..Bundle::default()
            },
        };
        Intent {
            ballot,
            needs,
            changes: Arc::new(changes),
        }
    }

    /// Returns the events without which a vote for the next intent would erase a chosen one.
    fn needs_of_last_intent(&self) -> DotSet {
        mutant!(IntentReplacesUnapplied => return DotSet::default());
        self.pledge().intent.shrunk(self.clock()).needs
    }

    /// Applies a command of an intent that this vnode has planned, and that is chosen.
    pub(crate) fn apply_planned(
        &mut self,
        hlc: Hlc,
        command: &Command,
        mut written: Written,
        conditions: &Conditions,
        stage: &mut Stage<'_>,
    ) -> Result<Written, SourceError> {
        self.state.expect_unused_lifetimes(command, stage)?;
        match &mut written.sending {
            Sending::Changes(changes) => {
                // Another owner may have applied the intent already, and sent its events here.
                let may_defer = command.finished.is_some() && conditions.may_defer_records;
                let own_changes = self.receive_write(hlc, changes, may_defer, stage)?;
                if let Some(first) = changes.first().filter(|_| command.age_ms > 0) {
                    self.cuts.retries.insert(first.event.dot);
                }
                changes.extend(own_changes);
            }
            Sending::Nothing => written.sending = self.state.sending_of_no_change(command),
            Sending::Again(_) | Sending::Held(_) => {}
        }
        Ok(written)
    }
}

/// The most commands of an intent. All are applied in one batch, while other writes wait.
const MOST_COMMANDS: usize = 128;
/// The size up to which commands share an intent. A larger command goes alone.
const SHARED_BYTES: usize = 1 << 20;
/// The size of the largest intent, which must fit into one message together with some clocks.
const MOST_BYTES: usize = wire::MAX_MESSAGE - (256 << 10);
/// An estimate of the size of an event and of its row's context, without the row's key.
const BYTES_PER_EVENT: usize = 96;
