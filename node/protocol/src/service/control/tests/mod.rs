//! The rules of the control machine, shown on small clusters whose messages arrive at once.

mod access;
mod ballots;
mod buckets;
mod deletions;
mod formings;
mod members;
mod migration;
mod persistence;
mod ring_changes;
mod serving;

use std::collections::BTreeMap;
use std::time::Duration;

use super::{
    Call, Control, ControlSetup, Effect, LayoutJob, Notice, OwnState, StoredState, Update,
};
use crate::node::vnode_manager::Input;
use crate::service::access::Requester;
use crate::service::api::{NodeReport, NodeTask, ServingState};
use crate::service::cluster::{
    BucketProperties, ClusterReply, ClusterRequest, ClusterState, Gate, Hello, InitGate,
    InitMember, InitPlan, Secret,
};
use common::health::Condition;
use common::time::{Moment, Time};
use crdt::Hlc;
use ring::gossip::GossipError;
use ring::{Address, ClusterId, MemberName, NodeId, QBits, ReplicaCount, RingState, Zone};
use wire::{Failure, KeyId, Kind, Response, RingRequest, Role, RoleChange};

/// Nodes that are numbered from 1.
struct TestCluster {
    now: Moment,
    nodes: BTreeMap<NodeId, TestNode>,
    last_ticket: u64,
    /// The calls that wait for a reply, by the ticket that the receiver was given.
    calls: BTreeMap<u64, (NodeId, Call)>,
    /// The replies to requests that a test has made.
    replies: BTreeMap<u64, ClusterReply>,
    /// The answers to tasks. `None` for a description.
    answers: BTreeMap<u64, Option<Response>>,
}

/// A control machine, and what its driver would do.
struct TestNode {
    control: Control,
    disk: Disk,
    stored: Option<StoredState>,
    /// The newest state that waits for the disk.
    unwritten: Option<(u64, Vec<u8>)>,
    /// The jobs that wait. `None` if they are run at once.
    jobs: Option<Vec<LayoutJob>>,
    /// An operation is in flight and does not end.
    is_busy: bool,
    /// Messages to and from the node are lost.
    is_silent: bool,
    keeps_hints: bool,
    /// Its replica was told to delete rows.
    purges: bool,
    /// The n for which its vnode manager was told that its vnodes need not catch up.
    new_counts: Vec<ReplicaCount>,
    noticed_losses: usize,
    /// Its vnode manager was told that a member is away.
    misses_member: bool,
    /// The newest format that it reports.
    supports: u8,
    serving: ServingState,
    own: OwnState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Disk {
    Works,
    Hangs,
    Fails,
}

impl TestCluster {
    /// Starts connected nodes that belong to no cluster.
    fn blank(nodes: u64) -> Self {
        let mut cluster = Self {
            now: Moment {
                time: Time::default(),
                wall_ms: 1_700_000_000_000,
            },
            nodes: BTreeMap::new(),
            last_ticket: 0,
            calls: BTreeMap::new(),
            replies: BTreeMap::new(),
            answers: BTreeMap::new(),
        };
        (1..=nodes).for_each(|id| cluster.start(id));
        cluster
    }

    /// Starts a cluster in which the first nodes own data, and the others have no role.
    fn new(owners: u64, guests: u64) -> Self {
        let mut cluster = Self::blank(owners + guests);
        cluster.request(1, ClusterRequest::Init(plan(owners)));
        cluster.pass(5);
        cluster
    }

    /// Starts a process with what the disk of the node holds, and connects it to all others.
    fn start(&mut self, id: u64) {
        self.start_unheard(id, false);
        self.run();
    }

    /// Like `start`, but delivers no message yet.
    fn start_unheard(&mut self, id: u64, is_restored: bool) {
        let node = NodeId(id);
        let run_id = self.ticket();
        let stored = self.nodes.remove(&node).and_then(|node| node.stored);
        let setup = ControlSetup {
            here: Hello {
                cluster: CLUSTER,
                node,
                instance: run_id,
            },
            member: member(id),
            http: None,
            stored: stored.clone(),
            is_restored,
            last_stamp: Hlc::at(0),
            oldest_format: LOWER_FORMAT,
            seed: run_id,
        };
        let mut control = Control::new(self.now, setup).unwrap();
        for (&peer, other) in &mut self.nodes {
            control.handle_connected(self.now, peer, stored.is_none());
            other.control.handle_connected(self.now, node, false);
        }
        let started = TestNode {
            control,
            disk: Disk::Works,
            stored,
            unwritten: None,
            jobs: None,
            is_busy: false,
            is_silent: false,
            keeps_hints: false,
            purges: false,
            new_counts: Vec::new(),
            noticed_losses: 0,
            misses_member: false,
            supports: Gate::SUPPORTED,
            serving: ServingState::Starting,
            own: OwnState::default(),
        };
        self.nodes.insert(node, started);
    }

