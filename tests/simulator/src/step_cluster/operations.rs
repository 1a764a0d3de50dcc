//! Writes and reads, at the replica of one node or through its server.

use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::{StepCluster, TOKEN};
use crate::client::{NoCache, TestClient, operator};
use crdt::kinds::Leaf;
use crdt::{Context, Dot, OpId};
use protocol::coordinator::{
    ClientOperation, OperationError, OperationResult, WriteDone, WriteOperation,
};
use protocol::field_index::IndexSearch;
use protocol::keys::KeyPrefix;
use protocol::messages::{Poll, PollAnswer, ReadRows, Refusal, Replicate, RowsRead, Selection};
use protocol::server::ClientRequest;
use protocol::time::Time;
use protocol::vnode::{Action, Command, Policies, Sending, Written};
use protocol::vnode_manager::{Certainty, Input, Output, WriteError};
use ring::{BucketId, NodeId, ReplicaCount, VnodeId};
use wire::{CandidatePage, Durability, Request, Response};

/// A test that waits for an answer of a server.
pub(super) type StepClient = TestClient<Operation>;

/// The test has handed in an operation, and wants its result.
#[derive(Debug)]
pub(super) struct Operation;

/// The response to a request, and the result of an operation.
pub(super) type Answer = (Response, Option<Box<OperationResult>>);

impl StepCluster {
    /// Writes at the replica of an owner or a stand-in.
    ///
    /// # Errors
    /// If the replica refuses the write.
    ///
    /// # Panics
    /// If the command changes no key.
    pub fn write_at(
        &mut self,
        node: NodeId,
        command: Command,
        stands_in: bool,
    ) -> Result<Written, WriteError> {
        let write = self.input_of(command, stands_in);
        let mut written = results_of(self.handle(node, write));
        written.next().expect("every write is answered")
    }

    /// Hands writes to the replicas of owners, before any message is delivered. Returns the results
    /// that need no time to pass, in the order in which they arise.
    pub fn write_at_once(
        &mut self,
        writes: impl IntoIterator<Item = (NodeId, Command)>,
    ) -> Vec<Result<Written, WriteError>> {
        let input = |(node, command)| (node, self.input_of(command, false));
        let inputs = writes.into_iter().map(input).collect();
        results_of(self.commit_all(inputs)).collect()
    }

    fn input_of(&self, command: Command, stands_in: bool) -> Input {
        let row = command.targets[0].prefix.row(Leaf::Value, &[]);
        let (_, partition) = row.vnode(self.bits).expect("the key has a token");
        Input::Write {
            ticket: command.operation.sequence,
            vnode: VnodeId {
                n: self.n,
                partition,
            },
            command,
            durability: Durability::Synced,
            stands_in,
            until: Time::NEVER,
        }
    }

    /// Writes at the replica of an owner and returns the message for the other owners.
    ///
    /// # Panics
    /// If the write is refused, or is a retry.
    pub fn write(&mut self, owner: NodeId, sequence: u64, action: Action) -> Replicate {
        let written = self.write_at(owner, command(sequence, action), false);
        let written = written.expect("the write is accepted");
        let Sending::Changes(changes) = written.sending else {
            panic!("{written:?} is a retry")
        };
        Replicate {
            vnode: self.vnode(),
            durability: Durability::Synced,
            changes,
            archives: Vec::new(),
            finished: None,
            is_compact: false,
        }
    }

    /// Writes a key with its own name as its value at one node. The other owners pull it.
    ///
    /// # Errors
    /// If the replica refuses the write.
    pub fn put(&mut self, node: NodeId, key: &str) -> Result<(), WriteError> {
        self.sequence += 1;
        let operation = OpId {
            client: 2,
            sequence: self.sequence,
        };
        let value = Action::Put(Bytes::copy_from_slice(key.as_bytes()));
        let command = Command::single(self.prefix(key), value, Context::default(), operation);
        self.write_at(node, command, false).map(|_| ())
    }

    /// Reads the rows of a key from one node.
    ///
    /// # Errors
    /// If the replica refuses the read.
    pub fn read(&mut self, node: NodeId, key: &str) -> Result<RowsRead, Refusal> {
        let read = ReadRows {
            vnode: self.vnode(),
            selection: Selection::Key(self.prefix(key)),
            whole_clock: false,
            durable: None,
            bodies_up_to: None,
            archive: None,
            with_windows: false,
            shown_at_ms: None,
        };
        let ticket = 0;
        let until = Time::NEVER;
        let read = Input::Read {
            ticket,
            read,
            until,
        };
        let rows = self.handle(node, read).into_iter();
        let mut rows = rows.filter_map(|output| match output {
            Output::RowsRead { result, .. } => Some(result),
            _ => None,
        });
        rows.next().expect("every read is answered")
    }

