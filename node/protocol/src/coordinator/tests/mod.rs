//! Tests the coordinator with three owners that answer when the test says so.

mod admission;
mod clock_queries;
mod clocks_first;
mod large_values;
mod monotonic;
mod sessions;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::base::command::Command;
use crate::base::keys::KeyPrefix;
use crate::base::messages::{KeyedRow, PeerReply, PeerRequest, Refusal, RowsRead, Selection};
use crate::coordinator::{
    ClientOperation, Coordinator, CoordinatorConfig, Effect, OperationError, OperationResult,
    ReadOperation,
};
use crate::node::batch::{Input, Output};
use common::time::{Moment, Time};
use crdt::dots::DotSet;
use crdt::{Actor, Clock};
use ring::{
    BucketId, ClusterId, Layout, NodeId, NodeRole, PartitionId, QBits, ReplicaCount, Ring, Roles,
    Token, VnodeId, Zone,
};
use wire::Durability;

const HERE: NodeId = NodeId(1);
const OTHERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

/// Returns the ring of three nodes that own everything.
fn ring() -> Ring {
    let mut roles = Roles::new();
    for node in 1..=3 {
        let role = NodeRole::first(HERE, 100, Zone::new("z").unwrap());
        roles.insert(NodeId(node), &role);
    }
    let layout = Layout::first(roles, QBits::new(2).unwrap(), ReplicaCount::DEFAULT);
    Ring::new(ClusterId(1), layout.unwrap())
}

fn vnode() -> VnodeId {
    VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    }
}

/// Returns the events 1 to `upto` of a node.
fn events(node: NodeId, upto: u64) -> DotSet {
    let mut dots = DotSet::default();
    let actor = Actor {
        node: node.0,
        nonce: 1,
    };
    dots.insert_range(actor, 1, upto);
    dots
}

/// How this node's own replica answers reads.
#[derive(Debug, Clone, Copy)]
enum Serving {
    Prompt,
    /// The reply never arrives during the test.
    Slow,
    Not,
}

/// The coordinator of node 1, which reaches both other nodes.
struct Harness {
    coordinator: Coordinator,
    operations: u64,
    /// The calls that have no reply yet, each with its peer.
    open: VecDeque<(NodeId, u64)>,
    /// The number of reads that were answered.
    answered: u64,
    /// The errors of the reads that failed.
    failed: Vec<OperationError>,
    /// The clock of each node.
    clocks: BTreeMap<NodeId, Clock>,
    /// The rows of the nodes that have any.
    rows: BTreeMap<NodeId, Vec<KeyedRow>>,
    serving: Serving,
    /// Reads compare clocks first.
    is_costly: bool,
    /// The durability that monotonic reads ask for. `None` for other reads.
    monotonic: Option<Durability>,
    /// The pulls that were asked for and have not ended.
    pulls: VecDeque<Pull>,
    /// The writes that were passed to this node's replica.
    writes: Vec<Command>,
}

/// A pull that a read waits for.
struct Pull {
    node: NodeId,
    /// The call that told a peer to pull. `None` if this node pulls.
    call: Option<u64>,
    from: NodeId,
    dots: DotSet,
}

impl Harness {
    fn new() -> Self {
        let mut coordinator = Coordinator::new(HERE, CoordinatorConfig::default());
        coordinator.set_ring(ring());
        for peer in OTHERS {
            coordinator.handle_reachable(peer, true);
        }
        Self {
            coordinator,
            operations: 0,
            open: VecDeque::new(),
            answered: 0,
            failed: Vec::new(),
            clocks: BTreeMap::new(),
            rows: BTreeMap::new(),
            serving: Serving::Prompt,
            is_costly: false,
            monotonic: None,
            pulls: VecDeque::new(),
            writes: Vec::new(),
        }
    }

    /// Begins a read of this node and a peer, and returns the peer.
    fn read(&mut self, ms: u64) -> NodeId {
        let open = self.open.len();
        self.begin(ms, 2, None);
        assert_eq!(self.open.len(), open + 1, "one peer is asked at first");
        self.open.back().expect("it was asked").0
    }

    /// Begins a read of `r` owners, perhaps in a session.
    fn begin(&mut self, ms: u64, r: u8, session: Option<DotSet>) {
        self.begin_late(ms, ms, r, session);
    }