    fn node(&mut self, id: u64) -> &mut TestNode {
        self.nodes.get_mut(&NodeId(id)).unwrap()
    }

    fn state(&self, id: u64) -> &ClusterState {
        self.nodes[&NodeId(id)].control.state().unwrap()
    }

    fn ring(&self, id: u64) -> &RingState {
        self.state(id).ring.as_ref().unwrap()
    }

    fn set_disk(&mut self, id: u64, disk: Disk) {
        self.node(id).disk = disk;
        self.run();
    }

    fn ticket(&mut self) -> u64 {
        self.last_ticket += 1;
        self.last_ticket
    }

    /// Hands a node the request of a tool. Returns its ticket.
    fn request(&mut self, id: u64, request: ClusterRequest) -> u64 {
        let now = self.now;
        let ticket = self.ticket();
        let control = &mut self.node(id).control;
        control.handle_request(now, ticket, NodeId(99), request);
        self.run();
        ticket
    }

    /// Hands a node a task, without carrying out any effect. Returns its ticket.
    fn begin(&mut self, id: u64, task: NodeTask) -> u64 {
        let now = self.now;
        let ticket = self.ticket();
        self.node(id)
            .control
            .handle_task(now, ticket, &admin(), task);
        ticket
    }

    /// Hands a node a task. Returns its ticket.
    fn ask(&mut self, id: u64, task: NodeTask) -> u64 {
        let ticket = self.begin(id, task);
        self.run();
        ticket
    }

    /// Stages a change at node 1 and applies it. Returns the ticket of the latter.
    fn apply(&mut self, change: RoleChange) -> u64 {
        let staged = self.ask(1, stage(change));
        assert!(self.has_succeeded(staged));
        self.ask(1, NodeTask::Ring(RingRequest::Apply))
    }

    fn is_waiting(&self, ticket: u64) -> bool {
        !self.answers.contains_key(&ticket)
    }

    fn has_succeeded(&self, ticket: u64) -> bool {
        let answer = self.answers.get(&ticket);
        answer.is_some_and(|answer| !matches!(answer, Some(Response::Failed(_))))
    }

    fn failure(&self, ticket: u64) -> &Failure {
        let Some(Some(Response::Failed(failure))) = self.answers.get(&ticket) else {
            panic!("no failure, but {:?}", self.answers.get(&ticket));
        };
        failure
    }

    fn pass(&mut self, seconds: u64) {
        (0..seconds * 1_000 / TICK_MS).for_each(|_| self.tick());
    }

    fn tick(&mut self) {
        self.now.time = self.now.time.after(Duration::from_millis(TICK_MS));
        self.now.wall_ms += TICK_MS;
        for TestNode { control, .. } in self.nodes.values_mut() {
            if control.poll_timeout().is_some_and(|at| at <= self.now.time) {
                control.handle_timeout(self.now);
            }
        }
        self.run();
    }

    /// Carries out effects until no node has any.
    fn run(&mut self) {
        while self.step() {}
    }

    /// Carries out one effect. Returns whether there was any.
    fn step(&mut self) -> bool {
        let now = self.now;
        let poll = |(&id, node): (&NodeId, &mut TestNode)| Some((id, node.poll_effect(now)?));
        let Some((id, effect)) = self.nodes.iter_mut().find_map(poll) else {
            return false;
        };
        self.carry_out(id, effect);
        true
    }

    fn carry_out(&mut self, from: NodeId, effect: Effect) {
        let now = self.now;
        match effect {
            Effect::Call {
                peers,
                call,
                request,
            } => {
                for peer in peers {
                    let ticket = self.ticket();
                    self.calls.insert(ticket, (from, call));
                    if let Some(TestNode { control, .. }) = self.receiver(from, peer) {
                        control.handle_request(now, ticket, from, request.clone());
                    }
                }
            }
            Effect::Reply { ticket, reply } => match self.calls.remove(&ticket) {
                Some((caller, call)) => {
                    let control = &mut self.node(caller.0).control;
                    control.handle_reply(now, call, from, Some(reply));
                }
                None => assert!(self.replies.insert(ticket, reply).is_none()),
            },
            Effect::Survey { peers, number } => {
                for peer in peers.into_iter().chain([from]) {
                    if let Some(report) = self.receiver(from, peer).map(|node| node.report()) {
                        let control = &mut self.node(from.0).control;
                        control.handle_report(now, number, peer, Some(report));
                    }
                }
            }
            Effect::Gossip(message) => {
                let run_id = self.nodes[&from].control.here.instance;
                if let Some(TestNode { control, .. }) = self.receiver(from, message.to) {
                    let handled = control.handle_gossip(now, from, run_id, &message.bytes);
                    assert!(matches!(handled, Ok(()) | Err(GossipError::Removed { .. })));
                }
            }
            Effect::Respond { ticket, response } => {
                assert!(self.answers.insert(ticket, Some(response)).is_none());
            }
            Effect::Describe { ticket, .. } => assert!(self.answers.insert(ticket, None).is_none()),
            local @ (Effect::Update(_)
            | Effect::Submit(_)
            | Effect::Persist { .. }
            | Effect::MakeLayout(_)
            | Effect::Notice(_)) => self.node(from.0).carry_out(now, local),
        }
    }

