//! The other owners of this node's vnodes, and the calls in flight to these peers.

use std::collections::btree_map::OccupiedEntry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::laggards::Strikes;
use crate::base::keys::KeyPrefix;
use crate::base::messages::{CopyJournal, Fingerprint, Outlook, PeerReply, PeerRequest};
use crate::node::batch::{Batch, Output};
use crate::node::lifecycle::Vnodes;
use crate::node::replication::confirmation::WaitingRequest;
use crate::node::replication::relay::Forwarded;
use crate::node::replication::run_size::RunSize;
use common::time::Time;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The nodes that share a vnode with this node, and the calls in flight.
#[derive(Debug)]
pub(crate) struct Peers {
    pub(super) states: BTreeMap<NodeId, PeerState>,
    /// Calls that have not been answered yet, by their tags.
    calls: BTreeMap<u64, Call>,
    next_tag: u64,
    call_timeout: Duration,
    pub(crate) forwarded: Forwarded,
    /// When a pull from another region last returned data.
    pub(crate) pulled_from_afar: Option<Time>,
}

impl Peers {
    pub(crate) fn new(call_timeout: Duration) -> Self {
        Self {
            states: BTreeMap::new(),
            calls: BTreeMap::new(),
            next_tag: 0,
            call_timeout,
            forwarded: Forwarded::default(),
            pulled_from_afar: None,
        }
    }

    /// Replaces the set of peers. Remaining peers keep their state.
    pub(crate) fn set(&mut self, peers: &BTreeSet<NodeId>, now: Time) {
        self.states.retain(|peer, _| peers.contains(peer));
        for &peer in peers {
            self.states
                .entry(peer)
                .or_insert_with(|| PeerState::new(now));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &PeerState)> {
        self.states.iter().map(|(&peer, state)| (peer, state))
    }

    pub(crate) fn get(&self, peer: &NodeId) -> Option<&PeerState> {
        self.states.get(peer)
    }

    pub(crate) fn get_mut(&mut self, peer: &NodeId) -> Option<&mut PeerState> {
        self.states.get_mut(peer)
    }

    /// Returns the peers that answered the last comparison.
    pub(crate) fn reachable(&self) -> impl Iterator<Item = NodeId> {
        self.states
            .keys()
            .copied()
            .filter(|&peer| self.is_reachable(peer))
    }

    /// Returns true if the peer answered the last comparison.
    pub(crate) fn is_reachable(&self, peer: NodeId) -> bool {
        let state = self.states.get(&peer);
        state.is_some_and(|state| state.silent_since.is_none())
    }

    /// Returns true if the peer missed the last comparison. A new peer has a grace period of
    /// `FIRST_ROUNDS` comparisons.
    pub(crate) fn is_silent(&self, peer: NodeId) -> bool {
        let state = self.states.get(&peer);
        state.is_some_and(|state| state.silent_since.is_some() && state.rounds > FIRST_ROUNDS)
    }

    /// Queues a vnode for comparison with `peer` at the next [`Self::compare_hurried`]. Returns
    /// false if the peer is unknown.
    pub(crate) fn hurry(&mut self, peer: NodeId, id: VnodeId) -> bool {
        let state = self.states.get_mut(&peer);
        state.map(|state| state.hurried.insert(id)).is_some()
    }

    /// Returns the vnodes with a pull in flight, each with the source peer.
    pub(crate) fn pulling(&self) -> BTreeMap<VnodeId, NodeId> {
        let pulling = |call: &Call| {
            if let Purpose::Pull(id) = call.purpose {
                Some((id, call.peer))
            } else {
                None
            }
        };
        self.calls.values().filter_map(pulling).collect()
    }

    /// Returns the vnodes that wait for pages.
    pub(crate) fn syncing(&self) -> Vec<VnodeId> {
        let syncing = |call: &Call| {
            if let Purpose::Page(id) = call.purpose {
                Some(id)
            } else {
                None
            }
        };
        self.calls.values().filter_map(syncing).collect()
    }

    /// Removes and returns a call; `None` if the call has already ended.
    pub(crate) fn end_call(&mut self, tag: u64) -> Option<Call> {
        self.calls.remove(&tag)
    }

    /// Removes and returns the calls whose deadline has passed, with their tags.
    pub(crate) fn end_overdue_calls(&mut self, now: Time) -> Vec<(u64, Call)> {
        // All calls have the same timeout, so their tags are in the order of their deadlines.
        let next = || {
            let first = self.calls.first_entry();
            first
                .filter(|call| call.get().deadline <= now)
                .map(OccupiedEntry::remove_entry)
        };
        std::iter::from_fn(next).collect()
    }

    /// Returns when the next comparison or deadline is due.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let compares = self.states.values().map(|peer| peer.next_compare);
        compares
            .chain(self.calls.values().next().map(|call| call.deadline))
            .min()
    }

