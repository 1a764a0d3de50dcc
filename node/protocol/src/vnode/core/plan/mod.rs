//! Plans all row changes of a command before any is applied, so that a refusal leaves no trace.
//!
//! A dot names a single change, so a command's edits of the same row are merged into one event.
//! Each edit sees the result of the previous edits, and increments add up.
//!
//! Changes that follow from the command alone come first, in the command's order. Changes that
//! depend on the vnode's rows come last. So duplicate events have the same offset in every
//! application of an operation ([`crdt::Applications`]).

mod as_read;
mod bounded;
mod clear;
mod conditions;
mod defaults;
mod disagreement;
mod kept_ttl;
mod late_attempts;
mod lifetimes;
mod offers;
mod old_contexts;
mod outdone;
mod results;
mod second_copies;
mod seen_shares;
mod siblings;
mod size;
mod unknown_time;
#[cfg(feature = "mutants")]
mod wrong;

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::base::command::{Action, Command, FieldEdit, PENDING, QuorumClocks, Rejected, Target};
use crate::base::event::Effect;
use crate::base::keys::RowKey;
use crate::base::storage::{Source, SourceError, Stage, versions_of};
use crate::mutants::mutant;
use crate::vnode::core::state::State;
use crate::vnode::core::write::share_of;
use crate::vnode::core::{Conditions, Limits};
use crate::vnode::retries::{Retry, RetrySiblings, has_aliases};
use crdt::dots::DotSet;
use crdt::kinds::counter::Share;
use crdt::kinds::map::Path;
use crdt::kinds::rules::{Duplicates, Update, UpdateError};
use crdt::kinds::{Edit, Leaf};
use crdt::window::Window as Lifetime;
use crdt::{Actor, Context, Dot, Hlc, Row, Version};
use disagreement::Disagreement;
use kept_ttl::KeptTtl;
use lifetimes::KeyLifetimes;
use siblings::Put;
use wire::Siblings;

pub(super) use seen_shares::Seen;

/// The planned change of a row, which becomes a single event.
pub(crate) struct Plan {
    /// The index of the command's target.
    pub(super) target: usize,
    pub(super) row: RowKey,
    /// The row before the change. Overwritten versions may lack their bodies.
    pub(super) before: Row,
    pub(super) body: Body,
    /// The versions that the change overwrites.
    pub(super) context: Context,
    /// Older versions that a retry keeps as siblings. The answer's context includes these dots, so
    /// that the client's next write overwrites the siblings too.
    pub(super) beside: DotSet,
    /// The lifetime that the new version belongs to.
    pub(super) lifetime: Option<Lifetime>,
    /// The counter's value after an increment, if the command keeps results.
    pub(super) result: Option<i64>,
    /// The timestamp of the version, if the change is a default write.
    pub(super) default_timestamp: Option<Hlc>,
    /// Takes the place of the command's time to live.
    pub(super) kept_ttl: Option<KeptTtl>,
}

/// The version that a change writes.
pub(crate) enum Body {
    /// No version: a removal.
    None,
    Bytes(Bytes),
    /// The share of a counter with its total reset.
    Reset(Bytes),
    /// The share of a counter, and the amount to add. The addition needs the event's dot, and so
    /// happens only when the plan is applied.
    Added(Share, i64),
    /// This node's rights in a bounded counter, and by how much the counter changes.
    Rights(Bytes, i64),
}

/// The outer error is a store failure; the inner error rejects the write.
pub(crate) type Checked<T> = Result<Result<T, Rejected>, SourceError>;

