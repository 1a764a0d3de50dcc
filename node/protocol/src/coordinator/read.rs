//! A quorum read, which asks the `r` best owners and joins their rows. The next owner replaces an
//! owner that fails or takes too long. Shortly before that, if the budget allows, the read is
//! hedged: one more owner is asked, and the first answers count.
//!
//! A read across regions asks `r` owners in each region, and replaces an owner only within its
//! region.
//!
//! Each owner reads the rows and its clock atomically: with a clock newer than the row, a new write
//! would look deleted. Only one owner sends a value above 4 KiB; the others name its version
//! (`large_values.rs`). One owner reads alone if the rows are many or not in its cache, and the
//! clocks of the others show nothing new (`clocks_first.rs`).
//!
//! If the rows differ, the answer may have to wait until the owners have compared them
//! (`unconfirmed.rs`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::time::Duration;

use super::abridged;
use crate::base::keys::KeyPrefix;
use crate::base::messages::{ReadRows, RowsRead};
use crate::coordinator::answer::answer;
use crate::coordinator::full_disks::RequestCatchUp;
use crate::coordinator::monotonic::Unconfirmed;
use crate::coordinator::node_set::NodeSet;
use crate::coordinator::outbox::Outbox;
use crate::coordinator::read_repair::{Stale, repairs};
use crate::coordinator::session::MissingEvents;
use crate::coordinator::unconfirmed::{VersionCheck, confirmed_replies, unconfirmed_versions};
use crate::coordinator::{OperationError, ReadDone, ReadOperation, large_values};
use crate::mutants::mutant;
use common::quorum::{LiveOwners, Quorum};
use common::time::{Moment, Time};
use ring::latency::LatencyTracker;
use ring::{LayoutId, NodeId, VnodeId};

/// A read in flight. After each `handle_*` call, drain every `poll_*` method.
#[derive(Debug)]
pub(crate) struct Read {
    operation: ReadOperation,
    live: LiveOwners,
    /// The owners that may be asked, best first.
    owners: Vec<NodeId>,
    /// The owners outside of the scope, which are asked only for events that the others lack.
    beyond: Vec<NodeId>,
    /// How many of the `owners` have been asked.
    asked: usize,
    /// The owners that [`Read::poll_transmit`] returns next.
    to_ask: VecDeque<NodeId>,
    /// The owners that have been asked and have not answered.
    outstanding: NodeSet,
    replies: BTreeMap<NodeId, RowsRead>,
    /// How many replies count towards `r`.
    counted: u8,
    /// The owners whose replicas refuse reads.
    refusing: BTreeSet<NodeId>,
    begun: Time,
    /// When to hedge by asking another owner, budget permitting.
    hedge_at: Option<Time>,
    /// When to ask another owner regardless of the budget.
    ask_next_at: Time,
    ask_next_after: Duration,
    /// The events that the session has seen and the replies lack.
    session: Option<Box<MissingEvents>>,
    /// The longest value, in bytes, that owners other than the first send.
    bodies_up_to: u32,
    /// Every owner that is asked from now on sends all values.
    wants_all_values: bool,
    /// The owners that were asked again for omitted values.
    asked_for_values: BTreeSet<NodeId>,
    /// The reachable owners of all live layouts, which confirm the answer of a monotonic read.
    /// `None` for other reads.
    confirmed_by: Option<Vec<NodeId>>,
    /// `None` unless an owner has a full disk.
    catch_up: Option<Box<RequestCatchUp>>,
    /// Set while unconfirmed versions hold back the answer.
    version_check: Option<Box<VersionCheck>>,
    refused: Option<OperationError>,
    timed_out: bool,
}

