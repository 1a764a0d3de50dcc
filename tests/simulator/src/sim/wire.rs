//! Sends the messages between nodes over another transport than the event queue, such as real
//! connections.
//!
//! A [`Wire`] has its own time, which the simulator advances from event to event: at most to the
//! next event in the queue, or until a message arrives. The wire then injects the network faults
//! that the plan's [`LinkFaults`] describe, and it alone reports which nodes are reachable.
//! Messages of clients and of control machines stay in the queue.

use std::fmt;
use std::time::Duration;

use super::network::SimMessage;
use super::queue::{Instant, SECOND};
use super::simulation::{SimEvent, Simulation, Step};
use protocol::messages::{PeerReply, PeerRequest};

/// A transport for the messages between nodes. Nodes are numbered from 0, and times are
/// microseconds of virtual time.
pub trait Wire: fmt::Debug {
    /// Starts the endpoint of a node.
    fn start(&mut self, node: usize);
    /// Stops the endpoint of a node without notifying its peers.
    fn stop(&mut self, node: usize);
    /// Freezes a node until a point in time.
    fn pause(&mut self, node: usize, until: u64);
    /// Cuts the link from one node to another, or restores it.
    fn cut(&mut self, from: usize, to: usize, is_cut: bool);
    /// Ends all loss, delay and cuts.
    fn heal(&mut self);
    /// Sends a request. `left` is how long the caller will wait.
    fn send_request(
        &mut self,
        from: usize,
        to: usize,
        call: u64,
        left: Duration,
        request: PeerRequest,
    );
    /// Sends the reply to a request.
    fn send_reply(&mut self, node: usize, call: u64, reply: PeerReply);
    /// Advances the time to `until`, or to the first arrival. Returns everything that has arrived.
    fn advance(&mut self, until: u64) -> Vec<WireEvent>;
    /// Returns how often each path was taken.
    fn counts(&self) -> Vec<(&'static str, u64)>;
}

/// An event of the transport at a node.
#[derive(Debug)]
pub struct WireEvent {
    /// When the event happened.
    pub at: u64,
    /// The node at which the event happened.
    pub node: usize,
    /// What happened.
    pub kind: WireEventKind,
}

/// What can happen at a node.
#[derive(Debug)]
pub enum WireEventKind {
    /// A request of another node arrived.
    Request {
        /// The sender.
        from: usize,
        /// The id of the call, which the reply must contain.
        call: u64,
        /// How long the sender will wait.
        left: Duration,
        /// The request.
        request: PeerRequest,
    },
    /// A call of this node ended.
    Reply {
        /// The id of the call.
        call: u64,
        /// The reply, or `None` if the call failed.
        reply: Option<PeerReply>,
    },
    /// Another node became reachable or unreachable.
    Reachable {
        /// That node.
        peer: usize,
        /// Whether it is reachable now.
        is_up: bool,
    },
}

/// The faults of the links between nodes.
#[derive(Debug, Clone, Copy)]
pub struct LinkFaults {
    /// The number of nodes.
    pub nodes: usize,
    /// How many packets in a thousand are lost.
    pub loss: u64,
    /// How many packets in a thousand are duplicated.
    pub duplicates: u64,
    /// The longest delay, in microseconds.
    pub delay: u64,
}

impl Simulation {
    /// Returns the next event before `limit`.
    pub(crate) fn next_before(&mut self, limit: Instant) -> Option<SimEvent> {
        if let Some(wire) = &mut self.wire {
            let until = self.queue.next_at().map_or(limit, |at| at.min(limit));
            for WireEvent { at, node, kind } in wire.advance(until) {
                let event = self.event_of(node, kind, at);
                self.queue.at(at, event);
            }
        }
        self.queue.next_before(limit)
    }

