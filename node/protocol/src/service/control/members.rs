//! Drives gossip, and hands its findings about the members to everything that depends on them.
//!
//! ```text
//!   records   ──> connections, clients, the stored state, changes of the ring
//!   verdicts  ──> the coordinator's choice of owners, the life of records, the log
//!   phi       ──> status, metrics
//! ```
//!
//! Only gossip announces this node's own record and refutes suspicions of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Control, ControlSetup, Effect, MemberGauge, Notice, Update};
use crate::coordinator::PeerHealth;
use crate::node::vnode_manager::Input;
use common::health::PeerAtStart;
use common::time::{Moment, Time};
use crdt::Hlc;
use ring::change::Stage;
use ring::gossip::{GossipError, GossipEvent, MemberStatus};
use ring::{Address, Incarnation, Member, MemberState, NodeId, NodeRole, Region, RingState};

/// What this node knows of its peers beyond gossip.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The peers of this forming that this node has a connection to.
    connected: BTreeSet<NodeId>,
    /// The seeds that are asked for all members as soon as they are among those.
    seeds: BTreeSet<NodeId>,
    /// The address from which this node reaches its peers.
    local_address: Option<Address>,
    /// When the connection to each of the others ended.
    lost_at: BTreeMap<NodeId, Time>,
    /// The health of the peers as it was last published.
    health: BTreeMap<NodeId, PeerHealth>,
    /// Whether the vnode managers were last told that a member is away.
    is_member_absent: bool,
    /// When to review all members next.
    review_at: Time,
    /// When a node that hears no peer may announce itself again.
    introduce_at: Time,
    /// How often the connection to each peer has changed.
    connections: BTreeMap<NodeId, u64>,
}

impl Peers {
    /// Returns a number that tells the present connection to a peer from earlier ones.
    pub(super) fn connection(&self, peer: NodeId) -> u64 {
        self.connections.get(&peer).copied().unwrap_or(0)
    }

    pub(super) fn is_connected(&self, peer: NodeId) -> bool {
        self.connected.contains(&peer)
    }
}

impl Control {
    /// Handles a new connection to a peer. A seed is a peer that is not known as a member yet.
    /// Carry out the effects before anything else uses the connection: they start with the hello.
    pub fn handle_connected(&mut self, now: Moment, peer: NodeId, is_seed: bool) {
        self.handle_disconnected(now, peer);
        self.peers.seeds.extend(is_seed.then_some(peer));
        self.exchange.handle_reachable(now, peer, true);
    }

    /// Starts to use the connection to a peer, which has turned out to belong to this forming.
    pub(super) fn handle_confirmed(&mut self, now: Time, peer: NodeId) {
        self.serving.is_ring_unconfirmed = false;
        self.peers.connected.insert(peer);
        self.peers.lost_at.remove(&peer);
        self.update(Update::Confirmed(peer, true));
        if self.peers.seeds.remove(&peer) {
            self.gossip.join(now.since_start(), peer);
        }
        self.gossip.handle_reachable(now.since_start(), peer);
    }

    /// Handles the end of the connection to a peer.
    pub fn handle_disconnected(&mut self, now: Moment, peer: NodeId) {
        *self.peers.connections.entry(peer).or_default() += 1;
        self.peers.seeds.remove(&peer);
        if self.peers.connected.remove(&peer) {
            self.peers.lost_at.insert(peer, now.time);
            self.update(Update::Confirmed(peer, false));
        }
        self.exchange.handle_reachable(now, peer, false);
    }

    /// Returns whether this node does not know how others can reach it.
    pub fn lacks_address(&self) -> bool {
        self.gossip.own().addresses.is_empty()
    }

    /// Handles the address from which this node reaches a peer. The node announces it if neither
    /// its configuration nor its cluster has one for it.
    pub fn handle_local_address(&mut self, now: Moment, address: Address) {
        self.peers.local_address = Some(address);
        self.announce(now.time);
    }

