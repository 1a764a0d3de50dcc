//! The barriers between the steps by which a first owner folds counters (`vnode/core/folds`).
//!
//! The first owner surveys every node of the ring. An owner replies with its actor and clocks; any
//! other node confirms having no data of the vnode. A node refuses if it may hold a hint, or knows
//! of a different first owner. The barrier is passed once the local vnode has all events that the
//! owners reported.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::messages::{Holdings, PeerReply, PeerRequest, Refusal};
use crate::base::storage::SourceError;
use crate::node::batch::Batch;
use crate::node::repair::hints::Hints;
use crate::node::replication::{Purpose, Replication};
use crate::vnode::core::{Barrier, Limits, Vnode};
use common::time::Time;
use crdt::Actor;
use crdt::dots::DotSet;
use ring::{NodeId, VnodeId};

/// The surveys of the vnode manager.
#[derive(Debug, Default)]
pub(crate) struct Surveys {
    under_way: BTreeMap<VnodeId, Survey>,
    /// The earliest start of each vnode's next survey.
    next: BTreeMap<VnodeId, Time>,
}

#[derive(Debug)]
struct Survey {
    begun: Time,
    /// The vnode's actor and events when the survey began.
    actor: Actor,
    events: DotSet,
    unanswered: BTreeSet<NodeId>,
    answers: BTreeMap<NodeId, Option<Box<Holdings>>>,
}

/// The parts of the vnode manager that run and answer surveys.
pub(crate) struct Surveyor<'a> {
    pub(crate) surveys: &'a mut Surveys,
    pub(crate) hints: &'a Hints,
    pub(crate) replication: Replication<'a>,
}

impl Surveys {
    /// Records a node's reply to the survey that started at `begun`. After a refusal or a failed
    /// call, the survey can only time out.
    pub(crate) fn handle_reply(
        &mut self,
        id: VnodeId,
        begun: Time,
        from: NodeId,
        reply: Option<PeerReply>,
    ) {
        let survey = self.under_way.get_mut(&id);
        if let Some(survey) = survey.filter(|survey| survey.begun == begun)
            && let Some(PeerReply::Surveyed(holdings)) = reply
        {
            survey.unanswered.remove(&from);
            survey.answers.insert(from, holdings);
        }
    }

    /// Ends all surveys, because the ring has changed.
    pub(crate) fn give_up(&mut self) {
        self.under_way.clear();
    }
}

impl Survey {
    /// Returns the barrier once all nodes have replied and `vnode` covers every owner's clock.
    /// `removed` nodes count as having replied, since their messages are ignored.
    fn barrier(&self, vnode: &Vnode, removed: &BTreeSet<NodeId>) -> Option<Barrier> {
        let is_complete = self.unanswered.is_empty() && vnode.actor() == self.actor;
        let own = is_complete.then(|| vnode.holdings())??;
        let here = NodeId(self.actor.node);
        let mut barrier = Barrier {
            settled: self.events.intersection(own.durable.dots()),
            running: BTreeSet::from([self.actor]),
            duplicated: BTreeSet::new(),
            nodes: self
                .answers
                .keys()
                .chain(removed)
                .copied()
                .chain([here])
                .collect(),
        };
        let actor = |&(node, nonce): &(u64, u64)| Actor { node, nonce };
        barrier.running.extend(own.intent_actors.iter().map(actor));
        for (owner, _) in vnode.peers() {
            let holdings = self.answers.get(&owner)?.as_ref()?;
            if !own.clock.covers(&holdings.clock) {
                return None;
            }
            barrier.settled = barrier.settled.intersection(holdings.durable.dots());
            barrier.duplicated.extend(holdings.duplicates.actors());
            (barrier.running).extend(holdings.intent_actors.iter().map(actor));
            barrier.running.insert(Actor {
                node: owner.0,
                nonce: holdings.incarnation,
            });
        }
        Some(barrier)
    }
}

