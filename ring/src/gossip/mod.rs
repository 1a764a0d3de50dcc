//! Gossip: how nodes learn about other members and their failures.
//!
//! Each node has one [`Gossip`] state machine, which turns received messages and time into messages
//! to send:
//!
//! ```text
//!   message      interval          receivers                  purpose
//!   heartbeat    500 ms            my observers, at most 8    show that I am alive
//!   push         200 ms, if any    3 random live members      updates reach all in log(n) rounds;
//!                                                             this node's own ones go at once
//!   pull         1 s               1 random live member       finds what pushes missed
//!   probe        after a silence   3 random helpers           is the node down, or only my link?
//!   join         at the start      a seed or known member     all records, once
//! ```
//!
//! Updates are member records, which each node writes about itself, and suspicions. Pushing them is
//! rumour mongering with a fixed number of repetitions (Demers et al., *Epidemic Algorithms for
//! Replicated Database Maintenance*, PODC 1987; SWIM, DSN 2002). It reaches all but a few nodes.
//! Pulling is anti-entropy by fingerprints. It reaches the remaining ones, and costs two small
//! messages if there is no difference. No message grows with the cluster and no node sends more in
//! a larger one, except to a joining node.
//!
//! A member is *suspect* or *down* according to the [verdict](crate::detector::Verdicts) that each
//! node computes from the suspicions it has received. A node that learns of a suspicion about
//! itself raises its incarnation and publishes it, which ends all suspicions of the former
//! incarnation.
//!
//! ## Driving it
//!
//! Pass every received message to [`Gossip::handle_message`], with the node id from the sender's
//! certificate. Call [`Gossip::handle_timeout`] at the time that [`Gossip::poll_timeout`] returns.
//! After each call, drain [`Gossip::poll_transmit`] and [`Gossip::poll_event`]. After a pause of
//! the process call [`Gossip::handle_late_tick`] first, then pass the messages that have waited in
//! the socket, then the timeout. Report new connections to [`Gossip::handle_reachable`].
//!
//! Times are durations since the process started, from a clock that does not jump.

mod config;
mod digest;
mod join;
mod neighbours;
mod output;
mod probe;
mod pull;
mod push;
mod receive;
mod status;
#[cfg(test)]
mod tests;
mod update_queue;
mod updates;
mod wire;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::detector::{Flaps, LocalHealth, Overlay, Verdicts};
use crate::id::{ClusterId, NodeId};
use crate::membership::{Member, MemberMap, MemberState};
use digest::MemberDigest;
use join::JoinRequest;
use neighbours::Neighbours;
use probe::{ObservedNode, RelayedPing};
use update_queue::UpdateQueue;
use wire::{GossipMessage, GossipUpdate};

pub use config::GossipConfig;
pub use output::{AnnounceError, Delivery, GossipEvent, GossipTransmit};
pub use status::MemberStatus;
pub use wire::{GossipError, MAX_DATAGRAM, MAX_PAGE, MAX_RECORD, MalformedMessage};

/// The gossip state machine of one node. The [module](self) describes how to drive it.
#[derive(Debug)]
pub struct Gossip {
    config: GossipConfig,
    cluster: ClusterId,
    own: Member,
    members: MemberMap,
    /// Since when each member is known, or up again.
    since: BTreeMap<NodeId, Duration>,
    random: fastrand::Rng,
    overlay: Overlay,
    neighbours: Neighbours,
    /// The nodes that receive this node's heartbeats.
    observers: Vec<NodeId>,
    /// The nodes that this node observes.
    observed_nodes: BTreeMap<NodeId, ObservedNode>,
    /// The other members that are neither down nor removed.
    live: Vec<NodeId>,
    down: Vec<NodeId>,
    /// Whether the set of live members has changed and the four fields above are not updated yet.
    is_stale: bool,
    verdicts: Verdicts,
    /// Members that observe nobody.
    guests: BTreeSet<NodeId>,
    flaps: Flaps,
    health: LocalHealth,
    digest: MemberDigest,
    update_queue: UpdateQueue,
    /// Probes for other nodes, by the nonce of the ping.
    relays: BTreeMap<u32, RelayedPing>,
    nonce: u32,
    /// The sequence of this node's last suspicion.
    sequence: u64,
    timers: Timers,
    joining: Option<JoinRequest>,
    transmits: VecDeque<GossipTransmit>,
    events: VecDeque<GossipEvent>,
}

