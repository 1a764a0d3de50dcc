//! A clock query: before a write, the coordinator reads the clocks of w owners and pulls missing
//! events.
//!
//! ```text
//!   the clocks of w owners ──> this node pulls what it lacks ──> the write
//! ```
//!
//! Quorums overlap, so these owners have every acknowledged write, including other attempts of this
//! operation. If the pull fails, the vnode decides whether the write is still safe
//! (`vnode/plan/disagreement.rs`).
//!
//! Removals and writes that depend on the key's state always begin with a clock query. The vnode
//! may also request a query for a retry, for an offer to a full row, and for a write over another
//! client's recent write (`vnode/plan/late_attempts.rs`). A write depends on the state if it
//! returns its value, has a condition, changes a key that expires as a whole, overwrites with a
//! time to live, or adds to a sketch.
//!
//! An owner with a stalled disk reports its clock from memory, but answers no pull. Any quorum will
//! do, so the clock of another owner then takes its place.
//!
//! A node that returns after some seconds lacks a backlog in every vnode. If each write pulled one,
//! the node would store them all at once while its clients wait. So the node sends the client to
//! another owner, and leaves the backlog to anti-entropy, which pulls in small parts. A node
//! that was not away pulls whatever it lacks, because those events are in transit (`absence.rs`).
//!
//! The removal of a range searches for all events of its context, but for at most half of the
//! timeout: the events may exist only in a region that is cut off. So does a write whose condition
//! has failed at a vnode that lacks some of these events, also with w = 1.
//!
//! A write in a session, with the context of a collection, or beside full disks does not turn away
//! from a stalled owner that alone has its events. Such a write can fail as not applied.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::base::command::{Command, QuorumClocks, Rejected};
use crate::base::keys::bucket_of;
use crate::base::messages::{ReadRows, RowsRead, Selection};
use crate::coordinator::full_disks::RequestCatchUp;
use crate::coordinator::node_set::NodeSet;
use crate::coordinator::outbox::Outbox;
use crate::coordinator::{OperationError, WriteOperation};
use crate::mutants::mutant;
use crate::node::batch::{Held, Input};
use common::quorum::{LiveOwners, Quorum};
use common::time::Time;
use crdt::dots::DotSet;
use ring::{LayoutId, NodeId};

/// The clock query that precedes a write.
#[derive(Debug)]
pub(crate) struct ClockQuery {
    ticket: u64,
    here: NodeId,
    begun: Time,
    operation: WriteOperation,
    owners: LiveOwners,
    /// The reachable owners, best first.
    reachable: Vec<NodeId>,
    /// How many owners must reply.
    required: u8,
    /// The events in the write's contexts that no owner has reported yet.
    sought: DotSet,
    /// When to stop searching for `sought`. `None` if no event is sought.
    sought_until: Option<Time>,
    asked: NodeSet,
    /// The owners that were asked and have not answered.
    outstanding: NodeSet,
    /// When to ask all remaining owners, because a clock or a pull is overdue. `None` afterwards.
    ask_all_at: Option<Time>,
    replies: BTreeMap<NodeId, RowsRead>,
    /// `None` unless an owner has a full disk.
    catch_up: Option<Box<RequestCatchUp>>,
    /// `None` if this node must serve the write.
    backlog_limit: Option<BacklogLimit>,
    /// A stack of owners to pull from, with the running pull on top. `None` until a quorum has
    /// answered.
    pulls: Option<Vec<NodeId>>,
    /// Another owner may take the place of one whose pull is overdue.
    may_replace_source: bool,
    /// Events of other keys, which the local replica skipped because the disk is full.
    unrelated: DotSet,
    failed: Option<OperationError>,
}

/// When a write is left to another owner.
#[derive(Debug, Clone, Copy)]
pub(super) struct BacklogLimit {
    /// The number of missing events that make a backlog.
    pub(super) events: u64,
    /// Otherwise only a vnode that is catching up has a backlog.
    pub(super) was_away: bool,
}

