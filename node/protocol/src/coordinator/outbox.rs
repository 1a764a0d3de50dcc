//! The coordinator's outgoing messages: inputs for the vnode manager, and calls to peers.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::base::messages::{CompareKeys, PeerReply, PeerRequest, ReadRows, Selection};
use crate::coordinator::{OperationError, OperationResult};
use crate::node::batch::Input;
use common::time::Time;
use crdt::dots::Archive;
use ring::latency::{LatencyTracker, PeerRank};
use ring::{NodeId, VnodeId};

/// An action that the server must carry out for the coordinator.
#[derive(Debug)]
pub enum Effect {
    /// Hand an input to the vnode manager.
    Submit(Input),
    /// Read these rows of this node's vnodes, for a read of many keys.
    ReadList {
        ticket: u64,
        reads: Vec<ReadRows>,
        until: Time,
    },
    /// Send one request to some peers. Each reply comes back through
    /// [`Coordinator::handle_reply`](super::Coordinator::handle_reply).
    Call {
        /// The peers, each with the number of its call.
        calls: Vec<(NodeId, u64)>,
        request: PeerRequest,
        /// The time until which the coordinator waits for the replies.
        until: Time,
    },
    /// For tracing only: the next effect is a read repair caused by this read.
    Repairs {
        /// The server's number of the read, which may have been answered.
        ticket: u64,
        /// The owner that lacks a version.
        owner: NodeId,
    },
    /// Answer the client of an operation.
    Finished {
        /// The server's number of the operation.
        ticket: u64,
        result: OperationResult,
    },
}

/// The effects that wait for the server, and the calls that wait for a reply.
#[derive(Debug)]
pub(crate) struct Outbox {
    node: NodeId,
    effects: VecDeque<Effect>,
    next_call: u64,
    calls: FxHashMap<u64, Call>,
    /// The archives that this node's vnodes use.
    archives: FxHashMap<VnodeId, Arc<Archive>>,
    /// How fast the peers in this node's region answer.
    pub(crate) pace: LatencyTracker,
    /// The nodes in other regions.
    pub(crate) distant: BTreeSet<NodeId>,
    /// How fast the peers in other regions answer.
    distant_pace: LatencyTracker,
    /// The writes that were in an intent when this node lost its term, and have begun again.
    pub(crate) proposed: BTreeSet<u64>,
    /// The number of hedged reads.
    pub(crate) hedged: u64,
    /// How often an owner was asked again for omitted values.
    pub(crate) values_fetched: u64,
}

/// A call that waits for its reply.
#[derive(Debug)]
struct Call {
    ticket: u64,
    to: NodeId,
    /// When the call was made. `None` if its duration says nothing about the peer.
    timed_from: Option<Time>,
    /// The archive that the reply may leave out.
    archive: Option<Arc<Archive>>,
}