    /// Handles a gossip message from the process `run_id` of a peer. It is cheaper to handle all
    /// waiting messages before polling the effects. The message is ignored unless that process has
    /// shown that it belongs to this forming.
    ///
    /// # Errors
    /// When the message is malformed, or its sender was removed. It is dropped.
    pub fn handle_gossip(
        &mut self,
        now: Moment,
        from: NodeId,
        run_id: u64,
        bytes: &[u8],
    ) -> Result<(), GossipError> {
        let time = now.time.since_start();
        // Gossip must know of a pause before it handles the messages that have waited since.
        let late = time.saturating_sub(self.gossip.poll_timeout().unwrap_or(time));
        if late > PAUSE {
            self.gossip.handle_late_tick(time, late);
        }
        self.exchange.handle_heard(now, from, run_id);
        if !self.exchange.is_admitted(from, run_id) {
            return Ok(());
        }
        self.gossip.handle_message(time, from, bytes)
    }

    /// Returns the other members that are not removed.
    pub fn other_members(&self) -> impl Iterator<Item = NodeId> {
        let members = self.gossip.members().iter();
        let present = members.filter(|member| member.state != MemberState::Removed);
        let ids = present.map(|member| member.id);
        ids.filter(|&id| id != self.here.node)
    }

    /// Returns the other members as a starting node sees them. `ahead` are those that may have
    /// writes that it has missed.
    pub fn peers_at_start(
        &self,
        now: Time,
        ahead: &BTreeSet<NodeId>,
    ) -> impl Iterator<Item = PeerAtStart> {
        self.other_members().map(move |node| PeerAtStart {
            node,
            name: self.name_of(node),
            is_running: self.is_reachable(node) || self.is_up(now, node),
            is_ahead: ahead.contains(&node),
        })
    }

    /// Returns whether a peer has a connection and is not considered down.
    pub fn is_reachable(&self, peer: NodeId) -> bool {
        self.peers.is_connected(peer) && self.peers.health.get(&peer) != Some(&PeerHealth::Down)
    }

    /// Returns the status of a member. Nobody here observes those in other regions, so one of them
    /// also counts as down while there is no connection to it. So does one of another forming.
    pub(super) fn status_of(&self, now: Time, node: NodeId) -> Option<MemberStatus> {
        let mut status = self.gossip.status(now.since_start(), node)?;
        let is_cut_off = !self.gossip.is_observed_nearby(node) && !self.peers.is_connected(node);
        if (is_cut_off || self.is_foreign(now, node)) && status.state < MemberState::Down {
            let lost_at = self.peers.lost_at.get(&node).copied().unwrap_or_default();
            status.state = MemberState::Down;
            status.since = lost_at.since_start();
        }
        Some(status)
    }

    /// Returns whether a node is this one, or is alive and not suspected.
    pub(super) fn is_up(&self, now: Time, node: NodeId) -> bool {
        let status = self.status_of(now, node);
        node == self.here.node || status.is_some_and(|status| status.state == MemberState::Alive)
    }

    /// Returns the name of a member, or the number of an unknown node.
    pub(super) fn name_of(&self, id: NodeId) -> String {
        let member = self.gossip.members().member(id);
        member.map_or_else(|| id.to_string(), |member| member.name.as_str().to_owned())
    }

    /// Acts on the events of gossip. Returns whether a record has changed.
    pub(super) fn handle_gossip_events(&mut self, now: Time) -> bool {
        let mut is_changed = false;
        while let Some(event) = self.gossip.poll_event() {
            is_changed |= matches!(event, GossipEvent::Changed(_));
            self.handle_gossip_event(now, event);
        }
        if is_changed {
            self.publish_members(now);
            self.ring.hurry(now);
            self.persistence.write_soon(now);
        }
        is_changed
    }