impl ClockQuery {
    /// Returns true if `here` is an owner and the write's quorum needs other owners as well, so
    /// that there are clocks to query.
    pub(super) fn is_possible(
        operation: &WriteOperation,
        owners: &LiveOwners,
        here: NodeId,
    ) -> bool {
        mutant!(RemovalIgnoresOwners => return false);
        mutant!(WindowsUnheard => if operation.command.has_lifetimes() { return false });
        let required = required(operation);
        owners.count(Quorum::Read(required), |node| node == here) < required
            && owners.read().contains(here)
    }

    /// Returns true if the write needs a clock query regardless of the local vnode's state.
    pub(super) fn is_needed(operation: &WriteOperation, owners: &LiveOwners, here: NodeId) -> bool {
        mutant!(RemovalIgnoresOwners => return false);
        let command = &operation.command;
        mutant!(DeleteCoversOnlyRowsHere => if !command.removes_blindly() { return false });
        let mut ranges = command.targets_of_ranges().peekable();
        let removes =
            ranges.peek().is_some() || command.removes_blindly() || command.removes_latest();
        if !removes && !command.needs_recent_state() {
            return false;
        }
        command.can_hear
            || (owners.read().contains(here) && ranges.any(|target| !target.context.is_empty()))
    }

    /// Asks the best owners that make up the quorum, and all others at `ask_all_at`.
    pub(super) fn begin(
        now: Time,
        ticket: u64,
        operation: WriteOperation,
        owners: LiveOwners,
        reachable: Vec<NodeId>,
        ask_all_at: Time,
        out: &mut Outbox,
    ) -> Self {
        let sought = sought_events(&operation.command);
        let required = required(&operation);
        let possible = owners.count(Quorum::Write(required), |node| reachable.contains(&node));
        let halfway = now.after(operation.deadline.since(now) / 2);
        let mut clock_query = Self {
            // Only the source may have the sought events. And a write in a session would mistake
            // the late end of the abandoned pull for the arrival of the session's events.
            may_replace_source: sought.is_empty() && operation.session.is_none(),
            ticket,
            here: out.node(),
            begun: now,
            operation,
            owners,
            reachable,
            required,
            sought_until: (!sought.is_empty()).then_some(halfway),
            sought,
            asked: NodeSet::default(),
            outstanding: NodeSet::default(),
            ask_all_at: Some(ask_all_at),
            replies: BTreeMap::new(),
            catch_up: None,
            backlog_limit: None,
            pulls: None,
            unrelated: DotSet::default(),
            failed: (possible < required).then_some(OperationError::Unavailable {
                reachable: possible,
                required,
            }),
        };
        if clock_query.failed.is_none() {
            clock_query.ask_quorum(now, out);
        }
        clock_query
    }

    pub(super) fn with_catch_up(self, catch_up: Option<Box<RequestCatchUp>>) -> Self {
        Self { catch_up, ..self }
    }

    pub(super) fn with_backlog_limit(self, backlog_limit: Option<BacklogLimit>) -> Self {
        Self {
            backlog_limit,
            ..self
        }
    }

    fn ask_quorum(&mut self, now: Time, out: &mut Outbox) {
        // The vnode manager handles inputs in order, so the local clock predates the peers' clocks.
        self.ask(now, self.here, out);
        for owner in self.reachable.clone() {
            let is_asked = |node| self.asked.contains(node);
            if self
                .owners
                .lacking_beside(owner, Quorum::Read(self.required), is_asked)
                > 0
            {
                self.ask(now, owner, out);
            }
        }
    }

    fn ask_all(&mut self, now: Time, out: &mut Outbox) {
        self.ask_all_at = None;
        let catch_up = self.catch_up.as_deref();
        let needs_all =
            !self.sought.is_empty() || catch_up.is_some_and(RequestCatchUp::needs_all_owners);
        for owner in self.reachable.clone() {
            if needs_all || self.is_in_scope(owner) {
                self.ask(now, owner, out);
            }
        }
    }