impl Surveyor<'_> {
    /// Answers a survey from a node that believes itself to be the vnode's first owner.
    pub(crate) fn answer(&self, from: NodeId, id: VnodeId) -> PeerReply {
        let vnodes = &self.replication.vnodes;
        let holdings = vnodes.get(&id).and_then(Vnode::holdings);
        let is_certain = vnodes.topology.stable_first_owner(id) == Some(from)
            && holdings.is_some() == vnodes.topology.is_owner(id)
            && !self.hints.may_keep(id);
        match is_certain {
            true => PeerReply::Surveyed(holdings.map(Box::new)),
            false => PeerReply::Refused(Refusal::Behind),
        }
    }

    /// Ends and begins surveys, and folds some counters.
    pub(crate) fn drive(
        &mut self,
        limits: &Limits,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        self.end_surveys(batch.now.time);
        self.fold(limits, batch)?;
        self.begin_surveys(batch);
        Ok(())
    }

    fn end_surveys(&mut self, now: Time) {
        let Replication { vnodes, config, .. } = &mut self.replication;
        let Some(removed) = vnodes.topology.ring().map(|ring| ring.removed().clone()) else {
            return;
        };
        self.surveys.under_way.retain(|id, survey| {
            let barrier = vnodes
                .get(id)
                .and_then(|vnode| survey.barrier(vnode, &removed));
            let is_over = barrier.is_some() || now.since(survey.begun) >= config.call_timeout;
            if let Some(barrier) = barrier
                && let Some(vnode) = vnodes.get_mut(id)
            {
                vnode.pass_barrier(barrier);
            }
            // Wait long enough for messages sent before this survey to arrive before the next.
            self.surveys
                .next
                .insert(*id, now.after(2 * config.call_timeout));
            !is_over
        });
    }

    fn begin_surveys(&mut self, batch: &mut Batch<'_>) {
        let now = batch.now.time;
        let Replication { vnodes, peers, .. } = &mut self.replication;
        let is_everyone_up = peers.iter().all(|(peer, _)| peers.is_reachable(peer));
        let Some(ring) = vnodes.topology.ring().filter(|_| is_everyone_up) else {
            return;
        };
        for vnode in vnodes.values().filter(|vnode| vnode.awaits_barrier()) {
            let id = vnode.id();
            let surveys = &mut *self.surveys;
            if surveys.under_way.len() >= MAX_SURVEYS
                || surveys.under_way.contains_key(&id)
                || surveys.next.get(&id).is_some_and(|&at| now < at)
                || self.hints.may_keep(id)
            {
                continue;
            }
            let others = ring.newest().owning_nodes();
            let others = others.filter(|&node| node != vnodes.topology.node());
            let survey = Survey {
                begun: now,
                actor: vnode.actor(),
                events: vnode.clock().dots().clone(),
                unanswered: others.filter(|&node| !ring.is_removed(node)).collect(),
                answers: BTreeMap::new(),
            };
            for &node in &survey.unanswered {
                peers.call(
                    node,
                    Purpose::Survey(id, now),
                    PeerRequest::Survey(id),
                    batch,
                );
            }
            surveys.under_way.insert(id, survey);
        }
    }

    fn fold(&mut self, limits: &Limits, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let due = self.replication.vnodes.values();
        let due = due.filter(|vnode| vnode.has_folds_due() && vnode.may_be_compared());
        // Each row read may produce an event, which costs more than the read.
        let mut rows_left = limits.rows_at_once.div_ceil(4);
        for id in Vec::from_iter(due.map(Vnode::id)) {
            if rows_left == 0 {
                break;
            }
            let hlc = self.replication.hlc.stamp(batch.now.wall_ms);
            let made = self
                .replication
                .vnodes
                .change(id, limits, batch, |vnode, _, stage| {
                    vnode.folder().fold(hlc, &mut rows_left, stage)
                })?;
            if let Some(made) = made.ok().filter(|made| !made.is_empty()) {
                batch.touched.push(id);
                self.replication.spread(id, &made, batch);
            }
        }
        Ok(())
    }
}

/// The most surveys that are under way at a time.
const MAX_SURVEYS: usize = 32;