    /// Searches an index at one node.
    ///
    /// # Errors
    /// If the replica refuses the search.
    pub fn search(&mut self, node: NodeId, search: IndexSearch) -> Result<CandidatePage, Refusal> {
        let find = Input::Find {
            ticket: 0,
            search: Box::new(search),
            until: Time::NEVER,
        };
        let found = self
            .handle(node, find)
            .into_iter()
            .find_map(|output| match output {
                Output::Found { result, .. } => Some(result),
                _ => None,
            });
        found.expect("every find is answered")
    }

    /// Hands a poll to the replica of a node. Returns its ticket.
    pub fn poll(&mut self, node: NodeId, poll: Poll) -> u64 {
        self.sequence += 1;
        let ticket = self.sequence;
        let poll = Box::new(poll);
        self.handle(node, Input::Poll { ticket, poll });
        ticket
    }

    /// Returns the answer to a poll once, as soon as there is one.
    pub fn polled(&mut self, ticket: u64) -> Option<Result<PollAnswer, Refusal>> {
        self.polled.remove(&ticket)
    }

    /// Reports to a node that data of a vnode could not be read outside of its replica.
    pub fn report_unreadable(&mut self, node: NodeId, id: VnodeId) {
        self.handle(node, Input::Unreadable(id));
    }

    /// Limits what a node receives for its new vnodes.
    pub fn limit_transfers(&mut self, node: NodeId, bytes_per_second: u64) {
        self.handle(node, Input::TransferLimit(bytes_per_second));
    }

    /// Tells a running node that it had another disk before.
    pub fn notice_disk_loss(&mut self, node: NodeId) {
        self.handle(node, Input::DiskWasLost);
    }

    /// Tells a node that an operator knows of a possible loss.
    pub fn acknowledge_loss(&mut self, node: NodeId) {
        self.handle(node, Input::AcknowledgeLoss);
    }

    /// Tells a node whether a member is away, as its control machine would.
    pub fn notice_absence(&mut self, node: NodeId, is_absent: bool) {
        self.handle(node, Input::MemberAbsence(is_absent));
    }