    fn ask(&mut self, now: Time, owner: NodeId, out: &mut Outbox) {
        if self.asked.contains(owner) {
            return;
        }
        self.asked.insert(owner);
        self.outstanding.insert(owner);
        let target = self.operation.command.targets.first();
        let bucket = target.and_then(|target| bucket_of(target.prefix.as_bytes()));
        let clock = ReadRows {
            vnode: self.operation.vnode,
            selection: Selection::nothing_of(bucket),
            whole_clock: true,
            durable: None,
            bodies_up_to: None,
            archive: None,
            with_windows: false,
            shown_at_ms: None,
        };
        out.read(now, self.ticket, owner, clock, self.operation.deadline);
    }

    /// Handles the clock of an owner, or its failure.
    pub(super) fn handle_rows(
        &mut self,
        now: Time,
        from: NodeId,
        reply: Result<RowsRead, OperationError>,
        out: &mut Outbox,
    ) {
        if !self.outstanding.remove(from) {
            return;
        }
        debug_assert!(
            !self.replies.contains_key(&from),
            "no owner is queried after its reply"
        );
        if self.pulls.is_some() {
            if let Ok(reply) = reply {
                self.replace_source(now, from, reply, out);
            }
            return;
        }
        match reply {
            Ok(reply) => {
                self.sought = self.sought.difference(reply.clock.dots());
                self.replies.insert(from, reply);
                if let Some(catch_up) = &mut self.catch_up {
                    catch_up.update(&mut self.replies);
                }
            }
            // Without the local clock, the coordinator cannot tell which events to pull.
            Err(error) if from == self.here => return self.fail(error),
            Err(_) => {}
        }
        if self.has_enough_replies() {
            return self.end_round(now, out);
        }
        if self.outstanding.is_empty() {
            self.ask_all(now, out);
        }
        if self.outstanding.is_empty() {
            // No owner is left to ask. An owner that is catching up may have lost this very key,
            // and so counts only for writes that do not depend on the key's state.
            let command = &self.operation.command;
            let is_read = command.removes_blindly() || command.needs_recent_state();
            match self.count(|reply| !is_read || !reply.catching_up) >= self.required {
                true => self.end_round(now, out),
                false => self.fail(self.too_few_answers(false)),
            }
        }
    }

    fn has_enough_replies(&self) -> bool {
        let has_quorum = self.count(|reply| !reply.catching_up) >= self.required;
        has_quorum && self.sought.is_empty() && self.replies.contains_key(&self.here)
    }

    /// Replaces the clock of the overdue source with that of `from`, if a quorum remains.
    fn replace_source(&mut self, now: Time, from: NodeId, reply: RowsRead, out: &mut Outbox) {
        let Some(source) = self.source() else {
            return;
        };
        let counts = |node| match self.replies.get(&node) {
            Some(earlier) => node != source && !earlier.catching_up,
            None => node == from && !reply.catching_up,
        };
        if self.owners.count(Quorum::Read(self.required), counts) >= self.required {
            self.replies.remove(&source);
            self.replies.insert(from, reply);
            self.may_replace_source = false;
            self.end_round(now, out);
        }
    }

    fn stop_asking(&mut self, out: &mut Outbox) {
        if !self.outstanding.is_empty() {
            // The write reuses the ticket, and would mistake a late failure for a failed
            // replication.
            out.ignore_replies(self.ticket);
            self.outstanding = NodeSet::default();
        }
        self.ask_all_at = None;
    }

    /// Stops asking, and begins to pull.
    fn end_round(&mut self, now: Time, out: &mut Outbox) {
        self.stop_asking(out);
        self.sought_until = None;
        if self.may_have_backlog() && self.is_far_behind(out) {
            return self.fail(OperationError::Lagging);
        }
        // The best owner comes last, and so is pulled from first.
        let owners = self.reachable.iter().rev().copied();
        let pulls = owners.filter(|&owner| !self.lacking_of(owner).is_empty());
        self.pulls = Some(pulls.collect());
        self.pull(now, out);
    }

    fn may_have_backlog(&self) -> bool {
        let own = self.replies.get(&self.here);
        self.backlog_limit.is_some_and(|limit| limit.was_away)
            || own.is_some_and(|own| own.catching_up)
    }

