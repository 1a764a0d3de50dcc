//! The verdict on a cluster, held against what its clients experience.
//!
//! A seed chooses the nodes, the buckets, a point in a change of the ring, and faults. Then a
//! client reads and writes every partition of every bucket through the nodes' own coordinators and
//! replicas. `STARLING_HEALTH_SEEDS` sets the number of seeds, and `STARLING_FIRST` the first one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fastrand::Rng;

use protocol::coordinator::{
    ClientOperation, OperationResult, ReadOperation, WriteOperation, majority,
};
use protocol::disk_space::Room;
use protocol::health::{Assessment, BucketGroup, MemberReports, Verdict};
use protocol::keys::{KeyPrefix, checkpoint_key};
use protocol::messages::Selection;
use protocol::storage::Table;
use ring::change::Phase;
use ring::{
    BucketId, ClusterId, NodeId, NodeRole, NodeState, QBits, ReplicaCount, RingState, VnodeId,
};
use simulator::environment::number;
use simulator::rings::of_equal_nodes;
use simulator::step_cluster::{StepCluster, put};
use wire::Durability;

#[test]
fn the_verdict_says_what_clients_experience() {
    let mut seen: BTreeMap<(Verdict, bool), u64> = BTreeMap::new();
    let first = number("STARLING_FIRST").unwrap_or(0);
    for seed in first..first + number("STARLING_HEALTH_SEEDS").unwrap_or(600) {
        let mut run = Run::new(seed);
        run.change_ring();
        run.check(true);
        for _ in 0..run.random.usize(1..=3) {
            run.inject_fault();
            let verdict = run.check(false);
            *seen.entry((verdict, run.ring.is_single())).or_default() += 1;
        }
    }
    println!("verdicts after faults, by whether the ring is at rest: {seen:?}");
    assert_eq!(seen.len(), 6, "each verdict occurs at rest and in a change");
}

