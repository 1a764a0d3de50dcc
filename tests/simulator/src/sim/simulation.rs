//! The event loop: takes the next event from the queue and carries it out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fastrand::Rng;

use super::backups::Backups;
use super::calls::{CallEvent, Calls};
use super::clients::{Attempt, Client};
use super::contests::Contests;
use super::control::ControlMessage;
use super::coverage::{Coverage, FullSyncs};
use super::deaths::Timed;
use super::disk_space::AMPLE;
use super::expiring_clients::ExpiringClients;
use super::features::{Feature, random_for};
use super::finds::Finds;
use super::leases::{Acquisitions, Contender};
use super::ledger::Ledger;
use super::network::{Call, SimMessage};
use super::node::{SimNode, wall_ms};
use super::owners::NodeRing;
use super::plan::Plan;
use super::planned::Planned;
use super::probes::Probe;
use super::queue::{Instant, MS, Queue, SECOND};
use super::regions::zone_of;
use super::requests::{Caller, Reply, Sent};
use super::restores::Restores;
use super::rivals::Rivals;
use super::sickness::Sickness;
use super::strong_clients::StrongClients;
use super::trace::Trace;
use super::triggers::Triggers;
use super::turns::Turns;
use super::watchers::Watcher;
use super::wire::Wire;
use super::{Report, RunFailure, RunResult};
use crate::invariants::{Observation, Violation};
use crate::rings::of_zones;
use ring::{ClusterId, NodeId};
use wire::{AcceptedHarm, Response};

/// A simulated cluster and its clients.
#[derive(Debug)]
pub(crate) struct Simulation {
    pub(crate) plan: Plan,
    pub(crate) random: Rng,
    pub(crate) queue: Queue<SimEvent>,
    pub(crate) phase: RunPhase,
    pub(crate) nodes: Vec<SimNode>,
    /// The ring of each node.
    pub(crate) rings: Vec<NodeRing>,
    /// The node that operators have decided to remove. A run has at most one.
    pub(crate) removing: Option<usize>,
    /// The node that was last asked to stop, and its incarnation at that time.
    pub(crate) restarted: Option<(usize, u32)>,
    /// The nodes that may not have all their votes.
    pub(crate) recovering: BTreeSet<usize>,
    pub(crate) clients: Vec<Client>,
    /// The calls of all callers that use the client's retries.
    pub(crate) client_calls: Calls,
    pub(crate) triggers: Triggers,
    pub(crate) strong: StrongClients,
    pub(crate) expiring: ExpiringClients,
    pub(crate) turns: Turns,
    pub(crate) rivals: Rivals,
    pub(crate) contests: Contests,
    pub(crate) planned: Planned,
    pub(crate) finds: Finds,
    pub(crate) contenders: Vec<Contender>,
    pub(crate) acquisitions: Acquisitions,
    pub(crate) watchers: Vec<Watcher>,
    pub(crate) backups: Backups,
    pub(crate) restores: Restores,
    pub(crate) probes: Vec<Probe>,
    pub(crate) timed: Vec<Timed>,
    /// The last response to [`Caller::Blocking`].
    pub(crate) response: Option<Response>,
    /// The number of active cuts of each link.
    pub(crate) cuts: BTreeMap<(usize, usize), u32>,
    /// When each node was last told whether it reaches a peer.
    pub(crate) noticed: BTreeMap<(usize, usize), Instant>,
    pub(crate) calls: BTreeMap<u64, Call>,
    /// The requests whose callers wait for a reply, by ticket.
    pub(crate) waiting: BTreeMap<u64, Caller>,
    pub(crate) attempts: BTreeMap<u64, Attempt>,
    /// The id of the next call or request.
    pub(crate) next: u64,
    pub(crate) ledger: Ledger,
    pub(crate) coverage: Coverage,
    pub(crate) full_syncs: FullSyncs,
    pub(crate) trace: Trace,
    /// The transport between nodes, if it is not the queue.
    pub(crate) wire: Option<Box<dyn Wire>>,
}

