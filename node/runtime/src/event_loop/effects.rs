//! Carries out the effects of the control machine.

use super::{EventLoop, Sender};
use crate::audit::{Attempt, Audit};
use crate::http::RequestKind;
use crate::net::{Caller, NodeReply, NodeRequest, send_reply};
use crate::shard::LoopEvent;
use protocol::cluster::ClusterReply;
use protocol::control::{Effect, Notice, Update};
use protocol::sizes::SizeSurvey;
use ring::gossip::GossipTransmit;
use wire::{Response, Role};

impl EventLoop {
    /// Carries out effects until there are none left.
    pub(super) fn drain_control(&mut self) {
        while let Some(effect) = self.control.poll_effect(self.clock.now()) {
            self.carry_out(effect);
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Update(update) => self.apply(&update),
            Effect::Submit(input) => self.handler.submit(input),
            Effect::Persist { number, bytes } => self.state_writer.submit(number, bytes),
            Effect::Call {
                peers,
                call,
                request,
            } => {
                let request = NodeRequest::Cluster(request);
                let caller = Caller::Control(call);
                let calls = peers.into_iter().map(|peer| (peer, caller));
                self.handler.peers.call(&request, calls);
            }
            Effect::Survey { peers, number } => {
                let calls = peers.into_iter().map(|peer| (peer, Caller::Survey(number)));
                self.handler.peers.call(&NodeRequest::Report, calls);
                let now = self.clock.now();
                let own = Some(self.report());
                self.control.handle_report(now, number, self.node, own);
            }
            Effect::Gossip(transmit) => self.send_gossip(transmit),
            Effect::Reply { ticket, reply } => self.reply(ticket, reply),
            Effect::Respond { ticket, response } => self.respond(ticket, response),
            Effect::Describe { ticket, subject } => self.respond(ticket, self.describe(subject)),
            Effect::MakeLayout(job) => {
                let inbox = self.inbox.clone();
                // If the event loop has ended, nothing waits for the layout.
                let make = move || drop(inbox.send(LoopEvent::LayoutMade(Box::new(job.run()))));
                tokio::task::spawn_blocking(make);
            }
            Effect::Notice(notice) => self.show(notice),
        }
    }

    pub(super) fn apply(&mut self, update: &Update) {
        self.handler.apply(update);
        self.others.tell(update);
        match update {
            Update::Cluster(state) => {
                self.endpoint.set_revoked(state.access.revoked_keys());
                self.introduction.send_modify(|own| own.is_empty = false);
                self.metrics.show_cluster(state);
                self.count_connections();
            }
            Update::Confirmed(..) => self.count_connections(),
            Update::Hello { peer, .. } => {
                if let Some(start_up) = &mut self.start_up {
                    start_up.handle_hello(*peer);
                }
            }
            Update::Obstacle(obstacle) => self.health.health().obstacle.clone_from(obstacle),
            _ => {}
        }
    }

    fn send_gossip(&self, transmit: GossipTransmit) {
        let to = transmit.to;
        let size = transmit.bytes.len();
        let peers = &self.handler.peers;
        if peers.send_gossip(to, transmit.bytes, transmit.delivery) {
            self.metrics.count_gossip_sent(size);
        }
    }

    fn reply(&mut self, ticket: u64, reply: ClusterReply) {
        let Some((to, sender)) = self.tickets.open.remove(&ticket) else {
            return;
        };
        if let Sender::Init(node, from) = sender {
            let attempt = Attempt {
                who: &Role::Node(node),
                key: None,
                from,
                action: "init",
                details: "",
            };
            match &reply {
                ClusterReply::Refused(why) => {
                    Audit::log_action(attempt, "bad_request", &why.to_string());
                }
                _ => Audit::log_action(attempt, "ok", ""),
            }
        }
        send_reply(to, &NodeReply::Cluster(reply));
    }

    fn respond(&mut self, ticket: u64, mut response: Response) {
        if let Some((to, Sender::Client(account))) = self.tickets.open.remove(&ticket) {
            let handler = &self.handler;
            handler
                .api
                .conceal(&account.client.requester, &mut response);
            handler.answer_client(to, RequestKind::Cluster, &account, &response);
        }
    }

    fn show(&mut self, notice: Notice) {
        let metrics = &self.metrics;
        match notice {
            Notice::OwnState(state) => self.health.health().state = state,
            Notice::Members {
                members,
                local_health,
            } => {
                members
                    .iter()
                    .for_each(|member| metrics.show_member(member));
                metrics.show_region_members(&members);
                metrics.gossip_local_health.set(local_health.into());
                self.metrics
                    .show_partitions(self.control.coverage(self.clock.time()));
                let names = members.into_iter().map(|member| (member.id, member.name));
                self.health.health().names = names.collect();
                // This notice comes once a second.
                self.measure_sizes();
            }
            Notice::MemberDown => _ = metrics.members_down.inc(),
            Notice::Refuted => _ = metrics.refutations.inc(),
            Notice::Paused => _ = metrics.pauses.inc(),
        }
    }

    /// Lets another thread take the next step of the gauge, because that may wait for the disk.
    fn measure_sizes(&mut self) {
        let statistics = self.health.statistics();
        self.metrics
            .show_limited_buckets(&self.handler.api.limited_buckets());
        let filled = statistics
            .each
            .iter()
            .filter(|vnode| !vnode.is_catching_up)
            .map(|vnode| vnode.id);
        if let Some(survey) = self
            .control
            .state()
            .and_then(|state| SizeSurvey::of(state, filled, self.clock.now().wall_ms))
            && let Some(mut gauge) = self.size_gauge.take()
        {
            let store = self.handler.store.clone();
            let inbox = self.inbox.clone();
            tokio::task::spawn_blocking(move || {
                let sizes = gauge.measure(&survey, &*store.borrow()).ok();
                inbox.send(LoopEvent::SizesMeasured(gauge, sizes)).ok();
            });
        }
    }
}