    /// Returns true if a key may be pulled from `peer`: neither the same pull nor too many other
    /// key pulls are in flight. Skipping is safe, because anti-entropy finds the missing events
    /// anyway.
    pub(super) fn may_pull_key(&self, peer: NodeId, purpose: &Purpose) -> bool {
        let mut in_progress = 0;
        for call in self.calls.values() {
            if let Purpose::PullKey(..) = call.purpose {
                if call.peer == peer && call.purpose == *purpose {
                    return false;
                }
                in_progress += 1;
            }
        }
        in_progress < MAX_KEY_PULLS
    }

    /// Asks a peer which of these vnodes differ from its own.
    pub(crate) fn ask_to_compare(
        &mut self,
        peer: NodeId,
        fingerprints: Vec<Fingerprint>,
        batch: &mut Batch<'_>,
    ) {
        if let Some(state) = self.states.get_mut(&peer) {
            debug_assert!(
                state.compares_since.is_none(),
                "one comparison per peer is in flight"
            );
            let compared = fingerprints.iter();
            let compared = compared.map(|print| (print.vnode, print.incarnation));
            state.compared = compared.collect();
            state.compares_since = Some(batch.now.time);
        }
        let request = PeerRequest::Compare(fingerprints);
        self.call(peer, Purpose::Compare, request, batch);
    }

    /// Starts the comparisons queued by [`Self::hurry`]. Only one comparison per peer is in flight,
    /// so that a reply is never mistaken for the reply to a later request.
    pub(crate) fn compare_hurried(&mut self, vnodes: &mut Vnodes, batch: &mut Batch<'_>) {
        let peers = self.states.iter_mut();
        let is_due = |peer: &PeerState| peer.compares_since.is_none() && !peer.hurried.is_empty();
        let free = peers.filter(|(_, peer)| is_due(peer));
        let hurried = free.map(|(&node, peer)| (node, std::mem::take(&mut peer.hurried)));
        for (peer, ids) in hurried.collect::<Vec<_>>() {
            let prints = ids
                .iter()
                .filter_map(|id| vnodes.get_mut(id)?.fingerprint(peer));
            let prints: Vec<Fingerprint> = prints.collect();
            if !prints.is_empty() {
                self.ask_to_compare(peer, prints, batch);
            }
        }
    }

    /// Calls a peer when the batch is written. Returns the tag that comes back with the reply.
    pub(crate) fn call(
        &mut self,
        to: NodeId,
        purpose: Purpose,
        request: PeerRequest,
        batch: &mut Batch<'_>,
    ) -> u64 {
        let tag = self.notify(to, request, batch);
        let call = Call {
            peer: to,
            purpose,
            begun: batch.now.time,
            deadline: batch.now.time.after(self.call_timeout),
        };
        debug_assert!(
            self.calls
                .last_key_value()
                .is_none_or(|(&last, _)| last < tag),
            "tags grow with each call"
        );
        self.calls.insert(tag, call);
        tag
    }

    /// Sends a request whose reply is ignored. Returns its tag.
    pub(crate) fn notify(
        &mut self,
        to: NodeId,
        request: PeerRequest,
        batch: &mut Batch<'_>,
    ) -> u64 {
        let tag = self.next_tag;
        let until = batch.now.time.after(self.call_timeout);
        self.next_tag += 1;
        batch.outputs.push(Output::Call {
            to,
            tag,
            request,
            until,
        });
        tag
    }

    /// Returns when `peer` last reported pulling from other regions.
    pub(crate) fn last_pull_from_afar(&self, peer: NodeId) -> Time {
        self.states
            .get(&peer)
            .map(|state| state.pulled_from_afar)
            .unwrap_or_default()
    }
}

/// Per-peer state that all vnodes share.
#[derive(Debug)]
pub(crate) struct PeerState {
    pub(crate) next_compare: Time,
    /// How many regular comparisons were begun so far.
    pub(crate) rounds: u32,
    /// The start time of the comparison in flight.
    pub(crate) compares_since: Option<Time>,
    /// The vnodes in that comparison, each with the nonce of its actor on this node.
    pub(crate) compared: BTreeMap<VnodeId, u64>,
    /// Since when the peer has answered no comparison; `None` if the last comparison succeeded.
    pub(crate) silent_since: Option<Time>,
    /// Since when the peer has been unreachable; `None` if the last comparison reached the peer.
    pub(crate) cut_since: Option<Time>,
    /// When the peer's last message arrived, or else when the peer was added.
    pub(super) heard: Time,
    /// The peer's latest report on itself and other nodes, with the time of arrival.
    pub(crate) outlook: Option<(Outlook, Time)>,
    /// When the peer last reported pulling from other regions.
    pub(crate) pulled_from_afar: Time,
    /// The vnodes in which the peer was far behind this node when last compared.
    pub(crate) behind: BTreeSet<VnodeId>,
    pub(crate) run_size: RunSize,
    /// The duration of the last successful comparison.
    pub(crate) round_trip: Duration,
    /// `None` for a peer in another region, and before the first comparison.
    pub(super) strikes: Option<Strikes>,
    /// Whether the coordinator was told that the peer lags.
    pub(crate) is_avoided: bool,
    /// Vnodes to compare as soon as the comparison in progress is answered.
    hurried: BTreeSet<VnodeId>,
}

