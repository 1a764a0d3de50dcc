//! A run of the model: clients send operations, the network, processes and disks fail, and the
//! oracle checks every step.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;

use crate::bounded_counters::network::{CounterMessage, Route, Tag};
use crate::bounded_counters::options::{CounterCoverage, CounterFaults};
use crate::bounded_counters::oracle::CounterOracle;
use crate::bounded_counters::replica_on_disk::{DiskFault, ReplicaOnDisk, command, id};
use crdt::Clock;
use crdt::dots::DotSet;
use protocol::event::Effect;
use protocol::messages::{Again, PeerRequest, Refusal, Replicate};
use protocol::time::{Moment, Time};
use protocol::vnode::{Rejected, Sending, Written};
use protocol::vnode_manager::{Input, Output, WriteError};
use ring::NodeId;
use wire::Durability;

/// Runs one schedule. Returns the first violation as an error.
pub(crate) fn run(seed: u64, faults: CounterFaults) -> Result<CounterCoverage, String> {
    let mut run = CounterRun::new(seed, faults);
    for step in 0..STEPS {
        run.step();
        let checked = run.oracle.check(&run.nodes);
        checked.map_err(|what| format!("step {step}: {what}"))?;
    }
    run.finish()
}

pub(crate) struct CounterRun {
    pub(crate) rng: Rng,
    pub(crate) faults: CounterFaults,
    pub(crate) now_ms: u64,
    pub(crate) nodes: Vec<ReplicaOnDisk>,
    pub(crate) oracle: CounterOracle,
    pub(crate) network: Vec<CounterMessage>,
    /// Calls that are being processed, by the id that the called node knows.
    pub(crate) calls: BTreeMap<u64, (Route, Tag)>,
    /// The operations that nodes are processing, by ticket.
    pending: BTreeMap<u64, usize>,
    /// The operations that were refused when they were last sent, with the reason.
    refused: BTreeMap<usize, Rejected>,
    /// The node that is disconnected from all others, and until when.
    pub(crate) cut: (usize, u64),
    /// The probability that a message is lost.
    pub(crate) loss: f64,
    /// The last disk that lost data, and what the other nodes had seen at that time.
    recovering: (usize, Clock),
    /// The number of the next process, which is also its seed.
    next: u64,
    pub(crate) coverage: CounterCoverage,
}

impl CounterRun {
    pub(crate) fn new(seed: u64, faults: CounterFaults) -> Self {
        let mut run = Self {
            rng: Rng::with_seed(seed),
            faults,
            now_ms: 1_000,
            nodes: Vec::new(),
            oracle: CounterOracle::default(),
            network: Vec::new(),
            calls: BTreeMap::new(),
            pending: BTreeMap::new(),
            refused: BTreeMap::new(),
            cut: (0, 0),
            loss: 0.0,
            recovering: (0, Clock::default()),
            next: seed << 16,
            coverage: CounterCoverage::default(),
        };
        for node in 1..=3 {
            let incarnation = run.next_id();
            run.nodes.push(ReplicaOnDisk::new(
                NodeId(node),
                incarnation,
                incarnation,
                faults.event_log_bytes,
            ));
        }
        (0..3).for_each(|node| run.set_topology(node));
        run.settle(2);
        run.loss = 0.2 * run.rng.f64();
        run
    }

    fn step(&mut self) {
        self.now_ms += self.rng.u64(..60);
        let node = self.rng.usize(..3);
        match self.rng.u32(..1_000) {
            0..220 => self.ask(node),
            220..620 => (0..self.rng.u32(1..8)).for_each(|_| self.deliver()),
            620..880 => self.tick(node),
            880..910 => self.nodes[node].copy_disk(),
            910..914 if self.faults.time_jumps => {
                let passes = self.rng.u64(10 * 60_000..50 * 60_000);
                self.now_ms += passes;
                self.cut.1 += passes;
            }
            920..950 => {
                self.cut = (node, self.now_ms + self.rng.u64(..1_500));
                self.coverage.cuts += 1;
            }
            950..980 if self.faults.restarts => {
                self.coverage.cut_logs += u64::from(self.nodes[node].is_log_cut());
                let incarnation = self.next_id();
                self.nodes[node].restart(incarnation, incarnation);
                self.set_topology(node);
                self.coverage.restarts += 1;
            }
            980..1_000 if self.faults.losses => self.damage_disk(node),
            _ => self.deliver(),
        }
    }

