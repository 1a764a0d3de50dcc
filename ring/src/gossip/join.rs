//! Joining: a new node requests all records from another node, in pages.
//!
//! A starting node knows at most the members from its previous run. The node sends its record to a
//! seed or a known member, and asks for all records in return. The receiver spreads the new record.
//! Later updates arrive by push and pull.

use std::time::Duration;

use super::push::batches;
use super::wire::{GossipMessage, GossipUpdate, MAX_PAGE};
use super::{Delivery, Gossip, GossipTransmit, Timers};
use crate::id::NodeId;

/// A request for all records that has not been answered yet.
#[derive(Debug)]
pub(super) struct JoinRequest {
    /// The seed to ask; `None` after the first attempt, and then a random member is asked.
    via: Option<NodeId>,
    next: Duration,
}

impl JoinRequest {
    pub(super) fn new(now: Duration, via: Option<NodeId>) -> Self {
        Self { via, next: now }
    }

    /// Repeats the request with the next timeout, because there is a new connection.
    pub(super) fn hurry(&mut self, now: Duration) {
        self.next = self.next.min(now);
    }
}

impl Gossip {
    /// Joins the cluster through `via`, a seed with an open connection. The seed need not be a
    /// known member.
    ///
    /// This can be called repeatedly. Calling it now and then with a seed reconnects a cluster
    /// whose halves have forgotten each other.
    pub fn join(&mut self, now: Duration, via: NodeId) {
        if via == self.own.id || self.is_removed() {
            return;
        }
        if self.poll_timeout().is_none() {
            self.timers = Timers::new(now, &self.config, &mut self.random);
        }
        self.joining = Some(JoinRequest::new(now, Some(via)));
        self.request_all_members(now);
    }

    /// Sends the request for all records, if it is due.
    pub(super) fn request_all_members(&mut self, now: Duration) {
        let random = self.choose_live(1, |_| true).first().copied();
        let Some(joining) = &mut self.joining else {
            return;
        };
        if now < joining.next {
            return;
        }
        joining.next = now.saturating_add(self.config.join_interval);
        // A known seed is asked in turn with other members. If there are no others, the seed is
        // asked again.
        let to = match (joining.via, random) {
            (Some(via), None) => Some(via),
            (Some(via), Some(_)) => {
                joining.via = None;
                Some(via)
            }
            (None, random) => random,
        };
        if let Some(to) = to {
            let own = GossipUpdate::Member(Box::new(self.own.clone()));
            self.send_stream(to, GossipMessage::Join(vec![own]));
        }
    }

    /// Sends all records to a joining node.
    pub(super) fn send_all_members(&mut self, now: Duration, to: NodeId) {
        let ids: Vec<NodeId> = self.members.iter().map(|member| member.id).collect();
        let updates = ids.iter().flat_map(|id| self.record_and_evidence(now, *id));
        let mut pages = batches(updates.collect(), MAX_PAGE - 64);
        let last = pages.pop().unwrap_or_default();
        let is_last = false;
        for updates in pages {
            self.send_stream(to, GossipMessage::Page { is_last, updates });
        }
        let (is_last, updates) = (true, last);
        self.send_stream(to, GossipMessage::Page { is_last, updates });
    }

    /// Sends a message by stream.
    pub(super) fn send_stream(&mut self, to: NodeId, message: GossipMessage) {
        let bytes = self.encode(message);
        let delivery = Delivery::Stream;
        self.transmits.push_back(GossipTransmit {
            to,
            bytes,
            delivery,
        });
    }
}
