//! Drives the [`Server`] of each node, and reports the server's actions to the checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::control::member;
use super::features::Feature;
use super::formings::LOWER_FORMAT;
use super::network::SimPeer;
use super::operators::Command;
use super::queue::{Instant, MS};
use super::requests::SimClient;
use super::restarts::Missed;
use super::simulation::{CLUSTER, Simulation, Step};
use super::state_file::StateWriter;
use protocol::cluster::{ClusterState, Hello};
use protocol::control::{self, Control, ControlSetup, LayoutJob, Update};
use protocol::keys::DroppedBuckets;
use protocol::messages::{PeerRequest, codec};
use protocol::server::{
    Effect, FinishedJob, Job, Measurements, NodeRequest, Notice, Queued, Server, ServerSetup,
};
use protocol::shards::Shard;
use protocol::time::Moment;
use protocol::vnode_manager::Input;
use ring::change::Phase;
use ring::{MemberState, NodeId};

/// The parts of a process above its replicas.
#[derive(Debug)]
pub(crate) struct Stack {
    pub(crate) server: Server<SimClient, SimPeer>,
    pub(crate) run_id: u64,
    /// The commands of operators that wait for their responses, by ticket.
    pub(crate) commands: BTreeMap<u64, Command>,
    pub(crate) writer: StateWriter,
    /// The peers that the process has a connection to.
    pub(crate) connected: BTreeSet<usize>,
    /// The members that the process no longer dials.
    pub(crate) removed: BTreeSet<NodeId>,
    /// The buckets whose drop the node may have confirmed.
    pub(crate) dropped: DroppedBuckets,
    /// When the process admitted each request of the client with a quota.
    pub(crate) within_quota: Vec<Instant>,
    /// The size of the limited bucket at the last measurement. `None` if unknown to the check.
    pub(crate) bucket_size: Option<u64>,
    /// The events that peers had when the process started. `None` once it stops waiting for peers.
    pub(crate) missed: Option<Vec<Missed>>,
    /// The layouts that are being made.
    jobs: Vec<LayoutJob>,
}

impl Stack {
    pub(crate) fn control(&self) -> &Control {
        self.server.control().expect("it is the first shard")
    }
}

impl Simulation {
    /// Returns the machines of a new process, which start with what is on the disk.
    pub(crate) fn new_stack(&mut self, node: usize) -> Stack {
        let is_restored = std::mem::take(&mut self.nodes[node].is_restored);
        let on_disk = &self.nodes[node];
        let now = on_disk.moment(self.queue.now());
        let here = Hello {
            cluster: CLUSTER,
            node: on_disk.id,
            instance: self.random.u64(..),
        };
        let setup = ControlSetup {
            here,
            member: member(&self.plan, here.node),
            http: None,
            stored: on_disk.state_file.clone(),
            is_restored,
            last_stamp: on_disk.past.stamp,
            oldest_format: LOWER_FORMAT,
            seed: self.random.u64(..),
        };
        let control = Control::new(now, setup).expect("the state of a simulated cluster is small");
        let setup = ServerSetup {
            here,
            shard: Shard::ONLY,
            control: Some(control),
            coordinator: self.coordinator_config(),
            limits: self.config().limits,
            accounts: Arc::default(),
            seed: here.instance,
        };
        Stack {
            server: Server::new(now.time, setup),
            run_id: here.instance,
            commands: BTreeMap::new(),
            writer: StateWriter::default(),
            connected: BTreeSet::new(),
            removed: BTreeSet::new(),
            dropped: DroppedBuckets::default(),
            within_quota: Vec::new(),
            bucket_size: Some(0),
            missed: Some(self.events_elsewhere(node)),
            jobs: Vec::new(),
        }
    }

    /// Returns the stack of a node, if it is running.
    pub(crate) fn stack(&self, node: usize) -> Option<&Stack> {
        Some(&self.nodes[node].process.as_ref()?.stack)
    }

    pub(crate) fn stack_mut(&mut self, node: usize) -> Option<&mut Stack> {
        Some(&mut self.nodes[node].process.as_mut()?.stack)
    }

    /// Returns the agreed state of a node, if the node is running and belongs to this cluster.
    pub(crate) fn state_of(&self, node: usize) -> Option<&ClusterState> {
        let stack = self.stack(node).filter(|_| !self.nodes[node].is_foreign);
        stack?.control().state()
    }

    /// Returns the time as the server of a node gets it.
    pub(crate) fn moment_at(&self, node: usize) -> Moment {
        self.nodes[node].corrected_moment(self.queue.now()).0
    }

    /// Hands an input to the server of a running node, and carries out the effects.
    pub(crate) fn drive(&mut self, node: usize, input: impl FnOnce(&mut Stack, Moment)) {
        let now = self.moment_at(node);
        if let Some(stack) = self.stack_mut(node) {
            input(stack, now);
            self.carry_out_effects(node);
        }
    }

    /// Hands an input to the control machine of a running node, and carries out the effects.
    pub(crate) fn drive_control(&mut self, node: usize, input: impl FnOnce(&mut Control, Moment)) {
        self.drive(node, |stack, now| {
            stack.server.with_control(|control| input(control, now));
        });
    }

