//! Observes other nodes, and probes those that fall silent.
//!
//! ```text
//!   observer o            helpers a, b, c            subject x
//!      |  phi of x reaches 3                            |
//!      |--ping----------------------------------------->|  does the link work again?
//!      |--probe x-->|--ping---------------------------->|  or does another node reach x?
//!      |            |<------------------------------ack-|
//!      |<--alive----|                                      only the link is broken: no suspicion
//!      |<--not------|  after half of the timeout           the helper works, but cannot reach x
//! ```
//!
//! The negative answer is from Lifeguard: an observer whose helpers do not answer at all has reason
//! to doubt itself. The observer reports a suspicion only if a whole round of probes has brought no
//! sign of x and phi has reached 8. It informs x first.

use std::time::Duration;

use super::update_queue::Topic;
use super::wire::{GossipMessage, GossipUpdate};
use super::{Gossip, GossipConfig};
use crate::detector::{DetectorConfig, Edge, Level, Suspicion};
use crate::id::NodeId;
use crate::membership::{Incarnation, MemberState};

/// An observed node: its edge, and the probes of a silence.
#[derive(Debug)]
pub(super) struct ObservedNode {
    pub(super) edge: Edge,
    probe: Option<Probe>,
    /// When a helper last reported that it reaches the node.
    reached_by_helper: Option<Duration>,
    /// When the last unsuccessful round of probes started, if nothing was heard since.
    failed: Option<Duration>,
    /// When this node last reported its suspicion.
    suspected_at: Option<Duration>,
}

/// A round of probes that is not finished.
#[derive(Debug)]
struct Probe {
    nonce: u32,
    sent: Duration,
    helpers: usize,
    /// The number of helpers that have answered that they cannot reach the node.
    denials: usize,
}

/// A ping on behalf of another node.
#[derive(Debug)]
pub(super) struct RelayedPing {
    requester: NodeId,
    /// The nonce of the asking node.
    nonce: u32,
    subject: NodeId,
    until: Duration,
}

impl ObservedNode {
    /// Records a message from the node.
    pub(super) fn handle_heard(
        &mut self,
        now: Duration,
        is_heartbeat: bool,
        config: &DetectorConfig,
    ) {
        if is_heartbeat {
            self.edge.handle_heartbeat(now, config);
        } else {
            self.edge.handle_message(now);
        }
        self.probe = None;
        self.failed = None;
    }

    /// Records a pause of this node.
    pub(super) fn handle_pause(&mut self, now: Duration, pause: Duration) {
        self.edge.handle_pause(now, pause);
        self.probe = None;
        self.failed = None;
    }

    /// Returns whether a new round of probes is due.
    fn is_probe_due(&self, now: Duration, config: &GossipConfig) -> bool {
        let last = self.reached_by_helper.max(self.failed);
        let every = config.detector.interval().saturating_mul(2);
        self.probe.is_none() && last.is_none_or(|last| now.saturating_sub(last) >= every)
    }

    /// Returns whether the last round of probes brought no sign of the node.
    fn has_failed(&self) -> bool {
        self.failed.is_some() && self.failed >= self.reached_by_helper
    }
}

impl Gossip {
    /// Sets the nodes that this node observes.
    pub(super) fn observe(&mut self, now: Duration, subjects: &[NodeId]) {
        self.observed_nodes
            .retain(|id, _| subjects.binary_search(id).is_ok());
        let grace = self.grace();
        for subject in subjects {
            let config = &self.config.detector;
            self.observed_nodes
                .entry(*subject)
                .or_insert_with(|| ObservedNode {
                    edge: Edge::new(now, grace, config),
                    probe: None,
                    reached_by_helper: None,
                    failed: None,
                    suspected_at: None,
                });
        }
    }