#[derive(Debug)]
pub(crate) struct ReadParts {
    pub(crate) live: LiveOwners,
    /// The reachable owners, best first.
    pub(crate) reachable: Vec<NodeId>,
    pub(crate) session: Option<MissingEvents>,
    pub(crate) confirmed_by: Option<Vec<NodeId>>,
    pub(crate) catch_up: Option<Box<RequestCatchUp>>,
    /// The longest value, in bytes, that owners other than the first send.
    pub(crate) bodies_up_to: u32,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadTimeouts {
    /// The wait before a hedge, which needs budget.
    pub(crate) hedge_after: Duration,
    /// The wait before each further owner is asked, regardless of the budget.
    pub(crate) ask_next_after: Duration,
}

impl Read {
    /// Creates a read of the reachable owners.
    pub(crate) fn new(
        now: Time,
        here: NodeId,
        operation: ReadOperation,
        parts: ReadParts,
        timeouts: ReadTimeouts,
    ) -> Self {
        let ReadParts {
            live,
            reachable: mut owners,
            session,
            confirmed_by,
            catch_up,
            bodies_up_to,
        } = parts;
        // The local replica needs no round trip. The sort is stable, so the other owners
        // keep their ranking.
        owners.sort_by_key(|&node| node != here);
        if operation.local {
            owners.truncate(1);
        }
        let required = operation.r;
        let is_beyond = |node: &mut NodeId| !live.counts_towards(*node, Quorum::Read(required));
        let beyond = owners.extract_if(.., is_beyond).collect();
        let reachable = live.count(Quorum::Read(required), |node| owners.contains(&node));
        let refused = (reachable < required).then_some(OperationError::Unavailable {
            reachable,
            required,
        });
        let asked = if refused.is_some() {
            0
        } else {
            move_quorum_first(&mut owners, &live, required)
        };
        let to_ask: VecDeque<NodeId> = owners.iter().copied().take(asked).collect();
        let ReadTimeouts {
            hedge_after,
            ask_next_after,
        } = timeouts;
        let hedge_at = (hedge_after < ask_next_after).then(|| now.after(hedge_after));
        Self {
            counted: live.count(Quorum::Read(required), |_| false),
            operation,
            live,
            owners,
            beyond,
            asked,
            outstanding: to_ask.iter().copied().collect(),
            to_ask,
            replies: BTreeMap::new(),
            refusing: BTreeSet::new(),
            begun: now,
            hedge_at,
            ask_next_at: now.after(ask_next_after),
            ask_next_after,
            session: session.map(Box::new),
            bodies_up_to,
            wants_all_values: false,
            asked_for_values: BTreeSet::new(),
            confirmed_by,
            catch_up,
            version_check: None,
            refused,
            timed_out: false,
        }
    }

    /// Returns the same read without hidden rows, unless that was tried or is not possible.
    pub(super) fn into_abridged(self, now_ms: u64) -> Option<ReadOperation> {
        self.operation.may_abridge.then_some(ReadOperation {
            may_abridge: false,
            shown_at_ms: Some(now_ms),
            ..self.operation
        })
    }

    /// Stops waiting for the owners of layouts older than `layout`.
    pub(crate) fn forget_before(&mut self, layout: LayoutId) {
        self.live.forget_before(layout);
    }

    /// Handles an owner's reply, or its failure.
    pub(crate) fn handle_rows(
        &mut self,
        now: Time,
        from: NodeId,
        rows: Result<RowsRead, OperationError>,
    ) {
        let lacks_values = |rows: &RowsRead| !rows.left_out.is_empty();
        if self.asked_for_values.contains(&from) && rows.as_ref().is_ok_and(lacks_values) {
            // This is a late answer to the first request. The answer with all values is still due.
            return;
        }
        // A duplicate reply must not count twice.
        if !self.outstanding.remove(from) {
            return;
        }
        self.add_reply(from, rows);
        if let Some(now_ms) = self.operation.shown_at_ms {
            for owner in abridged::outdated(&self.replies, now_ms) {
                self.replies.remove(&owner);
                self.ask_next();
            }
        }
        if let Some(catch_up) = &mut self.catch_up {
            catch_up.update(&mut self.replies);
        }
        if let Some(session) = &mut self.session {
            session.judge_by(&self.replies);
        }
        let r = Quorum::Read(self.operation.r);
        self.counted = self.live.count(r, |node| self.has_counted(node));
        if self.counted < self.operation.r {
            if self.outstanding.is_empty() && self.needs_all_owners() {
                self.owners.append(&mut self.beyond);
                (self.asked..self.owners.len()).for_each(|_| self.ask_next());
            }
            return;
        }
        if self.has_session_events() {
            return self.ask_for_values();
        }
        // The quorum has answered but lacks events that the session has seen: ask further owners.
        if self.outstanding.is_empty() {
            self.owners.append(&mut self.beyond);
            self.ask_next();
        }
        let is_round_over = self.outstanding.is_empty();
        if let Some(session) = &mut self.session {
            if is_round_over {
                session.handle_round_end(now);
            } else {
                session.handle_waiting(now, self.outstanding.iter());
            }
        }
    }