    /// Sends a new operation, or retries one of the last four.
    fn ask(&mut self, node: usize) {
        let known = self.oracle.count();
        let operation = if known > 0 && self.rng.u32(..100) < 45 {
            known - 1 - self.rng.usize(..known.min(4))
        } else {
            let amount = self.rng.i64(1..=6);
            let adds = known == 0 || self.rng.u32(..100) < 40;
            self.oracle
                .begin(if adds { amount } else { -amount }, self.now_ms)
        };
        self.send(node, operation);
    }

    /// Sends an operation to a node. The node answers at once or later, or never if its process
    /// ends.
    pub(crate) fn send(&mut self, node: usize, operation: usize) {
        let (amount, age) = self.oracle.amount_and_age(operation, self.now_ms);
        let ticket = self.next_id();
        self.pending.insert(ticket, operation);
        self.refused.remove(&operation);
        let write = Input::Write {
            ticket,
            vnode: id(),
            command: command(operation, amount, age),
            durability: Durability::Wal,
            stands_in: false,
            until: self.moment().time.after(Duration::from_millis(1_600)),
        };
        self.handle(node, write);
    }

    /// Handles a node's answer to an operation.
    fn written(&mut self, node: usize, ticket: u64, result: Result<Written, WriteError>) {
        let operation = self
            .pending
            .remove(&ticket)
            .expect("every ticket is answered once");
        let (amount, _) = self.oracle.amount_and_age(operation, self.now_ms);
        let rejected = match result {
            Ok(written) => {
                self.replicate(node, operation, written);
                let count = if amount > 0 {
                    &mut self.coverage.added
                } else {
                    &mut self.coverage.spent
                };
                *count += 1;
                return;
            }
            Err(WriteError::Rejected(rejected)) => rejected,
            // Its deadline has passed while it waited for rights.
            Err(WriteError::Refused(Refusal::Overloaded)) if amount < 0 => return,
            Err(other) => panic!("a write was refused: {other:?}"),
        };
        let count = match rejected {
            Rejected::Insufficient { .. } => &mut self.coverage.refused,
            Rejected::OutOfReach { .. } => &mut self.coverage.out_of_reach,
            Rejected::NotWhole { .. } => &mut self.coverage.not_synced,
            Rejected::TooLate { .. } if self.faults.time_jumps => &mut self.coverage.expired,
            other => panic!("a write was refused: {other:?}"),
        };
        *count += 1;
        self.refused.insert(operation, rejected);
    }

    /// Returns why an operation was refused when it was last sent, or `None` if it was not.
    pub(crate) fn refusal(&self, operation: usize) -> Option<Rejected> {
        self.refused.get(&operation).copied()
    }

    /// Replicates an applied operation, as a coordinator does. One acknowledgement of another owner
    /// is enough.
    fn replicate(&mut self, node: usize, operation: usize, written: Written) {
        let vnode = id();
        let durability = Durability::Wal;
        let request = match written.sending {
            Sending::Changes(changes) => {
                let [change] = &changes[..] else {
                    panic!("an operation on one counter makes one event: {changes:?}");
                };
                self.oracle.applied(operation, change.event.dot);
                PeerRequest::Replicate(Replicate {
                    vnode,
                    durability,
                    changes,
                    archives: Vec::new(),
                    finished: None,
                    is_compact: false,
                })
            }
            Sending::Again(dots) => PeerRequest::Again(Again {
                vnode,
                durability,
                dots,
                need: None,
            }),
            Sending::Held(holders) => {
                if !holders.is_empty() {
                    self.oracle.acknowledged(operation);
                }
                return;
            }
            Sending::Nothing => return,
        };
        for to in (0..3).filter(|&to| to != node) {
            let route = self.route(node, to);
            let request = Box::new(request.clone());
            self.post(CounterMessage::Call(route, Tag::Client(operation), request));
        }
    }

