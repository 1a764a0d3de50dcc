//! Scrub: compares the contents of vnodes, finds rows that one owner has lost, and restores them.
//!
//! A clock lists the events that a replica has seen, and "seen and absent" means deleted. A row
//! that a disk lost, or that a bug never wrote, would read as deleted at one owner forever, and
//! would never be pulled. So each owner compares digests of its rows with every other owner. If
//! digests differ at equal clocks, the owner splits the range until few rows are left, and compares
//! these rows individually.
//!
//! ```text
//!   range of rows        Examine([from, to])          digests equal: agreed
//!   digests differ       Examine([from, .., to])      cut into 16, and again
//!   few rows left        Read(range) of every owner   which versions does each owner show?
//!   this owner of three  lacks a version              restored, if nothing has changed meanwhile
//!   anything else        an alarm                     nothing is changed
//! ```
//!
//! Nothing is ever removed. A version is restored only if all other owners, at least two, show it
//! at clocks equal to this vnode's. Damaged bytes are found by the scrub pass of
//! [`lifecycle`](crate::node::lifecycle). The rows of a bounded counter are left out for as long
//! as they include a duplicate.

mod comparison;
mod digests;
mod finding;
mod outcome;
mod schedule;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::messages::{Examine, MAX_BOUNDS, PeerReply, PeerRequest, Refusal};
use crate::base::storage::{ReadAhead, SourceError};
use crate::mutants::{Mutant, is_active};
use crate::node::batch::Batch;
use crate::node::lifecycle::Vnodes;
use crate::node::replication::{ComparisonId, Pace, Peers, Purpose, VnodeManagerConfig};
use crate::vnode::core::Vnode;
use common::time::Time;
use comparison::{Comparison, Question, Task};
use digests::Digests;
use outcome::Outcome;
use ring::{NodeId, VnodeId};
use schedule::Schedule;
use wire::Durability;

/// A comparison's id and its next request to the other owners.
type NextRequest = (ComparisonId, PeerRequest);

/// The comparison of all vnodes with the other owners.
#[derive(Debug, Default)]
pub(crate) struct Scrub {
    schedule: Schedule,
    current: Option<Comparison>,
    counts: ScrubCounts,
    /// For each vnode, the start time of the last complete comparison that found no difference.
    agreed: BTreeMap<VnodeId, Time>,
}

/// Scrub statistics since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ScrubCounts {
    /// Vnodes that were compared from their first row to their last.
    pub walked: u64,
    /// Versions that only this node lacked, and has restored.
    pub restored: u64,
    /// Versions that exactly one other owner lacked. Restoring is left to that owner.
    pub lacking_there: u64,
    /// Ranges that could not be compared: clocks kept differing, or an owner did not answer.
    pub given_up: u64,
    /// Versions on which owners differ and nobody can say who is right. Nothing was changed.
    pub alarms: u64,
}

impl Scrub {
    /// Schedules a complete comparison of `vnodes` as soon as possible.
    fn request(&mut self, vnodes: impl Iterator<Item = VnodeId>, now: Time) {
        self.schedule.request(vnodes, now);
        // A comparison with calls in flight continues, or their replies could be mistaken for
        // replies to a new request. That vnode is compared again afterwards.
        let current = self.current.take();
        self.current = current.filter(|comparison| comparison.question.is_some());
    }

    /// Returns when to compare the next range; `None` while the other owners are being asked.
    pub(crate) fn poll_timeout(&self, config: &VnodeManagerConfig, peers: &Peers) -> Option<Time> {
        let may_compare = config.scrub_rows > 0 && peers.iter().next().is_some();
        let current = self.current.as_ref();
        let is_asking = current.is_some_and(|comparison| comparison.question.is_some());
        (may_compare && !is_asking).then_some(self.schedule.next)
    }

    pub(crate) fn counts(&self) -> ScrubCounts {
        self.counts
    }

    /// Returns the vnode that was compared last.
    pub(crate) fn last_vnode(&self) -> Option<VnodeId> {
        self.schedule.interrupted.or(self.schedule.last)
    }

