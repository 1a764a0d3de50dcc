//! Drives gossip, and hands its findings about the members to everything that depends on them.
//!
//! ```text
//!   datagrams, one-way messages ──> Gossip ──> datagrams, one-way messages
//!   pauses of the loop ───────────>   │
//!                                     ├─ records   ──> connections, clients, the data directory
//!                                     ├─ verdicts  ──> the coordinator's choice of owners, the log
//!                                     └─ phi       ──> status, metrics
//! ```
//!
//! Only gossip announces this node's own record and refutes suspicions of it.

use std::net::SocketAddr;
use std::time::Duration;

use super::state::EventLoop;
use crate::config::Config;
use crate::http::MemberMetrics;
use crate::net::GossipMessage;
use crdt::Hlc;
use protocol::coordinator::PeerHealth;
use protocol::time::Time;
use ring::change::Stage;
use ring::gossip::{GossipEvent, MemberStatus};
use ring::{Address, Incarnation, Load, Member, MemberState, NodeId, NodeRole};

impl EventLoop {
    /// Detects a pause of this process: the turn begins long after gossip was due. Gossip must know
    /// of the pause before it handles the messages that have arrived since.
    pub(super) fn detect_pause(&mut self) {
        let now = self.clock.time().since_start();
        let due = self.gossip.poll_timeout().unwrap_or(now);
        let late = now.saturating_sub(due);
        if late > PAUSE {
            self.gossip.handle_late_tick(now, late);
        }
    }

    /// Handles a gossip message of a peer.
    pub(super) fn handle_gossip_message(&mut self, message: &GossipMessage) {
        let now = self.clock.now();
        self.metrics.gossip.count_received(message.bytes.len());
        self.exchange
            .handle_heard(now, message.from, message.instance);
        let time = now.time.since_start();
        let handled = self
            .gossip
            .handle_message(time, message.from, &message.bytes);
        if let Err(error) = handled {
            self.metrics.malformed_frames.inc();
            tracing::warn!(peer = %message.from, %error, "a gossip message was dropped");
        }
    }

    /// Lets gossip use a new connection to a peer.
    pub(super) fn greet(&mut self, peer: NodeId, is_seed: bool) {
        let now = self.clock.time().since_start();
        if is_seed {
            self.gossip.join(now, peer);
        }
        self.gossip.handle_reachable(now, peer);
    }

    /// Carries out what gossip wants.
    pub(super) fn drain_gossip(&mut self) {
        let mut is_changed = false;
        while let Some(event) = self.gossip.poll_event() {
            is_changed |= matches!(event, GossipEvent::Changed(_));
            self.handle_gossip(event);
        }
        if is_changed {
            self.use_members();
            self.hurry_ring();
            let persist_by = self.clock.time().after(PERSIST_AFTER);
            self.state.persist_by.get_or_insert(persist_by);
        }
        while let Some(transmit) = self.gossip.poll_transmit() {
            let size = transmit.bytes.len();
            let is_sent =
                self.handler
                    .peers
                    .send_gossip(transmit.to, transmit.bytes, transmit.delivery);
            if is_sent {
                self.metrics.gossip.count_sent(size);
            }
        }
    }

    fn handle_gossip(&mut self, event: GossipEvent) {
        match event {
            GossipEvent::Changed(peer) => self.update_health(peer),
            GossipEvent::Suspected { peer, level } => {
                tracing::info!(%peer, phi = %level, "a member is suspected");
                self.update_health(peer);
            }
            GossipEvent::Down { peer } => {
                let observers = self.suspecting(peer);
                tracing::warn!(%peer, ?observers, "a member is down; others are asked instead");
                self.metrics.gossip.verdicts.inc();
                self.update_health(peer);
            }
            GossipEvent::Up { peer } => {
                tracing::info!(%peer, "a member is up again");
                self.update_health(peer);
            }
            GossipEvent::Refuted { incarnation } => {
                let (boot, count) = (incarnation.boot, incarnation.refutations);
                tracing::info!(boot, count, "this node was suspected, and has refuted it");
                self.metrics.gossip.refutations.inc();
            }
            GossipEvent::Paused { late } => {
                tracing::warn!(
                    ?late,
                    "this process was paused; it suspects no member for as long"
                );
                self.metrics.gossip.pauses.inc();
            }
            GossipEvent::Removed => {
                tracing::error!(
                    "this node was removed from the cluster for good; its data is still on its \
                     disk: stop it, and give it a new certificate and an empty data directory \
                     before it joins again"
                );
            }
            GossipEvent::Unusable(error) => tracing::warn!(%error, "a member record was refused"),
        }
    }

