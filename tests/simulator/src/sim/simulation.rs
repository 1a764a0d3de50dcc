//! The event loop: takes the next event from the queue and carries it out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fastrand::Rng;

use super::attempts::Attempt;
use super::clients::Client;
use super::control::{ControlMessage, bucket_of, first_state};
use super::coverage::{Coverage, FullSyncs};
use super::ledger::{Ledger, TestKey};
use super::network::{Call, SimMessage};
use super::node::{SimNode, wall_ms};
use super::owners::NodeRing;
use super::plan::{FaultKind, Plan};
use super::queue::{Instant, MS, Queue, SECOND};
use super::regions::{nodes_in, zone_of};
use super::strong_clients::{StrongClients, StrongEvent};
use super::trace::Trace;
use super::watchers::{WatchStep, Watchers};
use super::wire::Wire;
use super::{N, Report, RunFailure, RunResult, bits};
use crate::invariants::{Observation, TABLE};
use crate::rings::of_zones;
use protocol::control::StoredState;
use protocol::coordinator::CoordinatorConfig;
use protocol::keys::KeyPrefix;
use protocol::replica::ReplicaConfig;
use protocol::retries::RetryWindow;
use ring::change::Progress;
use ring::{BucketId, ClusterId, NodeId, ReplicaCount, Ring, VnodeId};
use wire::{AcceptedHarm, Key, Kind};

/// A simulated cluster and its clients.
#[derive(Debug)]
pub(crate) struct Simulation {
    pub(crate) plan: Plan,
    pub(crate) random: Rng,
    pub(crate) queue: Queue<SimEvent>,
    /// The ring at first.
    pub(crate) ring: Ring,
    pub(crate) nodes: Vec<SimNode>,
    /// The ring of each node. Empty in runs in which that does not change.
    pub(crate) rings: Vec<NodeRing>,
    /// The node that operators have decided to remove. A run has at most one.
    pub(crate) removing: Option<usize>,
    /// The nodes that may not have all their votes.
    pub(crate) recovering: BTreeSet<usize>,
    pub(crate) clients: Vec<Client>,
    pub(crate) strong: StrongClients,
    pub(crate) watchers: Watchers,
    /// The number of active cuts of each link.
    pub(crate) cuts: BTreeMap<(usize, usize), u32>,
    /// When each node was last told whether it reaches a peer.
    pub(crate) noticed: BTreeMap<(usize, usize), Instant>,
    pub(crate) calls: BTreeMap<u64, Call>,
    pub(crate) attempts: BTreeMap<u64, Attempt>,
    /// The attempts that an API has refused.
    pub(crate) refused: BTreeSet<u64>,
    /// The id of the next call or attempt.
    pub(crate) next: u64,
    pub(crate) ledger: Ledger,
    pub(crate) coverage: Coverage,
    pub(crate) full_syncs: FullSyncs,
    pub(crate) trace: Trace,
    /// The transport between nodes, if it is not the queue.
    pub(crate) wire: Option<Box<dyn Wire>>,
    /// Whether all faults are healed.
    pub(crate) is_healed: bool,
    /// A violation that the last event has found.
    pub(crate) violation: Option<InvariantViolation>,
}

/// An event in the queue.
#[derive(Debug)]
pub(crate) enum SimEvent {
    /// The next step of a node's process. Dropped if that process has ended.
    ProcessStep {
        node: usize,
        incarnation: u32,
        step: Step,
    },
    /// A message arrives.
    MessageArrives(Box<SimMessage>),
    /// A message for a control machine arrives.
    ControlArrives(Box<ControlMessage>),
    /// An operator checks whether a node has been removed.
    RemovalIsChecked,
    /// A call fails without a reply.
    CallFails { call: u64 },
    /// A cut of a link ends.
    LinkHeals { from: usize, to: usize },
    /// A node starts.
    NodeStarts {
        node: usize,
        incarnation: u32,
        has_lost_data: bool,
    },
    /// A client starts a new operation.
    OperationStarts { client: usize },
    /// A client retries its operation.
    RetryStarts { client: usize, attempt: u64 },
    /// A client stops waiting for an answer.
    ClientTimesOut { client: usize, attempt: u64 },
    /// Something happens to a client of strong keys.
    Strong { client: usize, event: StrongEvent },
    /// Something happens to a watcher.
    Watch { watcher: usize, step: WatchStep },
    /// The nemesis injects a fault. Ignored after all faults are healed.
    FaultStarts { fault: FaultKind, mean: Instant },
    /// A node's disk is backed up.
    BackupStarts { node: usize },
}