    /// Begins at `ms` a read that arrived earlier.
    fn begin_late(&mut self, arrived: u64, ms: u64, r: u8, session: Option<DotSet>) {
        self.operations += 1;
        let prefix = KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"");
        let deadline = moment(arrived).time.after(PATIENCE);
        let operation = ClientOperation::Read(ReadOperation {
            session,
            monotonic: self.monotonic,
            is_costly: self.is_costly,
            ..ReadOperation::new(vnode(), Selection::Key(prefix), r, deadline)
        });
        self.coordinator
            .handle_operation(moment(ms), self.operations, operation);
        self.drain(ms);
    }

    /// Lets the time pass until `ms`.
    fn pass(&mut self, ms: u64) {
        let due = self.coordinator.poll_timeout();
        if due.is_some_and(|due| due <= moment(ms).time) {
            self.coordinator.handle_timeout(moment(ms));
        }
        self.drain(ms);
    }

    /// Lets these peers answer all their calls.
    fn answer(&mut self, ms: u64, peers: &[NodeId]) {
        for (peer, call) in std::mem::take(&mut self.open) {
            if peers.contains(&peer) {
                let reply = Some(PeerReply::Rows(self.held(peer)));
                self.coordinator.handle_reply(moment(ms), call, reply);
                self.drain(ms);
            } else {
                self.open.push_back((peer, call));
            }
        }
    }

    fn drain(&mut self, ms: u64) {
        while let Some(effect) = self.coordinator.poll_effect() {
            match effect {
                Effect::Repairs { .. } => {}
                Effect::Submit(Input::Read { ticket, .. }) => {
                    let result = match self.serving {
                        Serving::Prompt => Ok(self.held(HERE)),
                        Serving::Slow => continue,
                        Serving::Not => Err(Refusal::Quarantined),
                    };
                    let output = Output::RowsRead { ticket, result };
                    self.coordinator.handle_output(moment(ms), output);
                }
                Effect::Submit(Input::Hold { dots, from, .. }) => self.pulls.push_back(Pull {
                    node: HERE,
                    call: None,
                    from: from.expect("a peer to pull from"),
                    dots,
                }),
                Effect::Call {
                    calls,
                    request: PeerRequest::Again(again),
                    ..
                } => self.pulls.extend(calls.into_iter().map(|(to, call)| Pull {
                    node: to,
                    call: Some(call),
                    from: HERE,
                    dots: again.dots.clone(),
                })),
                Effect::Call { calls, .. } => self.open.extend(calls),
                Effect::Finished { result, .. } => match result {
                    OperationResult::Read(Ok(_)) => self.answered += 1,
                    OperationResult::Read(Err(failed)) => self.failed.push(failed),
                    other @ (OperationResult::Written(_)
                    | OperationResult::Inspected(_)
                    | OperationResult::ReadMany(_)
                    | OperationResult::Strong(_)
                    | OperationResult::Polled(_)) => {
                        panic!("a read cannot end with {other:?}")
                    }
                },
                Effect::Submit(Input::Write { command, .. }) => self.writes.push(command),
                Effect::Submit(input) => panic!("a read cannot submit {input:?}"),
                Effect::ReadList { .. } => panic!("a read has one key"),
            }
        }
    }

    /// Returns the reply of a node.
    fn held(&self, node: NodeId) -> RowsRead {
        RowsRead {
            rows: self.rows.get(&node).cloned().unwrap_or_default(),
            clock: self.clocks.get(&node).cloned().unwrap_or_default(),
            catching_up: false,
            until: None,
            sampled: None,
            left_out: DotSet::default(),
            archive: None,
            missing_causes: DotSet::default(),
            count: None,
        }
    }

    /// Warms up the latency tracker with a hundred reads that take a millisecond each.
    fn warm(&mut self) {
        for ms in 0..100 {
            self.read(ms);
            self.answer(ms + 1, &OTHERS);
        }
        assert_eq!(self.answered, 100);
        self.answered = 0;
    }
}

fn moment(ms: u64) -> Moment {
    Moment {
        time: Time::at(Duration::from_millis(ms)),
        wall_ms: ms,
    }
}

/// How long clients wait.
const PATIENCE: Duration = Duration::from_secs(5);

/// Returns the other peer.
fn other(peer: NodeId) -> NodeId {
    OTHERS[usize::from(peer == OTHERS[0])]
}

#[test]
fn an_operation_that_arrives_after_its_deadline_is_refused() {
    let mut harness = Harness::new();
    harness.begin_late(0, 4_999, 2, None);
    assert_eq!(harness.open.len(), 1, "a millisecond is left");
    harness.begin_late(0, 5_000, 2, None);
    assert_eq!(harness.open.len(), 1, "no other peer is asked");
    assert_eq!(harness.failed, [OperationError::Overloaded]);
}

#[test]
fn a_silent_owner_costs_a_read_a_few_milliseconds() {
    let mut harness = Harness::new();
    harness.warm();
    let silent = harness.read(1_000);
    harness.pass(1_001);
    assert_eq!(harness.open.len(), 1, "the owner is not slow yet");
    harness.pass(1_003);
    harness.answer(1_004, &[other(silent)]);
    assert_eq!((harness.answered, harness.coordinator.hedged()), (1, 1));
}

#[test]
fn an_owner_that_leaves_a_read_unanswered_is_asked_last_until_it_answers() {
    let mut harness = Harness::new();
    harness.warm();
    let silent = harness.read(1_000);
    assert_eq!(harness.read(1_020), other(silent));
    assert_eq!(
        harness.read(1_020),
        other(silent),
        "however busy the other owner is"
    );
    harness.answer(1_021, &OTHERS);
    assert_eq!(
        harness.read(9_000),
        silent,
        "the owner was slow only once, long ago"
    );
}

#[test]
fn few_reads_are_hedged_when_all_owners_are_slow() {
    let mut harness = Harness::new();
    harness.warm();
    for _ in 0..100 {
        harness.read(1_000);
    }
    (1_000..1_050).for_each(|ms| harness.pass(ms));
    assert_eq!(harness.coordinator.hedged(), 10);
    assert_eq!(harness.answered, 0);
}

#[test]
fn all_reads_in_flight_leave_an_owner_that_falls_silent() {
    let mut harness = Harness::new();
    harness.warm();
    let first = harness.read(1_000);
    for _ in 1..100 {
        harness.read(1_000);
    }
    for ms in 1_001..1_010 {
        harness.answer(ms, &[other(first)]);
        harness.pass(ms);
    }
    assert_eq!(harness.answered, 100);
}