    /// Gives all nodes other policies, also after a restart.
    pub fn set_policies(&mut self, policies: Policies) {
        self.config.initial_conditions.policies = policies.into();
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            let policies = self.config.initial_conditions.policies.clone();
            self.handle(node, Input::Policies(policies));
        }
    }

    /// Lets all nodes choose intents, as those of a new cluster do.
    pub fn choose_intents(&mut self) {
        self.set_policies(choosing_intents(0));
    }

    /// Tells one node, until it restarts, that an upgrade has opened the gate at this time.
    pub fn open_gate(&mut self, node: NodeId, opened_ms: u64) {
        self.handle(node, Input::Policies(choosing_intents(opened_ms).into()));
    }

    /// Tells a node that the bucket of [`StepCluster::prefix`] is dropped.
    pub fn drop_bucket(&mut self, node: NodeId) {
        self.handle(
            node,
            Input::Dropped([(BucketId(1), 1)].into_iter().collect()),
        );
    }

    /// Starts a scrub pass at one node.
    pub fn scrub(&mut self, node: NodeId) {
        self.handle(node, Input::Scrub);
    }

    /// Carries out a client's write through a coordinator.
    ///
    /// # Errors
    /// If the coordinator reports the write as failed.
    pub fn coordinate(
        &mut self,
        at: NodeId,
        command: Command,
        w: u8,
        pw: u8,
        sloppy: bool,
    ) -> Result<WriteDone, OperationError> {
        let operation = self.operation(command, w, pw, sloppy);
        match self.operate(at, operation) {
            OperationResult::Written(done) => done,
            result => panic!("{result:?} answers a write"),
        }
    }

    /// Returns the operation of a write that begins now.
    #[must_use]
    pub fn operation(&self, command: Command, w: u8, pw: u8, sloppy: bool) -> ClientOperation {
        ClientOperation::Write(WriteOperation {
            vnode: self.vnode(),
            command,
            w,
            pw,
            sloppy,
            durability: Durability::Wal,
            session: None,
            insists: false,
            deadline: self.now().time.after(Duration::from_secs(1)),
            scope: wire::Scope::Local,
        })
    }

    /// Carries out a client's operation through a coordinator.
    ///
    /// # Panics
    /// If it does not end.
    pub fn operate(&mut self, at: NodeId, operation: ClientOperation) -> OperationResult {
        self.operate_all(at, vec![operation]).remove(0)
    }

    /// Begins several operations at once, and returns their results in the same order.
    ///
    /// # Panics
    /// If one does not end.
    pub fn operate_all(
        &mut self,
        at: NodeId,
        operations: Vec<ClientOperation>,
    ) -> Vec<OperationResult> {
        let tickets = Vec::from_iter(operations.into_iter().map(|it| self.hand_in(at, it)));
        let result = |ticket| *self.await_answer(at, ticket).1.expect("it has a result");
        tickets.into_iter().map(result).collect()
    }

    /// Begins an operation, and lets no time pass. Returns its ticket.
    pub fn begin_operation(&mut self, at: NodeId, operation: ClientOperation) -> u64 {
        let ticket = self.hand_in(at, operation);
        self.settle(at);
        ticket
    }

    /// Returns the result of an operation once it has ended.
    pub fn take_result(&mut self, ticket: u64) -> Option<OperationResult> {
        Some(*self.answers.remove(&ticket)?.1?)
    }

    fn hand_in(&mut self, at: NodeId, operation: ClientOperation) -> u64 {
        let (now, client) = (self.server_time(at), self.new_client(Some(Operation)));
        let (ticket, server) = (client.ticket, &mut self.node_mut(at).server);
        server.handle_operation(now, ticket, client, operation, &NoCache);
        ticket
    }

    /// Sends the request of an admin to a node. The cluster must be [`StepCluster::serving`].
    ///
    /// # Panics
    /// If it is for the control machine, or is not answered.
    pub fn request(&mut self, at: NodeId, request: &Request) -> Response {
        let mut bytes = BytesMut::new();
        wire::encode(request, &mut bytes).expect("the request fits into a message");
        let (now, client) = (self.server_time(at), self.new_client(None));
        let ticket = client.ticket;
        let request = ClientRequest {
            ticket,
            client,
            arrived: now,
            certainty: Certainty::Agreed,
            bytes: &bytes,
        };
        let server = &mut self.node_mut(at).server;
        server.handle_request(now, request, &NoCache, |_, _| {});
        self.await_answer(at, ticket).0
    }

    fn new_client(&mut self, asked: Option<Operation>) -> StepClient {
        StepClient::new(operator(), self.next_ticket(), asked)
    }

    pub(super) fn answer(&mut self, client: StepClient, response: Response) {
        self.answers
            .insert(client.ticket, (response, client.result));
    }

    /// Time passes while a request waits, as a poll or a strong command may.
    fn await_answer(&mut self, at: NodeId, ticket: u64) -> Answer {
        self.settle(at);
        for doubled in 0..20 {
            if let Some(answer) = self.answers.remove(&ticket) {
                return answer;
            }
            self.advance_in_steps(1, 10 << doubled);
        }
        panic!("node {at} never answers")
    }

    /// Returns the prefix of a key in a bucket of values.
    #[must_use]
    pub fn prefix(&self, key: &str) -> KeyPrefix {
        prefix(self.n, key)
    }
}

fn choosing_intents(since_ms: u64) -> Policies {
    Policies {
        intents_since_ms: Some(since_ms),
        format: common::gate::Gate::SUPPORTED,
        ..Policies::default()
    }
}

fn results_of(outputs: Vec<Output>) -> impl Iterator<Item = Result<Written, WriteError>> {
    outputs.into_iter().filter_map(|output| match output {
        Output::Written { result, .. } => Some(result),
        _ => None,
    })
}

/// Returns the prefix of a key with `n` replicas in a bucket of values.
#[must_use]
pub fn prefix(n: ReplicaCount, key: &str) -> KeyPrefix {
    KeyPrefix::new(u8::from(n), TOKEN, BucketId(1), key.as_bytes(), b"")
}

/// Returns a put of the key `k`, which has three replicas.
#[must_use]
pub fn put(sequence: u64) -> Command {
    command(sequence, Action::Put(Bytes::from_static(b"v")))
}

/// Returns an increment of the key `k`, which has three replicas.
#[must_use]
pub fn increment(sequence: u64) -> Command {
    command(sequence, Action::Increment(1))
}

/// Returns an operation on the key `k`, which has three replicas.
#[must_use]
pub fn command(sequence: u64, action: Action) -> Command {
    let operation = OpId {
        client: 1,
        sequence,
    };
    let key = prefix(ReplicaCount::DEFAULT, "k");
    Command::single(key, action, Context::default(), operation)
}

/// Returns the dots that a write sends to the other owners.
#[must_use]
pub fn dots_of(written: &Written) -> Vec<Dot> {
    match &written.sending {
        Sending::Changes(changes) => changes.iter().map(|change| change.event.dot).collect(),
        _ => Vec::new(),
    }
}