struct Run {
    seed: u64,
    random: Rng,
    cluster: StepCluster,
    ring: RingState,
    buckets: Vec<BucketGroup>,
    /// All nodes. The last one owns nothing at first.
    nodes: Vec<NodeId>,
    stopped: BTreeSet<NodeId>,
    sequence: u64,
    /// What has happened, for the message of a failure.
    events: Vec<String>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let owners = random.u64(1..=6);
        let counts: BTreeSet<u8> = (0..random.usize(1..=3)).map(|_| random.u8(1..=5)).collect();
        let group = |n: u8| BucketGroup {
            n: ReplicaCount::new(n).expect("a valid n"),
            is_sloppy: random.u8(..4) == 0,
            is_strong: false,
            r: None,
            w: None,
            names: vec![format!("b{n}")],
        };
        let buckets: Vec<BucketGroup> = counts.into_iter().map(group).collect();
        let bits = QBits::new(3).expect("eight partitions");
        let ring = of_equal_nodes(CLUSTER, owners, bits, ReplicaCount::DEFAULT);
        let counts = buckets.iter().map(|group| group.n).collect();
        let mut run = Self {
            seed,
            random,
            ring: RingState::new(ring.layout().clone()),
            cluster: StepCluster::on_ring(owners + 1, ring, counts),
            events: vec![format!("{owners} owners, {buckets:?}")],
            buckets,
            nodes: (1..=owners + 1).map(NodeId).collect(),
            stopped: BTreeSet::new(),
            sequence: 0,
        };
        run.cluster.advance(3);
        run.check(true);
        run
    }

    /// Mostly lets a node join or leave, up to some point of the first step.
    fn change_ring(&mut self) {
        let (node, state) = match self.random.u8(..3) {
            0 => (self.nodes[self.nodes.len() - 1], NodeState::Normal),
            1 if self.nodes.len() > 4 => (self.nodes[0], NodeState::Draining),
            _ => return,
        };
        let first = self.ring.roles().role(self.nodes[0]).expect("an owner");
        let mut role = NodeRole {
            state,
            ..first.clone()
        };
        role.stamp.counter += 1;
        self.ring.set_roles(&[(node, role)].into_iter().collect());
        let counts: Vec<ReplicaCount> = self.buckets.iter().map(|group| group.n).collect();
        let next = self.ring.next_layout(&counts, self.random.usize(1..=8));
        self.ring.add(next.expect("a layout"));
        let oldest = self.ring.oldest().id();
        let newest = self.ring.newest().id();
        self.cluster.set_ring(self.ring.ring(CLUSTER, oldest));
        let stage = self.random.u8(..3);
        self.events.push(format!("{node} {state:?}, stage {stage}"));
        if stage > 0 {
            let filled = self.cluster.run_phase(Phase::Fill(newest));
            assert!(filled.is_some(), "{}", self.story());
            self.cluster.begin_phase(Phase::Idle);
        }
        if stage > 1 {
            self.cluster.set_ring(self.ring.ring(CLUSTER, newest));
        }
    }

    fn inject_fault(&mut self) {
        let [node, other] = [(); 2].map(|()| self.nodes[self.random.usize(..self.nodes.len())]);
        let fault = match self.random.u8(..7) {
            0 | 1 => {
                self.stopped.insert(node);
                self.cluster.cut(node);
                "stops"
            }
            2 if node != other => {
                self.cluster.cut_link(node, other);
                "is cut from the other"
            }
            2 | 3 => {
                let room = if self.random.bool() {
                    Room::Scarce
                } else {
                    Room::Spent
                };
                self.cluster.set_room(node, room);
                "has a full disk"
            }
            4 => {
                self.cluster.replace_disk(node);
                "gets an empty disk"
            }
            _ => {
                let vnodes = self.cluster.manager(node).vnodes();
                let vnodes: Vec<VnodeId> = vnodes.map(|vnode| vnode.id()).collect();
                for vnode in vnodes.into_iter().filter(|_| self.random.bool()) {
                    let key = checkpoint_key(vnode);
                    self.cluster.store(node, Table::Meta, &key, Some(b"?"));
                }
                self.cluster.restart(node);
                "has damaged vnodes"
            }
        };
        self.events.push(format!("{node} {fault} ({other})"));
        if self.random.u8(..4) == 0 {
            self.events.push("time passes".to_owned());
            self.cluster.advance(8);
        }
    }

    /// Checks the verdict, and returns it.
    fn check(&mut self, is_whole: bool) -> Verdict {
        let running = self
            .nodes
            .iter()
            .filter(|node| !self.stopped.contains(node));
        let reports = running.map(|&node| (node.0, self.cluster.report(node)));
        let reports: MemberReports = reports.collect();
        let health = Assessment::of(&self.ring, &self.buckets, &reports);
        let impaired = reports
            .values()
            .map(|report| (report.status.node, &report.impaired));
        let story = format!(
            "{}; impaired: {:?}",
            self.story(),
            impaired.collect::<Vec<_>>()
        );
        let mut fails = false;
        for buckets in &health.buckets {
            let failing = self.failing(&buckets.group);
            let reported = buckets.partitions.failing().map_or(0, |keys| keys.part);
            assert_eq!(reported, failing, "{buckets:?}: {story}");
            fails |= failing > 0;
        }
        let verdict = health.verdict;
        assert_eq!(verdict == Verdict::Unavailable, fails, "{story}");
        assert!(!is_whole || verdict == Verdict::Healthy, "{story}");
        if verdict == Verdict::Healthy {
            self.stop_each_node(&health);
        }
        verdict
    }

    fn stop_each_node(&mut self, health: &Assessment) {
        for node in self.nodes.clone() {
            if !self.stopped.insert(node) {
                continue;
            }
            self.cluster.cut(node);
            for buckets in health
                .buckets
                .iter()
                .filter(|served| served.tolerates_a_stop())
            {
                let failing = self.failing(&buckets.group);
                assert_eq!(failing, 0, "without {node}: {}", self.story());
            }
            self.stopped.remove(&node);
            self.cluster.reconnect(node);
        }
    }

    /// Returns in how many partitions a read or a write fails, whichever owner the client asks.
    fn failing(&mut self, group: &BucketGroup) -> u32 {
        let mut failing = 0;
        for partition in self.ring.newest().q_bits().partitions() {
            let n = group.n;
            let vnode = VnodeId { n, partition };
            let owners = self.cluster.ring().owners(n, partition);
            let owners = owners.expect("the partition exists");
            let running = owners.iter().filter(|owner| !self.stopped.contains(owner));
            let running: Vec<NodeId> = running.collect();
            let mut succeeds = |is_write| {
                let mut nodes = running.iter();
                nodes.any(|&node| self.succeeds(node, vnode, is_write, group.is_sloppy))
            };
            failing += u32::from(!(succeeds(false) && succeeds(true)));
        }
        failing
    }

    /// Sends a request with the default quorum to a node.
    fn succeeds(&mut self, node: NodeId, vnode: VnodeId, is_write: bool, sloppy: bool) -> bool {
        self.sequence += 1;
        let layout = self.cluster.ring().layout();
        let quorum = u8::try_from(majority(layout.width(vnode.n))).expect("a small number");
        let (token, _) = vnode.partition.range(layout.q_bits());
        let key = self.sequence.to_be_bytes();
        let prefix = KeyPrefix::new(vnode.n.into(), token, BucketId(1), &key, b"");
        let deadline = self.cluster.now().time.after(Duration::from_secs(1));
        let operation = if is_write {
            let mut command = put(self.sequence);
            command.targets[0].prefix = prefix;
            ClientOperation::Write(WriteOperation {
                vnode,
                command,
                w: quorum,
                pw: 0,
                sloppy,
                durability: Durability::Wal,
                session: None,
                insists: false,
                deadline,
                scope: wire::Scope::Local,
            })
        } else {
            let selection = Selection::Key(prefix);
            ClientOperation::Read(ReadOperation::new(vnode, selection, quorum, deadline))
        };
        let result = self.cluster.operate(node, operation);
        matches!(
            result,
            OperationResult::Read(Ok(_)) | OperationResult::Written(Ok(_))
        )
    }

    fn story(&self) -> String {
        format!("seed {}: {}", self.seed, self.events.join("; "))
    }
}

const CLUSTER: ClusterId = ClusterId(1);