    /// Lets the comparisons continue where an earlier process has stopped.
    pub(crate) fn resume_at(&mut self, id: Option<VnodeId>) {
        self.schedule.interrupted = id;
    }

    /// Returns the start time of the last comparison that found the vnode equal at all owners.
    pub(crate) fn agreed(&self, id: VnodeId) -> Option<Time> {
        self.agreed.get(&id).copied()
    }

    /// Starts the next task, moving on to a new range or vnode if necessary. Returns the request
    /// for the other owners.
    fn next_question(
        &mut self,
        config: &VnodeManagerConfig,
        reachable: &BTreeSet<NodeId>,
        vnodes: &mut Vnodes,
        batch: &Batch<'_>,
    ) -> Result<Option<NextRequest>, SourceError> {
        let now = batch.now.time;
        if self.current.is_none() {
            self.current = self.next_comparison(now, reachable, vnodes);
        }
        self.schedule.next = now.after(self.pause(config));
        let Some(mut comparison) = self.current.take() else {
            return Ok(None);
        };
        let id = comparison.id.vnode;
        let Some(vnode) = compared(&comparison, vnodes).filter(|vnode| vnode.may_be_compared())
        else {
            return Ok(None);
        };
        if comparison.tasks.is_empty() {
            let from = comparison.next_row.take();
            let rows = Digests::of(vnode).next_rows(from, config.scrub_rows, &batch.stage);
            let rows = SourceError::unless_unreadable(rows).map_err(|error| error.within(id))?;
            let Some(rows) = rows else {
                // The scrub pass finds out whether the error is permanent.
                self.counts.given_up += 1;
                self.schedule.give_up(id);
                vnodes.suspect(id);
                return Ok(None);
            };
            comparison.begin_range(rows);
        }
        Ok(self.ask(comparison, vnodes))
    }

    fn ask(
        &mut self,
        mut comparison: Comparison,
        vnodes: &Vnodes,
    ) -> Option<(ComparisonId, PeerRequest)> {
        debug_assert!(self.current.is_none(), "one vnode is compared at a time");
        let id = comparison.id;
        let others = vnodes.other_owners(id.vnode);
        // A change of the ring can leave a single owner. No reply would ever end its question.
        if others.is_empty() && !is_active(Mutant::ScrubAsksNobody) {
            return None;
        }
        let request = comparison.ask(&others);
        self.current = Some(comparison);
        request.map(|request| (id, request))
    }

    /// Returns the comparison of the next vnode whose other owners can all be reached.
    fn next_comparison(
        &mut self,
        now: Time,
        reachable: &BTreeSet<NodeId>,
        vnodes: &Vnodes,
    ) -> Option<Comparison> {
        let ids: Vec<VnodeId> = vnodes.keys().copied().collect();
        let id = self.schedule.choose(&ids, |id| {
            let others = vnodes.other_owners(id);
            let may_be_compared = vnodes.get(&id).is_some_and(Vnode::may_be_compared);
            may_be_compared
                && !others.is_empty()
                && others.iter().all(|peer| reachable.contains(peer))
        })?;
        let nonce = vnodes.get(&id)?.actor().nonce;
        Some(Comparison::new(ComparisonId { vnode: id, nonce }, now))
    }

    /// Returns the pause after this range. A failed task always gets the full pause, because
    /// differing clocks need time to converge.
    fn pause(&self, config: &VnodeManagerConfig) -> Duration {
        let is_urgent = |comparison: &Comparison| {
            comparison.failures == 0 && self.schedule.is_requested(comparison.id.vnode)
        };
        if self.current.as_ref().is_some_and(is_urgent) {
            config.scrub_hurry
        } else {
            config.scrub_every
        }
    }

    /// Records an owner's reply or failure. Returns true once no call is outstanding.
    fn handle_reply(&mut self, id: ComparisonId, from: NodeId, reply: Option<PeerReply>) -> bool {
        let current = self.current.as_mut();
        let current = current.filter(|comparison| comparison.id == id);
        let question = current.and_then(|comparison| comparison.question.as_mut());
        question.is_some_and(|question| question.handle_reply(from, reply))
    }