/// When the periodic tasks are due.
#[derive(Debug)]
struct Timers {
    heartbeat: Duration,
    check: Duration,
    push: Duration,
    pull: Duration,
}

impl Gossip {
    /// Creates the gossip of the node that `own` describes. `own` has the incarnation of this
    /// process, and `known` are the members that the previous incarnation has stored.
    ///
    /// The same `seed` gives the same behaviour. The caller draws it at random.
    ///
    /// # Errors
    /// When a record exceeds its limits.
    pub fn new(
        now: Duration,
        cluster: ClusterId,
        own: Member,
        known: &MemberMap,
        seed: u64,
        config: GossipConfig,
    ) -> Result<Self, AnnounceError> {
        let mut random = fastrand::Rng::with_seed(seed);
        let overlay = Overlay::new(cluster, config.detector.observers);
        let (nonce, sequence) = (random.u32(..), own.incarnation.boot);
        let timers = Timers::new(now, &config, &mut random);
        let mut gossip = Self {
            config,
            cluster,
            own: own.clone(),
            members: MemberMap::new(),
            since: BTreeMap::new(),
            random,
            overlay,
            neighbours: Neighbours::default(),
            observers: Vec::new(),
            observed_nodes: BTreeMap::new(),
            live: Vec::new(),
            down: Vec::new(),
            is_stale: true,
            verdicts: Verdicts::default(),
            guests: BTreeSet::new(),
            flaps: Flaps::default(),
            health: LocalHealth::new(now),
            digest: MemberDigest::new(),
            update_queue: UpdateQueue::default(),
            relays: BTreeMap::new(),
            nonce,
            sequence,
            timers,
            joining: None,
            transmits: VecDeque::new(),
            events: VecDeque::new(),
        };
        gossip.restore_members(now, known)?;
        gossip.announce(now, own)?;
        gossip.refresh(now);
        if !gossip.live.is_empty() {
            gossip.joining = Some(JoinRequest::new(now, None));
        }
        gossip.events.clear();
        Ok(gossip)
    }

    /// Publishes a new record of this node: name, addresses, zone and so on. The record reaches all
    /// members within seconds.
    ///
    /// The state machine sets incarnation and version itself: it raises the version if anything has
    /// changed, and adopts a higher incarnation. In a large cluster do not publish values that
    /// change every second, because each change is sent to every node.
    ///
    /// # Errors
    /// When the record exceeds its limits or does not fit into a datagram. Nothing is changed then.
    pub fn announce(&mut self, now: Duration, own: Member) -> Result<(), AnnounceError> {
        let incarnation = own.incarnation.max(self.own.incarnation);
        let version = self.own.version;
        let mut own = Member {
            incarnation,
            version,
            state: MemberState::Alive,
            ..own
        };
        own.check()
            .map_err(|error| AnnounceError::Members(error.into()))?;
        let size = wire::encode_member(&own).len();
        if size > MAX_RECORD {
            return Err(AnnounceError::TooLarge { size });
        }
        if self.members.member(own.id) == Some(&own) || self.is_removed() {
            return Ok(());
        }
        own.version += 1;
        self.own = own;
        self.publish_own_record(now);
        Ok(())
    }

    /// Merges records that arrived in another way, for instance with the plan of an `init`.
    pub fn handle_members(&mut self, now: Duration, members: &MemberMap) {
        for member in members.iter() {
            self.merge_record(now, member.clone(), true);
        }
        self.refresh(now);
    }

    /// Removes another member for good, on behalf of the operator. Returns whether that is new. A
    /// node cannot remove itself: it would fall silent before any other node had learned of it.
    pub fn remove(&mut self, now: Duration, id: NodeId) -> bool {
        let other = self.members.member(id).filter(|_| id != self.own.id);
        let Some(member) = other else {
            return false;
        };
        let removed = Member {
            state: MemberState::Removed,
            ..member.clone()
        };
        let is_new = self.merge_record(now, removed, true);
        self.refresh(now);
        is_new
    }

    /// Sets the members that have no part in judging whether others are down, because they have no
    /// role. All nodes must be told the same.
    pub fn set_guests(&mut self, now: Duration, guests: BTreeSet<NodeId>) {
        if guests != self.guests {
            self.guests = guests;
            self.is_stale = true;
            self.refresh(now);
        }
    }

