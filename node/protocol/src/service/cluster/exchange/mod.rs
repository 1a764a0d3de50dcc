//! Spreads the agreed state of a cluster: first a digest, then the state where digests differ.
//!
//! Every five seconds this node asks the next peer, and every peer that did not answer last time.
//! After a change it asks all reachable peers at once, so that a new bucket is known everywhere
//! within a round trip. States are joined, so lost, late and repeated messages do no harm.
//!
//! [`Gossip`](ring::gossip::Gossip) spreads the member records. The state carries a copy for a node
//! that knows no member yet, and for the next start of this node. The digest leaves them out.
//!
//! The first exchange on a connection also shows whether the peer belongs to the same forming
//! (`admission`). Until it has, the connection is used for nothing else.
//!
//! ```text
//!   A                                B
//!   |-- Hello ---------------------->|   once per connection
//!   |<- Welcome ---------------------|
//!   |-- Exchange(digest of A) ------>|   equal: Same, and that was all
//!   |<- State(B) --------------------|   A joins; if A still knows more than B:
//!   |-- Exchange(State(A)) --------->|   B joins
//!   |<- Joined ----------------------|
//! ```

mod admission;
mod answer;
mod changes;
mod votes;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use serde_bytes::ByteBuf;

use crate::service::cluster::admitted_peers::{Admitted, ForeignNodes};
use crate::service::cluster::ballots::{DiskId, Voter};
use crate::service::cluster::messages::{
    ClusterRefusal, ClusterReply, ClusterRequest, Hello, Offer,
};
use crate::service::cluster::run_ids::{Alarm, RunIds};
use crate::service::cluster::state::{Changed, ClusterState, StateError};
use common::gate::Gate;
use common::time::{Moment, Time};
use ring::{MemberMap, NodeId};

/// How often states are compared, and which ones are taken.
#[derive(Debug, Clone)]
pub struct ExchangeConfig {
    /// The time between two rounds, jittered by a quarter. Default 5 s. While nothing changes, a
    /// round costs one small message.
    pub every: Duration,
    /// The oldest format that a peer's state or a plan may have. Default [`Gate::OLDEST`].
    pub oldest_format: u8,
}

impl Default for ExchangeConfig {
    fn default() -> Self {
        Self {
            every: Duration::from_secs(5),
            oldest_format: Gate::OLDEST,
        }
    }
}

/// A request to a peer. The shell passes the reply to [`Exchange::handle_reply`]. Each peer has at
/// most one request under way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transmit {
    /// The peer.
    pub to: NodeId,
    /// The request.
    pub request: ClusterRequest,
}

/// Something that the shell has to act on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The state changed: store it, and update everything that uses it.
    Changed(Changed),
    /// A process of a peer belongs to this forming: accept its gossip and its requests.
    Admitted {
        /// The peer.
        peer: NodeId,
        /// The peer's run id.
        instance: u64,
    },
    /// The connection to this peer leads to such a process: use it.
    Confirmed(NodeId),
    /// Two live processes have the same node id. Repeated while it lasts.
    Alarmed(Alarm),
    /// A peer refused a request of this node.
    Refused {
        /// Who.
        peer: NodeId,
        /// Why.
        refusal: ClusterRefusal,
    },
    /// This node refused the state of a peer.
    Unusable {
        /// Who.
        peer: NodeId,
        /// Why.
        error: StateError,
    },
}

/// Keeps this node's state equal to that of its peers. Call `handle_*`, then drain every `poll_*`.
#[derive(Debug)]
pub struct Exchange {
    here: Hello,
    config: ExchangeConfig,
    random: fastrand::Rng,
    state: Option<Known>,
    voter: Voter,
    peers: BTreeMap<NodeId, Peer>,
    asked_last: NodeId,
    next_round: Time,
    run_ids: RunIds,
    admitted: Admitted,
    foreign: ForeignNodes,
    /// Until when this node considers itself one of two processes with one id.
    alarm_until: Option<Time>,
    /// The last node for which an alarm was reported, and when.
    alarm_told: Option<(NodeId, Time)>,
    transmits: VecDeque<Transmit>,
    events: VecDeque<Event>,
}

/// The state, its canonical bytes, and the digest of all but its members.
#[derive(Debug)]
struct Known {
    state: ClusterState,
    bytes: Vec<u8>,
    digest: u64,
}

/// A peer that can be reached.
#[derive(Debug, Default)]
struct Peer {
    /// The process that has answered the hello.
    run_id: Option<u64>,
    is_confirmed: bool,
    asking: bool,
    /// The state has changed since this peer was asked.
    due: bool,
}