    fn receiver(&mut self, from: NodeId, to: NodeId) -> Option<&mut TestNode> {
        let is_lost = from != to && (self.nodes[&from].is_silent || self.nodes[&to].is_silent);
        self.nodes.get_mut(&to).filter(|_| !is_lost)
    }

    /// Starts a cluster that has not turned the newest format on.
    fn before_the_gate(owners: u64, guests: u64) -> Self {
        let mut cluster = Self::blank(owners + guests);
        let mut plan = plan(owners);
        plan.gate.format = LOWER_FORMAT;
        cluster.request(1, ClusterRequest::Init(plan));
        cluster.pass(5);
        cluster
    }

    /// Lets a silent node talk again. Its calls have failed meanwhile.
    fn reconnect(&mut self, id: u64) {
        self.node(id).is_silent = false;
        self.start(id);
        self.pass(10);
    }
}

impl TestNode {
    fn poll_effect(&mut self, now: Moment) -> Option<Effect> {
        if let Some((number, bytes)) = self.unwritten.take_if(|_| self.disk != Disk::Hangs) {
            let works = self.disk == Disk::Works;
            if works {
                self.stored = Some(StoredState::decode(&bytes).unwrap());
            }
            self.control.handle_written(now, number, works);
        }
        if let Some(number) = self.control.awaited_ring().filter(|_| !self.is_busy) {
            self.control.handle_operations_current(now, number);
        }
        self.control.poll_effect(now)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "no test looks at the rest")]
    fn carry_out(&mut self, now: Moment, effect: Effect) {
        match effect {
            Effect::Persist { number, bytes } => self.unwritten = Some((number, bytes)),
            Effect::Submit(Input::Phase(phase)) => self.control.handle_phase_done(now, phase),
            Effect::Submit(Input::DiskWasLost) => self.noticed_losses += 1,
            Effect::Submit(Input::MemberAbsence(is_absent)) => self.misses_member = is_absent,
            Effect::Submit(Input::Dropped(_)) => self.purges = true,
            Effect::Submit(Input::Topology { new_counts, .. }) => {
                self.new_counts.extend(new_counts);
            }
            Effect::MakeLayout(job) => match &mut self.jobs {
                Some(jobs) => jobs.push(job),
                None => self.control.handle_layout(now, job.run()),
            },
            Effect::Update(Update::Serving(serving)) => self.serving = serving,
            Effect::Notice(Notice::OwnState(own)) => self.own = own,
            _ => {}
        }
    }

    fn report(&self) -> NodeReport {
        let condition = Condition {
            keeps_hints: self.keeps_hints,
            ..self.control.condition()
        };
        NodeReport {
            condition,
            supports: self.supports,
            key: Some(key_of(self.control.here.node.0)),
            ..NodeReport::default()
        }
    }
}

fn admin() -> Requester {
    Requester {
        role: Role::Admin("ada".to_owned()),
        key: Some(key_of(0)),
    }
}

fn key_of(node: u64) -> KeyId {
    KeyId([u8::try_from(node).unwrap(); 32])
}

fn member(id: u64) -> InitMember {
    InitMember {
        node: NodeId(id),
        name: MemberName::new(format!("node-{id}")).unwrap(),
        addresses: vec![Address::new(format!("127.0.0.1:{}", 7400 + id)).unwrap()],
        zone: Zone::default(),
        weight: 100,
    }
}

fn plan(owners: u64) -> InitPlan {
    InitPlan {
        cluster: CLUSTER,
        secret: Secret::new([9; 16]),
        members: (1..=owners).map(member).collect(),
        q_bits: QBits::new(3).unwrap(),
        n: ReplicaCount::DEFAULT,
        gate: InitGate::newest(false),
    }
}

fn create(kind: Kind) -> NodeTask {
    NodeTask::CreateBucket {
        name: BUCKET.to_owned(),
        properties: BucketProperties::new(kind, ReplicaCount::DEFAULT),
    }
}

fn stage(change: RoleChange) -> NodeTask {
    NodeTask::Ring(RingRequest::Stage(vec![change]))
}

fn join(node: u64) -> RoleChange {
    let weight = None;
    let zone = None;
    RoleChange::Join { node, weight, zone }
}

const CLUSTER: ClusterId = ClusterId(7);
const BUCKET: &str = "users";
/// Stands for the format of a previous release.
const LOWER_FORMAT: u8 = Gate::SUPPORTED - 1;
const TICK_MS: u64 = 20;