/// The phases of a run, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RunPhase {
    /// Clients and operators work, and faults come and go.
    Faults,
    /// The faults stay as they are.
    Standstill,
    /// All faults are healed, and the cluster comes to rest.
    Healed,
    /// The cluster has converged, and the readers of changes catch up once more.
    Converged,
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
    /// A message for a replica or a coordinator arrives.
    MessageArrives(Box<SimMessage>),
    /// A message for a control machine arrives.
    ControlArrives(Box<ControlMessage>),
    /// The request of a client arrives.
    RequestArrives(Sent),
    /// The reply to a client's request arrives, or the client stops waiting.
    RequestEnds {
        ticket: u64,
        reply: Option<Box<Reply>>,
    },
    /// The pause of a client ends.
    CallerWakes(Caller),
    /// A timer of a client's call expires.
    CallGoesOn(CallEvent),
    /// An operator checks whether a node has been removed.
    RemovalIsChecked,
    /// An operator resumes the change of the ring if it is paused.
    PauseIsChecked,
    /// The operator looks for vnodes that wait for the acceptance of a loss.
    VotersAreChecked,
    /// The initial nodes try to form the cluster.
    SeedsAreAsked,
    /// An operator wipes the node that has formed another cluster.
    ForeignNodeIsWiped,
    /// A program starts, and creates its buckets.
    ProgramStarts,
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
    /// A fault or an operator's command recurs.
    Recurs { feature: Feature, mean: Instant },
    /// A fault that was aimed at a node happens.
    FaultStrikes {
        fault: Feature,
        node: usize,
        duration: Instant,
    },
    /// The callers that take turns check whether the cluster may have lost their writes.
    LossesAreChecked,
    /// The nemesis looks for a disk whose loss leaves a gap.
    WipeIsDue { tries: u32 },
    /// A node stays sick.
    SicknessRecurs { sickness: Sickness, node: usize },
    /// A full disk has space again.
    SpaceIsFreed { node: usize },
    /// A node's disk is copied.
    DiskIsCopied { node: usize },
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
        /// The disk synced at the start, so later writes are not included.
        is_done: bool,
    },
    HandleTimeout,
    SetReachable {
        peer: usize,
        reachable: bool,
        due: Instant,
    },
    NoticeLink {
        peer: usize,
    },
    WriteState,
    EndStateWrite {
        number: u64,
        has_failed: bool,
    },
    FinishLayout,
    ApplyPlan(AcceptedHarm),
    EndDrain,
    /// The end of this node's knock at a peer.
    EndKnock(NodeId),
    PauseRing,
    Exit,
}

impl Simulation {
    pub(crate) fn new(plan: Plan, wire: Option<Box<dyn Wire>>, verbose: bool) -> Self {
        let zones = (1..).map(|id| zone_of(&plan, NodeId(id)));
        let ring = of_zones(CLUSTER, zones.take(plan.initial_nodes), plan.bits, plan.n);
        let ids = (1..).map(NodeId).take(plan.nodes);
        let mut simulation = Self {
            random: random_for(plan.seed, "run"),
            queue: Queue::new(),
            phase: RunPhase::Faults,
            rings: ids.clone().map(|_| NodeRing::new(&ring)).collect(),
            removing: None,
            restarted: None,
            recovering: (0..plan.nodes).collect(),
            strong: StrongClients::default(),
            client_calls: Calls::default(),
            triggers: Triggers::new(&plan),
            expiring: ExpiringClients::default(),
            turns: Turns::default(),
            rivals: Rivals::default(),
            contests: Contests::default(),
            planned: Planned::default(),
            finds: Finds::default(),
            contenders: Vec::new(),
            acquisitions: Acquisitions::default(),
            watchers: Vec::new(),
            backups: Backups::default(),
            restores: Restores::default(),
            nodes: ids.map(SimNode::new).collect(),
            clients: (0..plan.clients).map(Client::new).collect(),
            probes: Vec::new(),
            timed: Vec::new(),
            response: None,
            cuts: BTreeMap::new(),
            noticed: BTreeMap::new(),
            calls: BTreeMap::new(),
            waiting: BTreeMap::new(),
            attempts: BTreeMap::new(),
            next: 0,
            ledger: Ledger::new(plan.clone()),
            coverage: Coverage::default(),
            full_syncs: FullSyncs::default(),
            trace: Trace::new(verbose),
            wire,
            plan,
        };
        simulation.trace.say(0, format_args!("{}", simulation.plan));
        simulation.create_cluster();
        simulation.start_all();
        simulation
    }