    fn handle_gossip_event(&mut self, now: Time, event: GossipEvent) {
        match event {
            GossipEvent::Changed(peer) => self.publish_health(now, peer),
            GossipEvent::Suspected { peer, level } => {
                tracing::info!(%peer, phi = %level, "a member is suspected");
                self.publish_health(now, peer);
            }
            GossipEvent::Down { peer } => {
                let suspicions = self.gossip.suspicions(now.since_start(), peer).into_iter();
                let observers: Vec<_> = suspicions
                    .map(|suspicion| self.name_of(suspicion.observer))
                    .collect();
                tracing::warn!(%peer, ?observers, "a member is down; others are asked instead");
                self.emit(Effect::Notice(Notice::MemberDown));
                self.publish_health(now, peer);
            }
            GossipEvent::Up { peer } => {
                tracing::info!(%peer, "a member is up again");
                self.publish_health(now, peer);
            }
            GossipEvent::Refuted { incarnation } => {
                let boot = incarnation.boot;
                let count = incarnation.refutations;
                tracing::info!(boot, count, "this node was suspected, and has refuted it");
                self.emit(Effect::Notice(Notice::Refuted));
            }
            GossipEvent::Paused { late } => {
                tracing::warn!(
                    ?late,
                    "this process was paused; it will not suspect any member for the same length \
                     of time"
                );
                self.emit(Effect::Notice(Notice::Paused));
            }
            GossipEvent::Removed => {
                tracing::error!(
                    "this node was permanently removed from the cluster; its data is still on its \
                     disk: stop it, and give it a new certificate and an empty data directory \
                     before it joins again"
                );
            }
            GossipEvent::Unusable(error) => tracing::warn!(%error, "a member record was refused"),
        }
    }

    /// Hands the health of a peer to the coordinators, if it has changed.
    fn publish_health(&mut self, now: Time, peer: NodeId) {
        let status = self.gossip.status(now.since_start(), peer);
        let Some(status) = status.filter(|_| peer != self.here.node) else {
            return;
        };
        let health = match status.state {
            MemberState::Down | MemberState::Removed => PeerHealth::Down,
            MemberState::Suspect => PeerHealth::Suspect,
            MemberState::Alive if status.is_quarantined => PeerHealth::Suspect,
            MemberState::Alive => PeerHealth::Good,
        };
        if self.peers.health.insert(peer, health) != Some(health) {
            self.update(Update::Health(peer, health));
        }
    }

    /// Hands the member records to everything that uses them.
    pub(super) fn publish_members(&mut self, now: Time) {
        self.update(Update::Members(self.gossip.members().clone()));
        self.exchange.set_members(self.gossip.members());
        self.publish_roles(now);
        self.publish_state();
    }

    /// Announces this node's record, if it has changed.
    pub(super) fn announce(&mut self, now: Time) {
        let mut own = self.gossip.own().clone();
        let mark = self.ring.follower.progress().mark;
        own.layout = mark.map(|mark| mark.layout);
        own.stage = mark.map_or_else(Stage::default, |mark| mark.stage);
        if let Some(state) = self.state().filter(|_| own.addresses.is_empty()) {
            // A node that listens on all interfaces does not know its address. The plan of the
            // cluster has one for each of its first members.
            let planned = state.members.member(own.id);
            own.addresses = planned.map_or_else(Vec::new, |member| member.addresses.clone());
            if own.addresses.is_empty() {
                own.addresses.extend(self.peers.local_address.clone());
            }
        }
        self.announce_record(now, own);
    }

    fn announce_record(&mut self, now: Time, own: Member) {
        if let Err(error) = self.gossip.announce(now.since_start(), own) {
            tracing::error!(%error, "this node's record could not be announced");
        }
    }

    /// Gossip sets no timer without peers, but each review also measures the limited buckets, and
    /// looks for unfinished restores.
    pub(super) fn lone_review_timeout(&self) -> Option<Time> {
        let is_alone = self.other_members().next().is_none();
        (is_alone && self.state().is_some()).then_some(self.peers.review_at)
    }

    pub(super) fn handle_gossip_timeout(&mut self, now: Moment) {
        self.gossip.handle_timeout(now.time.since_start());
        if now.time < self.peers.review_at {
            return;
        }
        self.peers.review_at = now.time.after(REVIEW_EVERY);
        let peers: Vec<NodeId> = self.other_members().collect();
        for &peer in &peers {
            // No event reports that the quarantine of a flapping member has ended.
            self.publish_health(now.time, peer);
        }
        self.publish_absence(now.time);
        self.show_members(now.time);
        let is_alone = !peers.is_empty() && !peers.iter().any(|&peer| self.is_up(now.time, peer));
        if is_alone && self.peers.introduce_at <= now.time {
            self.peers.introduce_at = now.time.after(INTRODUCE_EVERY);
            self.introduce_again(now, &peers);
        }
    }