    /// Damages a disk. Only one disk may be incomplete at a time: every node must have caught up,
    /// and the disk that was damaged last must durably hold everything that the others had seen.
    fn damage_disk(&mut self, node: usize) {
        let (last, needed) = &self.recovering;
        let has_recovered = self.nodes[*last].durable().covers(needed);
        let mut nodes = self.nodes.iter();
        if !has_recovered || nodes.any(|node| node.vnode().awaited().is_some()) {
            return;
        }
        let mut seen = DotSet::default();
        for other in self
            .nodes
            .iter()
            .filter(|other| other.id != self.nodes[node].id)
        {
            seen.join(other.vnode().clock().dots());
        }
        self.recovering = (node, Clock::of(seen));
        let number = self.rng.usize(..1_000);
        let (fault, count) = match self.rng.u32(..3) {
            0 => (DiskFault::Empty, &mut self.coverage.lost),
            1 => (DiskFault::Old(number), &mut self.coverage.restored),
            _ => (DiskFault::Crash(number), &mut self.coverage.crashed),
        };
        *count += 1;
        let incarnation = self.next_id();
        self.nodes[node].damage_disk(fault, incarnation, incarnation);
        self.set_topology(node);
    }

    fn tick(&mut self, node: usize) {
        self.handle(node, Input::Tick);
    }

    fn set_topology(&mut self, node: usize) {
        let now = self.moment();
        let outputs = self.nodes[node].set_topology(now);
        self.handle_outputs(node, outputs);
    }

    pub(crate) fn handle(&mut self, node: usize, input: Input) {
        let now = self.moment();
        let outputs = self.nodes[node].handle(now, input);
        self.handle_outputs(node, outputs);
    }

    fn handle_outputs(&mut self, node: usize, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Call {
                    to, tag, request, ..
                } => {
                    self.count(&request);
                    let route = self.route(node, self.index_of(to));
                    self.post(CounterMessage::Call(
                        route,
                        Tag::Own(tag),
                        Box::new(request),
                    ));
                }
                Output::Answer { call, reply, .. } => {
                    let call = self.calls.remove(&call);
                    let (route, tag) = call.expect("every call is answered once");
                    self.post(CounterMessage::Reply(route, tag, Box::new(reply)));
                }
                Output::Written { ticket, result } => self.written(node, ticket, result),
                Output::RowsRead { .. }
                | Output::Synced { .. }
                | Output::Held { .. }
                | Output::Unheard { .. }
                | Output::Decided { .. }
                | Output::Polled { .. }
                | Output::Found { .. }
                | Output::Behind { .. }
                | Output::DiskSpace { .. }
                | Output::Archives { .. }
                | Output::PhaseDone(_) => {}
            }
        }
    }

    fn count(&mut self, request: &PeerRequest) {
        if let PeerRequest::Replicate(replicate) = request {
            for change in &replicate.changes {
                match change.event.operation.map(|operation| operation.effect) {
                    Some(Effect::TakenBack(_)) => self.coverage.cancelled += 1,
                    None => self.coverage.given += 1,
                    Some(_) => {}
                }
            }
        }
    }

    /// Lets all owners compare clocks, pull and trim for some rounds, and delivers all messages.
    pub(crate) fn settle(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.now_ms += 550;
            (0..3).for_each(|node| self.tick(node));
            self.deliver_all();
        }
    }

    fn index_of(&self, id: NodeId) -> usize {
        let mut nodes = self.nodes.iter();
        nodes
            .position(|node| node.id == id)
            .expect("the node exists")
    }

    fn moment(&self) -> Moment {
        Moment {
            time: Time::at(Duration::from_millis(self.now_ms)),
            wall_ms: self.now_ms,
        }
    }

    pub(crate) fn next_id(&mut self) -> u64 {
        self.next += 1;
        self.next
    }
}

const STEPS: usize = 150;
