//! Whether a node still runs: one signal, which all calls of a client share.
//!
//! ```text
//!   a call hears nothing for 20 ms ──> one ping
//!   no packet for 30 ms, or for four round trips ──> silent
//!   it has said goodbye, or its port refuses packets too ──> gone
//!   any packet ──> neither
//! ```
//!
//! A node answers a ping from memory, and any other packet counts too. So a slow disk, a long queue
//! or a large page makes no node silent, and the client needs no history of latencies.
//!
//! A silent node may only be paused, and carry out its requests later. Reads and writes leave it at
//! once. An administrative request, which may have no id, has some *patience* with such a node, but
//! none with a node that is gone.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use ring::{NodeId, mutant};

/// A timer that fires this much too late shows that this process was stopped. Answers may then have
/// arrived that it has not read.
pub(super) const TIMER_DELAY: Duration = Duration::from_millis(20);

/// The longest time between two pings of a node for which something waits. It bounds how long a
/// client that only watches, or waits for a lease, needs to notice a death.
pub const LONGEST_QUIET: Duration = Duration::from_millis(500);

/// Which nodes answer, as far as a client knows.
#[derive(Debug, Default)]
pub struct Liveness {
    nodes: BTreeMap<NodeId, Contact>,
    /// The nodes that the driver has yet to ping.
    unsent: Vec<NodeId>,
    has_news: bool,
}

#[derive(Debug, Default)]
struct Contact {
    /// When the last packet of the node was noticed.
    heard: Option<Duration>,
    ping: Option<Ping>,
    silence: Option<Silence>,
}

#[derive(Debug, Default)]
struct Ping {
    sent: Duration,
    /// When the driver's timer is due. `None` before the ping is sent.
    due: Option<Duration>,
    is_answered: bool,
    /// A call moves to this node as soon as it answers.
    is_awaited: bool,
    /// The node's port has refused a packet since the ping began.
    is_refused: bool,
}

#[derive(Debug, Clone, Copy)]
struct Silence {
    /// When the unanswered ping was sent.
    pinged: Duration,
    /// When the node was found silent.
    since: Duration,
    is_gone: bool,
    /// The client itself may have been cut off until just now, so the ping gets its time again.
    is_doubted: bool,
}

/// The driver's connection to a node.
#[derive(Debug, Clone, Copy)]
pub struct Link {
    /// Whether the ping has to wait for a handshake.
    pub state: LinkState,
    /// The shortest round trip to the node, or else an estimate.
    pub round_trip: Duration,
}

/// The state of a [`Link`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkState {
    /// The connection is open.
    Open,
    /// There is no connection yet, or it was lost.
    Connecting,
    /// The node has closed the last connection because it was stopping. That may be long ago.
    AfterGoodbye,
}

/// The next wait of a driver whose ping is unanswered.
#[derive(Debug, Clone, Copy)]
pub struct PingWait {
    /// When to call [`Liveness::handle_ping_timeout`] again.
    pub until: Duration,
    /// Whether to find out meanwhile if the node's port refuses packets.
    pub checks_port: bool,
}

impl Liveness {
    /// Asks for a ping, unless one is under way.
    pub fn ping(&mut self, node: NodeId) {
        self.open_ping(node);
    }

    /// Returns a node to ping. The driver calls [`Self::handle_ping_timeout`] when it sends the
    /// ping, and later either gets `None` from that or calls [`Self::handle_ping_end`].
    pub fn poll_ping(&mut self) -> Option<NodeId> {
        self.unsent.pop()
    }

    /// Returns whether waiting calls must look at their nodes again, and resets that.
    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    /// Judges a node by how long its ping has been unanswered. `None` if the ping has ended.
    pub fn handle_ping_timeout(
        &mut self,
        now: Duration,
        node: NodeId,
        link: Link,
    ) -> Option<PingWait> {
        let contact = self.nodes.get_mut(&node)?;
        contact.ping.take_if(|ping| ping.is_answered);
        let ping = contact.ping.as_mut()?;
        if (ping.due).is_none_or(|due| now > due.saturating_add(TIMER_DELAY)) {
            ping.sent = now;
        }
        let patience = link.round_trip.saturating_mul(4).max(SHORTEST_PATIENCE);
        let handshake = patience.saturating_mul(2);
        let third = patience.checked_div(3).unwrap_or_default();
        let [late_at, overdue_at, reconnected_at, connected_at] =
            [third, patience, handshake, handshake.max(FIRST_HANDSHAKE)]
                .map(|time| ping.sent.saturating_add(time));
        let is_refused = ping.is_refused;
        let silent_at = match (link.state, contact.heard) {
            _ if is_refused => overdue_at,
            (LinkState::Open, _) => overdue_at,
            (LinkState::Connecting | LinkState::AfterGoodbye, Some(_)) => reconnected_at,
            (LinkState::Connecting | LinkState::AfterGoodbye, None) => connected_at,
        };
        let mut steps = [late_at, overdue_at, silent_at, connected_at].into_iter();
        let next_check = now.saturating_add(patience.max(PORT_CHECK_INTERVAL));
        let until = steps.find(|&at| now < at).unwrap_or(next_check);
        ping.due = Some(until);
        if now >= silent_at {
            // The node may have started again since its goodbye, so even a slow handshake is
            // awaited, unless the port refuses it.
            let has_stopped = link.state == LinkState::AfterGoodbye && now >= connected_at;
            self.has_news |= contact.fall_silent(now, has_stopped || is_refused);
        }
        let is_gone = contact.silence.is_some_and(|silence| silence.is_gone);
        let checks_port = now >= late_at && !is_gone && !is_refused;
        Some(PingWait { until, checks_port })
    }