    pub(crate) fn carry_out_effects(&mut self, node: usize) {
        let now = self.moment_at(node);
        while let Some(effect) =
            (self.stack_mut(node)).and_then(|stack| stack.server.poll_effect(now))
        {
            self.carry_out(node, now, effect);
        }
        let has_stopped = |stack: &Stack| {
            stack
                .control()
                .has_stopped(now.time, stack.server.is_idle())
        };
        if self.stack(node).is_some_and(has_stopped) {
            self.schedule_step(node, 0, Step::Exit);
        }
        self.schedule_timeout(node);
    }

    fn carry_out(&mut self, node: usize, now: Moment, effect: Effect<SimClient, SimPeer>) {
        match effect {
            Effect::Call { calls, request } => {
                check_compact_form(&request);
                for (peer, caller) in calls {
                    self.start_call(node, peer, caller, request.clone());
                }
            }
            Effect::Gossip(message) => self.send_gossip(node, message),
            Effect::Reply { to, reply } => self.send_reply(node, to, reply),
            Effect::Respond {
                to,
                response,
                frame,
                ..
            } => self.finish_request(node, to, response, &frame),
            Effect::Submit(queued) => {
                self.observe_input(node, &queued.input);
                self.submit_input(node, queued);
            }
            Effect::Read(input) => {
                let may_bypass = self.plan.has(Feature::InlineReads);
                let rows = may_bypass.then(|| self.read_inline(node, &input)).flatten();
                if let (Some(Ok(Ok(_))), Some(read)) = (&rows, input.as_read()) {
                    self.observe_rows(node, read);
                }
                match rows.zip(self.stack_mut(node)) {
                    Some((rows, stack)) => stack.server.handle_rows(now, input, rows),
                    None => self.submit_input(node, Queued::small(input)),
                }
            }
            Effect::ReadList(list) => self.read_list(node, list),
            Effect::Persist { number, bytes } => self.persist_state(node, number, bytes),
            Effect::Run(Job::Layout(job)) => self.begin_layout(node, job),
            Effect::Run(Job::Sizes(job)) => self.measure_sizes(node, job),
            // Simulated restores keep no notes.
            Effect::Run(Job::Restores(_)) => {}
            Effect::Measure(inquiry) => {
                if let Some((measured, stack)) = self.measure(node).zip(self.stack_mut(node)) {
                    stack.server.handle_measurements(now, inquiry, &measured);
                }
            }
            Effect::Update(update) => self.observe_update(node, &update),
            Effect::Notice(Notice::Control(control::Notice::MemberDown)) => {
                self.coverage.count("a member was considered down");
            }
            Effect::Notice(Notice::Control(control::Notice::Refuted)) => {
                self.coverage.count("a suspicion was refuted");
            }
            Effect::Notice(Notice::Health(health)) if health.start_up.is_none() => {
                self.observe_started(node);
            }
            Effect::Notice(_) => {}
            Effect::Knock(peer) => self.knock_for_node(node, peer),
            Effect::Forward(_) => unreachable!("it is the first shard"),
        }
    }

    /// Returns the measurements that the runtime would take of a running node.
    pub(crate) fn measure(&self, node: usize) -> Option<Measurements> {
        let manager = &self.nodes[node].process.as_ref()?.manager;
        Some(Measurements {
            statistics: Arc::new(manager.statistics(self.moment_at(node).time)),
            ..Measurements::default()
        })
    }

    fn observe_input(&mut self, node: usize, input: &Input) {
        self.trigger_by_input(node, input);
        match input {
            Input::Repair { .. } => self.coverage.count("a read started a repair"),
            Input::Write {
                stands_in: true, ..
            } => self.coverage.count("a stand-in coordinated a write"),
            Input::Phase(phase) => {
                self.trace
                    .note(self.queue.now(), format_args!("n{node}: {phase:?}"));
                if let Phase::Leave(_) = phase {
                    self.note_leaving(node);
                }
            }
            _ => {}
        }
    }

    fn observe_update(&mut self, node: usize, update: &Update) {
        match update {
            Update::Members(members) => {
                let removed = members.iter();
                let removed = removed.filter(|member| member.state == MemberState::Removed);
                if let Some(stack) = self.stack_mut(node) {
                    stack.removed = removed.map(|member| member.id).collect();
                }
                self.observe_mark(node, members);
            }
            Update::Ring { .. } | Update::Cluster(_) if self.nodes[node].is_foreign => {}
            Update::Ring { ring, .. } => self.observe_ring(node, ring),
            Update::Cluster(state) => {
                if let Some(stack) = self.stack_mut(node) {
                    stack.dropped = state.buckets.dropped();
                }
                self.observe_buckets(state);
            }
            Update::Health(..) | Update::Serving(_) => {
                self.trace
                    .note(self.queue.now(), format_args!("n{node}: {update:?}"));
            }
            Update::Admitted { peer, instance } => self.observe_admission(node, *peer, *instance),
            _ => {}
        }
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
                let made = FinishedJob::Layout(Box::new(job.run()));
                stack.server.handle_job(now, made);
            }
        });
    }
}

/// Checks that the compact form of a request's changes loses nothing. Simulated requests travel
/// without being encoded.
fn check_compact_form(request: &NodeRequest) {
    if let NodeRequest::Replica { request, .. } = request
        && (matches!(request, PeerRequest::Intent(..))
            || request.as_replicate().is_some_and(|it| it.is_compact))
    {
        let decoded = codec::encode(request).and_then(|bytes| PeerRequest::decode(&bytes));
        assert_eq!(
            decoded.as_ref(),
            Ok(request),
            "the encoding has changed a request"
        );
    }
}
