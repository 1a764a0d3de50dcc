//! Drives the [`Exchange`](crate::service::cluster::Exchange), and hands the agreed state to
//! everything that depends on it.

use std::sync::Arc;

use super::persistence::Promise;
use super::{Call, Control, Effect, Update};
use crate::node::vnode_manager::{Input, StrongScope};
use crate::service::cluster::{BucketRecord, Changed, ClusterReply, ClusterRequest, Event, Vote};
use crate::vnode::core::Policies;
use common::time::Moment;
use ring::NodeId;
use wire::Siblings;

impl Control {
    /// Handles the request of a peer. [`Effect::Reply`] answers it.
    pub fn handle_request(
        &mut self,
        now: Moment,
        ticket: u64,
        from: NodeId,
        request: ClusterRequest,
    ) {
        if let ClusterRequest::Hello(hello) = &request {
            let peer = from;
            let instance = hello.instance;
            self.update(Update::Hello { peer, instance });
        }
        let reply = self.exchange.handle_request(now, from, request);
        self.settle(now);
        match reply {
            // The peer counts on this node to keep the state.
            ClusterReply::Joined | ClusterReply::Initialised { .. } => {
                self.promise(now, Promise::Peer { ticket, reply });
            }
            ClusterReply::Vote {
                vote: Vote::Granted { .. },
                ..
            } => {
                self.persist();
                self.postpone_upkeep(now.time);
                self.promise(now, Promise::Peer { ticket, reply });
            }
            ClusterReply::Welcome { .. }
            | ClusterReply::Vote { .. }
            | ClusterReply::Same
            | ClusterReply::State(_)
            | ClusterReply::Blank
            | ClusterReply::Refused(_) => self.emit(Effect::Reply { ticket, reply }),
        }
    }

    /// Handles the reply to an [`Effect::Call`]. `None` if the call has failed.
    pub fn handle_reply(
        &mut self,
        now: Moment,
        call: Call,
        from: NodeId,
        reply: Option<ClusterReply>,
    ) {
        match call {
            Call::Exchange(connection) => {
                // What an earlier process has answered must not admit the present one.
                let is_refusal = matches!(reply, Some(ClusterReply::Refused(_)));
                if is_refusal || connection == self.peers.connection(from) {
                    self.exchange.handle_reply(now, from, reply);
                }
            }
            Call::Change(ticket) => {
                let holds = reply == Some(ClusterReply::Joined);
                self.handle_holder(now, ticket, from, holds);
            }
            Call::Ballot(call) => self.handle_ballot_reply(now, call, from, reply),
            Call::Consult(ticket) => {
                let is_known = match reply.filter(|_| !self.exchange.is_removed(from)) {
                    Some(ClusterReply::State(bytes)) => self.exchange.join(now, &bytes).is_ok(),
                    reply => reply == Some(ClusterReply::Same),
                };
                self.handle_consulted(now, ticket, from, is_known);
            }
        }
    }

    /// Acts on the events of the exchange. Returns whether there were any.
    pub(super) fn handle_exchange_events(&mut self, now: Moment) -> bool {
        let mut has_events = false;
        while let Some(event) = self.exchange.poll_event() {
            has_events = true;
            match event {
                Event::Changed(changed) => self.handle_changed(now, &changed),
                Event::Admitted { peer, instance } => {
                    self.update(Update::Admitted { peer, instance });
                }
                Event::Confirmed(peer) => self.handle_confirmed(now.time, peer),
                Event::Alarmed(alarm) => tracing::error!(%alarm, "two processes run as one node"),
                Event::Refused { peer, refusal } => {
                    tracing::warn!(%peer, %refusal, "a peer refused this node");
                }
                Event::Unusable { peer, error } => {
                    tracing::warn!(%peer, %error, "the cluster state of a peer was refused");
                }
            }
        }
        has_events
    }

    fn handle_changed(&mut self, now: Moment, changed: &Changed) {
        for bucket in &changed.displaced {
            tracing::warn!(
                bucket = %bucket.name,
                "a bucket was displaced by one of the same name that another node has created"
            );
        }
        if let Some(state) = self.exchange.state()
            && !changed.members.is_empty()
        {
            // This node has just joined the cluster and learns its members.
            let time = now.time.since_start();
            self.gossip.handle_members(time, &state.members);
        }
        // The vnodes must stop counting before clients can read the buckets of this state.
        self.publish_disk_loss();
        self.persist();
        self.publish_state();
        self.publish_roles(now.time);
        self.publish_transfer_limit();
        self.publish_policies();
        self.publish_strong_scope();
        self.follow_ring(now);
        self.ring.hurry(now.time);
        if changed.buckets {
            self.publish_topology();
        }
        if changed.decisions {
            self.ballots.handle_decision();
        }
        self.plan_upkeep(now.time);
        self.announce(now.time);
    }

    /// Tells the vnode manager its policies, if they have changed.
    pub(super) fn publish_policies(&mut self) {
        let policies = self.state().map(|state| Policies {
            intents_since_ms: (state.gate.format >= common::gate::Gate::INTENTS)
                .then_some(state.gate.opened_ms),
            format: state.gate.format,
            is_ring_paused: state.plan.transfers().is_paused,
            indexes: Some(
                (state.buckets.iter())
                    .flat_map(|bucket| bucket.stored_indexes(state.gate))
                    .collect(),
            ),
            latest_buckets: (state.buckets.iter())
                .filter(|bucket| bucket.siblings == Siblings::Latest)
                .map(BucketRecord::storage_id)
                .collect(),
        });
        if let Some(policies) = policies.filter(|policies| *policies != self.policies) {
            self.policies.clone_from(&policies);
            self.emit(Effect::Submit(Input::Policies(Arc::new(policies))));
        }
    }

    /// Tells the vnode manager which vnodes have strong keys, if that has changed. It has to know
    /// that before it reports vnodes as filled.
    pub(super) fn publish_strong_scope(&mut self) {
        let scope = self.state().map(|state| StrongScope {
            counts: state.buckets.strong_counts(),
            loss: state.plan.accepted_loss(),
            raised_term: state.buckets.raised_term(),
        });
        if let Some(scope) = scope.filter(|scope| *scope != self.strong_scope) {
            self.strong_scope.clone_from(&scope);
            self.emit(Effect::Submit(Input::StrongScope(scope)));
        }
    }

    /// Hands the agreed state to the shards.
    pub(super) fn publish_state(&mut self) {
        if let Some(state) = self.state() {
            self.update(Update::Cluster(Arc::new(state.clone())));
        }
    }
}