impl Exchange {
    /// Starts with the state from the data directory, if there is one.
    pub fn new(
        now: Moment,
        here: Hello,
        state: Option<ClusterState>,
        seed: u64,
        config: ExchangeConfig,
    ) -> Result<Self, StateError> {
        let state = state.map(|state| Known::of(state, here)).transpose()?;
        Ok(Self {
            here,
            config,
            random: fastrand::Rng::with_seed(seed),
            state,
            voter: Voter::new(DiskId(here.instance)),
            peers: BTreeMap::new(),
            asked_last: here.node,
            next_round: now.time,
            run_ids: RunIds::default(),
            admitted: Admitted::default(),
            foreign: ForeignNodes::default(),
            alarm_until: None,
            alarm_told: None,
            transmits: VecDeque::new(),
            events: VecDeque::new(),
        })
    }

    /// Updates the copy of the member records, which is stored and sent with the state. This starts
    /// no exchange. Does nothing before there is a state.
    pub fn set_members(&mut self, members: &MemberMap) {
        let Some(known) = &self.state else { return };
        let state = ClusterState {
            members: members.clone(),
            ..known.state.clone()
        };
        // The digest does not cover the members.
        let digest = known.digest;
        match state.encode() {
            Ok(bytes) => {
                self.state = Some(Known {
                    state,
                    bytes,
                    digest,
                });
            }
            Err(error) => self.events.push_back(Event::Unusable {
                peer: self.here.node,
                error,
            }),
        }
    }

    /// A process of a peer was heard outside of this exchange.
    pub fn handle_heard(&mut self, now: Moment, peer: NodeId, run_id: u64) {
        self.run_ids.heard(now.time, peer, run_id);
    }

    /// A peer has become reachable over a new connection, or unreachable.
    pub fn handle_reachable(&mut self, now: Moment, peer: NodeId, reachable: bool) {
        self.peers.remove(&peer);
        if reachable && peer != self.here.node {
            self.peers.insert(
                peer,
                Peer {
                    due: true,
                    ..Peer::default()
                },
            );
            self.ask(peer);
            self.next_round = self.next_round.max(now.time);
        }
    }