    /// Tells the coordinator the state of a peer.
    fn update_health(&mut self, peer: NodeId) {
        let now = self.clock.time().since_start();
        if peer == self.here.node {
            return;
        }
        if let Some(status) = self.gossip.status(now, peer) {
            let health = health(&status);
            self.handler.coordinator.handle_health(peer, health);
            self.others.set_health(peer, health);
        }
    }

    /// Returns the names of the members that suspect a member.
    fn suspecting(&self, peer: NodeId) -> Vec<String> {
        let now = self.clock.time().since_start();
        let suspicions = self.gossip.suspicions(now, peer).into_iter();
        suspicions
            .map(|suspicion| self.name_of(suspicion.observer))
            .collect()
    }

    /// Returns the name of a member, or the number of an unknown node.
    pub(super) fn name_of(&self, id: NodeId) -> String {
        let member = self.gossip.members().member(id);
        member.map_or_else(|| id.to_string(), |member| member.name.as_str().to_owned())
    }

    /// Hands the members to everything that uses their records.
    pub(super) fn use_members(&mut self) {
        self.handler.peers.set_members(self.gossip.members());
        self.exchange.set_members(self.gossip.members());
        self.use_roles();
        self.tell_cluster();
    }

    /// Tells gossip the members in the state that this node has just taken over.
    pub(super) fn learn_members(&mut self) {
        let now = self.clock.time().since_start();
        if let Some(state) = self.exchange.state() {
            self.gossip.handle_members(now, &state.members);
        }
    }

    /// Announces this node's record if it has changed.
    pub(super) fn announce(&mut self) {
        let now = self.clock.time().since_start();
        let state = self.exchange.state();
        let mut own = self.gossip.own().clone();
        let mark = self.ring.progress().mark;
        own.layout = mark.map(|mark| mark.layout);
        own.stage = mark.map_or_else(Stage::default, |mark| mark.stage);
        if own.addresses.is_empty() {
            // A node that listens on all interfaces does not know its address. `init` was given it.
            let planned = state.and_then(|state| state.members.member(own.id));
            own.addresses = planned.map_or_else(Vec::new, |member| member.addresses.clone());
        }
        if let Err(error) = self.gossip.announce(now, own) {
            tracing::error!(%error, "this node's record could not be announced");
        }
        self.drain_gossip();
    }

    /// Returns when to call [`EventLoop::handle_members_timeout`].
    pub(super) fn members_timeout(&self) -> Option<Time> {
        let gossip = self.gossip.poll_timeout().map(Time::at);
        gossip.into_iter().chain(self.state.persist_by).min()
    }

    /// Handles the time that [`EventLoop::members_timeout`] named.
    pub(super) fn handle_members_timeout(&mut self, now: Time) {
        let is_due = |time: Option<Time>| time.is_some_and(|time| time <= now);
        if is_due(self.gossip.poll_timeout().map(Time::at)) {
            self.gossip.handle_timeout(now.since_start());
            if self.state.show_by <= now {
                self.state.show_by = now.after(SHOW_EVERY);
                self.show_members(now.since_start());
            }
        }
        if is_due(self.state.persist_by) {
            self.persist();
        }
    }

    /// Updates the metrics of the members, and the health of those whose quarantine has ended.
    fn show_members(&mut self, now: Duration) {
        let peers: Vec<NodeId> = self.other_members().collect();
        self.forget_former_members(now);
        let mut is_anyone_heard = peers.is_empty();
        for &id in &peers {
            self.update_health(id);
            let Some(status) = self.gossip.status(now, id) else {
                continue;
            };
            is_anyone_heard |= status.state == MemberState::Alive;
            if status.state != MemberState::Alive && !self.is_member(id) {
                continue;
            }
            self.metrics.gossip.show(&MemberMetrics {
                id,
                name: self.name_of(id),
                state: status.state,
                phi: status.phi.unwrap_or(0.0),
            });
        }
        let score = self.gossip.health().score();
        self.metrics.gossip.health.set(i64::from(score));
        if !is_anyone_heard && self.state.introduce_by <= self.clock.time() {
            self.state.introduce_by = self.clock.time().after(INTRODUCE_EVERY);
            self.introduce_again(&peers);
        }
    }