impl Outbox {
    pub(crate) fn new(node: NodeId, pace: LatencyTracker) -> Self {
        Self {
            node,
            effects: VecDeque::new(),
            next_call: 0,
            calls: FxHashMap::default(),
            archives: FxHashMap::default(),
            pace,
            distant: BTreeSet::new(),
            distant_pace: LatencyTracker::new(LONGEST_CROSSING),
            proposed: BTreeSet::new(),
            hedged: 0,
            values_fetched: 0,
        }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Returns whether `peer` is in another region, and the peer's latency rank. Local and distant
    /// peers are ranked separately.
    pub(crate) fn rank(&self, now: Time, peer: NodeId) -> (bool, PeerRank) {
        let is_distant = self.distant.contains(&peer);
        let pace = if is_distant {
            &self.distant_pace
        } else {
            &self.pace
        };
        (is_distant, pace.rank(now.since_start(), peer))
    }

    /// Returns how much longer than a neighbour a peer in another region may take to answer.
    pub(crate) fn crossing(&self) -> Duration {
        self.distant_pace.hedge_delay()
    }

    fn pace_of(&mut self, peer: NodeId) -> &mut LatencyTracker {
        if self.distant.contains(&peer) {
            &mut self.distant_pace
        } else {
            &mut self.pace
        }
    }

    /// Records the archive that a local vnode uses, so that peers can omit that part of the clock
    /// from their replies.
    pub(crate) fn set_archive(&mut self, vnode: VnodeId, used: Option<&Arc<Archive>>) {
        self.archives
            .extend(used.map(|used| (vnode, Arc::clone(used))));
    }

    /// Hands an input to the vnode manager.
    pub(crate) fn submit(&mut self, input: Input) {
        self.effects.push_back(Effect::Submit(input));
    }

    /// Reads rows of one owner, which may be this node.
    pub(crate) fn read(
        &mut self,
        now: Time,
        ticket: u64,
        owner: NodeId,
        mut read: ReadRows,
        until: Time,
    ) {
        if owner == self.node {
            return self.submit(Input::Read {
                ticket,
                read,
                until,
            });
        }
        let timed_from = match read.selection {
            // A read that must be durable also waits for the disk.
            _ if read.durable.is_some() => None,
            // A clock alone is as quick as one row.
            _ if read.selection.is_empty() => Some(now),
            Selection::Key(_) | Selection::Row(_) => Some(now),
            // The duration of a page depends on its size more than on the peer.
            Selection::Range(_)
            | Selection::Page(..)
            | Selection::Entries(_)
            | Selection::Keys { .. }
            | Selection::Sample(_)
            | Selection::Excerpt(_)
            | Selection::Names { .. } => None,
        };
        let archive = self.archives.get(&read.vnode).cloned();
        read.archive = archive.as_ref().map(|archive| archive.name());
        let call = self.begin_call(ticket, owner, timed_from, archive);
        self.effects.push_back(Effect::Call {
            calls: vec![(owner, call)],
            request: PeerRequest::Read(read),
            until,
        });
    }

    /// Reads rows of many keys at this node.
    pub(crate) fn read_list(&mut self, ticket: u64, reads: Vec<ReadRows>, until: Time) {
        self.effects.push_back(Effect::ReadList {
            ticket,
            reads,
            until,
        });
    }

    /// Compares many keys with a peer. That usually takes no rows, so it is timed like one read.
    pub(crate) fn compare_keys(
        &mut self,
        now: Time,
        ticket: u64,
        peer: NodeId,
        request: CompareKeys,
        until: Time,
    ) {
        let call = self.begin_call(ticket, peer, Some(now), None);
        self.effects.push_back(Effect::Call {
            calls: vec![(peer, call)],
            request: PeerRequest::CompareKeys(request),
            until,
        });
    }

    /// Sends one request to some peers.
    pub(crate) fn call(
        &mut self,
        ticket: u64,
        peers: &[NodeId],
        request: PeerRequest,
        until: Time,
    ) {
        if peers.is_empty() {
            return;
        }
        let calls = peers.iter();
        let calls = calls.map(|&peer| (peer, self.begin_call(ticket, peer, None, None)));
        let calls = calls.collect();
        self.effects.push_back(Effect::Call {
            calls,
            request,
            until,
        });
    }

    /// Sends a request whose reply no operation waits for.
    pub(crate) fn notify(&mut self, peer: NodeId, request: PeerRequest, until: Time) {
        self.call(NO_OPERATION, &[peer], request, until);
    }

    /// Detaches an operation from its outstanding calls. The replies still update peer latencies.
    pub(crate) fn ignore_replies(&mut self, ticket: u64) {
        let calls = self.calls.values_mut().filter(|call| call.ticket == ticket);
        calls.for_each(|call| call.ticket = NO_OPERATION);
    }

    /// Says which read causes the repair that follows.
    pub(crate) fn announce_repair(&mut self, ticket: u64, owner: NodeId) {
        self.effects.push_back(Effect::Repairs { ticket, owner });
    }

    /// Answers the client of an operation.
    pub(crate) fn finish(&mut self, ticket: u64, mut result: OperationResult) {
        // Only an outcome that a later intent has chosen rules out that the first one was.
        if self.proposed.remove(&ticket)
            && let OperationResult::Written(Err(error)) = &mut result
            && !matches!(
                error,
                OperationError::FinallyRejected(_) | OperationError::BelowQuorum { .. }
            )
            && !matches!(error, OperationError::Rejected(it) if !it.is_about_this_owner())
        {
            *error = OperationError::Unknown;
        }
        self.effects.push_back(Effect::Finished { ticket, result });
    }

    /// Returns the next effect for the server.
    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns the operation that a call in flight belongs to.
    pub(crate) fn operation_of(&self, call: u64) -> Option<u64> {
        self.calls.get(&call).map(|call| call.ticket)
    }

    /// Removes a finished call, records the latency, and restores the archived part of the reply's
    /// clock. Clears `reply` if the clock cannot be restored. Returns the ticket and the peer.
    pub(crate) fn end_call(
        &mut self,
        now: Time,
        call: u64,
        reply: &mut Option<PeerReply>,
    ) -> Option<(u64, NodeId)> {
        let Call {
            ticket,
            to,
            timed_from,
            archive,
        } = self.calls.remove(&call)?;
        if let Some(PeerReply::Rows(rows)) = reply
            && !rows.expand(archive.as_ref())
        {
            *reply = None;
        }
        if let Some(begun) = timed_from {
            let question = (begun.since_start(), call);
            if reply.is_some() {
                self.pace_of(to)
                    .handle_answer(now.since_start(), to, question);
            } else {
                self.pace_of(to).handle_failure(to, question);
            }
        }
        Some((ticket, to))
    }

    fn begin_call(
        &mut self,
        ticket: u64,
        to: NodeId,
        timed_from: Option<Time>,
        archive: Option<Arc<Archive>>,
    ) -> u64 {
        let call = self.next_call;
        self.next_call += 1;
        if let Some(begun) = timed_from {
            self.pace_of(to)
                .handle_sent(to, (begun.since_start(), call));
        }
        self.calls.insert(
            call,
            Call {
                ticket,
                to,
                timed_from,
                archive,
            },
        );
        call
    }
}

/// The ticket of calls whose replies are ignored.
const NO_OPERATION: u64 = u64::MAX;

/// The assumed round trip to another region, until there are measurements.
const LONGEST_CROSSING: Duration = Duration::from_millis(500);