    /// Starts the nodes, the clients and the nemesis.
    fn start_all(&mut self) {
        for node in 0..self.nodes.len() {
            self.start(node, false);
            if self.plan.has(Feature::OldDisks) {
                self.queue.at(SECOND, SimEvent::DiskIsCopied { node });
            }
        }
        for client in 0..self.clients.len() {
            let soon = self.random.u64(500 * MS..=SECOND);
            self.wake_after(Caller::Client(client), soon);
        }
        self.start_watchers();
        self.start_backups();
        self.start_strong_clients();
        self.start_expiring_clients();
        self.start_turns();
        self.start_rivals();
        self.start_contests();
        self.check_voters();
        self.start_finds();
        self.start_contenders();
        self.wake_filler();
        self.queue.at(SECOND, SimEvent::ProgramStarts);
        for (feature, mean) in self.ledger.plan.recurring() {
            let first = SECOND + self.random.u64(0..=mean);
            self.queue.at(first, SimEvent::Recurs { feature, mean });
        }
    }

    pub(crate) fn run(mut self) -> RunResult {
        let done = self.run_phases();
        let at = self.queue.now();
        self.coverage.count("a run ended");
        let mut processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        if processes.any(|process| process.stack.server.coordinator().values_fetched() > 0) {
            self.coverage.count("a large value was fetched separately");
        }
        for (what, times) in self.wire.iter().flat_map(|wire| wire.counts()) {
            self.coverage.add(what, times);
        }
        self.coverage.count_pairs(self.plan.features);
        let trace = self.trace.hash();
        match done {
            Ok(()) => Ok(Report {
                coverage: self.coverage,
                trace,
            }),
            Err((invariant, what)) => {
                self.log_nodes();
                let plan = self.plan;
                let lines = self.trace.into_lines();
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

    /// Adds the state of all nodes to the log.
    fn log_nodes(&mut self) {
        let now = self.queue.now();
        for (node, here) in self.nodes.iter().enumerate() {
            let Some(process) = &here.process else {
                continue;
            };
            let peers = Vec::from_iter(process.stack.server.callable_peers());
            let waiting = process.stack.control().waiting_for();
            let what = format_args!("n{node} reaches {peers:?}, and waits for {waiting:?}");
            self.trace.say(now, what);
            for vnode in process.manager.vnodes() {
                self.trace.say(now, format_args!("n{node} has {vnode:?}"));
            }
            for damaged in process.manager.quarantined() {
                self.trace.say(now, format_args!("n{node} has {damaged:?}"));
            }
        }
    }

    fn run_phases(&mut self) -> Result<(), Violation> {
        self.run_until(self.plan.fault_phase)?;
        self.end_all_operations();
        self.nodes
            .iter_mut()
            .for_each(|node| node.free_bytes = AMPLE);
        self.measure_idle_disks();
        if self.plan.has(Feature::LastingFaults) {
            self.stand_still()?;
        }
        self.heal();
        self.read_strong_keys()?;
        self.ledger.check(&Observation::FaultsEnded);
        self.wait_for_convergence()?;
        self.read_strong_keys()?;
        self.phase = RunPhase::Converged;
        self.finish_turns()?;
        self.finish_rivals()?;
        self.finish_contests()?;
        self.find_without_new_faults()?;
        self.finish_watchers()?;
        self.finish_backups()?;
        self.check_continued_restores()?;
        if self.plan.has(Feature::SickNode) {
            self.serve_beside_sick_node()?;
        } else if self.plan.has(Feature::SharedFaults) {
            self.serve_at_sick_owners()?;
        } else if self.plan.has(Feature::LongLinks) && self.plan.has_votes() {
            self.serve_over_long_links()?;
        } else if self.plan.has(Feature::Deaths) {
            self.serve_beside_dead_node()?;
        }
        self.ledger.take_violation()
    }

    /// Handles all events before `limit`, or until an invariant is violated.
    pub(crate) fn run_until(&mut self, limit: Instant) -> Result<(), Violation> {
        self.ledger.take_violation()?;
        while let Some(event) = self.next_before(limit) {
            self.ledger.wall_ms = wall_ms(self.queue.now());
            self.handle_event(event);
            self.ledger.take_violation()?;
        }
        Ok(())
    }

    /// Handles events until a condition holds, for at most `longest`. Returns whether it holds.
    pub(crate) fn run_until_done(
        &mut self,
        longest: Instant,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let limit = self.queue.now() + longest;
        while !is_done(self) && self.queue.now() < limit {
            self.run_until(self.queue.now() + 100 * MS)?;
        }
        Ok(is_done(self))
    }

    fn handle_event(&mut self, event: SimEvent) {
        match event {
            SimEvent::ProcessStep {
                node,
                incarnation,
                step,
            } => match &self.nodes[node] {
                here if here.incarnation != incarnation => {}
                here if here.paused_until > self.queue.now() => {
                    self.queue.at(here.paused_until, event);
                }
                here if here.stalled_until > self.queue.now()
                    && matches!(step, Step::WriteBatch | Step::SyncBatch) =>
                {
                    self.queue.at(here.stalled_until, event);
                }
                _ => self.step(node, step),
            },
            SimEvent::MessageArrives(message) => self.deliver(message),
            SimEvent::ControlArrives(message) => self.deliver_control(message),
            SimEvent::RequestArrives(sent) => self.accept_request(sent),
            SimEvent::RequestEnds { ticket, reply } => {
                self.end_request(ticket, reply.map(|reply| *reply))
            }
            SimEvent::Recurs { .. } if self.is_lull() => self.queue.at(self.plan.lull.end, event),
            SimEvent::CallerWakes(caller) => self.wake(caller),
            SimEvent::CallGoesOn(event) => self.continue_call(event),
            SimEvent::RemovalIsChecked => self.check_removal(),
            SimEvent::PauseIsChecked => self.check_pause(),
            SimEvent::VotersAreChecked => self.check_voters(),
            SimEvent::SeedsAreAsked => self.ask_seeds(),
            SimEvent::ForeignNodeIsWiped => self.wipe_foreign_node(),
            SimEvent::ProgramStarts => self.start_program(),
            SimEvent::CallFails { call } => self.fail_call(call),
            SimEvent::LinkHeals { .. } if self.phase == RunPhase::Standstill => {}
            SimEvent::NodeStarts { node, .. } if self.nodes[node].is_held_down => {
                self.queue.after(SECOND, event);
            }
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
            SimEvent::Recurs { feature, mean } => self.recur(feature, mean),
            SimEvent::FaultStrikes {
                fault,
                node,
                duration,
            } => self.strike(fault, node, duration),
            SimEvent::LossesAreChecked => self.check_losses(),
            SimEvent::WipeIsDue { tries } => self.wipe_last_copy(tries),
            SimEvent::SpaceIsFreed { node } if self.has_faults() => {
                self.nodes[node].free_bytes = AMPLE
            }
            SimEvent::SpaceIsFreed { .. } => {}
            SimEvent::SicknessRecurs { sickness, node } => self.make_sick(sickness, node),
            SimEvent::DiskIsCopied { node } => self.copy_disk(node),
        }
    }

    fn step(&mut self, node: usize, step: Step) {
        match step {
            Step::TakeBatch => self.take_batch(node),
            Step::WriteBatch => self.write_batch(node),
            Step::SyncBatch => self.sync_batch(node),
            Step::ReleaseOutputs => self.release_batch(node),
            Step::EndSync { is_done } => self.end_sync(node, is_done),
            Step::HandleTimeout => self.handle_timeout(node),
            Step::SetReachable {
                peer,
                reachable,
                due,
            } => self.set_reachable(node, peer, reachable, due),
            Step::NoticeLink { peer } => self.notice_link(node, peer),
            Step::WriteState => self.write_state(node),
            Step::EndStateWrite { number, has_failed } => {
                self.end_state_write(node, number, has_failed);
            }
            Step::FinishLayout => self.finish_layout(node),
            Step::ApplyPlan(accepted) => self.apply_plan(node, accepted),
            Step::PauseRing => self.pause_ring(node),
            Step::EndKnock(peer) => self.end_knock(node, peer),
            Step::Exit => self.exit(node),
            Step::EndDrain => self.set_drained(node, false),
        }
    }

    /// Returns whether faults still come and go.
    pub(crate) fn has_faults(&self) -> bool {
        self.phase == RunPhase::Faults
    }

    /// Returns whether callers and the nemesis rest, so that records expire.
    pub(crate) fn is_lull(&self) -> bool {
        self.plan.lull.contains(&self.queue.now())
    }

    /// Returns whether the contexts that callers have kept are older than all records.
    pub(crate) fn is_after_lull(&self) -> bool {
        !self.plan.lull.is_empty() && self.queue.now() >= self.plan.lull.end
    }

    /// Returns whether watchers and backups are at work.
    pub(crate) fn is_reading_changes(&self) -> bool {
        self.has_faults() || self.phase == RunPhase::Converged
    }

    /// Returns the time as the steady clock of a client shows it.
    pub(crate) fn client_time(&self) -> Duration {
        Duration::from_micros(self.queue.now())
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

/// The cluster of all runs.
pub(crate) const CLUSTER: ClusterId = ClusterId(0x5eed);