    /// Notes that an owner did not answer.
    pub(crate) fn handle_unanswered(&mut self, id: ComparisonId, from: NodeId) {
        if self.handle_reply(id, from, None)
            && let Some(comparison) = &mut self.current
            && let Some(question) = comparison.question.take()
        {
            self.counts.given_up += u64::from(comparison.fail(question.task));
        }
    }

    /// Returns the read-ahead request for the next range, if the current range is done.
    fn upcoming(&self, rows: usize, vnodes: &Vnodes) -> Option<ReadAhead> {
        let comparison = self.current.as_ref()?;
        let vnode = compared(comparison, vnodes)?;
        let next = comparison.next_row.as_ref();
        let next = next.filter(|_| comparison.question.is_none() && comparison.tasks.is_empty());
        next.map(|next| Digests::of(vnode).rows_from(next, rows))
    }

    /// Evaluates the replies of all owners, and advances the comparison. Returns a follow-up
    /// request if a difference has to be narrowed down.
    fn conclude(
        &mut self,
        config: &VnodeManagerConfig,
        vnodes: &mut Vnodes,
        batch: &mut Batch<'_>,
    ) -> Result<Option<NextRequest>, SourceError> {
        let Some(mut comparison) = self.current.take() else {
            return Ok(None);
        };
        let id = comparison.id.vnode;
        let Some(question) = comparison.question.take() else {
            return Ok(None);
        };
        if compared(&comparison, vnodes).is_none() {
            return Ok(None);
        }
        match self.evaluate(id, &question, config, vnodes, batch)? {
            None => self.counts.given_up += u64::from(comparison.fail(question.task)),
            Some(next) if next.is_empty() => comparison.failures = 0,
            Some(next) => {
                comparison.failures = 0;
                comparison.agrees = false;
                comparison.tasks.extend(next);
                // The clocks are equal now, so the next question follows at once.
                return Ok(self.ask(comparison, vnodes));
            }
        }
        if !comparison.tasks.is_empty() || !comparison.is_last {
            self.current = Some(comparison);
            return Ok(None);
        }
        self.counts.walked += 1;
        if comparison.agrees {
            self.agreed.insert(id, comparison.began);
        }
        let now = batch.now.time;
        let pause = config.scrub_pause;
        self.schedule.end(id, comparison.began, now, pause);
        Ok(None)
    }

    /// Restores the versions that only this owner lacks. Returns the follow-up tasks; `None` if the
    /// replies are inconclusive or the restore was refused.
    fn evaluate(
        &mut self,
        id: VnodeId,
        question: &Question,
        config: &VnodeManagerConfig,
        vnodes: &mut Vnodes,
        batch: &mut Batch<'_>,
    ) -> Result<Option<Vec<Task>>, SourceError> {
        let owners = vnodes.other_owners(id).len();
        let vnode = vnodes.get(&id);
        let Some(vnode) = vnode.filter(|_| question.is_answered_by(owners)) else {
            return Ok(None);
        };
        let outcome = Outcome::of(question, vnode, &batch.stage);
        let outcome = outcome.map_err(|error| error.within(id))?;
        let Some(Outcome { finding, next }) = outcome else {
            return Ok(None);
        };
        self.counts.alarms += finding.alarms;
        self.counts.lacking_there += finding.lacking_there;
        if finding.restored.is_empty() || !vnodes.conditions.room.takes_growth() {
            return Ok(Some(next));
        }
        let restored = vnodes.change(id, &config.limits, batch, |vnode, _, stage| {
            let mut restored = finding.restored.iter();
            restored.try_for_each(|(key, version)| vnode.state_mut().restore(key, version, stage))
        })?;
        if restored.is_err() {
            return Ok(None);
        }
        self.counts.restored += u64::try_from(finding.restored.len()).unwrap_or(u64::MAX);
        batch.barrier = batch.barrier.max(Durability::Wal);
        batch.touched.push(id);
        Ok(Some(next))
    }
}

/// Returns the vnode of a comparison; `None` if the vnode has restarted or is out of use.
fn compared<'a>(comparison: &Comparison, vnodes: &'a Vnodes) -> Option<&'a Vnode> {
    let ComparisonId { vnode, nonce } = comparison.id;
    let vnode = vnodes.get(&vnode)?;
    (vnode.actor().nonce == nonce).then_some(vnode)
}

