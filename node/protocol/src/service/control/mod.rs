//! The control plane of a node: one machine that decides everything about the cluster as a whole.
//!
//! ```text
//!   connections, gossip ──>  ┌─────────────────────────────┐ ──> Update    coordinators and APIs
//!   requests of peers ─────> │ Exchange      agreed state  │ ──> Submit    the vnode manager
//!   tasks of clients ──────> │ Gossip        who is alive  │ ──> Persist   the disk
//!   replies, reports ──────> │ RingFollower  ring changes  │ ──> Call, Survey, Gossip    peers
//!   finished work, time ───> └─────────────────────────────┘ ──> Reply, Respond, Describe
//! ```
//!
//! A driver calls `handle_*`, and then carries out every [`Effect`] that [`Control::poll_effect`]
//! returns, in order. A request comes with a *ticket*, a number that the driver has not used
//! before. Exactly one effect with that ticket answers it.
//!
//! | file | what it decides |
//! |---|---|
//! | `agreed_state` | the replies to peers; what follows from a change of the agreed state |
//! | `members` | who is reachable; this node's own record; what follows from gossip |
//! | `identity` | what the node says of its forming, of other ones, and of the wait for one |
//! | `persistence` | when the state is written, and which replies wait for that |
//! | `ring_changes` | which ring the node works by; who makes the next layout, and when |
//! | `tasks` | which of the following files a client's request goes to |
//! | `buckets` | whether the task for a bucket needs a ballot |
//! | `ballots` | when this node asks for votes, and what it does with them |
//! | `proposals` | which tasks a ballot proposes, and how they end |
//! | `voters` | the ballots that no client asks for |
//! | `access` | changes of the access rules; when the gate may open |
//! | `spread` | which members a change is pushed to, and when its client is answered |
//! | `ring_requests` | staging and applying roles; the removal of retiring nodes |
//! | `surveys` | commands that cannot be undone first ask all nodes for their condition |
//! | `serving` | whether the node accepts operations: drain, stop, alarms |
//!
//! To add a command that changes the agreed state, give it a case in `tasks`, change the state
//! through the [`Exchange`], and answer with `spread` or a `Promise` of `persistence`.

mod access;
mod agreed_state;
mod ballots;
mod buckets;
mod effect;
mod identity;
mod member_info;
mod members;
mod persistence;
mod proposals;
mod ring_changes;
mod ring_requests;
mod serving;
mod spread;
mod stored_state;
mod surveys;
mod tasks;
#[cfg(test)]
mod tests;
mod voters;

use std::collections::{BTreeMap, VecDeque};

use thiserror::Error;

use crate::node::vnode_manager::StrongScope;
use crate::service::cluster::{
    ClusterState, Exchange, ExchangeConfig, Hello, InitMember, StateError,
};
use crate::vnode::core::Policies;
use ballots::Ballots;
use common::time::{Moment, Time};
use crdt::Hlc;
use members::Peers;
use persistence::Persistence;
use ring::gossip::{AnnounceError, Gossip, GossipConfig};
use ring::{Address, RingState};
use ring_changes::RingChanges;
use serving::Serving;
use spread::PendingChange;
use surveys::Surveys;

pub use effect::{Call, Effect, MemberGauge, Notice, Subject, Update};
pub use ring_changes::{LayoutJob, MadeLayout};
pub use serving::{OwnState, Standing};
pub use stored_state::StoredState;
pub use surveys::Reports;

/// Decides what a node does about its cluster. The [module](self) describes how to drive it.
#[derive(Debug)]
pub struct Control {
    here: Hello,
    exchange: Exchange,
    gossip: Gossip,
    peers: Peers,
    persistence: Persistence,
    ring: RingChanges,
    /// The changes that wait for other members, by the ticket of the request.
    changes: BTreeMap<u64, PendingChange>,
    ballots: Ballots,
    surveys: Surveys,
    serving: Serving,
    /// This process found no agreed state on its disk.
    has_started_empty: bool,
    /// The agreed state has this node as a voter, and names no other disk for it.
    is_disk_trusted: bool,
    /// The policies that were last sent to the vnode manager.
    policies: Policies,
    /// The scope of strong keys that was last sent to the vnode manager.
    strong_scope: StrongScope,
    effects: VecDeque<Effect>,
}

/// What a process starts with.
#[derive(Debug)]
pub struct ControlSetup {
    /// The identity of the process.
    pub here: Hello,
    /// The node as it is configured. Without addresses it uses those that it had before.
    pub member: InitMember,
    /// The address of its HTTP port, if peers can use it.
    pub http: Option<Address>,
    /// The bytes of the last [`Effect::Persist`], decoded. `None` if it belongs to no cluster yet.
    pub stored: Option<StoredState>,
    /// The data directory is a copy, whose ring may be out of date.
    pub is_restored: bool,
    /// The latest stamp of the previous process.
    pub last_stamp: Hlc,
    /// The oldest format that the process works with. Tests of the gate pass a lower one than
    /// [`Gate::OLDEST`](common::gate::Gate::OLDEST), which may be the newest one too.
    pub oldest_format: u8,
    /// The source of all randomness.
    pub seed: u64,
}