/// A step of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    TakeBatch,
    WriteBatch,
    SyncBatch,
    ReleaseOutputs,
    /// The end of a sync in the background.
    EndSync {
        /// The disk has done it already, without what was written since.
        is_done: bool,
    },
    HandleTimeout,
    SetReachable {
        peer: usize,
        reachable: bool,
        due: Instant,
    },
    ControlTimeout,
    ControlCallFails {
        call: u64,
    },
    WriteState,
    EndStateWrite {
        number: u64,
        has_failed: bool,
    },
    FinishLayout,
    ApplyPlan(AcceptedHarm),
    EndDrain,
}

/// The name of a violated invariant, and how it was violated.
pub(crate) type InvariantViolation = (&'static str, String);

impl Simulation {
    pub(crate) fn new(plan: Plan, wire: Option<Box<dyn Wire>>, verbose: bool) -> Self {
        let owning = if plan.changes_ring && plan.regions.count > 1 {
            nodes_in(&plan, usize::from(plan.seed.is_multiple_of(3))).end
        } else if plan.changes_ring {
            N + usize::try_from(plan.seed % 3).unwrap_or(0)
        } else {
            plan.nodes
        };
        let ring = ring_of(&plan, owning.min(plan.nodes));
        let subjects = subjects_of(&plan, &ring);
        let ids: Vec<NodeId> = (1..).map(NodeId).take(plan.nodes).collect();
        let rings = ids.iter().filter(|_| plan.changes_ring);
        let mut simulation = Self {
            random: Rng::with_seed(plan.seed ^ RUN_SALT),
            queue: Queue::new(),
            rings: rings.map(|_| NodeRing::new(&ring)).collect(),
            removing: None,
            recovering: (0..plan.nodes).collect(),
            strong: StrongClients::default(),
            watchers: Watchers::default(),
            nodes: ids.into_iter().map(SimNode::new).collect(),
            clients: (0..plan.clients).map(Client::new).collect(),
            cuts: BTreeMap::new(),
            noticed: BTreeMap::new(),
            calls: BTreeMap::new(),
            attempts: BTreeMap::new(),
            refused: BTreeSet::new(),
            next: 0,
            ledger: Ledger::new(plan.clone(), subjects),
            coverage: Coverage::default(),
            full_syncs: FullSyncs::default(),
            trace: Trace::new(verbose),
            wire,
            is_healed: false,
            violation: None,
            ring,
            plan,
        };
        simulation.trace.say(0, format_args!("{}", simulation.plan));
        if simulation.plan.full_stack {
            simulation.create_cluster();
        }
        simulation.start_all();
        simulation
    }

    /// Starts the nodes, the clients and the nemesis.
    fn start_all(&mut self) {
        for node in 0..self.nodes.len() {
            self.start(node, false);
            self.queue.at(SECOND, SimEvent::BackupStarts { node });
        }
        for client in 0..self.clients.len() {
            let soon = self.random.u64(500 * MS..=SECOND);
            self.queue.at(soon, SimEvent::OperationStarts { client });
        }
        self.start_watchers();
        if self.plan.has_strong_keys {
            self.start_strong_clients();
        }
        for (fault, mean) in self.plan.faults.clone() {
            let first = SECOND + self.random.u64(0..=mean);
            self.queue.at(first, SimEvent::FaultStarts { fault, mean });
        }
    }

    /// Puts the first state on the disks of the nodes that have a role. The others join later.
    fn create_cluster(&mut self) {
        let layout = self.ring.layout();
        let owners: Vec<NodeId> = layout.roles().iter().map(|(id, _)| id).collect();
        let stored = StoredState {
            state: first_state(&owners, &self.plan),
            progress: Progress::done(layout.id()),
            voter: None,
        };
        for node in &mut self.nodes[..owners.len()] {
            node.state_file = Some(stored.clone());
        }
    }

    pub(crate) fn run(mut self) -> RunResult {
        let done = self.run_phases();
        let at = self.queue.now();
        self.coverage.count("a run ended");
        let mut processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        if processes.any(|process| process.coordinator.values_fetched() > 0) {
            self.coverage.count("a large value was fetched separately");
        }
        for (what, times) in self.wire.iter().flat_map(|wire| wire.counts()) {
            self.coverage.add(what, times);
        }
        let trace = self.trace.hash();
        match done {
            Ok(()) => Ok(Report {
                coverage: self.coverage,
                trace,
            }),
            Err((invariant, what)) => {
                let (plan, lines) = (self.plan, self.trace.into_lines());
                Err(Box::new(RunFailure {
                    plan,
                    invariant,
                    at,
                    what,
                    trace,
                    lines,
                }))
            }
        }
    }

    fn run_phases(&mut self) -> Result<(), InvariantViolation> {
        self.run_until(self.plan.fault_phase)?;
        self.heal();
        if self.plan.has_strong_keys {
            self.check_strong_keys()?;
        }
        self.wait_for_convergence()?;
        self.check_watchers()
    }

    /// Handles all events before `limit`.
    pub(crate) fn run_until(&mut self, limit: Instant) -> Result<(), InvariantViolation> {
        while let Some(event) = self.next_before(limit) {
            self.handle_event(event)?;
        }
        Ok(())
    }

    fn handle_event(&mut self, event: SimEvent) -> Result<(), InvariantViolation> {
        self.ledger.wall_ms = wall_ms(self.queue.now());
        match event {
            SimEvent::ProcessStep {
                node,
                incarnation,
                step,
            } => {
                if self.nodes[node].incarnation != incarnation {
                    return Ok(());
                }
                let paused_until = self.nodes[node].paused_until;
                if paused_until > self.queue.now() {
                    let later = SimEvent::ProcessStep {
                        node,
                        incarnation,
                        step,
                    };
                    self.queue.at(paused_until, later);
                    return Ok(());
                }
                return self.step(node, step);
            }
            SimEvent::MessageArrives(message) => self.deliver(*message),
            SimEvent::ControlArrives(message) => self.deliver_control(message),
            SimEvent::RemovalIsChecked => self.check_removal(),
            SimEvent::CallFails { call } => self.end_call(call, None),
            SimEvent::LinkHeals { from, to } => self.heal_link(from, to),
            SimEvent::NodeStarts {
                node,
                incarnation,
                has_lost_data,
            } => {
                if self.nodes[node].incarnation == incarnation {
                    self.start(node, has_lost_data);
                }
            }
            SimEvent::OperationStarts { client } => self.start_operation(client),
            SimEvent::RetryStarts { client, attempt } => self.retry(client, attempt),
            SimEvent::ClientTimesOut { client, attempt } => self.time_out_attempt(client, attempt),
            SimEvent::Watch { watcher, step } => self.handle_watch(watcher, step),
            SimEvent::Strong { client, event } => self.handle_strong(client, event),
            SimEvent::FaultStarts { fault, mean } => self.inject_fault(fault, mean),
            SimEvent::BackupStarts { node } => self.back_up(node),
        }
        self.take_violation()
    }

    fn step(&mut self, node: usize, step: Step) -> Result<(), InvariantViolation> {
        match step {
            Step::TakeBatch => self.take_batch(node)?,
            Step::WriteBatch => self.write_batch(node),
            Step::SyncBatch => self.sync_batch(node),
            Step::ReleaseOutputs => self.release_batch(node)?,
            Step::EndSync { is_done } => self.end_sync(node, is_done),
            Step::HandleTimeout => self.handle_timeout(node),
            Step::SetReachable {
                peer,
                reachable,
                due,
            } => self.set_reachable(node, peer, reachable, due),
            Step::ControlTimeout => self.handle_control_timeout(node),
            Step::ControlCallFails { call } => self.end_control_call(node, call, None, None),
            Step::WriteState => self.write_state(node),
            Step::EndStateWrite { number, has_failed } => {
                self.end_state_write(node, number, has_failed);
            }
            Step::FinishLayout => self.finish_layout(node),
            Step::ApplyPlan(accepted) => self.apply_plan(node, accepted),
            Step::EndDrain => self.set_drained(node, false),
        }
        self.take_violation()
    }

    /// Checks all invariants with an observation.
    pub(crate) fn check(
        ledger: &Ledger,
        observation: &Observation<'_>,
    ) -> Result<(), InvariantViolation> {
        for invariant in TABLE {
            (invariant.check)(observation, ledger).map_err(|what| (invariant.name, what))?;
        }
        Ok(())
    }

    /// Returns the violation that the last event has found.
    fn take_violation(&mut self) -> Result<(), InvariantViolation> {
        self.violation.take().map_or(Ok(()), Err)
    }

    /// Returns the configuration of the coordinators of this run.
    pub(crate) fn coordinator_config(&self) -> CoordinatorConfig {
        let mut config = CoordinatorConfig::default();
        if self.plan.small_messages {
            config.bodies_up_to = 0;
        }
        config
    }

    /// Returns the configuration of the replicas of this run.
    pub(crate) fn config(&self) -> ReplicaConfig {
        let mut config = ReplicaConfig {
            call_timeout: 2 * Duration::from_micros(self.plan.call_timeout),
            scrub_pause: Duration::ZERO,
            far_behind: 4,
            ..ReplicaConfig::default()
        };
        if self.plan.small_messages {
            config.limits.events_per_range = 1;
            config.limits.message_bytes = 600;
        }
        if self.plan.watch_keep.is_some() && self.plan.clears_at_once {
            config.limits.rows_per_page = 1;
        }
        if !self.plan.scrubs {
            config.scrub_rows = 0;
        }
        if self.plan.clears_at_once {
            config.limits.rows_cleared_singly = 1;
        }
        if !self.plan.hints {
            config.hints.events = 0;
        }
        if self.plan.is_long_lived {
            // With the full stack, the control machine opens the gate.
            config.limits.is_gate_open = !self.plan.full_stack;
            config.limits.event_log_bytes = 2_000;
            config.limits.events_per_summary = 4;
            config.limits.actors_per_archive = 2;
        }
        if self.plan.purges {
            config.limits.retry_window = RetryWindow::of_milliseconds(15_000);
        }
        if self.plan.waits_for_all {
            config.patience = Duration::from_secs(1_000_000);
        }
        config
    }

    pub(crate) fn index_of(&self, id: NodeId) -> usize {
        self.nodes
            .iter()
            .position(|node| node.id == id)
            .unwrap_or(0)
    }

    /// Returns a number that no other call, attempt or command has.
    pub(crate) fn next_number(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    /// Returns a random time up to `most`.
    pub(crate) fn up_to(&mut self, most: Instant) -> Instant {
        self.random.u64(0..=most)
    }

    pub(crate) fn chance(&mut self, share: f64) -> bool {
        self.random.f64() < share
    }
}

fn ring_of(plan: &Plan, nodes: usize) -> Ring {
    let zones = (1..).map(|id| zone_of(plan, NodeId(id))).take(nodes);
    of_zones(CLUSTER, zones, bits(), ReplicaCount::DEFAULT)
}

/// Returns the keys of a run: several of each kind, spread over the partitions.
fn subjects_of(plan: &Plan, ring: &Ring) -> Vec<TestKey> {
    let n = ring.layout().n();
    let nodes: Vec<NodeId> = (1..).map(NodeId).take(plan.nodes).collect();
    let mut subjects = Vec::new();
    for &kind in &plan.kinds {
        let bucket = BucketId::of_name(&bucket_of(kind));
        let count = match kind {
            Kind::Value | Kind::Set => plan.keys,
            Kind::Counter => plan.keys + 2,
            Kind::Map => 2,
            _ => 1,
        };
        for index in 0..count {
            // The API takes a batch only for keys with one partition key.
            let (partition, sort) = if plan.full_stack && plan.batches {
                (format!("k{}", index / 2), format!("s{index}"))
            } else {
                (format!("k{index}"), String::new())
            };
            let key = Key {
                partition: partition.into_bytes().into(),
                sort: sort.into_bytes().into(),
            };
            let token = ring.token(bucket, &key.partition);
            let prefix = KeyPrefix::new(u8::from(n), token, bucket, &key.partition, &key.sort);
            let vnode = VnodeId {
                n,
                partition: ring.partition(token),
            };
            let is_reset = kind == Kind::Counter && index % 2 == 1;
            let owners = ring.owners(n, vnode.partition);
            let owners = owners.iter().flat_map(|list| list.iter());
            subjects.push(TestKey {
                kind,
                key,
                prefix,
                vnode,
                // Every node may become an owner if the ring changes.
                owners: if plan.changes_ring {
                    (0..plan.nodes).collect()
                } else {
                    owners
                        .filter_map(|id| nodes.iter().position(|node| *node == id))
                        .collect()
                },
                is_reset,
            });
        }
    }
    subjects
}

/// The cluster of all runs.
pub(crate) const CLUSTER: ClusterId = ClusterId(0x5eed);
/// Separates the random numbers of the run from those of the plan.
const RUN_SALT: u64 = 0x5374_6172_6c69_6e67;