    fn event_of(&self, node: usize, kind: WireEventKind, at: Instant) -> SimEvent {
        match kind {
            WireEventKind::Request {
                from,
                call,
                left,
                request,
            } => SimEvent::MessageArrives(Box::new(SimMessage::Request {
                from,
                run_id: self.stack(from).map_or(0, |stack| stack.run_id),
                to: node,
                call,
                request,
                left: u64::try_from(left.as_micros()).unwrap_or(u64::MAX),
            })),
            WireEventKind::Reply {
                call,
                reply: Some(reply),
            } => {
                let from = self.calls.get(&call).map_or(node, |asked| asked.to);
                SimEvent::MessageArrives(Box::new(SimMessage::Reply {
                    from,
                    to: node,
                    call,
                    reply,
                }))
            }
            WireEventKind::Reply { call, reply: None } => SimEvent::CallFails { call },
            WireEventKind::Reachable { peer, is_up } => SimEvent::ProcessStep {
                node,
                incarnation: self.nodes[node].incarnation,
                step: Step::SetReachable {
                    peer,
                    reachable: is_up,
                    due: at,
                },
            },
        }
    }

    /// Sends a message between nodes over the wire. Returns the message if there is no wire.
    pub(crate) fn send_over_wire(&mut self, message: SimMessage) -> Option<SimMessage> {
        let Some(wire) = &mut self.wire else {
            return Some(message);
        };
        match message {
            SimMessage::Request {
                from,
                to,
                call,
                request,
                left,
                ..
            } => wire.send_request(from, to, call, Duration::from_micros(left), request),
            SimMessage::Reply {
                from, call, reply, ..
            } => wire.send_reply(from, call, reply),
        }
        None
    }

    /// Schedules a node's notice that a peer has become reachable or unreachable. A wire reports
    /// that by itself.
    pub(crate) fn schedule_reachability(
        &mut self,
        node: usize,
        delay: Instant,
        peer: usize,
        reachable: bool,
    ) {
        if self.wire.is_none() {
            let due = self.queue.now() + delay;
            let notice = Step::SetReachable {
                peer,
                reachable,
                due,
            };
            self.schedule_step(node, delay, notice);
        }
    }

    /// Lets every node notice which of its links work both ways, to a node that is running.
    pub(crate) fn notice_all_links(&mut self) {
        for node in 0..self.nodes.len() {
            for peer in (0..self.nodes.len()).filter(|&peer| peer != node) {
                let delay = self.up_to(SECOND);
                self.schedule_step(node, delay, Step::NoticeLink { peer });
            }
        }
    }

    pub(crate) fn notice_link(&mut self, node: usize, peer: usize) {
        let works = self.can_talk(node, peer);
        let is_connected = self
            .stack(node)
            .is_some_and(|stack| stack.connected.contains(&peer));
        if works != is_connected && self.wire.is_none() {
            self.set_reachable(node, peer, works, self.queue.now());
        }
    }

    /// Returns whether two nodes are running, and their link works both ways.
    pub(crate) fn can_talk(&self, one: usize, other: usize) -> bool {
        let works = |from: usize, to| {
            let is_cut = self.cuts.get(&(from, to)).is_some_and(|&cuts| cuts > 0);
            !is_cut && self.nodes[from].process.is_some()
        };
        works(one, other) && works(other, one)
    }

    /// Tells a node whether a peer is reachable. A notice that had to wait while the
    /// node was paused does not replace a later one.
    pub(crate) fn set_reachable(
        &mut self,
        node: usize,
        peer: usize,
        reachable: bool,
        due: Instant,
    ) {
        let last = self.noticed.entry((node, peer)).or_default();
        if due < *last {
            return;
        }
        *last = due;
        // The notice may be from before the cuts were made lasting, or healed.
        let reachable = match self.has_faults() {
            true => reachable,
            false => self.can_talk(node, peer),
        };
        self.set_connected(node, peer, reachable);
    }

    /// Ends a node's process at any point of its work.
    pub(crate) fn stop(&mut self, node: usize) {
        self.nodes[node].stop();
        if let Some(wire) = &mut self.wire {
            wire.stop(node);
        }
    }

    /// Tells the wire whether a link is cut.
    pub(crate) fn update_wire_cut(&mut self, from: usize, to: usize) {
        let is_cut = self.cuts.get(&(from, to)).is_some_and(|&cuts| cuts > 0);
        if let Some(wire) = &mut self.wire {
            wire.cut(from, to, is_cut);
        }
    }
}