/// The parts of the vnode manager that compare rows with the other owners.
pub(crate) struct Scrubber<'a> {
    pub(crate) scrub: &'a mut Scrub,
    pub(crate) config: &'a VnodeManagerConfig,
    pub(crate) pace: &'a Pace,
    pub(crate) vnodes: &'a mut Vnodes,
    pub(crate) peers: &'a mut Peers,
}

impl Scrubber<'_> {
    /// Schedules a comparison of all vnodes as soon as possible.
    pub(crate) fn request_all(&mut self, now: Time) {
        self.scrub.request(self.vnodes.keys().copied(), now);
    }

    /// Starts comparing the next range, if the pause has elapsed.
    pub(crate) fn compare_contents(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let next = self.scrub.poll_timeout(self.config, self.peers);
        if next.is_none_or(|next| batch.now.time < next) {
            return Ok(());
        }
        let reachable = self.peers.reachable().collect();
        let config = self.pace.background(self.config, batch.now.time);
        let question = self
            .scrub
            .next_question(&config, &reachable, self.vnodes, batch)?;
        self.ask_other_owners(question, batch);
        Ok(())
    }

    /// Handles an owner's reply to a request for digests or rows.
    pub(crate) fn handle_compared(
        &mut self,
        id: ComparisonId,
        from: NodeId,
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        if self.scrub.handle_reply(id, from, reply) {
            let next = self.scrub.conclude(self.config, self.vnodes, batch)?;
            self.ask_other_owners(next, batch);
            let rows = self.pace.background(self.config, batch.now.time).scrub_rows;
            let upcoming = self.scrub.upcoming(rows, self.vnodes);
            batch.read_ahead.extend(upcoming);
        }
        Ok(())
    }

    fn ask_other_owners(
        &mut self,
        question: Option<(ComparisonId, PeerRequest)>,
        batch: &mut Batch<'_>,
    ) {
        if let Some((id, request)) = question {
            for peer in self.vnodes.other_owners(id.vnode) {
                self.peers
                    .call(peer, Purpose::Scrub(id), request.clone(), batch);
            }
        }
    }

    /// Returns the digests of ranges to an owner that compares its rows.
    pub(crate) fn examine(
        &mut self,
        examine: &Examine,
        batch: &Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let Some(vnode) = self.vnodes.get(&examine.vnode) else {
            return Ok(PeerReply::Refused(self.vnodes.refusal(examine.vnode)));
        };
        if examine.bounds.len() > MAX_BOUNDS {
            return Ok(PeerReply::Refused(Refusal::Malformed));
        }
        if !vnode.may_be_compared() {
            return Ok(PeerReply::Refused(Refusal::Behind));
        }
        let examined = Digests::of(vnode).examine(&examine.bounds, &batch.stage);
        let examined = self.vnodes.checked(examine.vnode, examined)?;
        Ok(examined.map_or_else(PeerReply::Refused, PeerReply::Examined))
    }
}

#[cfg(test)]
mod tests {
    use super::{Comparison, ComparisonId, NodeId, Scrub, Task, Time, VnodeId, Vnodes};
    use crate::mutants::{Mutant, assert_catches};
    use crate::node::shards::Shard;
    use crate::vnode::core::Conditions;
    use ring::{PartitionId, ReplicaCount};

    #[test]
    fn a_comparison_ends_when_no_other_owner_is_left() {
        assert_catches(Mutant::ScrubAsksNobody, || {
            let (conditions, random) = (Conditions::default(), fastrand::Rng::with_seed(1));
            let vnodes = Vnodes::new(NodeId(1), Shard::ONLY, conditions, false, random);
            let vnode = VnodeId {
                n: ReplicaCount::DEFAULT,
                partition: PartitionId(0),
            };
            let mut comparison = Comparison::new(ComparisonId { vnode, nonce: 1 }, Time::default());
            comparison.tasks.push(Task::Digests(Vec::new()));
            let mut scrub = Scrub::default();
            scrub.ask(comparison, &vnodes).is_none() && scrub.current.is_none()
        });
    }
}
