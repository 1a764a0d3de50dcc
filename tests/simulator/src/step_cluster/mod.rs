//! A few nodes in one thread that deliver their messages at once, for tests of a single mechanism.
//!
//! Like [`sim`](crate::sim) this drives the node's own replicas and servers over the memory
//! engine, but nothing is random: each input is carried out with everything that follows from it
//! before the next step, and time passes only when the test says so.
//!
//! | module | contents |
//! |---|---|
//! | `messages` | the servers' effects, and delivery of messages between nodes |
//! | `operations` | reads and writes |
//! | `reports` | what the nodes report for the health of the cluster |
//! | `contents` | stored rows, and damage to them |
//! | `costs` | counts of the work of all nodes |
//! | `strong` | strong keys, and the faults that only they notice |

mod contents;
mod costs;
mod held;
mod messages;
mod operations;
mod reports;
mod strong;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::rings::of_equal_nodes;
use messages::StepPeer;
use operations::{Answer, StepClient};
use protocol::api::ServingState;
use protocol::cluster::{ClusterState, Hello, InitGate, InitMember, InitPlan, Secret};
use protocol::control::Update;
use protocol::coordinator::CoordinatorConfig;
use protocol::disk_space::Room;
use protocol::messages::{PeerReply, PollAnswer, Refusal};
use protocol::server::{Server, ServerSetup};
use protocol::shards::Shard;
use protocol::time::{Moment, Time};
use protocol::vnode_manager::{Input, Output, Past, VnodeManager, VnodeManagerConfig};
use ring::change::Phase;
use ring::{
    Address, ClusterId, MemberName, NodeId, QBits, ReplicaCount, Ring, Token, VnodeId, Zone,
};
use store::MemoryEngine;

pub use contents::StoredEntry;
pub use costs::Costs;
pub use held::Message;
pub use operations::{command, dots_of, increment, prefix, put};

/// The position of all keys on the ring.
pub const TOKEN: Token = Token(1);
/// Lower tickets belong to inputs that a test hands directly to a replica.
const FIRST_TICKET: u64 = 1 << 48;
/// The interval between two ticks unless a test chooses another, in milliseconds.
const HALF_A_SECOND: u64 = 500;

/// The nodes of a cluster. Some own the partition of all keys; the others can act as stand-ins.
#[derive(Debug)]
pub struct StepCluster {
    n: ReplicaCount,
    /// Every n that the nodes have vnodes for.
    counts: Vec<ReplicaCount>,
    bits: QBits,
    ring: Ring,
    config: VnodeManagerConfig,
    nodes: BTreeMap<NodeId, StepNode>,
    disconnected: BTreeSet<NodeId>,
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// Nodes that answer nothing although their connections are up.
    unresponsive: BTreeSet<NodeId>,
    /// Those of them whose ports are closed.
    killed: BTreeSet<NodeId>,
    /// Milliseconds since the cluster was created.
    ms: u64,
    /// How far the wall clock of each node is ahead, in milliseconds.
    clock_offsets: BTreeMap<NodeId, i64>,
    sequence: u64,
    failures: usize,
    costs: Costs,
    /// The bytes of the messages between regions.
    link_bytes: usize,
    /// Takes the place of the next reply of its variant.
    forged_reply: Option<PeerReply>,
    strong: strong::Strong,
    /// The answers to polls, by their tickets.
    polled: BTreeMap<u64, Result<PollAnswer, Refusal>>,
    /// The agreed state, if the nodes are to serve requests.
    state: Option<Arc<ClusterState>>,
    /// The ticket of the last request to a server.
    last_ticket: u64,
    /// The servers' answers to clients, by their tickets.
    answers: BTreeMap<u64, Answer>,
    held: held::Held,
}

/// A node: its disk and the machines that run on it.
#[derive(Debug)]
struct StepNode {
    engine: MemoryEngine,
    manager: VnodeManager,
    server: Server<StepClient, StepPeer>,
    starts: u64,
    room: Room,
    /// No sync in the background ends.
    is_disk_stuck: bool,
    /// How far the node's steady clock is ahead of the true time.
    uptime: Duration,
}

impl StepCluster {
    /// Creates nodes with empty disks and `n` replicas of every key.
    ///
    /// # Panics
    /// If there are fewer nodes than replicas.
    #[must_use]
    pub fn new(nodes: u64, n: u8, config: VnodeManagerConfig) -> Self {
        Self::with_rows(nodes, n, config, 0)
    }

