//! Drives the [`Control`] machine of each node: the nodes learn ring and buckets by their own
//! exchange, and find out who is down by their own gossip.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use super::node::{SimNode, SimProcess};
use super::operators::Command;
use super::plan::Plan;
use super::queue::{Instant, MS};
use super::regions::zone_of;
use super::requests::Pending;
use super::simulation::{CLUSTER, SimEvent, Simulation, Step};
use super::state_file::StateWriter;
use protocol::api::{ClientApi, NodeReport};
use protocol::cluster::{
    Admitted, ClusterReply, ClusterRequest, ClusterState, Gate, Hello, InitMember, InitPlan,
};
use protocol::control::{Call, Control, ControlSetup, Effect, LayoutJob, Notice, Update};
use protocol::health::{Condition, Impairment};
use protocol::repair::hints::Hints;
use protocol::replica::Input;
use protocol::time::Moment;
use ring::change::Phase;
use ring::gossip::{Delivery, GossipError};
use ring::{Address, MemberName, MemberState, NodeId};

/// What a process has above its coordinator.
#[derive(Debug)]
pub(crate) struct Stack {
    pub(crate) control: Control,
    pub(crate) api: ClientApi,
    /// The operations in flight, by their tickets.
    pub(crate) pending: BTreeMap<u64, Pending>,
    /// Who waits for an answer of the control machine, by ticket.
    pub(crate) askers: BTreeMap<u64, Asker>,
    pub(crate) writer: StateWriter,
    pub(crate) instance: u64,
    /// The processes whose requests the replica serves.
    pub(crate) admitted: Admitted,
    /// The peers that the replica and the coordinator may call.
    pub(crate) confirmed: BTreeSet<NodeId>,
    /// The peers that the process has a connection to.
    connected: BTreeSet<usize>,
    /// The members that it no longer dials.
    removed: BTreeSet<NodeId>,
    /// Its calls that have not ended, each with the peer.
    calls: BTreeMap<u64, (usize, Purpose)>,
    /// The layouts that are being made.
    jobs: Vec<LayoutJob>,
    /// The next scheduled timeout of the control machine.
    wake_at: Option<Instant>,
}

/// Who has made a request to a control machine.
#[derive(Debug)]
pub(crate) enum Asker {
    Peer {
        node: usize,
        request: ClusterRequest,
    },
    Operator(Command),
}

#[derive(Debug, Clone, Copy)]
enum Purpose {
    Call(Call),
    Survey(u64),
}

/// A message between two control machines.
#[derive(Debug)]
pub(crate) struct ControlMessage {
    from: usize,
    /// Whether the sender belongs to another forming.
    is_foreign: bool,
    to: usize,
    body: Body,
}

#[derive(Debug)]
enum Body {
    Request(u64, ClusterRequest),
    Reply(u64, ClusterReply),
    ReportRequest(u64),
    Report(u64, NodeReport),
    Gossip { instance: u64, bytes: Vec<u8> },
}

impl Stack {
    /// Returns the machines of a new process, which start with what is on the disk.
    pub(crate) fn new(plan: &Plan, here: &SimNode, now: Instant, random: &mut Rng) -> Self {
        let instance = random.u64(..);
        let setup = ControlSetup {
            here: Hello {
                cluster: CLUSTER,
                node: here.id,
                instance,
            },
            member: member(plan, here.id),
            http: None,
            stored: here.state_file.clone(),
            last_stamp: here.past.stamp,
            seed: random.u64(..),
        };
        let control = Control::new(here.moment(now), setup);
        Self {
            control: control.expect("the state of a simulated cluster is small"),
            api: ClientApi::new(here.id),
            pending: BTreeMap::new(),
            askers: BTreeMap::new(),
            writer: StateWriter::default(),
            instance,
            admitted: Admitted::default(),
            confirmed: BTreeSet::new(),
            connected: BTreeSet::new(),
            removed: BTreeSet::new(),
            calls: BTreeMap::new(),
            jobs: Vec::new(),
            wake_at: None,
        }
    }

    pub(crate) fn is_connected(&self, peer: usize) -> bool {
        self.connected.contains(&peer)
    }
}

impl Simulation {
    /// Returns the stack of a node, if it is running.
    pub(crate) fn stack(&self, node: usize) -> Option<&Stack> {
        Some(&self.nodes[node].process.as_ref()?.stack)
    }

    pub(crate) fn stack_mut(&mut self, node: usize) -> Option<&mut Stack> {
        Some(&mut self.nodes[node].process.as_mut()?.stack)
    }

    /// Returns the agreed state as a node knows it, if that is running and has the cluster's.
    pub(crate) fn state_of(&self, node: usize) -> Option<&ClusterState> {
        let stack = self.stack(node).filter(|_| !self.nodes[node].is_foreign);
        stack?.control.state()
    }