/// Plans the changes of one command.
pub(crate) struct Planner<'a> {
    vnode: &'a State,
    /// The actor of the planned events.
    actor: Actor,
    limits: &'a Limits,
    conditions: &'a Conditions,
    stage: &'a Stage<'a>,
    /// `None` for a first try.
    retry: Option<Retry>,
    /// See [`Command::is_restore`].
    is_restore: bool,
    heard: Option<&'a QuorumClocks>,
    /// Whether the coordinator can query the clocks, and has not done so yet.
    is_unheard: bool,
    /// The events that the first clock query has shown not to follow this write. If set, a blind
    /// clear covers no others.
    earlier: Option<&'a DotSet>,
    /// Set if a clock query found that the owners differ.
    disagreement: Option<Disagreement<'a>>,
    /// The time by the wall clock.
    now_ms: u64,
    /// The index of the target being planned. `lifetimes` belongs to the same target.
    target: usize,
    lifetimes: KeyLifetimes,
    plans: Vec<Plan>,
    /// The index in `plans` of each row except the first, so that single-row commands need no map.
    places: BTreeMap<RowKey, usize>,
    /// The total size of the old bodies held by all plans but the first.
    rewritten_bytes: usize,
    /// The total size of the row keys and the new bodies of all plans.
    planned_bytes: usize,
    /// The most rows that the command may change.
    max_rows: usize,
    /// Whether the command is a single delete without context or condition, which may be split.
    may_take_steps: bool,
    /// Whether the batch is full, so that the plans are only a step of that delete.
    is_step: bool,
    /// Whether a removal found a share that its context may cover only partly.
    has_changed_counter: bool,
}

/// The changes of a command.
pub(crate) struct Planned {
    pub(super) plans: Vec<Plan>,
    /// The plans are only one step of a larger delete.
    pub(super) is_step: bool,
}

impl Plan {
    /// Returns the versions of other operations that the change overwrites although the client has
    /// not seen them. `dot` names the change's event.
    pub(super) fn covers(&self, dot: Dot, command: &Command) -> DotSet {
        let mut covers = DotSet::default();
        let leaf = self.row.leaf();
        let target = command.targets.get(self.target);
        let is_written = has_aliases(leaf) && matches!(self.body, Body::Bytes(_));
        let Some(target) = target.filter(|_| is_written) else {
            return covers;
        };
        if leaf == Leaf::Sketch {
            covers.insert(dot);
        }
        // No client sees the end of a lifetime as a version.
        let is_seen = |dot| target.context.contains(dot) && self.row.lifetime().is_none();
        let others = self.before.versions().iter();
        let others = others.filter(|(_, version)| version.op != Some(command.operation));
        others
            .map(|(&dot, _)| dot)
            .filter(|&dot| self.context.contains(dot) && !is_seen(dot))
            .for_each(|dot| covers.insert(dot));
        covers
    }

    /// Returns true if the change depends on the vnode's rows, and so may differ between attempts.
    fn depends_on_rows(&self) -> bool {
        match &self.body {
            Body::None | Body::Reset(_) => true,
            Body::Bytes(_) => self.row.leaf().rules().duplicates == Duplicates::Idempotent,
            Body::Added(..) | Body::Rights(..) => false,
        }
    }
}

impl Body {
    fn size(&self) -> usize {
        match self {
            Self::None | Self::Added(..) => 0,
            Self::Bytes(body) | Self::Reset(body) | Self::Rights(body, _) => body.len(),
        }
    }

