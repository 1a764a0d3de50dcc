//! Three owners that choose intents, and the writes that the traces of `rules.rs` send to them.

mod rules;

use std::time::Duration;

use bytes::Bytes;

use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Context, OpId, Row};
use protocol::coordinator::{ClientOperation, OperationError, OperationResult, WriteDone};
use protocol::messages::Selection;
use protocol::vnode::{Action, Command, Rejected};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{ClusterId, NodeId, QBits, ReplicaCount};
use simulator::rings::of_equal_nodes;
use simulator::step_cluster::Message::{Claim, Pull, Store, Survey, Vote, Voted};
use simulator::step_cluster::StepCluster;

/// A cluster whose owners choose intents.
struct Owners {
    cluster: StepCluster,
    calls: u64,
}

/// The count that a write has returned, or 0.
type Answer = Result<i128, OperationError>;

const NOT_CURRENT: Answer = Err(OperationError::Rejected(Rejected::NotCurrent));

impl std::ops::Deref for Owners {
    type Target = StepCluster;

    fn deref(&self) -> &StepCluster {
        &self.cluster
    }
}

impl std::ops::DerefMut for Owners {
    fn deref_mut(&mut self) -> &mut StepCluster {
        &mut self.cluster
    }
}

impl Owners {
    fn new() -> (Self, [NodeId; 3]) {
        let mut owners = Self::of(StepCluster::new(3, 3, VnodeManagerConfig::default()));
        let nodes = owners.nodes();
        owners.run(nodes[0], other_count()).unwrap();
        owners.advance(3);
        (owners, nodes)
    }

    fn of(mut cluster: StepCluster) -> Self {
        cluster.choose_intents();
        cluster.advance(3);
        Self { cluster, calls: 0 }
    }

    fn next_id(&mut self) -> OpId {
        self.calls += 1;
        OpId {
            client: self.calls.into(),
            sequence: 1,
        }
    }

    fn send_as(&mut self, at: NodeId, command: Command, operation: OpId) -> u64 {
        let majority = u8::from(self.vnode().n) / 2 + 1;
        let mut command = Command {
            operation,
            finished: Some(wire::Finished { start: 0, end: 0 }),
            ..command
        };
        let (name, _) = command.targets[0].prefix.keys();
        command.targets[0].prefix = self.prefix(std::str::from_utf8(&name).unwrap());
        let key = Selection::Key(command.targets[0].prefix.clone());
        command.read_back = command.keeps_results.then(|| Box::new(key));
        let mut operation = self.operation(command, majority, 0, false);
        if let ClientOperation::Write(write) = &mut operation {
            write.deadline = self.now().time.after(Duration::from_secs(5));
        }
        self.cluster.begin_operation(at, operation)
    }

    /// Hands a write to a coordinator, and lets no time pass.
    fn send(&mut self, at: NodeId, command: Command) -> u64 {
        let id = self.next_id();
        self.send_as(at, command, id)
    }

    /// Lets a write get as far as it can without a timeout.
    fn begin(&mut self, at: NodeId, command: Command) -> u64 {
        let id = self.next_id();
        self.begin_as(at, command, id)
    }

    fn begin_as(&mut self, at: NodeId, command: Command, operation: OpId) -> u64 {
        let ticket = self.send_as(at, command, operation);
        self.advance_in_steps(8, 1);
        ticket
    }

    fn end(&mut self, at: NodeId, ticket: u64) -> Answer {
        let count = |done: WriteDone| {
            let rows = done.rows.into_iter().flatten();
            rows.map(|(_, row)| Share::of(&row).unwrap().value()).sum()
        };
        for _ in 0..3_000 {
            if let Some(OperationResult::Written(result)) = self.cluster.take_result(ticket) {
                return result.map(count);
            }
            self.advance_in_steps(1, 2);
        }
        panic!("{at} never answers")
    }

    fn run(&mut self, at: NodeId, command: Command) -> Answer {
        let ticket = self.send(at, command);
        self.end(at, ticket)
    }

    fn wait(&mut self, ms: u64) {
        self.advance_in_steps(ms / 10, 10);
    }

    /// Cuts an owner off, and loses all held messages.
    fn lose(&mut self, owner: NodeId) {
        self.advance_in_steps(2, 1);
        self.cut(owner);
        self.drop_held();
    }

    fn vnode_at(&self, owner: NodeId) -> &protocol::vnode::Vnode {
        self.manager(owner).vnode(self.vnode()).unwrap()
    }

    /// Returns the rows of the contested key that have a version, with their leaves.
    fn rows_at(&mut self, owner: NodeId) -> Vec<(Leaf, Row)> {
        let rows = self.read(owner, KEY).unwrap().rows.into_iter();
        let rows = rows.filter(|keyed| !keyed.row.versions().is_empty());
        rows.map(|keyed| (keyed.key.leaf(), keyed.row)).collect()
    }

    fn has_value(&mut self, owner: NodeId) -> bool {
        let rows = self.rows_at(owner);
        rows.iter().any(|(leaf, _)| *leaf == Leaf::Value)
    }

    /// Ends all faults. Returns how many versions the contested key has then.
    fn settled_versions(&mut self) -> usize {
        self.heal();
        for message in [Claim, Vote, Voted, Store, Pull, Survey] {
            self.free(message);
        }
        self.wait(200);
        self.advance_in_steps(150, 100);
        let rows = self.rows_at(NodeId(1));
        rows.iter().map(|(_, row)| row.versions().len()).sum()
    }

    fn has_one_winner(&mut self) -> bool {
        self.settled_versions() == 1
    }
}

fn without_vnodes() -> StepCluster {
    let ring = of_equal_nodes(
        ClusterId(1),
        3,
        QBits::new(0).unwrap(),
        ReplicaCount::DEFAULT,
    );
    StepCluster::on_ring(3, ring, Vec::new())
}

const KEY: &str = "x";

fn of_key(key: &str, action: Action) -> Command {
    let mut command = simulator::step_cluster::command(0, action);
    command.targets[0].prefix = simulator::step_cluster::prefix(ReplicaCount::DEFAULT, key);
    command.targets[0].context = Context::default();
    command
}

fn plain(action: Action) -> Command {
    of_key(KEY, action)
}

/// Returns a put that requires that the contested key is missing.
fn create() -> Command {
    let mut command = plain(Action::Put(Bytes::new()));
    command.targets[0].only_if_current = true;
    command
}

fn delete() -> Command {
    plain(Action::Clear(None))
}

/// Returns an increment of another key, which returns its count.
fn other_count() -> Command {
    Command {
        keeps_results: true,
        ..of_key("y", Action::Increment(1))
    }
}