    /// Hands an input to the control machine of a running node, and carries out the effects.
    pub(crate) fn drive(&mut self, node: usize, input: impl FnOnce(&mut Stack, Moment)) {
        let now = self.nodes[node].moment(self.queue.now());
        if let Some(stack) = self.stack_mut(node) {
            input(stack, now);
            self.drain_control(node);
        }
    }

    pub(crate) fn drain_control(&mut self, node: usize) {
        let now = self.nodes[node].moment(self.queue.now());
        while let Some(process) = &mut self.nodes[node].process {
            let stack = &mut process.stack;
            if let Some(effect) = stack.control.poll_effect(now) {
                self.carry_out(node, effect);
            } else if let Some(ring) = stack.control.awaited_ring()
                && process.coordinator.are_operations_current()
            {
                stack.control.handle_operations_current(now, ring);
            } else {
                return self.schedule_control_timeout(node);
            }
        }
    }

    fn carry_out(&mut self, node: usize, effect: Effect) {
        match effect {
            Effect::Update(update) => self.apply_update(node, &update),
            Effect::Submit(input) => {
                if let Input::Phase(phase) = input {
                    let now = self.queue.now();
                    self.trace.note(now, format_args!("n{node}: {phase:?}"));
                    if let Phase::Leave(_) = phase {
                        self.note_leaving(node);
                    }
                }
                self.submit_input(node, input);
            }
            Effect::Persist { number, bytes } => self.persist_state(node, number, bytes),
            Effect::Call {
                peers,
                call,
                request,
            } => {
                for peer in peers {
                    let body = |number| Body::Request(number, request.clone());
                    self.call_control(node, peer, Purpose::Call(call), body);
                }
            }
            Effect::Survey { peers, number } => {
                for peer in peers {
                    self.call_control(node, peer, Purpose::Survey(number), Body::ReportRequest);
                }
                let here = &self.nodes[node];
                let now = self.queue.now();
                let id = here.id;
                let now = here.moment(now);
                let own = self.report(node);
                if let Some(stack) = self.stack_mut(node) {
                    stack.control.handle_report(now, number, id, own);
                }
            }
            Effect::Gossip(message) => {
                if let Some((to, stack)) = self.connection(node, message.to) {
                    let instance = stack.instance;
                    let bytes = message.bytes;
                    let body = Body::Gossip { instance, bytes };
                    self.send_control(node, to, body, message.delivery);
                }
            }
            Effect::Reply { ticket, reply } => self.reply_to_peer(node, ticket, reply),
            Effect::Respond { ticket, response } => self.end_command(node, ticket, Some(&response)),
            Effect::Describe { ticket, .. } => self.end_command(node, ticket, None),
            Effect::MakeLayout(job) => self.begin_layout(node, job),
            Effect::Notice(notice) => match notice {
                Notice::MemberDown => self.coverage.count("a member was considered down"),
                Notice::Refuted => self.coverage.count("a suspicion was refuted"),
                Notice::OwnState(_) | Notice::Members { .. } | Notice::Paused => {}
            },
        }
    }

    fn apply_update(&mut self, node: usize, update: &Update) {
        let is_foreign = self.nodes[node].is_foreign;
        let Some(SimProcess {
            coordinator, stack, ..
        }) = &mut self.nodes[node].process
        else {
            return;
        };
        update.apply(coordinator, &mut stack.api);
        let now = self.queue.now();
        match update {
            Update::Members(members) => {
                let removed = members
                    .iter()
                    .filter(|member| member.state == MemberState::Removed);
                stack.removed = removed.map(|member| member.id).collect();
                self.observe_mark(node, members);
            }
            Update::Ring { .. } | Update::Cluster(_) if is_foreign => {}
            Update::Ring { ring, .. } => self.observe_ring(node, ring),
            Update::Health(..) | Update::Serving(_) => {
                self.trace.note(now, format_args!("n{node}: {update:?}"));
            }
            Update::Cluster(state) => self.observe_buckets(state),
            Update::Admitted { peer, instance } => {
                stack.admitted.insert(*peer, *instance);
                self.observe_admission(node, *peer, *instance);
            }
            Update::Confirmed(peer, is_confirmed) => {
                coordinator.handle_reachable(*peer, *is_confirmed);
                stack.confirmed.remove(peer);
                stack.confirmed.extend(is_confirmed.then_some(*peer));
            }
            Update::Hello { .. } | Update::BucketSizes(_) | Update::Obstacle(_) | Update::Stop => {}
        }
    }