    /// Handles a pause of this process: a timer fired `late`, or the machine was suspended for that
    /// long. No node is suspected because of it.
    pub fn handle_late_tick(&mut self, now: Duration, late: Duration) {
        let config = &self.config.detector;
        let shift = self.health.handle_late_tick(now, late, config);
        for observed in self.observed_nodes.values_mut() {
            observed.handle_pause(now, shift);
        }
        self.relays.clear();
        // Tasks that were due in the meantime are due now, and do not count as late again.
        self.timers.forgive(now);
        self.events.push_back(GossipEvent::Paused { late });
    }

    /// Handles a new connection to `peer`: sends it this node's record, and a pull that finds all
    /// other differences. So a node that was restarted or cut off is up again for its peers after
    /// one round trip, not only after its next heartbeat. Both messages go by stream, because a
    /// datagram could overtake the first messages of the connection.
    pub fn handle_reachable(&mut self, now: Duration, peer: NodeId) {
        let is_other = self.members.member(peer).is_some() && peer != self.own.id;
        if !is_other || self.is_removed() {
            return;
        }
        let own = GossipUpdate::Member(Box::new(self.own.clone()));
        self.send_stream(peer, GossipMessage::Push(vec![own]));
        let root = self.digest.root();
        self.send_stream(peer, GossipMessage::Pull { root });
        if let Some(joining) = &mut self.joining {
            joining.hurry(now);
        }
    }

    /// Runs the tasks that are due. Call it at the time that [`Gossip::poll_timeout`] returns. If
    /// it is called much later, this node was paused.
    pub fn handle_timeout(&mut self, now: Duration) {
        let Some(due) = self.poll_timeout() else {
            return;
        };
        let late = now.saturating_sub(due);
        if late > self.config.pause_threshold {
            self.handle_late_tick(now, late);
        }
        if now >= self.timers.heartbeat {
            let jitter = 0.9 + self.random.f64() / 5.0;
            let interval = self.config.detector.interval().mul_f64(jitter);
            self.timers.heartbeat = now.saturating_add(interval);
            self.send_heartbeats();
        }
        if now >= self.timers.check {
            self.timers.check = now.saturating_add(CHECK_EVERY);
            self.check(now);
        }
        if now >= self.timers.push {
            self.timers.push = now.saturating_add(self.config.push_interval.max(MIN_INTERVAL));
            self.push(now);
        }
        if now >= self.timers.pull {
            self.timers.pull = now.saturating_add(self.config.pull_interval.max(MIN_INTERVAL));
            self.pull();
        }
        self.request_all_members(now);
        self.refresh(now);
    }

    /// Returns the next message to send.
    pub fn poll_transmit(&mut self) -> Option<GossipTransmit> {
        self.transmits.pop_front()
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<GossipEvent> {
        self.events.pop_front()
    }

    /// Returns when to call [`Gossip::handle_timeout`]; `None` while there are no other members.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let is_alone = self.live.is_empty() && self.down.is_empty() && self.joining.is_none();
        if is_alone || self.is_removed() {
            return None;
        }
        let Timers {
            heartbeat,
            check,
            push,
            pull,
        } = self.timers;
        Some(heartbeat.min(check).min(push).min(pull))
    }

    /// Checks edges, probes and suspicions, ten times a second.
    fn check(&mut self, now: Duration) {
        let config = self.config.detector.clone();
        self.health.handle_timeout(now, &config);
        self.flaps.handle_timeout(now);
        self.expire_relays(now);
        self.check_edges(now);
        self.verdicts.expire(now, &config);
        let subjects: Vec<NodeId> = self.verdicts.subjects().collect();
        for subject in subjects {
            self.judge(now, subject);
        }
    }
}

impl Timers {
    /// Schedules each task at a random time within its first interval, so that nodes that start
    /// together do not always send at the same time.
    fn new(now: Duration, config: &GossipConfig, random: &mut fastrand::Rng) -> Self {
        let mut within = |every: Duration| now.saturating_add(every.mul_f64(random.f64()));
        Self {
            heartbeat: within(config.detector.interval()),
            check: within(CHECK_EVERY),
            push: within(config.push_interval.max(MIN_INTERVAL)),
            pull: within(config.pull_interval.max(MIN_INTERVAL)),
        }
    }

    /// Moves overdue tasks to `now`.
    fn forgive(&mut self, now: Duration) {
        let Self {
            heartbeat,
            check,
            push,
            pull,
        } = self;
        for due in [heartbeat, check, push, pull] {
            *due = now.max(*due);
        }
    }
}

/// The interval between two checks of the edges. It adds to the detection time.
const CHECK_EVERY: Duration = Duration::from_millis(100);
const MIN_INTERVAL: Duration = Duration::from_millis(1);