    /// The effect by which a retry is recognised.
    pub(super) fn effect(&self) -> Effect {
        match self {
            Self::None | Self::Reset(_) => Effect::Removal,
            Self::Bytes(_) => Effect::Carried,
            Self::Added(_, amount) | Self::Rights(_, amount) => Effect::Increment(*amount),
        }
    }
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        vnode: &'a State,
        limits: &'a Limits,
        conditions: &'a Conditions,
        stage: &'a Stage<'a>,
    ) -> Self {
        Self {
            vnode,
            actor: vnode.actor,
            limits,
            conditions,
            stage,
            retry: None,
            is_restore: false,
            heard: None,
            is_unheard: false,
            earlier: None,
            disagreement: None,
            now_ms: 0,
            target: 0,
            lifetimes: KeyLifetimes::default(),
            plans: Vec::with_capacity(1),
            places: BTreeMap::new(),
            rewritten_bytes: 0,
            planned_bytes: 0,
            max_rows: limits.rows_per_operation,
            may_take_steps: false,
            is_step: false,
            has_changed_counter: false,
        }
    }

    /// Plans all changes of a command, or rejects the command. `now_ms` is the wall-clock time.
    pub(super) fn plan(
        mut self,
        actor: Actor,
        now_ms: u64,
        command: &'a Command,
    ) -> Checked<Planned> {
        self.actor = actor;
        self.now_ms = now_ms;
        if command
            .targets
            .iter()
            .all(|target| target.fingerprint.is_some())
        {
            // Such a write cannot be split, and may remove all rows of a full key and add as many.
            self.max_rows = self.max_rows.saturating_mul(2);
        }
        if !self.conditions.certainty.suffices(command.can_hear) && self.needs_time(command)? {
            return Ok(Err(Rejected::TimeUnknown));
        }
        // With n = 1 the owner is a quorum by itself. A stand-in, which knows no owners, is not.
        let is_quorum = u8::from(self.vnode.id.n) == 1 && self.vnode.owners.are_known();
        self.retry = Retry::of(command, is_quorum, now_ms);
        self.is_restore = command.is_restore;
        self.heard = command.heard.as_deref();
        self.may_take_steps = command.is_one_delete();
        self.is_unheard = command.can_hear && self.heard.is_none();
        self.earlier = late_attempts::earlier_events(command);
        // A retry queries the clocks first, since another owner may have its record.
        if self.is_unheard && self.retry.is_some() {
            return Ok(Err(Rejected::Unheard));
        }
        self.disagreement = Disagreement::of(command, &self.vnode.clock);
        let can_pull = self.conditions.room.takes_growth();
        let prevents = |disagreement: &Disagreement<'_>| disagreement.prevents(command, can_pull);
        if self.disagreement.as_ref().is_some_and(prevents) {
            return Ok(Err(match can_pull {
                true => Rejected::OwnersDiffer,
                false => Rejected::DiskFull,
            }));
        }
        for (index, target) in command.targets.iter().enumerate() {
            self.target = index;
            if let Some(expiry) = target.expiry {
                self.lifetimes = self.choose_lifetimes(command, target, expiry)?;
                if self
                    .lifetimes
                    .may_have_been_extended(command, expiry, now_ms)
                {
                    return Ok(Err(Rejected::ExpiredSinceFirstTry));
                }
                if let Err(rejected) = self.check_expiry_since_clock_query(command, target) {
                    return Ok(Err(rejected));
                }
            }
            if let Err(rejected) = self.check_conditions(command, target)? {
                return Ok(Err(rejected));
            }
            for edit in &target.edits {
                if let Err(rejected) = self.edit(target, edit)?.and_then(|()| self.check_size()) {
                    return Ok(Err(rejected));
                }
            }
            if self.has_changed_counter {
                return Ok(Err(Rejected::CounterChanged));
            }
            if let Err(rejected) = self.check_old_context(command, target)? {
                return Ok(Err(rejected));
            }
            if target.keeps_ttl {
                self.keep_ttl(target)?;
            }
            if command.keeps_results {
                self.add_results(target)?;
            }
            if target.expiry.is_some()
                && let Err(rejected) = self.write_lifetimes(&target.prefix)?
            {
                return Ok(Err(rejected));
            }
        }
        if self.may_overwrite_later_write(command) {
            return Ok(Err(Rejected::Unheard));
        }
        self.overwrite_predecessors(command);
        self.leave_record(command)?;
        debug_assert_eq!(
            self.places.len(),
            self.plans.len().saturating_sub(1),
            "each row has a single plan"
        );
        debug_assert!(
            self.may_take_steps || !self.is_step,
            "only a plain delete is split into steps"
        );
        // The sort is stable, so the other changes have the same offsets in every attempt.
        self.plans.sort_by_key(Plan::depends_on_rows);
        Ok(Ok(Planned {
            plans: self.plans,
            is_step: self.is_step,
        }))
    }

    fn edit(&mut self, target: &Target, edit: &FieldEdit) -> Checked<()> {
        let path = &edit.path;
        let row = |leaf, part: &[u8]| target.prefix.row_at(path, leaf, part);
        match &edit.action {
            Action::Put(value) => self.put(target, &row(Leaf::Value, &[]), value),
            Action::PutDefault(value) => self
                .put_default(target, &row(Leaf::Register, &[]), value)
                .map(Ok),
            Action::Increment(amount) => self.increment(target, path, *amount),
            Action::Bounded(amount) => self.change_bounded(target, *amount),
            Action::Update(leaf, updates) => {
                for (part, update) in updates {
                    let updated = self.update(target, &edit.action, &row(*leaf, part), update)?;
                    if let Err(rejected) = updated.and_then(|()| self.check_size()) {
                        return Ok(Err(rejected));
                    }
                }
                Ok(Ok(()))
            }
            Action::Clear(leaf) => self.clear(target, path, *leaf),
        }
    }

    fn put(&mut self, target: &Target, key: &RowKey, value: &Bytes) -> Checked<()> {
        let overwrites = |dot| target.put_overwrites(dot, self.retry.is_some());
        let current = match self.stage.overwritten(key.as_bytes(), &overwrites) {
            Some(outline) if self.place_of(key).is_none() => {
                self.vnode
                    .rows
                    .without_cleared(key, outline, &self.vnode.clock)
            }
            Some(_) | None => self.row(key)?,
        };
        let mut context = target.context.clone();
        let mut siblings = RetrySiblings::default();
        match target.siblings {
            Siblings::Keep(at_most) => {
                let put = Put {
                    key,
                    value,
                    at_most,
                };
                if let Err(rejected) = self.make_room(&put, &current, &mut context) {
                    return Ok(Err(rejected));
                }
            }
            Siblings::Latest => {
                let all = versions_of(&current);
                siblings = self.retry_siblings(target, key, &current);
                context.join(&Context::of(all.dots().difference(&siblings.all)));
            }
        }
        mutant!(OwnDotAsVector => {
            crate::vnode::core::wrong::cover_all_before(&mut context, self.vnode.next_dot());
        });
        self.push(key.clone(), current, Body::Bytes(value.clone()), context);
        self.leave_beside(key, &siblings);
        Ok(Ok(()))
    }

    fn increment(&mut self, target: &Target, path: &Path, amount: i64) -> Checked<()> {
        let lifetime = self.lifetimes.joined.map(|lifetime| lifetime.id);
        let key = target.prefix.share(path, self.actor).in_lifetime(lifetime);
        let planned = self.place_of(&key).map(|place| &self.plans[place].body);
        let before = match planned {
            Some(Body::Added(_, before)) => *before,
            Some(Body::None | Body::Bytes(_) | Body::Reset(_) | Body::Rights(..)) | None => 0,
        };
        let current = self.stage.row(&key)?;
        let share = share_of(&key, &current)?;
        let Some(amount) = before.checked_add(amount) else {
            return Ok(Err(Rejected::CounterOverflow));
        };
        let total = share.added().total.checked_add(i128::from(amount));
        if total.and_then(|total| i64::try_from(total).ok()).is_none() {
            return Ok(Err(Rejected::CounterOverflow));
        }
        let context = versions_of(&current);
        self.push(key, current, Body::Added(share, amount), context);
        Ok(Ok(()))
    }

    /// Plans an update of a row: its new version, if any, and the versions that it overwrites.
    ///
    /// An *offer* is an update of a maximum, minimum or sketch. An offer that loses to a stored
    /// version still makes an edit.
    fn update(
        &mut self,
        target: &Target,
        action: &Action,
        key: &RowKey,
        update: &Update,
    ) -> Checked<()> {
        let row = self.row(key)?;
        let apply = key.leaf().rules().apply;
        let mut compared = Cow::Borrowed(&row);
        if [Leaf::Max, Leaf::Min, Leaf::Sketch].contains(&key.leaf()) {
            if target.follows_removal {
                compared.to_mut().hide(target.context.dots());
            }
            if target.expiry.is_some() {
                compared.to_mut().hide(&self.lifetimes.elsewhere(&row));
            }
        }
        let made = match apply(&compared, update) {
            // The same command has made a better offer.
            Ok(None) if matches!(apply(&planned(&row), update), Ok(None)) => Ok(None),
            // The version that this offer would renew may have been deleted.
            Ok(None) if self.is_unheard && offers::is_full(&compared) => {
                return Ok(Err(Rejected::Unheard));
            }
            Ok(None) => offers::outdone_offer(key.leaf(), &compared, update).map(Some),
            made => made,
        };
        let Edit { body, context } = match made {
            Ok(Some(edit)) => edit,
            Ok(None) => return Ok(Ok(())),
            Err(UpdateError::NotOfKind) => return Ok(Err(Rejected::NotOfKind)),
            Err(UpdateError::Damaged(error)) => {
                return Err(SourceError::senseless(key.as_bytes(), error));
            }
        };
        let mut siblings = RetrySiblings::default();
        let mut context = self.widened(target, action, &row, context);
        // Remove-wins kinds store a removal as a version, the veto, which an add overwrites.
        let lifts_veto =
            key.leaf().rules().vetoes && matches!(update, Update::Add | Update::Switch(true));
        if lifts_veto && !target.is_blind() {
            let is_alike = |(_, version): &(&Dot, &Version)| Some(&version.body) == body.as_ref();
            context = Context::of(
                row.versions()
                    .iter()
                    .filter(is_alike)
                    .map(|(&dot, _)| dot)
                    .collect(),
            );
            context.join(&target.context);
        }
        if body.is_some() {
            siblings = self.retry_siblings(target, key, &row);
            context = Context::of(context.dots().difference(&siblings.all));
        } else if !target.is_blind() {
            context = target.context.clone();
        } else {
            context.join(&target.context);
        }
        let body = body.map_or(Body::None, Body::Bytes);
        self.push(key.clone(), row, body, context);
        self.leave_beside(key, &siblings);
        Ok(Ok(()))
    }

    /// Widens the context `shown` of a blind removal by the versions that only other owners have.
    fn widened(&self, target: &Target, action: &Action, row: &Row, mut shown: Context) -> Context {
        if let Some(disagreement) = &self.disagreement
            && target.removes_blindly(action)
        {
            disagreement.widen(&mut shown, row, &self.vnode.clock);
        }
        shown
    }

    /// Returns the versions that a retry must not overwrite, because they may be later writes.
    fn retry_siblings(&self, target: &Target, key: &RowKey, row: &Row) -> RetrySiblings {
        let retry = self.retry.as_ref();
        retry.map_or_else(RetrySiblings::default, |retry| {
            retry.siblings(key, row, &target.context)
        })
    }

    /// Notes in the plan of a row what a retry leaves standing there.
    fn leave_beside(&mut self, row: &RowKey, siblings: &RetrySiblings) {
        if let Some(place) = self.place_of(row) {
            self.plans[place].beside.join(&siblings.older);
        }
    }

    /// Reads a row, including this command's planned change, whose version has the dot `PENDING`.
    fn row(&self, key: &RowKey) -> Result<Row, SourceError> {
        let mut row = self.vnode.rows.get(key, &self.vnode.clock, self.stage)?;
        if let Some(place) = self.place_of(key) {
            let plan = &self.plans[place];
            let delta = match &plan.body {
                Body::Bytes(body) => {
                    let version = Version::new(Hlc::at(0), None, body.clone());
                    Row::write(PENDING, version, plan.context.clone())
                }
                Body::None | Body::Reset(_) | Body::Added(..) | Body::Rights(..) => {
                    Row::delete(plan.context.clone())
                }
            };
            row.join(&delta);
        }
        Ok(row)
    }

    /// Plans a change of `row`, whose current state is `before`. If the row already has a plan, the
    /// new body replaces the planned body, and the contexts are joined.
    fn push(&mut self, row: RowKey, mut before: Row, body: Body, context: Context) {
        if let Some(place) = self.place_of(&row) {
            let plan = &mut self.plans[place];
            debug_assert_eq!(plan.row, row, "the index points to the row's own plan");
            let mut pending = DotSet::default();
            pending.insert(PENDING);
            let context = Context::of(context.dots().difference(&pending));
            plan.context.join(&context);
            plan.body = body;
            plan.default_timestamp = None;
            return;
        }
        self.planned_bytes += row.as_bytes().len() + body.size();
        if !self.plans.is_empty() {
            self.places.insert(row.clone(), self.plans.len());
            self.shrink(&mut before, &context);
        }
        self.plans.push(Plan {
            target: self.target,
            row,
            before,
            body,
            context,
            beside: DotSet::default(),
            lifetime: self.lifetimes.joined,
            result: None,
            default_timestamp: None,
            kept_ttl: None,
        });
    }

    fn place_of(&self, row: &RowKey) -> Option<usize> {
        let is_first = self.plans.first()?.row == *row;
        if is_first {
            Some(0)
        } else {
            self.places.get(row).copied()
        }
    }
}

/// Returns the part of a row that is only planned.
fn planned(row: &Row) -> Row {
    let version = row.versions().get(&PENDING).cloned();
    version.map_or_else(Row::default, |version| {
        Row::write(PENDING, version, Context::default())
    })
}