    /// Asks for the values that the answer needs and that no owner has sent.
    fn ask_for_values(&mut self) {
        let missing = large_values::missing_values(&self.replies);
        for node in large_values::left_out_by(&self.replies, &missing) {
            self.wants_all_values = true;
            if self.asked_for_values.insert(node) {
                self.outstanding.insert(node);
                self.to_ask.push_back(node);
            }
        }
    }

    fn add_reply(&mut self, from: NodeId, rows: Result<RowsRead, OperationError>) {
        if let (Ok(_), Some(session)) = (&rows, &mut self.session) {
            session.handle_answer(from);
        }
        match rows {
            Ok(rows) => {
                // A replica that is catching up may lack acknowledged writes. Its rows are joined,
                // but another owner is asked in its place.
                let counts = !rows.catching_up || self.operation.local;
                self.replies.insert(from, rows);
                if !counts {
                    self.ask_next();
                }
            }
            Err(failed) => {
                // An owner that fails to send omitted values counts as silent. A session keeps the
                // first reply, whose clock may be the only one with its events.
                if self.session.is_none() {
                    self.replies.remove(&from);
                }
                let is_refused = matches!(failed, OperationError::Refused(_));
                if is_refused {
                    self.refusing.insert(from);
                }
                if is_refused && self.asked == self.owners.len() {
                    self.refused = Some(failed);
                } else {
                    self.ask_next();
                }
            }
        }
    }

    /// Handles the expiry of the timer from [`Read::poll_timeout`].
    pub(crate) fn handle_timeout(&mut self, now: Time) {
        self.version_check
            .iter_mut()
            .for_each(|version_check| version_check.handle_timeout(now));
        if now >= self.operation.deadline {
            self.timed_out = true;
        } else if self.session.as_mut().is_some_and(|s| s.handle_timeout(now)) {
            self.owners.append(&mut self.beyond);
            self.to_ask = self.owners.iter().copied().collect();
            self.outstanding = self.owners.iter().copied().collect();
        } else if now >= self.ask_next_at {
            self.ask_next();
            self.ask_next_at = now.after(self.ask_next_after);
        }
    }

    /// Returns the owner to ask if a hedge is due.
    pub(crate) fn poll_hedge(&self, now: Time) -> Option<NodeId> {
        let next = self.owners.get(self.asked).copied();
        next.filter(|_| self.hedge_at.is_some_and(|at| at <= now))
    }

    /// Returns the owners that have been asked and have not answered.
    pub(crate) fn outstanding(&self) -> impl Iterator<Item = NodeId> {
        self.outstanding.iter()
    }

    /// Returns the owners that have not been asked, best first.
    pub(super) fn spare_owners(&self) -> &[NodeId] {
        self.owners.get(self.asked..).unwrap_or_default()
    }

    /// Sends the hedge if the budget allows. Otherwise postpones the hedge until the outstanding
    /// owners count as stalled, when hedging is free.
    pub(crate) fn handle_hedge(&mut self, now: Time, is_allowed: bool, pace: &LatencyTracker) {
        let next = if is_allowed {
            self.ask_next();
            now.after(pace.hedge_delay())
        } else {
            self.begun.after(pace.stall_timeout())
        };
        self.hedge_at = (next > now).then_some(next);
    }

    /// Returns the time until which the client waits.
    pub(crate) fn deadline(&self) -> Time {
        self.operation.deadline
    }

    /// Returns the next owner to ask.
    pub(crate) fn poll_transmit(&mut self) -> Option<NodeId> {
        self.to_ask.pop_front()
    }

    /// Returns the request for an owner. The first owner sends all values. The others usually have
    /// the same versions, so they leave out the large values.
    pub(crate) fn request(&self, to: NodeId) -> ReadRows {
        let wants_all_values = self.wants_all_values || self.owners.first() == Some(&to);
        let bodies_up_to = (!wants_all_values).then_some(self.bodies_up_to);
        self.operation.request(bodies_up_to)
    }

    /// Returns true if `owner` was asked again for omitted values.
    pub(crate) fn is_asked_for_values(&self, owner: NodeId) -> bool {
        self.asked_for_values.contains(&owner)
    }

    /// Returns true if `r` replies count, the replies together cover the session's events, and no
    /// value of the answer is missing.
    pub(crate) fn is_answered(&self) -> bool {
        self.counted >= self.operation.r
            && self.has_session_events()
            && large_values::missing_values(&self.replies).is_empty()
    }