    /// Tells the control machine of a node that a connection has begun or ended.
    pub(crate) fn set_connected(&mut self, node: usize, peer: usize, is_connected: bool) {
        let id = self.nodes[peer].id;
        self.drive(node, |stack, now| {
            if is_connected {
                stack.connected.insert(peer);
                let is_seed = stack.control.state().is_none();
                stack.control.handle_connected(now, id, is_seed);
            } else if stack.connected.remove(&peer) {
                stack.control.handle_disconnected(now, id);
            }
        });
    }

    /// Returns the number of a peer and the stack of a node, if that has a connection to the peer.
    fn connection(&self, node: usize, peer: NodeId) -> Option<(usize, &Stack)> {
        let to = self.index_of(peer);
        let stack = self.stack(node)?;
        (stack.connected.contains(&to) && !stack.removed.contains(&peer)).then_some((to, stack))
    }

    fn call_control(
        &mut self,
        node: usize,
        peer: NodeId,
        purpose: Purpose,
        body: impl FnOnce(u64) -> Body,
    ) {
        let call = self.next_number();
        let to = self.index_of(peer);
        if let Some(stack) = self.stack_mut(node) {
            stack.calls.insert(call, (to, purpose));
        }
        let mut timeout = 0;
        if self.connection(node, peer).is_some() {
            timeout = self.plan.call_timeout;
            self.send_control(node, to, body(call), Delivery::Stream);
        }
        self.schedule_step(node, timeout, Step::ControlCallFails { call });
    }

    /// Ends a call, unless it has ended before. Without a reply and a report it has failed.
    pub(crate) fn end_control_call(
        &mut self,
        node: usize,
        call: u64,
        reply: Option<ClusterReply>,
        report: Option<NodeReport>,
    ) {
        let Some((peer, purpose)) = self
            .stack_mut(node)
            .and_then(|stack| stack.calls.remove(&call))
        else {
            return;
        };
        let peer = self.nodes[peer].id;
        self.drive(node, |Stack { control, .. }, now| match purpose {
            Purpose::Call(call) => control.handle_reply(now, call, peer, reply),
            Purpose::Survey(number) => control.handle_report(now, number, peer, report),
        });
    }

    fn reply_to_peer(&mut self, node: usize, ticket: u64, reply: ClusterReply) {
        let asker = self
            .stack_mut(node)
            .and_then(|stack| stack.askers.remove(&ticket));
        if let Some(Asker::Peer { node: to, request }) = asker {
            self.observe_reply(node, &request, &reply);
            self.send_control(node, to, Body::Reply(ticket, reply), Delivery::Stream);
        }
    }

    /// Sends the plan of a new cluster from the first node to a node. Nobody awaits its reply.
    pub(crate) fn send_plan(&mut self, to: usize, plan: InitPlan) {
        let body = Body::Request(self.next_number(), ClusterRequest::Init(plan));
        self.send_control(0, to, body, Delivery::Stream);
    }

    fn send_control(&mut self, from: usize, to: usize, body: Body, delivery: Delivery) {
        let mut delay = self.delay() + self.crossing(from, to);
        if self.loses_message() {
            // A stream mostly repeats what is lost. Otherwise its connection breaks.
            if delivery == Delivery::Datagram || self.chance(0.2) {
                return;
            }
            delay += self.up_to(300 * MS);
        }
        if self.cuts.get(&(from, to)).is_none_or(|&cuts| cuts == 0) {
            let is_foreign = self.nodes[from].is_foreign;
            let message = Box::new(ControlMessage {
                from,
                is_foreign,
                to,
                body,
            });
            self.queue.after(delay, SimEvent::ControlArrives(message));
        }
    }

    pub(crate) fn deliver_control(&mut self, message: Box<ControlMessage>) {
        let paused_until = self.nodes[message.to].paused_until;
        if paused_until > self.queue.now() {
            let later = SimEvent::ControlArrives(message);
            return self.queue.at(paused_until, later);
        }
        let ControlMessage {
            from,
            is_foreign,
            to,
            body,
        } = *message;
        // An empty node would join the first forming that it meets.
        if is_foreign && self.state_of(to).is_none() {
            return;
        }
        let sender = self.nodes[from].id;
        match body {
            // The number of a call is unique in the run, so it can serve as the ticket.
            Body::Request(call, request) => self.drive(to, |stack, now| {
                let control = &mut stack.control;
                control.handle_request(now, call, sender, request.clone());
                let asker = Asker::Peer {
                    node: from,
                    request,
                };
                stack.askers.insert(call, asker);
            }),
            Body::Reply(call, reply) => self.end_control_call(to, call, Some(reply), None),
            Body::ReportRequest(call) => {
                if let Some(report) = self.report(to) {
                    self.send_control(to, from, Body::Report(call, report), Delivery::Stream);
                }
            }
            Body::Report(call, report) => self.end_control_call(to, call, None, Some(report)),
            Body::Gossip { instance, bytes } => self.drive(to, |stack, now| {
                let handled = stack.control.handle_gossip(now, sender, instance, &bytes);
                assert!(matches!(handled, Ok(()) | Err(GossipError::Removed { .. })));
            }),
        }
    }