    /// Creates the same cluster with `rows` rows, one version each, already stored at every node.
    ///
    /// # Panics
    /// If there are fewer nodes than replicas.
    #[must_use]
    pub fn with_rows(nodes: u64, n: u8, config: VnodeManagerConfig, rows: u64) -> Self {
        let n = ReplicaCount::new(n).expect("a valid number of replicas");
        // Stand-ins are taken from the owners of other partitions, so there must be some.
        let partition_bits = if nodes > u64::from(u8::from(n)) { 3 } else { 0 };
        let bits = QBits::new(partition_bits).expect("a valid number of partitions");
        let ring = of_equal_nodes(ClusterId(1), nodes, bits, n);
        Self::start_all(nodes, ring, vec![n], config, rows)
    }

    /// Creates nodes with vnodes for each n in `counts`. Nodes outside `ring` own nothing.
    #[must_use]
    pub fn on_ring(nodes: u64, ring: Ring, counts: Vec<ReplicaCount>) -> Self {
        Self::start_all(nodes, ring, counts, VnodeManagerConfig::default(), 0)
    }

    /// Creates three nodes with one partition that serve requests. `prepare` adds buckets and rules
    /// to their agreed state.
    ///
    /// # Panics
    /// Never: the plan of the cluster is valid.
    #[must_use]
    pub fn serving(prepare: impl FnOnce(&mut ClusterState)) -> Self {
        let member = |node: u64| InitMember {
            node: NodeId(node),
            name: MemberName::new(format!("n{node}")).expect("a valid name"),
            addresses: vec![Address::new(format!("n{node}.test:7400")).expect("an address")],
            zone: Zone::new("z").expect("a valid zone"),
            weight: 100,
        };
        let plan = InitPlan {
            cluster: ClusterId(1),
            secret: Secret::new([7; 16]),
            members: (1..=3).map(member).collect(),
            q_bits: QBits::new(0).expect("a valid number of partitions"),
            n: ReplicaCount::DEFAULT,
            gate: InitGate::newest(false),
        };
        let mut state = ClusterState::from_plan(&plan).expect("a valid plan");
        prepare(&mut state);
        let ring = state.ring.as_ref().expect("a plan makes a ring");
        let ring = ring.ring(plan.cluster, ring.newest().id());
        let mut cluster = Self::on_ring(3, ring, vec![plan.n]);
        let state = Arc::clone(cluster.state.insert(Arc::new(state)));
        for node in cluster.nodes.values_mut() {
            node.server
                .handle_update(&Update::Cluster(Arc::clone(&state)));
        }
        cluster
    }

    fn start_all(
        nodes: u64,
        ring: Ring,
        counts: Vec<ReplicaCount>,
        config: VnodeManagerConfig,
        rows: u64,
    ) -> Self {
        let mut cluster = Self {
            n: ring.layout().n(),
            counts,
            bits: ring.layout().q_bits(),
            ring,
            config,
            nodes: BTreeMap::new(),
            disconnected: BTreeSet::new(),
            cuts: BTreeSet::new(),
            unresponsive: BTreeSet::new(),
            killed: BTreeSet::new(),
            ms: 0,
            clock_offsets: BTreeMap::new(),
            sequence: 0,
            failures: 0,
            costs: Costs::default(),
            link_bytes: 0,
            forged_reply: None,
            strong: strong::Strong::default(),
            polled: BTreeMap::new(),
            state: None,
            last_ticket: FIRST_TICKET,
            answers: BTreeMap::new(),
            held: held::Held::default(),
        };
        for id in (1..=nodes).map(NodeId) {
            let engine = MemoryEngine::new();
            cluster.fill(&engine, rows);
            let node = StepNode {
                engine,
                manager: VnodeManager::new(
                    id,
                    cluster.config.clone(),
                    false,
                    id.0,
                    Past::default(),
                ),
                server: cluster.new_server(id, nodes),
                starts: 1,
                room: Room::Ample,
                is_disk_stuck: false,
                uptime: Duration::ZERO,
            };
            cluster.nodes.insert(id, node);
            cluster.set_topology(id);
        }
        cluster.heal();
        cluster
    }

    /// Returns a server that has admitted the other nodes, and is connected to none yet.
    fn new_server(&self, node: NodeId, nodes: u64) -> Server<StepClient, StepPeer> {
        let setup = ServerSetup {
            here: Hello {
                cluster: self.ring.cluster(),
                node,
                instance: 0,
            },
            shard: Shard::ONLY,
            control: None,
            coordinator: CoordinatorConfig::default(),
            limits: self.config.limits.clone(),
            accounts: Arc::default(),
            seed: node.0,
        };
        let mut server = Server::new(self.now().time, setup);
        for peer in (1..=nodes).map(NodeId).filter(|&peer| peer != node) {
            server.handle_update(&Update::Admitted { peer, instance: 0 });
            server.handle_update(&Update::Confirmed(peer, true));
        }
        server.handle_update(&Update::Serving(ServingState::Serving));
        server.handle_update(&Update::StartedUp);
        if let Some(state) = &self.state {
            server.handle_update(&Update::Cluster(Arc::clone(state)));
        }
        server
    }