    /// Returns true if an owner in this region is far ahead of this node. Comparing the sizes of
    /// the clocks ensures that one owner serves, even if all lack each other's events.
    fn is_far_behind(&self, out: &Outbox) -> bool {
        let (Some(limit), Some(own)) = (self.backlog_limit, self.replies.get(&self.here)) else {
            return false;
        };
        let far_ahead = own.clock.dots().len().saturating_add(limit.events);
        self.replies.iter().any(|(owner, reply)| {
            !out.distant.contains(owner) && reply.clock.dots().len() >= far_ahead
        })
    }

    /// Returns the owner of the running pull.
    fn source(&self) -> Option<NodeId> {
        self.pulls.as_ref()?.last().copied()
    }

    fn pull(&mut self, now: Time, out: &mut Outbox) {
        let Some(from) = self.source() else {
            return;
        };
        out.submit(Input::Hold {
            ticket: self.ticket,
            vnode: self.operation.vnode,
            dots: self.lacking_of(from).difference(&self.unrelated),
            need: self.operation.command.need(),
            from: Some(from),
        });
        mutant!(StalledPullAwaited => return);
        if self.may_replace_source && self.catch_up.is_none() {
            self.asked = self.replies.keys().copied().collect();
            self.ask_all_at = Some(now.after(PULL_IS_OVERDUE));
        }
    }

    pub(super) fn handle_unrelated(&mut self, events: &DotSet) {
        self.unrelated.join(events);
    }

    /// Handles the end of a pull, complete or not.
    pub(super) fn handle_pulled(&mut self, now: Time, held: Held, out: &mut Outbox) {
        // The pull from a replaced owner ends late.
        if self
            .source()
            .is_some_and(|source| held.from == Some(source))
        {
            self.stop_asking(out);
            self.pulls.as_mut().and_then(Vec::pop);
            if !held.is_held && self.source().is_none() && self.is_far_behind(out) {
                // More is in transit than one pull may fetch. Any other refusal would send a write
                // that needs one coordinator to the next owner at once.
                return self.fail(OperationError::Overloaded);
            }
            self.pull(now, out);
        }
    }

    /// Handles the expiry of the timer from [`ClockQuery::poll_timeout`].
    pub(super) fn handle_timeout(&mut self, now: Time, out: &mut Outbox) {
        if now >= self.operation.deadline {
            self.fail(
                match self.count(|reply| !reply.catching_up) < self.required {
                    true => self.too_few_answers(true),
                    false => OperationError::Rejected(Rejected::OwnersDiffer),
                },
            );
        } else if self.sought_until.take_if(|until| *until <= now).is_some() {
            self.sought = DotSet::default();
            if self.has_enough_replies() {
                self.end_round(now, out);
            }
        } else if self.ask_all_at.is_some_and(|at| at <= now) {
            self.ask_all(now, out);
        }
    }

    /// Stops waiting for the owners of layouts older than `layout`.
    pub(super) fn forget_before(&mut self, layout: LayoutId) {
        self.owners.forget_before(layout);
    }

    /// Returns when to call [`ClockQuery::handle_timeout`].
    pub(super) fn poll_timeout(&self) -> Time {
        let earlier = [self.ask_all_at, self.sought_until].into_iter().flatten();
        earlier.fold(self.operation.deadline, Time::min)
    }

    /// Returns the failure, if any. Nothing has been written when a clock query fails.
    pub(super) fn failure(&self) -> Option<OperationError> {
        self.failed
    }

    /// Returns whether the write can begin.
    pub(super) fn is_over(&self) -> bool {
        self.failed.is_none() && self.pulls.as_ref().is_some_and(Vec::is_empty)
    }

    /// Returns the write with the owners' clocks, all owners, and the reachable owners.
    pub(super) fn into_write(mut self) -> (WriteOperation, LiveOwners, Vec<NodeId>) {
        debug_assert!(self.is_over(), "the write begins after the last pull");
        self.operation.command.heard = Some(Box::new(self.quorum_clocks()));
        (self.operation, self.owners, self.reachable)
    }