    /// Forgets the replies with unconfirmed versions and returns true, if the others are enough for
    /// an answer.
    fn leave_out_unconfirmed(&mut self, now_ms: u64) -> bool {
        let replies = confirmed_replies(&self.operation, self.replies.clone(), now_ms);
        let counts = |node| self.has_counted(node) && replies.contains_key(&node);
        let counted = self.live.count(Quorum::Read(self.operation.r), counts);
        let is_enough = counted >= self.operation.r
            && self
                .session
                .iter()
                .all(|s| s.missing_in(&replies).is_empty())
            && !self.needs_all_owners()
            && large_values::missing_values(&replies).is_empty();
        if is_enough {
            (self.replies, self.counted) = (replies, counted);
        }
        mutant!(UnconfirmedShownInTheEnd => return true);
        is_enough
    }

    /// Makes the owners exchange unconfirmed versions, alternating between pulls and reads. Returns
    /// true once no such version is left. Fails the read if one can be neither pulled nor left out.
    pub(crate) fn confirm_versions(&mut self, now: Moment, ticket: u64, out: &mut Outbox) -> bool {
        // Regions always lag behind each other, so a difference says nothing about a late attempt.
        if self.live.spans_regions() {
            return true;
        }
        let unconfirmed = unconfirmed_versions(&self.operation, &self.replies, now.wall_ms);
        let do_pulls_fail = self.version_check.iter().any(|check| check.do_pulls_fail());
        if unconfirmed.is_empty() || do_pulls_fail && self.leave_out_unconfirmed(now.wall_ms) {
            self.version_check = None;
            return true;
        }
        if do_pulls_fail {
            // The owner with the version does not count, and no other owner can take its place.
            self.counted = self.operation.r - 1;
            self.outstanding = NodeSet::default();
            self.to_ask.clear();
            return false;
        }
        if self.version_check.is_none() {
            // Any further owner may confirm the version, or hold the write that removed it.
            (self.asked..self.owners.len()).for_each(|_| self.ask_next());
        }
        let patience = self.ask_next_after;
        let version_check = self
            .version_check
            .get_or_insert_with(|| Box::new(VersionCheck::new(now.time, patience)));
        if self.timed_out || version_check.is_waiting(!self.outstanding.is_empty()) {
            return false;
        }
        // A failure does not say whether the call was a read or a pull, so the two must not
        // overlap.
        out.ignore_replies(ticket);
        if version_check.is_pulling() {
            version_check.wait_for_rows(now.time);
            // The first owner may be left out in the end, so the others must send their values too.
            self.wants_all_values = true;
            mutant!(LeftOutOwnerKeepsValues => self.wants_all_values = false);
            self.to_ask = self.owners.iter().copied().collect();
        } else {
            self.to_ask.clear();
            version_check.pull(
                now.time,
                ticket,
                &self.operation,
                (unconfirmed, &self.replies),
                out,
            );
        }
        self.outstanding = self.to_ask.iter().copied().collect();
        false
    }

    /// Handles the end of a pull of unconfirmed versions.
    pub(crate) fn handle_pulled(&mut self, has_succeeded: bool) {
        self.version_check
            .iter_mut()
            .for_each(|version_check| version_check.handle_pulled(has_succeeded));
    }

    fn has_session_events(&self) -> bool {
        self.session
            .as_ref()
            .is_none_or(|session| session.is_empty())
    }

    /// Takes the answer of a monotonic read, for confirmation. `None` for other reads.
    pub(crate) fn poll_unconfirmed(&mut self) -> Option<Unconfirmed> {
        mutant!(AnsweredUnconfirmed => return None);
        self.operation.monotonic?;
        let reachable = self.confirmed_by.take()?;
        Some(Unconfirmed {
            replies: self.replies.clone(),
            refusing: self.refusing.clone(),
            owners: self.live.clone(),
            reachable,
            done: self.join_replies(self.counted),
            operation: self.operation.clone(),
        })
    }