impl PeerState {
    fn new(now: Time) -> Self {
        Self {
            next_compare: now,
            rounds: 0,
            compares_since: None,
            compared: BTreeMap::new(),
            silent_since: Some(now),
            cut_since: None,
            heard: now,
            outlook: None,
            pulled_from_afar: Time::default(),
            behind: BTreeSet::new(),
            run_size: RunSize::default(),
            round_trip: Duration::ZERO,
            strikes: None,
            is_avoided: false,
            hurried: BTreeSet::new(),
        }
    }
}

/// A call that has not been answered yet.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) peer: NodeId,
    pub(crate) purpose: Purpose,
    pub(crate) begun: Time,
    deadline: Time,
}

/// Why a call failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unanswered {
    /// The peer refused the call, and is therefore up.
    Refused,
    /// The peer cannot be reached.
    Cut,
    /// The call timed out. The peer may be slow or suspended.
    Late,
}

impl Unanswered {
    /// Classifies a failed call by whether any reply arrived.
    pub(crate) fn of(reply: Option<&PeerReply>) -> Self {
        match reply {
            Some(_) => Self::Refused,
            None => Self::Cut,
        }
    }
}

/// The purpose of a call, which determines how the reply is handled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To compare clocks.
    Compare,
    /// To pull a vnode's missing events.
    Pull(VnodeId),
    /// To pull the missing events of one key.
    PullKey(VnodeId, KeyPrefix),
    /// To fetch pages of a full sync.
    Page(VnodeId),
    /// To send events that no client asked for.
    Spread,
    /// To forward the write that this peer has sent with this call.
    Forward(NodeId, u64),
    /// To pull the events that a confirmation is waiting for.
    Again(Box<WaitingRequest>),
    /// To get rights of a bounded counter.
    Rights(VnodeId, KeyPrefix),
    /// To make an owner sync this node's additions to a bounded counter of this vnode.
    Sync(VnodeId),
    /// To compare the content of a vnode.
    Scrub(ComparisonId),
    /// To deliver hints.
    Hint(HintCall),
    /// To run the consensus protocol for a vnode's strong keys.
    Strong(VnodeId, StrongPurpose),
    /// To make an owner confirm the events that polls of this vnode would show.
    Confirm(VnodeId, Durability),
    /// To query an owner's clock, for the poll with this ticket.
    ClockQuery(u64),
    /// To copy entries of a journal.
    Journal(Box<CopyJournal>),
    /// To learn a node's holdings of a vnode, for the survey that began at this time.
    Survey(VnodeId, Time),
    /// To get an owner's consent in a vnode, or to pull that owner's events.
    Consent(VnodeId),
    /// To choose the intents of a vnode.
    Intent(VnodeId, IntentPurpose),
}

/// The purpose of a call about intents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IntentPurpose {
    Claim,
    Vote,
    Survey,
    /// To pull the events that an intent needs, or that a surveyed owner has.
    Pull,
}

/// The purpose of a call about strong keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StrongPurpose {
    /// To forward the job with this number, or to collect its votes.
    Job(u64),
    /// To become the proposer.
    Takeover,
    /// To become a voter, or to purge tombstones.
    Maintenance,
    /// To pull events that another owner has seen.
    Pull,
}

/// The purpose of a call about hints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HintCall {
    /// To learn an owner's clocks.
    Compare,
    /// To deliver this vnode's hints to an owner.
    Deliver(VnodeId),
    /// To pull missing events from the coordinator, whose request to store a hint is waiting.
    Complete(Box<WaitingRequest>),
}

/// The vnode that is compared, and the nonce of its actor: a restart ends the comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ComparisonId {
    pub(crate) vnode: VnodeId,
    pub(crate) nonce: u64,
}

impl Purpose {
    /// Returns true for pulls and page requests made for repair, whose replies carry rows to store.
    pub(crate) fn brings_rows(&self) -> bool {
        match self {
            Self::Pull(_) | Self::PullKey(..) | Self::Page(_) => true,
            Self::Compare
            | Self::Spread
            | Self::Forward(..)
            | Self::Rights(..)
            | Self::Sync(_)
            | Self::Again(_)
            | Self::Scrub(_)
            | Self::Hint(_)
            | Self::Strong(..)
            | Self::Confirm(..)
            | Self::ClockQuery(_)
            | Self::Survey(..)
            | Self::Consent(_)
            | Self::Intent(..)
            | Self::Journal(_) => false,
        }
    }
}

/// A running peer answers within this many comparisons after this node starts.
const FIRST_ROUNDS: u32 = 2;
/// The maximum number of single-key pulls in flight.
const MAX_KEY_PULLS: usize = 256;