    /// A peer has replied to a [`Transmit`]; `None` if the call failed.
    pub fn handle_reply(&mut self, now: Moment, from: NodeId, reply: Option<ClusterReply>) {
        let go_on = match reply.filter(|_| !self.is_removed(from)) {
            Some(ClusterReply::Welcome {
                instance: run_id, ..
            }) => {
                self.heard(now, from, run_id);
                self.peers.get_mut(&from).is_some_and(|peer| {
                    peer.run_id = Some(run_id);
                    peer.due
                })
            }
            Some(ClusterReply::State(bytes)) => {
                // The peer still counts as being asked, so a change here only marks it as due.
                let peer_lacks_something = self.take_in(now, from, &bytes);
                // Only the state shows a peer with another digest which forming it deals with.
                if peer_lacks_something || (self.state.is_some() && self.is_unconfirmed(from)) {
                    return self.offer_state(from);
                }
                false
            }
            Some(ClusterReply::Blank) if self.state.is_some() => return self.offer_state(from),
            Some(ClusterReply::Refused(refusal)) => {
                self.handle_refusal(now, from, refusal);
                // Asked again in its next round, not at once.
                false
            }
            Some(ClusterReply::Same | ClusterReply::Joined) => {
                self.admit(from, self.run_id_of(from));
                self.confirm(from);
                self.peers.get(&from).is_some_and(|peer| peer.due)
            }
            Some(
                ClusterReply::Blank | ClusterReply::Initialised { .. } | ClusterReply::Vote { .. },
            ) => self.peers.get(&from).is_some_and(|peer| peer.due),
            None => {
                // The call was lost: ask again in the next round, without waiting for this peer's
                // turn.
                self.peers.entry(from).and_modify(|peer| peer.due = true);
                if self.is_unconfirmed(from) && !self.is_removed(from) {
                    self.next_round = self.next_round.min(now.time.after(CONFIRM_AGAIN));
                }
                false
            }
        };
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.asking = false;
        }
        if go_on {
            self.ask(from);
        }
    }

    /// Starts the next round. Called at the time that [`Exchange::poll_timeout`] returned.
    pub fn handle_timeout(&mut self, now: Moment) {
        self.alarm_until = self.alarm_until.filter(|&until| now.time < until);
        if now.time < self.next_round {
            return;
        }
        let every = match self.alarm_until {
            Some(_) => self.config.every.min(ROUNDS_IN_ALARM),
            None => self.config.every,
        };
        self.next_round = now.time.after(jittered(every, &mut self.random));
        let after = self.peers.range((Excluded(self.asked_last), Unbounded));
        let next = after.map(|(&peer, _)| peer).next();
        let next = next.or_else(|| self.peers.keys().next().copied());
        self.asked_last = next.unwrap_or(self.asked_last);
        let due = self.peers.iter().filter(|(_, peer)| peer.due);
        let due: Vec<NodeId> = due.map(|(&peer, _)| peer).collect();
        due.into_iter().chain(next).for_each(|peer| self.ask(peer));
    }

    /// The next request to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.transmits.pop_front()
    }

    /// The next event for the shell.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// When to call [`Exchange::handle_timeout`]. Without a reachable peer there are no rounds,
    /// only the end of an alarm.
    pub fn poll_timeout(&self) -> Option<Time> {
        let round = (!self.peers.is_empty()).then_some(self.next_round);
        round.into_iter().chain(self.alarm_until).min()
    }

    /// The state; `None` before this node belongs to a cluster.
    pub fn state(&self) -> Option<&ClusterState> {
        self.state.as_ref().map(|known| &known.state)
    }

    /// The digest of the state. It is 0 before there is one, so a peer that has a state sends it.
    pub fn digest(&self) -> u64 {
        self.state.as_ref().map_or(0, |known| known.digest)
    }

    /// The state's canonical bytes, for the data directory.
    pub fn encoded_state(&self) -> Option<&[u8]> {
        self.state.as_ref().map(|known| &known.bytes[..])
    }

    /// Whether this node must not coordinate because another live process has its id. The alarm
    /// ends three seconds after a peer has last reported it.
    pub fn alarm(&self, now: Moment) -> Option<Alarm> {
        let node = self.here.node;
        let until = self.alarm_until.filter(|&until| now.time < until);
        until.map(|_| Alarm::DuplicateNode { node })
    }

    fn handle_refusal(&mut self, now: Moment, from: NodeId, refusal: ClusterRefusal) {
        if matches!(refusal, ClusterRefusal::Unusable { .. }) {
            // A peer of this forming has seen the secret, although it has not joined the state.
            self.confirm(from);
        }
        let is_duplicate = refusal == ClusterRefusal::DuplicateNode;
        if is_duplicate {
            self.raise_alarm(now);
        }
        if is_duplicate || self.is_unconfirmed(from) {
            // Asked in every round, to learn when it is over.
            self.peers.entry(from).and_modify(|peer| peer.due = true);
        }
        if let ClusterRefusal::Removed { ring, forming } = &refusal {
            self.learn_of_removal(now, from, ring, *forming);
        }
        self.events.push_back(Event::Refused {
            peer: from,
            refusal,
        });
    }

    /// Sends the next request to a peer, unless one is under way.
    fn ask(&mut self, to: NodeId) {
        let offer = Offer::Digest(self.digest());
        let Some(peer) = self.peers.get_mut(&to) else {
            return;
        };
        let request = if peer.run_id.is_some() {
            ClusterRequest::Exchange {
                instance: self.here.instance,
                offer,
            }
        } else {
            ClusterRequest::Hello(self.here)
        };
        if !peer.asking {
            peer.asking = true;
            peer.due = peer.run_id.is_none();
            self.transmits.push_back(Transmit { to, request });
        }
    }

    fn offer_state(&mut self, to: NodeId) {
        let (Some(peer), Some(known)) = (self.peers.get_mut(&to), &self.state) else {
            return;
        };
        peer.asking = true;
        peer.due = false;
        let offer = Offer::State(ByteBuf::from(known.bytes.clone()));
        let request = ClusterRequest::Exchange {
            instance: self.here.instance,
            offer,
        };
        self.transmits.push_back(Transmit { to, request });
    }

    /// Asks all peers, each as soon as no request to it is under way.
    fn tell_all(&mut self, now: Moment) {
        self.next_round = now
            .time
            .after(jittered(self.config.every, &mut self.random));
        let peers: Vec<NodeId> = self.peers.keys().copied().collect();
        for peer in peers {
            if let Some(peer) = self.peers.get_mut(&peer) {
                peer.due = true;
            }
            self.ask(peer);
        }
    }
}

fn jittered(every: Duration, random: &mut fastrand::Rng) -> Duration {
    every.mul_f64(0.75 + random.f64() / 2.0)
}

/// How soon a lost call is repeated if the connection is of no use without its reply.
const CONFIRM_AGAIN: Duration = Duration::from_millis(250);
/// The time between two rounds during an alarm, so that its end is noticed soon.
const ROUNDS_IN_ALARM: Duration = Duration::from_secs(1);