    /// Returns the result, once enough owners have answered or no more can. This consumes the
    /// replies.
    pub(crate) fn poll_event(&mut self) -> Option<Result<ReadDone, OperationError>> {
        let answered = self.counted;
        let required = self.operation.r;
        match self.is_answered() {
            true if self.version_check.is_none() => return Some(Ok(self.join_replies(answered))),
            true if !self.timed_out => return None,
            true | false => {}
        }
        if answered >= required
            && let Some(session) = self.session.as_ref().filter(|session| !session.is_empty())
        {
            return session.failed(self.timed_out).map(Err);
        }
        let is_hopeless = self.outstanding.is_empty() && self.to_ask.is_empty();
        if !self.timed_out && !is_hopeless {
            return None;
        }
        let too_few = OperationError::TooFewAnswers {
            // Even with `r` replies, some owner has failed to send values or to finish a pull.
            answered: answered.min(required.saturating_sub(1)),
            required,
            timed_out: self.timed_out,
            lacking: self
                .live
                .lacking_region(Quorum::Read(required), |node| self.has_counted(node)),
        };
        Some(Err(self.refused.unwrap_or(too_few)))
    }

    /// Returns when to call [`Read::handle_timeout`].
    pub(crate) fn poll_timeout(&self) -> Time {
        let next_round_at = self.session.as_ref().and_then(|s| s.poll_timeout());
        let next_owner_at = (self.asked < self.owners.len()).then(|| {
            self.hedge_at
                .unwrap_or(self.ask_next_at)
                .min(self.ask_next_at)
        });
        let version_check_at = self
            .version_check
            .as_ref()
            .and_then(|version_check| version_check.poll_timeout());
        let earlier = [next_round_at, next_owner_at, version_check_at]
            .into_iter()
            .flatten();
        earlier.fold(self.operation.deadline, Time::min)
    }

    /// Returns the sides that must pull after this read. See [`repairs`].
    pub(crate) fn poll_repairs(&self, here: NodeId, young_ms: u64) -> Vec<(NodeId, Stale)> {
        repairs(&self.replies, here, young_ms)
    }

    /// Returns the vnode and key for read repair. `None` if read repair is off for this read.
    pub(crate) fn key(&self) -> Option<(VnodeId, KeyPrefix)> {
        let prefix = self.operation.repair.clone()?;
        Some((self.operation.vnode, prefix))
    }

    fn ask_next(&mut self) {
        // If no reply has all values, the first owner has failed or is slow, so the next owner must
        // send the values.
        let mut replies = self.replies.values();
        self.wants_all_values |= replies.all(|reply| !reply.left_out.is_empty());
        if self.live.spans_regions() {
            self.move_most_useful_first();
        }
        if let Some(&next) = self.owners.get(self.asked) {
            self.asked += 1;
            self.outstanding.insert(next);
            self.to_ask.push_back(next);
        }
    }

    /// Reorders the owners not yet asked. Regions that cannot reach `r` with their outstanding
    /// requests come first, then regions that are still waiting for replies.
    fn move_most_useful_first(&mut self) {
        let mut left = self.owners.split_off(self.asked);
        let r = Quorum::Read(self.operation.r);
        let may_count = |node| self.has_counted(node) || self.outstanding.contains(node);
        left.sort_by_key(|&node| {
            let is_expected = self.live.lacking_beside(node, r, may_count) == 0;
            (
                is_expected,
                self.live
                    .lacking_beside(node, r, |owner| self.has_counted(owner))
                    == 0,
            )
        });
        self.owners.append(&mut left);
    }

    fn needs_all_owners(&self) -> bool {
        let catch_up = self.catch_up.as_deref();
        catch_up.is_some_and(RequestCatchUp::needs_all_owners)
    }

    fn has_counted(&self, owner: NodeId) -> bool {
        let counts = |reply: &RowsRead| !reply.catching_up || self.operation.local;
        self.replies.get(&owner).is_some_and(counts)
    }

    fn join_replies(&mut self, answered: u8) -> ReadDone {
        debug_assert!(
            answered >= self.operation.r,
            "an answer needs a read quorum"
        );
        self.counted = 0;
        answer(&mut self.operation, mem::take(&mut self.replies), answered)
    }
}

/// Moves the best owners that make up the quorum to the front, and returns their number.
fn move_quorum_first(owners: &mut [NodeId], live: &LiveOwners, r: u8) -> usize {
    if !live.spans_regions() {
        return r.into();
    }
    let mut chosen = 0;
    for place in 0..owners.len() {
        let is_chosen = |node| owners[..chosen].contains(&node);
        if live.lacking_beside(owners[place], Quorum::Read(r), is_chosen) > 0 {
            owners[chosen..=place].rotate_right(1);
            chosen += 1;
        }
    }
    chosen
}