    /// Resets an edge, because the member has a new incarnation or address and its earlier
    /// intervals mean nothing.
    pub(super) fn reset_edge(&mut self, now: Duration, id: NodeId) {
        let grace = self.grace();
        if let Some(observed) = self.observed_nodes.get_mut(&id) {
            observed.edge.reset(now, grace, &self.config.detector);
            observed.probe = None;
            observed.reached_by_helper = None;
            observed.failed = None;
            observed.suspected_at = None;
        }
    }

    /// Returns about how long an update takes to reach all nodes. Until then a node need not know
    /// its observers.
    fn grace(&self) -> Duration {
        let rounds = (self.members.len() + 1).ilog2() + 1;
        self.config.push_interval.saturating_mul(rounds)
    }

    /// Checks all edges.
    pub(super) fn check_edges(&mut self, now: Duration) {
        let subjects: Vec<NodeId> = self.observed_nodes.keys().copied().collect();
        for subject in subjects {
            if self.verdicts.state(subject) != MemberState::Down {
                self.check_edge(now, subject);
            }
        }
    }

    fn check_edge(&mut self, now: Duration, subject: NodeId) {
        let multiplier = self.health.multiplier();
        let (detector, timeout) = (&self.config.detector, self.config.probe_timeout);
        let Some(observed) = self.observed_nodes.get_mut(&subject) else {
            return;
        };
        let phi = observed.edge.phi(now, multiplier, detector);
        if phi < detector.phi_probe {
            return;
        }
        let timeout = timeout.saturating_mul(multiplier);
        let is_over = |probe: &mut Probe| now.saturating_sub(probe.sent) >= timeout;
        if let Some(probe) = observed.probe.take_if(is_over) {
            observed.failed = Some(probe.sent);
            if probe.denials < probe.helpers {
                self.health.worsen(now);
            }
        }
        let repeat = detector.suspicion_ttl / 3;
        let is_reported = observed
            .suspected_at
            .is_some_and(|said| now.saturating_sub(said) < repeat);
        let is_suspect = phi >= detector.phi_suspect && observed.has_failed();
        if is_suspect && !is_reported && self.health.may_suspect(now) {
            observed.suspected_at = Some(now);
            self.report(now, subject, Level::of_phi(phi));
        }
        self.probe(now, subject);
    }

    /// Starts a round of probes, if one is due.
    fn probe(&mut self, now: Duration, subject: NodeId) {
        let observed = self.observed_nodes.get(&subject);
        if !observed.is_some_and(|observed| observed.is_probe_due(now, &self.config)) {
            return;
        }
        // Helpers beyond a cut would not answer, and this node would doubt itself.
        let may_help = |id: &NodeId| *id != subject && self.neighbours.may_observe(*id, subject);
        let able: Vec<NodeId> = self.live.iter().copied().filter(may_help).collect();
        let helpers = if able.len() + 1 < self.live.len() {
            self.random.choose_multiple(able, self.config.helpers)
        } else {
            self.choose_live(self.config.helpers, |id| id != subject)
        };
        self.nonce = self.nonce.wrapping_add(1);
        let nonce = self.nonce;
        let Some(observed) = self.observed_nodes.get_mut(&subject) else {
            return;
        };
        observed.probe = Some(Probe {
            nonce,
            sent: now,
            helpers: helpers.len(),
            denials: 0,
        });
        self.send(subject, GossipMessage::Ping { nonce });
        for helper in helpers {
            self.send(helper, GossipMessage::Probe { nonce, subject });
        }
    }

    /// Reports how suspicious a node is, to the node itself and to all others.
    fn report(&mut self, now: Duration, subject: NodeId, level: Level) {
        let Some(incarnation) = self.suspected_incarnation(subject) else {
            return;
        };
        self.sequence += 1;
        let suspicion = Suspicion {
            subject,
            incarnation,
            observer: self.own.id,
            sequence: self.sequence,
            level,
            age: Duration::ZERO,
        };
        self.verdicts.handle_suspicion(now, &suspicion);
        let observer = self.own.id;
        self.update_queue
            .push(Topic::Suspicion { subject, observer });
        self.send(
            subject,
            GossipMessage::Push(vec![GossipUpdate::Suspicion(suspicion)]),
        );
        self.judge(now, subject);
    }