/// Why a node cannot start with its stored state.
#[derive(Debug, Error)]
pub enum SetupError {
    /// The agreed state cannot be used.
    #[error(transparent)]
    State(#[from] StateError),
    /// A member record cannot be used.
    #[error(transparent)]
    Members(#[from] AnnounceError),
}

impl Control {
    /// Starts the machine. Its first effects hand the stored state to the rest of the node.
    ///
    /// # Errors
    /// When the stored state or the node's own record exceeds a limit.
    pub fn new(now: Moment, setup: ControlSetup) -> Result<Self, SetupError> {
        let here = setup.here;
        let seed = setup.seed;
        let known = setup
            .stored
            .as_ref()
            .map(|stored| stored.state.members.clone());
        let known = known.unwrap_or_default();
        let own = members::first_record(now, &setup, known.member(here.node));
        let time = now.time.since_start();
        let config = GossipConfig::default();
        let exchange_config = ExchangeConfig {
            oldest_format: setup.oldest_format,
            ..ExchangeConfig::default()
        };
        let voter = setup
            .stored
            .as_ref()
            .and_then(|stored| stored.voter.clone());
        let (state, progress) = setup
            .stored
            .map(|stored| (stored.state, stored.progress))
            .unzip();
        let mut control = Self {
            here,
            has_started_empty: state.is_none(),
            is_disk_trusted: false,
            gossip: Gossip::new(time, here.cluster, own, &known, seed, config)?,
            exchange: Exchange::new(now, here, state, seed, exchange_config)?,
            peers: Peers::default(),
            persistence: Persistence::default(),
            ring: RingChanges::new(here.node, progress.unwrap_or_default()),
            changes: BTreeMap::new(),
            ballots: Ballots::new(seed),
            surveys: Surveys::default(),
            serving: Serving::new(setup.is_restored),
            policies: Policies::default(),
            strong_scope: StrongScope::default(),
            effects: VecDeque::new(),
        };
        if let Some(voter) = voter {
            control.exchange.resume_voting(voter);
        }
        if control.state().is_some() {
            control.publish_members(now.time);
            control.publish_transfer_limit();
            control.publish_stored_drops();
            control.publish_disk_loss();
            control.publish_policies();
            control.publish_strong_scope();
            control.follow_ring(now);
            control.postpone_upkeep(now.time);
        } else {
            tracing::info!(
                "this node has not joined a cluster yet; cluster.expect or `starling init` \
                 creates one"
            );
        }
        control.announce(now.time);
        Ok(control)
    }

    /// Returns what the driver must do next.
    pub fn poll_effect(&mut self, now: Moment) -> Option<Effect> {
        if self.effects.is_empty() {
            self.settle(now);
        }
        while self.effects.is_empty() && self.advance_ballots(now) {
            self.settle(now);
        }
        self.effects.pop_front()
    }

    /// Returns when to call [`Control::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Time> {
        let timeouts = [
            self.exchange.poll_timeout(),
            self.gossip.poll_timeout().map(Time::at),
            self.lone_review_timeout(),
            self.persistence.poll_timeout(),
            self.ring.poll_timeout(),
            self.surveys.poll_timeout(),
            self.changes.values().map(PendingChange::deadline).min(),
            self.ballots.poll_timeout(),
            self.serving.poll_timeout(),
        ];
        timeouts.into_iter().flatten().min()
    }

    /// Does what is due. Calling it too early does no harm.
    pub fn handle_timeout(&mut self, now: Moment) {
        let is_due = |time: Option<Time>| time.is_some_and(|time| time <= now.time);
        if is_due(self.exchange.poll_timeout()) {
            self.exchange.handle_timeout(now);
        }
        if is_due(self.gossip.poll_timeout().map(Time::at)) || is_due(self.lone_review_timeout()) {
            self.handle_gossip_timeout(now);
        }
        if is_due(self.persistence.poll_timeout()) {
            self.persist();
        }
        if is_due(self.ring.poll_timeout()) {
            self.handle_ring_timeout(now);
        }
        self.finish_surveys(now);
        self.finish_changes(now);
    }

    /// Returns the agreed state. `None` before the node belongs to a cluster.
    pub fn state(&self) -> Option<&ClusterState> {
        self.exchange.state()
    }

    fn agreed_ring(&self) -> Option<&RingState> {
        self.state()?.ring.as_ref()
    }

    /// Acts on the events of the exchange and of gossip until neither has any, since each can cause
    /// events of the other. Then it sends their messages.
    fn settle(&mut self, now: Moment) {
        while self.handle_exchange_events(now) || self.handle_gossip_events(now.time) {}
        // The exchange goes first: its hello must be the first message on a new connection.
        while let Some(transmit) = self.exchange.poll_transmit() {
            self.emit(Effect::Call {
                peers: vec![transmit.to],
                call: Call::Exchange(self.peers.connection(transmit.to)),
                request: transmit.request,
            });
        }
        while let Some(transmit) = self.gossip.poll_transmit() {
            if self.peers.is_connected(transmit.to) {
                self.emit(Effect::Gossip(transmit));
            }
        }
        self.publish_own_state(now);
    }

    fn emit(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    fn update(&mut self, update: Update) {
        self.emit(Effect::Update(update));
    }
}