    /// Records that the port of a pinged node has refused a packet. A refusal is not authenticated,
    /// so it counts only once the node is silent too.
    pub fn handle_refused(&mut self, node: NodeId) {
        if let Some(ping) = self.nodes.get_mut(&node).and_then(Contact::unanswered_ping) {
            ping.is_refused = true;
        }
    }

    /// Ends a ping that was answered or has failed. An answer is first passed to
    /// [`Self::handle_heard`]. Returns whether the driver has to probe the node from now on.
    pub fn handle_ping_end(&mut self, now: Duration, node: NodeId) -> bool {
        let contact = self.nodes.entry(node).or_default();
        self.has_news |= contact.fall_silent(now, false);
        contact.ping.take().is_some_and(|ping| !ping.is_answered)
    }

    /// Records that anything has arrived from a node.
    pub fn handle_heard(&mut self, now: Duration, node: NodeId) {
        if self.is_silent(node) {
            self.doubt_common_silence(now);
        }
        let contact = self.nodes.entry(node).or_default();
        contact.heard = Some(now);
        self.has_news |= contact.silence.take().is_some();
        if let Some(ping) = &mut contact.ping {
            ping.is_answered = true;
            self.has_news |= std::mem::take(&mut ping.is_awaited);
        }
    }

    /// Returns whether a node has left a ping unanswered, and has sent nothing since.
    #[must_use]
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.silence(node).is_some()
    }

    /// Returns whether a node is gone, or has been silent for `patience`.
    #[must_use]
    pub fn is_given_up(&self, now: Duration, node: NodeId, patience: Duration) -> bool {
        self.given_up_at(node, patience).is_some_and(|at| at <= now)
    }

    /// Returns the first of `others` that is not silent, once that node has answered both after
    /// `since` and after the ping of the `silent` node. Until then, the other node is pinged.
    ///
    /// A client that is overloaded or cut off hears no node at all, and so moves no request.
    pub fn substitute(
        &mut self,
        silent: NodeId,
        since: Duration,
        mut others: impl Iterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let silence = self.silence(silent).filter(|silence| !silence.is_doubted)?;
        let since = silence.pinged.max(since);
        let other = others.find(|&other| !self.is_silent(other))?;
        mutant!(SubstituteUnheard => return Some(other));
        if self.heard(other) >= Some(since) {
            return Some(other);
        }
        self.open_ping(other).is_awaited = true;
        None
    }

    /// Returns when the patience of a silent node ends.
    pub(super) fn given_up_at(&self, node: NodeId, patience: Duration) -> Option<Duration> {
        let silence = self.silence(node)?;
        let patience = if silence.is_gone {
            Duration::ZERO
        } else {
            patience
        };
        Some(silence.since.saturating_add(patience))
    }

    pub(super) fn heard(&self, node: NodeId) -> Option<Duration> {
        self.nodes.get(&node)?.heard
    }

    /// When the client's own link returns, one node answers first. The others may still follow.
    fn doubt_common_silence(&mut self, now: Duration) {
        let last_heard = self
            .nodes
            .values()
            .filter_map(|contact| contact.heard)
            .max();
        for contact in self.nodes.values_mut() {
            if let (Some(silence), Some(ping)) = (&mut contact.silence, &mut contact.ping)
                && !silence.is_gone
                && last_heard <= Some(silence.pinged)
            {
                silence.is_doubted = true;
                ping.sent = now;
            }
        }
    }

    fn silence(&self, node: NodeId) -> Option<Silence> {
        self.nodes.get(&node)?.silence
    }

    fn open_ping(&mut self, node: NodeId) -> &mut Ping {
        let ping = &mut self.nodes.entry(node).or_default().ping;
        self.unsent.extend(ping.is_none().then_some(node));
        ping.get_or_insert_default()
    }
}

impl Contact {
    fn unanswered_ping(&mut self) -> Option<&mut Ping> {
        self.ping.as_mut().filter(|ping| !ping.is_answered)
    }

    /// Marks the node as silent or gone, unless its ping was answered. Returns whether that is new.
    fn fall_silent(&mut self, now: Duration, is_gone: bool) -> bool {
        let Some(ping) = self.ping.as_ref().filter(|ping| !ping.is_answered) else {
            return false;
        };
        let before = self.silence.map(|silence| silence.is_gone);
        let silence = self.silence.get_or_insert(Silence {
            pinged: ping.sent,
            since: now,
            is_gone,
            is_doubted: false,
        });
        silence.is_gone |= is_gone;
        std::mem::take(&mut silence.is_doubted) || before != Some(silence.is_gone)
    }
}

/// How long a ping may take on a short link. A busy machine may not run a process for nearly that
/// long, and each false alarm costs a duplicate of the writes in flight.
const SHORTEST_PATIENCE: Duration = Duration::from_millis(30);
/// How long the first handshake with a node may take. A process that has just started is often
/// busy, and does not know the round trip yet.
const FIRST_HANDSHAKE: Duration = Duration::from_millis(250);
/// A refusal may be lost, and a node that hangs may be killed later.
const PORT_CHECK_INTERVAL: Duration = Duration::from_millis(100);
