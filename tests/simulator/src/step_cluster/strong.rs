//! Strong keys, and the faults that only they notice.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{StepCluster, TOKEN};
use crate::sim::disk::Image;
use crdt::OpId;
use protocol::keys::KeyPrefix;
use protocol::messages::{PeerRequest, StrongCall, StrongCommand, StrongFailure};
use protocol::vnode::{forget_votes, mark_all_catching_up};
use protocol::vnode_manager::{Input, Output, Past, StrongScope, VnodeManagerConfig};
use ring::{BucketId, NodeId, Ring};
use store::Engine;
use wire::{StrongAction, StrongResponse};

/// The answer to a command.
type Decided = Result<StrongResponse, StrongFailure>;

/// What a cluster knows about its strong keys.
#[derive(Debug, Default)]
pub(super) struct Strong {
    pub(super) scope: StrongScope,
    answers: BTreeMap<u64, Decided>,
    /// The node whose requests for votes are held back, and those requests.
    delayed: Option<(NodeId, Vec<Output>)>,
}

impl Strong {
    pub(super) fn decide(&mut self, ticket: u64, result: Decided) {
        self.answers.insert(ticket, result);
    }

    pub(super) fn delays(&self, from: NodeId, output: &Output) -> bool {
        let Output::Call {
            request: PeerRequest::Strong(_, call),
            ..
        } = output
        else {
            return false;
        };
        matches!(**call, StrongCall::Vote(_))
            && self.delayed.as_ref().is_some_and(|(node, _)| *node == from)
    }

    pub(super) fn delay(&mut self, output: Output) {
        if let Some((_, outputs)) = &mut self.delayed {
            outputs.push(output);
        }
    }
}

impl StepCluster {
    /// Creates nodes whose vnodes all vote. Nodes outside `ring` own nothing.
    #[must_use]
    pub fn with_strong_keys(nodes: u64, ring: Ring, config: VnodeManagerConfig) -> Self {
        let counts = vec![ring.layout().n()];
        let mut cluster = Self::start_all(nodes, ring.clone(), counts.clone(), config, 0);
        cluster.strong.scope.counts = counts;
        cluster.set_ring(ring);
        cluster.advance_in_steps(20, 50);
        cluster
    }

    /// Lets an operator accept a loss, of which all nodes hear.
    pub fn accept_loss(&mut self) {
        self.strong.scope.loss = self.strong.scope.loss.renewed(self.now().wall_ms);
        self.set_ring(self.ring.clone());
    }

    /// Hands an attempt of an operation to a node, with a deadline of a second. Returns its ticket.
    pub fn send_strong(
        &mut self,
        node: NodeId,
        key: &str,
        sequence: u64,
        action: StrongAction,
    ) -> u64 {
        self.sequence += 1;
        let command = Box::new(StrongCommand {
            vnode: self.vnode(),
            prefix: self.strong_prefix(key),
            action,
            operation: OpId {
                client: 1,
                sequence,
            },
            digest: 0,
            age_ms: 0,
        });
        let ticket = self.sequence;
        let until = self.local_time(node).time.after(Duration::from_secs(1));
        self.handle(
            node,
            Input::Strong {
                ticket,
                command,
                until,
            },
        );
        ticket
    }

    /// Lets time pass until an attempt is answered.
    ///
    /// # Panics
    /// If its deadline passes without an answer.
    pub fn await_strong(&mut self, ticket: u64) -> Decided {
        for _ in 0..110 {
            if let Some(answer) = self.strong.answers.remove(&ticket) {
                return answer;
            }
            self.advance_in_steps(1, 10);
        }
        panic!("attempt {ticket} has no answer");
    }

    /// Lets a node pull the row of a key from another one.
    pub fn pull_strong(&mut self, node: NodeId, from: NodeId, key: &str) {
        let vnode = self.vnode();
        let prefix = self.strong_prefix(key);
        self.handle(
            node,
            Input::Repair {
                from,
                vnode,
                prefix,
            },
        );
    }

    /// Returns the place of a strong key.
    #[must_use]
    pub fn strong_prefix(&self, key: &str) -> KeyPrefix {
        KeyPrefix::new(self.n.into(), TOKEN, BucketId(1), key.as_bytes(), b"")
    }

    /// Holds back the requests for votes that a node sends from now on.
    pub fn delay_votes(&mut self, node: NodeId) {
        self.strong.delayed = Some((node, Vec::new()));
    }

    /// Delivers the held requests for votes to the nodes that can be reached now.
    pub fn deliver_votes(&mut self) {
        let Some((from, outputs)) = self.strong.delayed.take() else {
            return;
        };
        for output in outputs {
            if matches!(output, Output::Call { to, .. } if self.reaches(from, to)) {
                self.pass_to_server(from, output);
                self.settle(from);
            }
        }
    }

    /// Stalls all syncs of a node, until the node restarts or its disk resumes.
    pub fn stall_disk(&mut self, node: NodeId) {
        self.node_mut(node).is_disk_stuck = true;
    }

    /// Ends the sync that hangs at a node.
    ///
    /// # Panics
    /// If a fault was injected into its disk.
    pub fn resume_disk(&mut self, node: NodeId) {
        self.node_mut(node).is_disk_stuck = false;
        self.end_sync(node, true);
    }

    /// Sets the steady clock of a node ahead, as if the node had run `uptime` longer than the
    /// others.
    pub fn add_uptime(&mut self, node: NodeId, uptime: Duration) {
        self.node_mut(node).uptime += uptime;
    }

    /// Restarts a node without what it has not synced.
    pub fn lose_power(&mut self, node: NodeId) {
        self.engine(node).crash_machine(|_| 0);
        self.start_after_loss(node);
    }

    /// Restarts a node from a copy of its disk.
    ///
    /// # Panics
    /// Never: a new disk has no faults.
    pub fn restore(&mut self, node: NodeId, backup: &Image) {
        let engine = backup.restore().expect("no fault is injected");
        engine
            .write(&forget_votes(&engine).expect("no fault is injected"))
            .expect("no fault is injected");
        self.node_mut(node).engine = engine;
        self.start_after_loss(node);
    }

    fn start_after_loss(&mut self, node: NodeId) {
        let engine = self.engine(node);
        let marks = mark_all_catching_up(engine).expect("no fault is injected");
        engine.write(&marks).expect("no fault is injected");
        engine
            .barrier(wire::Durability::Synced)
            .expect("no fault is injected");
        self.start(node, true, Past::default());
    }
}