    /// Returns whether a node owns data or will.
    fn is_member(&self, id: NodeId) -> bool {
        let ring = self.exchange.state().and_then(|state| state.ring.as_ref());
        ring.is_none_or(|ring| {
            let role = ring.roles().role(id);
            role.is_some_and(NodeRole::may_own) || ring.participants().contains(&id)
        })
    }

    /// Removes the metrics of nodes that were removed, or are down and own nothing.
    fn forget_former_members(&self, now: Duration) {
        let here = self.here.node;
        let others = self
            .gossip
            .members()
            .iter()
            .filter(|member| member.id != here);
        for member in others {
            let status = self.gossip.status(now, member.id);
            let is_alive = status.is_some_and(|status| status.state == MemberState::Alive);
            if !is_alive && !self.is_member(member.id) {
                self.metrics.gossip.forget(member.id, member.name.as_str());
            }
        }
    }

    /// Announces this node as if it had just started, because it hears no peer. A second process
    /// with its certificate may have run: it started later, so the others believe its record and
    /// look for this node at that address.
    fn introduce_again(&mut self, peers: &[NodeId]) {
        let now = self.clock.now();
        let mut own = self.gossip.own().clone();
        own.incarnation = Incarnation::at(Hlc::at(now.wall_ms).to_bits());
        let now = now.time.since_start();
        if let Err(error) = self.gossip.announce(now, own) {
            tracing::error!(%error, "this node's record could not be announced");
        }
        for &peer in peers {
            self.gossip.handle_reachable(now, peer);
        }
    }
}

fn health(status: &MemberStatus) -> PeerHealth {
    match status.state {
        MemberState::Down | MemberState::Removed => PeerHealth::Down,
        MemberState::Suspect => PeerHealth::Suspect,
        MemberState::Alive if status.is_quarantined => PeerHealth::Suspect,
        MemberState::Alive => PeerHealth::Good,
    }
}

/// Returns this node's record when it starts at `boot`. If the configuration names no address, the
/// addresses come from `last`, the record before the restart.
pub(crate) fn own_record(config: &Config, id: NodeId, boot: u64, last: Option<&Member>) -> Member {
    let (node, advertised) = (&config.node, &config.listen.advertise);
    // The wall clock may have been set back since the last start, and the new record must win.
    let above = last.map_or(0, |last| last.incarnation.boot.saturating_add(BOOT_MARGIN));
    let addresses = match last {
        Some(last) if advertised.is_empty() && config.listen.quic.ip().is_unspecified() => {
            last.addresses.clone()
        }
        Some(_) | None => advertised.clone(),
    };
    Member {
        id,
        incarnation: Incarnation::at(boot.max(above)),
        state: MemberState::Alive,
        version: 0,
        name: node.name.clone(),
        addresses,
        http: None,
        zone: node.zone.clone(),
        weight: node.weight,
        layout: None,
        stage: Stage::default(),
        load: Load::default(),
        hlc_offset_ms: 0,
        extension: Vec::new(),
    }
}

/// Returns the address of a socket, unless it listens on all interfaces.
pub(crate) fn particular(address: SocketAddr) -> Option<Address> {
    let anywhere = address.ip().is_unspecified();
    (!anywhere)
        .then(|| Address::new(address.to_string()).ok())
        .flatten()
}

/// How far the number of a new start is above the last record. A running node may have announced
/// itself under higher numbers than the record on its disk has.
const BOOT_MARGIN: u64 = 1 << 32;
/// If a turn begins this long after it was due, the process was paused.
const PAUSE: Duration = Duration::from_millis(500);
/// How long changes of the members wait before they are written, so that several are written at
/// once.
const PERSIST_AFTER: Duration = Duration::from_secs(1);
const SHOW_EVERY: Duration = Duration::from_secs(1);
/// How often a node that hears no peer announces itself again.
const INTRODUCE_EVERY: Duration = Duration::from_secs(5);