    /// Returns the id of the vnode that holds all keys.
    #[must_use]
    pub fn vnode(&self) -> VnodeId {
        VnodeId {
            n: self.n,
            partition: self.bits.partition(TOKEN),
        }
    }

    /// Returns all nodes: the owners in the order of preference, then the others.
    ///
    /// # Panics
    /// If the number of nodes is not `COUNT`.
    #[must_use]
    pub fn nodes<const COUNT: usize>(&self) -> [NodeId; COUNT] {
        let owners = self.ring.owners(self.n, self.vnode().partition);
        let owners = owners.expect("the partition exists");
        let mut nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        nodes.sort_by_key(|&node| owners.position(node).unwrap_or(usize::MAX));
        nodes.try_into().expect("COUNT is the number of nodes")
    }

    /// Returns the ring that all nodes use.
    #[must_use]
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Gives all nodes another ring.
    pub fn set_ring(&mut self, ring: Ring) {
        self.ring = ring;
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.set_topology(node);
        }
    }

    /// Lets all nodes begin a phase of a ring change.
    pub fn begin_phase(&mut self, phase: Phase) {
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.handle(node, Input::Phase(phase));
        }
    }

    /// Takes all nodes through a phase of a ring change. Returns how long that took; `None` if they
    /// have not completed the phase within ten seconds.
    pub fn run_phase(&mut self, phase: Phase) -> Option<Duration> {
        let all: Vec<NodeId> = self.nodes.keys().copied().collect();
        let began = self.ms;
        let mut done = 0;
        let mut input = Input::Phase(phase);
        loop {
            for &node in &all {
                let outputs = self.handle(node, input.clone()).into_iter();
                done += outputs
                    .filter(|output| *output == Output::PhaseDone(phase))
                    .count();
            }
            if done == all.len() {
                return Some(Duration::from_millis(self.ms - began));
            }
            if self.ms >= began + 10_000 {
                return None;
            }
            self.ms += 10;
            input = Input::Tick;
        }
    }

    fn set_topology(&mut self, node: NodeId) {
        let policies = Arc::clone(&self.config.initial_conditions.policies);
        if policies.intents_since_ms.is_some() {
            self.handle(node, Input::Policies(policies));
        }
        self.handle(node, Input::StrongScope(self.strong.scope.clone()));
        self.set_ring_of(node, self.ring.clone());
    }

    /// Gives one node another ring, until it restarts.
    pub fn set_ring_of(&mut self, node: NodeId, ring: Ring) {
        let topology = Input::Topology {
            ring: Box::new(ring.clone()),
            counts: self.counts.clone(),
            new_counts: Vec::new(),
        };
        self.node_mut(node).server.handle_update(&Update::Ring {
            number: 0,
            ring: Box::new(ring),
            coordinates: true,
        });
        self.handle(node, topology);
    }

    /// Tells a node of the first bucket with this n.
    pub fn add_count(&mut self, node: NodeId, n: ReplicaCount) {
        let topology = Input::Topology {
            ring: Box::new(self.ring.clone()),
            counts: self.counts.iter().copied().chain([n]).collect(),
            new_counts: vec![n],
        };
        self.handle(node, topology);
    }

    /// Kills a node and starts it again.
    pub fn restart(&mut self, id: NodeId) {
        let past = self.node_mut(id).manager.past();
        self.start(id, false, past);
    }

    /// Kills a node and starts it again with an empty disk.
    pub fn replace_disk(&mut self, id: NodeId) {
        self.node_mut(id).engine = MemoryEngine::new();
        self.start(id, false, Past::default());
    }

    fn start(&mut self, id: NodeId, may_lack_writes: bool, past: Past) {
        let config = self.config.clone();
        self.node_mut(id).server = self.new_server(id, self.nodes.len() as u64);
        self.update_reachability();
        let node = self.node_mut(id);
        node.engine.crash_process();
        node.starts += 1;
        node.is_disk_stuck = false;
        node.manager =
            VnodeManager::new(id, config, may_lack_writes, 100 * node.starts + id.0, past);
        node.manager.set_room(node.room);
        self.set_topology(id);
    }

    /// Restarts the vnodes of a node from its store, as after a batch that could not be written.
    pub fn fail_batch(&mut self, id: NodeId) {
        let node = self.node_mut(id);
        node.manager.handle_failure(Refusal::DiskFull, &node.engine);
        self.handle(id, Input::Tick);
    }

    /// Sets how much free space a node's disk has.
    pub fn set_room(&mut self, id: NodeId, room: Room) {
        let node = self.node_mut(id);
        node.room = room;
        node.manager.set_room(room);
    }

    /// Tells a running node how many bytes of its disk are free. Its [`Room`] does not change.
    pub fn set_free_bytes(&mut self, id: NodeId, bytes: u64) {
        self.node_mut(id).manager.handle_free(bytes);
    }

    /// Tells a running node whether reads and catch-ups may still fetch rows into its reserve.
    pub fn set_room_for_reads(&mut self, id: NodeId, has_room: bool) {
        self.node_mut(id).manager.set_room_for_reads(has_room);
    }

    /// Tells a running node whether its store is behind with compactions.
    pub fn set_compaction_lag(&mut self, id: NodeId, lags: bool) {
        self.node_mut(id).manager.set_compaction_lag(lags);
    }

    /// Disconnects a node from all others; all nodes notice.
    pub fn cut(&mut self, node: NodeId) {
        self.disconnected.insert(node);
        self.update_reachability();
    }

    /// Undoes [`StepCluster::cut`] for one node.
    pub fn reconnect(&mut self, node: NodeId) {
        self.disconnected.remove(&node);
        self.update_reachability();
    }

    /// Disconnects two nodes from each other; both notice.
    pub fn cut_link(&mut self, a: NodeId, b: NodeId) {
        self.cuts.extend([(a, b), (b, a)]);
        self.update_reachability();
    }

    /// Makes a node stop answering. The others still consider it connected.
    pub fn freeze(&mut self, node: NodeId) {
        self.unresponsive.insert(node);
    }

    /// Like [`StepCluster::freeze`], but a knock finds the node's port closed.
    pub fn kill(&mut self, node: NodeId) {
        self.freeze(node);
        self.killed.insert(node);
    }

    /// Keeps the calls of one node from reaching another, as while a connection is being made.
    pub fn cut_calls(&mut self, from: NodeId, to: NodeId) {
        self.cuts.insert((from, to));
        self.update_reachability();
    }

    /// Heals all disconnections and makes all nodes answer again.
    pub fn heal(&mut self) {
        self.unresponsive.clear();
        self.killed.clear();
        self.disconnected.clear();
        self.cuts.clear();
        self.update_reachability();
    }

    fn update_reachability(&mut self) {
        let all: Vec<NodeId> = self.nodes.keys().copied().collect();
        for &here in &all {
            for &peer in all.iter().filter(|&&peer| peer != here) {
                let reaches = self.reaches(here, peer);
                let now = self.now();
                let server = &mut self.node_mut(here).server;
                if reaches {
                    server.handle_connected(now, peer, false);
                } else {
                    server.handle_disconnected(now, peer);
                }
            }
        }
    }

    fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        let is_disconnected = |node| self.disconnected.contains(node);
        from == to || ![from, to].iter().any(is_disconnected) && !self.cuts.contains(&(from, to))
    }

    /// Lets time pass at all nodes, in steps of half a second.
    pub fn advance(&mut self, seconds: u64) {
        self.advance_in_steps(2 * seconds, HALF_A_SECOND);
    }

    /// Lets `steps` steps of `ms` milliseconds pass at all nodes.
    pub fn advance_in_steps(&mut self, steps: u64, ms: u64) {
        let all: Vec<NodeId> = self.nodes.keys().copied().collect();
        for _ in 0..steps {
            self.ms += ms;
            for &node in &all {
                self.handle(node, Input::Tick);
            }
        }
    }

    /// Lets time pass at one node. The others answer it and do nothing by themselves.
    pub fn advance_only(&mut self, node: NodeId, seconds: u64) {
        for _ in 0..2 * seconds {
            self.ms += HALF_A_SECOND;
            self.handle(node, Input::Tick);
        }
    }

    /// Sets a node's wall clock ahead of the true time, or behind it.
    pub fn set_clock(&mut self, node: NodeId, ahead_ms: i64) {
        self.clock_offsets.insert(node, ahead_ms);
    }

    fn local_time(&self, node: NodeId) -> Moment {
        let mut now = self.now();
        let ahead = self.clock_offsets.get(&node).copied().unwrap_or(0);
        now.wall_ms = now.wall_ms.saturating_add_signed(ahead);
        now.time = now.time.after(self.nodes[&node].uptime);
        now
    }

    /// Returns the true time.
    #[must_use]
    pub fn now(&self) -> Moment {
        Moment {
            time: Time::at(Duration::from_millis(self.ms)),
            wall_ms: 1_700_000_000_000 + self.ms,
        }
    }

    /// Returns the number of batches that failed.
    #[must_use]
    pub fn failures(&self) -> usize {
        self.failures
    }

    /// Returns a node's replica.
    #[must_use]
    pub fn manager(&self, id: NodeId) -> &VnodeManager {
        &self.nodes[&id].manager
    }

    /// Returns a node's disk.
    #[must_use]
    pub fn engine(&self, node: NodeId) -> &MemoryEngine {
        &self.nodes[&node].engine
    }

    fn node_mut(&mut self, id: NodeId) -> &mut StepNode {
        self.nodes.get_mut(&id).expect("the node exists")
    }
}