    /// Summarises the replies for the vnode that will plan the write.
    fn quorum_clocks(&self) -> QuorumClocks {
        let mut by_any = DotSet::default();
        for reply in self.replies.values() {
            by_any.join(reply.clock.dots());
        }
        if !self.unrelated.is_empty() {
            by_any = by_any.difference(&self.unrelated);
        }
        // An empty new disk must not make every event look disputed, so owners that are catching up
        // are ignored if the others form a quorum.
        let has_quorum = self.count(|reply| !reply.catching_up) >= self.required;
        let counted = self.replies.values();
        let counted = counted.filter(|reply| !has_quorum || !reply.catching_up);
        let by_all = counted.fold(by_any.clone(), |all, reply| {
            all.intersection(reply.clock.dots())
        });
        let has_answered =
            |owner: &NodeId| self.replies.contains_key(owner) || self.owners.is_removed(*owner);
        let first = self.operation.command.heard.as_ref();
        let begun = first.map_or(self.begun, |first| first.begun);
        QuorumClocks {
            earlier: self.earlier(&by_any),
            is_second: first.is_some(),
            begun,
            waited_ms: 0,
            waited_before_ms: u64::try_from(self.begun.since(begun).as_millis()).unwrap_or(0),
            by_any,
            by_all,
            unrelated: self.unrelated.clone(),
            is_everyone: self.owners.all().iter().all(has_answered),
        }
    }

    /// Returns the events that were made before each of the other owners answered.
    fn earlier(&self, by_any: &DotSet) -> DotSet {
        let others = self.replies.iter().filter(|(node, _)| **node != self.here);
        let mut earlier = by_any.clone();
        if others.clone().count() > 1 {
            earlier = others.fold(earlier, |all, (_, reply)| {
                all.intersection(reply.clock.dots())
            });
            self.replies
                .get(&self.here)
                .inspect(|own| earlier.join(own.clock.dots()));
        }
        self.operation
            .session
            .iter()
            .for_each(|seen| earlier.join(seen));
        earlier
    }

    /// Returns the events that an owner has reported and this node has not.
    fn lacking_of(&self, owner: NodeId) -> DotSet {
        match (self.replies.get(&owner), self.replies.get(&self.here)) {
            (Some(theirs), Some(own)) => theirs.clock.missing_from(&own.clock),
            (None, _) | (_, None) => DotSet::default(),
        }
    }

    fn count(&self, counts: impl Fn(&RowsRead) -> bool) -> u8 {
        let has_counted = |node| self.replies.get(&node).is_some_and(&counts);
        self.owners.count(Quorum::Read(self.required), has_counted)
    }

    fn is_in_scope(&self, owner: NodeId) -> bool {
        self.owners
            .counts_towards(owner, Quorum::Read(self.required))
    }

    fn too_few_answers(&self, timed_out: bool) -> OperationError {
        let quorum = Quorum::Read(self.required);
        let replies = &self.replies;
        let has_counted = |node| replies.get(&node).is_some_and(|reply| !reply.catching_up);
        OperationError::TooFewAnswers {
            answered: self.owners.count(quorum, has_counted),
            required: self.required,
            timed_out,
            lacking: self.owners.lacking_region(quorum, has_counted),
        }
    }

    fn fail(&mut self, error: OperationError) {
        self.failed = Some(error);
    }
}

/// Returns the events that a write needs from whichever owner has them: the contexts of its ranges,
/// and those of its conditions if the vnode has asked for this query.
fn sought_events(command: &Command) -> DotSet {
    let is_on_demand = command.heard.is_some() || !command.can_hear;
    let conditions = command.targets.iter();
    let conditions = conditions.filter(|target| is_on_demand && target.has_condition());
    let mut sought = DotSet::default();
    for target in command.targets_of_ranges().chain(conditions) {
        sought.join(target.context.dots());
    }
    sought
}

/// Returns how many owners must report their clocks. A sloppy write must work without any other
/// owner.
fn required(operation: &WriteOperation) -> u8 {
    match operation.sloppy {
        true => 0,
        false => operation.w.max(operation.pw),
    }
}

/// When a pull counts as stalled. At a tenth, busy owners would pull many events twice; at ten
/// times, a stalled owner would take most of a write's deadline.
const PULL_IS_OVERDUE: Duration = Duration::from_millis(250);