    /// Returns what a node reports of itself. Only its condition and its format matter to other
    /// nodes.
    pub(crate) fn report(&self, node: usize) -> Option<NodeReport> {
        let replica = &self.nodes[node].process.as_ref()?.replica;
        let recovering = replica.recovering_votes();
        let recovering = recovering.map(|id| (id, Impairment::RecoversVotes));
        let catching_up = replica.vnodes().filter(|vnode| vnode.is_catching_up());
        let catching_up = catching_up.map(|vnode| (vnode.id(), Impairment::CatchingUp));
        let damaged = replica
            .quarantined()
            .map(|(id, _)| (id, Impairment::Damaged));
        let is_known = replica.vnodes().next().is_some();
        let condition = Condition {
            keeps_hints: !replica.hints().all(Hints::is_empty),
            impaired: is_known.then(|| recovering.chain(catching_up).chain(damaged).collect()),
            ..self.stack(node)?.control.condition()
        };
        Some(NodeReport {
            condition: Some(condition),
            supports: Gate::SUPPORTED,
            ..NodeReport::default()
        })
    }

    fn begin_layout(&mut self, node: usize, mut job: LayoutJob) {
        // The ring has two partitions, and a change should still take several steps.
        job.partitions = 1;
        if let Some(stack) = self.stack_mut(node) {
            stack.jobs.push(job);
        }
        let delay = self.up_to(100 * MS);
        self.schedule_step(node, delay, Step::FinishLayout);
    }

    /// Finishes the newest job, so that older ones can end late.
    pub(crate) fn finish_layout(&mut self, node: usize) {
        self.coverage.count("a layout was made");
        self.drive(node, |stack, now| {
            if let Some(job) = stack.jobs.pop() {
                stack.control.handle_layout(now, job.run());
            }
        });
    }

    fn schedule_control_timeout(&mut self, node: usize) {
        let now = self.queue.now();
        let next = self
            .stack(node)
            .and_then(|stack| stack.control.poll_timeout());
        let next = next.map(|time| self.nodes[node].virtual_time(time).max(now + 1));
        if let Some((next, stack)) = next.zip(self.stack_mut(node))
            && stack.wake_at.is_none_or(|at| next < at)
        {
            stack.wake_at = Some(next);
            self.schedule_step(node, next - now, Step::ControlTimeout);
        }
    }

    pub(crate) fn handle_control_timeout(&mut self, node: usize) {
        let now = self.queue.now();
        let stack = self.stack_mut(node);
        if stack.is_some_and(|stack| stack.wake_at.take_if(|at| *at <= now).is_some()) {
            self.drive(node, |stack, now| stack.control.handle_timeout(now));
        }
    }

    /// Returns why the nodes have not come to one agreed state without a change under way.
    pub(crate) fn is_state_at_rest(&self) -> Result<(), String> {
        self.is_removal_done()?;
        let mut first: Option<&ClusterState> = None;
        for node in (0..self.nodes.len()).filter(|&node| !self.is_removed(node)) {
            let Some(Stack { control, .. }) = self.stack(node) else {
                continue;
            };
            let Some((state, ring)) = control
                .state()
                .and_then(|state| Some((state, state.ring.as_ref()?)))
            else {
                return Err(format!("node {node} has not learnt the agreed state"));
            };
            let mark = state.members.member(self.nodes[node].id);
            let done = ring::change::Progress::done(ring.newest().id());
            // Operators on two sides of a cut may have let all nodes leave. The data then stays.
            let can_change = ring.roles().iter().any(|(_, role)| role.may_own());
            if !ring.is_single()
                || (ring.wants_change() && can_change)
                || mark.and_then(|m| m.mark()) != done.mark
            {
                let waiting = control.waiting_for();
                return Err(format!("node {node} still changes the ring: {waiting:?}"));
            }
            let first = first.get_or_insert(state);
            if (&first.ring, &first.buckets, &first.plan, &first.access)
                != (&state.ring, &state.buckets, &state.plan, &state.access)
                || first.decisions != state.decisions
            {
                return Err(format!("node {node} has another agreed state"));
            }
        }
        Ok(())
    }
}

pub(crate) fn member(plan: &Plan, node: NodeId) -> InitMember {
    InitMember {
        node,
        name: MemberName::new(format!("n{}", node.0 - 1)).expect("a valid name"),
        addresses: vec![Address::new(format!("n{}.test:7400", node.0 - 1)).expect("an address")],
        zone: zone_of(plan, node),
        weight: 100,
    }
}