    /// Tells the vnode managers whether a node that owns data is away, if that has changed. Any
    /// such node may keep hints, but the managers only compare with the owners of their vnodes.
    fn publish_absence(&mut self, now: Time) {
        let is_away = |node| !(self.is_up(now, node) && self.peers.is_connected(node));
        let owners = self.agreed_ring().map(RingState::participants);
        let mut owners = owners.into_iter().flatten();
        let is_absent = owners.any(|node| node != self.here.node && is_away(node));
        if std::mem::replace(&mut self.peers.is_member_absent, is_absent) != is_absent {
            self.emit(Effect::Submit(Input::MemberAbsence(is_absent)));
        }
    }

    fn show_members(&mut self, now: Time) {
        let ring = self.agreed_ring();
        let owns_data = |id: NodeId| {
            ring.is_none_or(|ring| {
                let role = ring.roles().role(id);
                role.is_some_and(NodeRole::may_own) || ring.participants().contains(&id)
            })
        };
        let gauge = |member: &Member| {
            let status = self.status_of(now, member.id)?;
            Some(MemberGauge {
                id: member.id,
                name: member.name.as_str().to_owned(),
                state: status.state,
                phi: status.phi.unwrap_or(0.0),
                other_region: self
                    .other_region_of(member.id)
                    .filter(|_| owns_data(member.id)),
                is_former: status.state != MemberState::Alive && !owns_data(member.id),
            })
        };
        let members = self.gossip.members().iter();
        let others = members.filter(|member| member.id != self.here.node);
        let notice = Notice::Members {
            members: others.filter_map(gauge).collect(),
            local_health: self.gossip.health().score(),
        };
        self.emit(Effect::Notice(notice));
    }

    fn other_region_of(&self, node: NodeId) -> Option<Region> {
        let ring = self.ring.used.as_ref().filter(|ring| ring.has_regions())?;
        let region = ring.region_of(node);
        region
            .filter(|_| region != ring.region_of(self.here.node))
            .cloned()
    }

    /// Announces this node as if it had just started, because it hears no peer. A second process
    /// with its certificate may have run: it started later, so the others believe its record and
    /// look for this node at that address.
    fn introduce_again(&mut self, now: Moment, peers: &[NodeId]) {
        let mut own = self.gossip.own().clone();
        own.incarnation = Incarnation::at(Hlc::at(now.wall_ms).to_bits());
        self.announce_record(now.time, own);
        for &peer in peers {
            self.gossip.handle_reachable(now.time.since_start(), peer);
        }
    }
}

/// Returns the record that a process starts with. `last` is the one that its predecessor stored.
pub(super) fn first_record(now: Moment, setup: &ControlSetup, last: Option<&Member>) -> Member {
    let mut own = setup.member.record();
    let mut boot = setup.last_stamp.max(Hlc::at(now.wall_ms)).to_bits();
    if let Some(last) = last {
        // The wall clock may have been set back since the last start, and the new record must win.
        let above_last = last.incarnation.boot.saturating_add(BOOT_MARGIN);
        // A process that was killed before it stored its record has started from the same one. In a
        // tie its addresses could win, and no peer could reach this process to tell it so.
        boot = boot.max(above_last.saturating_add(now.wall_ms % TIE_BREAK_MS));
        if own.addresses.is_empty() {
            own.addresses.clone_from(&last.addresses);
        }
    }
    own.incarnation = Incarnation::at(boot);
    own.http.clone_from(&setup.http);
    own
}

/// How far the number of a new start is above the last record. A running node may have announced
/// itself under higher numbers than the record on its disk has.
const BOOT_MARGIN: u64 = 1 << 32;
/// Hours, and still small beside [`BOOT_MARGIN`].
const TIE_BREAK_MS: u64 = 1 << 24;
/// If gossip has been due for this long, the process was paused.
const PAUSE: Duration = Duration::from_millis(500);
/// How late the end of a quarantine is noticed, and how stale the gauges of members can be. Each
/// review visits all members, so it does not run at every timeout of gossip.
const REVIEW_EVERY: Duration = Duration::from_secs(1);
/// How often a node that hears no peer announces itself again.
const INTRODUCE_EVERY: Duration = Duration::from_secs(5);