    /// Returns the highest known incarnation of a member.
    fn suspected_incarnation(&self, subject: NodeId) -> Option<Incarnation> {
        let member = self.members.member(subject)?;
        let details = self.verdicts.details(subject);
        Some(details.map_or(member.incarnation, |(incarnation, _)| {
            incarnation.max(member.incarnation)
        }))
    }

    /// Withdraws this node's suspicion of a member that was heard after all. If the member was
    /// declared down, it must refute that itself.
    pub(super) fn withdraw_suspicion(
        &mut self,
        now: Duration,
        from: NodeId,
        incarnation: Incarnation,
    ) {
        let is_suspect = self.verdicts.state(from) == MemberState::Suspect;
        let is_same_incarnation = self.suspected_incarnation(from) <= Some(incarnation);
        let Some(observed) = self.observed_nodes.get_mut(&from) else {
            return;
        };
        if is_suspect && is_same_incarnation && observed.suspected_at.take().is_some() {
            self.report(now, from, Level::NONE);
        }
    }

    /// Handles the question of a peer whether this node reaches another one.
    pub(super) fn handle_probe(
        &mut self,
        now: Duration,
        requester: NodeId,
        nonce: u32,
        subject: NodeId,
    ) {
        let member = self.members.member(subject);
        let is_known = member.is_some_and(|member| member.state != MemberState::Removed);
        if !is_known || self.relays.len() >= MAX_RELAYS {
            let is_alive = false;
            return self.send(requester, GossipMessage::Probed { nonce, is_alive });
        }
        self.nonce = self.nonce.wrapping_add(1);
        let relay = RelayedPing {
            requester,
            nonce,
            subject,
            until: now.saturating_add(self.config.probe_timeout / 2),
        };
        self.relays.insert(self.nonce, relay);
        self.send(subject, GossipMessage::Ping { nonce: self.nonce });
    }

    /// Handles the answer to a ping. If the ping was this node's own, the message alone ends the
    /// silence.
    pub(super) fn handle_ack(&mut self, now: Duration, from: NodeId, nonce: u32) {
        let is_relayed = self.relays.get(&nonce);
        if is_relayed.is_some_and(|relay| relay.subject == from)
            && let Some(relay) = self.relays.remove(&nonce)
        {
            let (nonce, is_alive) = (relay.nonce, true);
            self.send(relay.requester, GossipMessage::Probed { nonce, is_alive });
        } else {
            self.health.improve(now);
        }
    }

    /// Handles the answer of a helper.
    pub(super) fn handle_probed(&mut self, now: Duration, nonce: u32, is_alive: bool) {
        let is_meant = |observed: &&mut ObservedNode| {
            let probe = observed.probe.as_ref();
            probe.is_some_and(|probe| probe.nonce == nonce)
        };
        let Some(observed) = self.observed_nodes.values_mut().find(is_meant) else {
            return;
        };
        if is_alive {
            observed.reached_by_helper = Some(now);
            observed.probe = None;
            observed.failed = None;
            self.health.improve(now);
        } else if let Some(probe) = &mut observed.probe {
            probe.denials += 1;
        }
    }

    /// Answers the peers whose subjects have not responded in time.
    pub(super) fn expire_relays(&mut self, now: Duration) {
        let is_over = |_: &u32, relay: &mut RelayedPing| relay.until <= now;
        let over: Vec<_> = self.relays.extract_if(.., is_over).collect();
        for (_, relay) in over {
            let (nonce, is_alive) = (relay.nonce, false);
            self.send(relay.requester, GossipMessage::Probed { nonce, is_alive });
        }
    }
}

/// The greatest number of pings on behalf of others. Further requests are answered at once with
/// "not reached".
const MAX_RELAYS: usize = 64;
