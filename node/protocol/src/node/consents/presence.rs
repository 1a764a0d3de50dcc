//! Which owners are absent, so that writes do not wait for their consent.
//!
//! ```text
//!   its port is closed, a call to it fails, or it does not answer in time ──> absent
//!   it asks for consent, or consents in time ──> present
//! ```
//!
//! An owner that returns must ask for consent before it applies a write, so it is never absent
//! here by then. But each node dials its own connections, and those of a new process come up one
//! after the other. So a failed call says nothing shortly after this node's start, or about an
//! owner that has just asked for consent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::time::Time;
use ring::NodeId;
use wire::KnockResult;

/// The presence of the other owners, as this node has observed it.
#[derive(Debug, Default)]
pub(crate) struct Presence {
    started: Option<Time>,
    owners: BTreeMap<NodeId, Contact>,
}

#[derive(Debug, Default)]
struct Contact {
    /// When the owner's last request or reply arrived.
    heard: Option<Time>,
    /// The owner has left a knock unanswered since then.
    is_silent: bool,
    /// When the owner last asked for consent.
    arrived: Option<Time>,
    /// When the owner was found absent, or last probed. `None` while it is present.
    absent: Option<Time>,
}

impl Presence {
    /// Records the nodes that share a vnode with this node. The first call marks its start.
    pub(super) fn handle_peers(&mut self, peers: &BTreeSet<NodeId>, now: Time) {
        self.started.get_or_insert(now);
        for &peer in peers {
            self.owners.entry(peer).or_default();
        }
    }

    /// Records that any request or reply of a peer has arrived.
    pub(crate) fn handle_heard(&mut self, peer: NodeId, now: Time) {
        let contact = self.owners.entry(peer).or_default();
        contact.heard = Some(now);
        contact.is_silent = false;
    }

    /// Records the result of a knock. Clients may ask for a knock at any number, so the result
    /// counts only for an owner that is known here.
    pub(crate) fn handle_knock(&mut self, peer: NodeId, result: KnockResult, now: Time) {
        let Some(contact) = self.owners.get_mut(&peer) else {
            return;
        };
        match result {
            KnockResult::Answered => self.handle_heard(peer, now),
            KnockResult::Refused => self.handle_absence(peer, now),
            KnockResult::Unanswered => contact.is_silent = true,
        }
    }

    /// Records that an owner has asked for consent.
    pub(super) fn handle_arrival(&mut self, owner: NodeId, now: Time) {
        let contact = self.owners.entry(owner).or_default();
        contact.arrived = Some(now);
        contact.absent = None;
    }

    /// Records the consent of an owner that was asked at `asked`. A slow owner stays absent.
    pub(super) fn handle_answer(&mut self, owner: NodeId, asked: Time, now: Time) {
        if now.since(asked) < TIMELY_ANSWER {
            self.owners.entry(owner).or_default().absent = None;
        }
    }

    /// Records that a call has not reached an owner.
    pub(super) fn handle_failed_call(&mut self, owner: NodeId, now: Time) {
        let arrived = self.owners.get(&owner).and_then(|contact| contact.arrived);
        let latest = arrived.max(self.started);
        if latest.is_none_or(|at| now.since(at) >= TIME_TO_CONNECT) {
            self.handle_absence(owner, now);
        }
    }

    /// Records that an owner is absent.
    pub(super) fn handle_absence(&mut self, owner: NodeId, now: Time) {
        let contact = self.owners.entry(owner).or_default();
        contact.absent.get_or_insert(now);
    }

    pub(super) fn is_absent(&self, owner: NodeId) -> bool {
        (self.owners.get(&owner)).is_some_and(|contact| contact.absent.is_some())
    }

    /// Returns whether an absent owner is to be probed now, and records that.
    pub(super) fn begin_probe(&mut self, owner: NodeId, now: Time) -> bool {
        let contact = self.owners.get_mut(&owner);
        let probed = contact.and_then(|contact| contact.absent.as_mut());
        let due = probed.filter(|probed| now.since(**probed) >= PROBE_EVERY);
        due.map(|probed| *probed = now).is_some()
    }

    /// Returns when an owner that is awaited from `since` on counts as absent. Clients of 0.7.0
    /// leave an owner that hangs only after a second, so the time of its silence counts too.
    pub(super) fn end_of_patience(&self, owner: NodeId, since: Time) -> Time {
        let silent = self.owners.get(&owner).filter(|contact| contact.is_silent);
        let heard = silent.and_then(|contact| contact.heard);
        heard.map_or(since, |at| at.min(since)).after(PATIENCE)
    }
}

/// How long an owner has to consent: as long as clients of 0.7.0 wait for a silent owner.
const PATIENCE: Duration = Duration::from_secs(1);
/// Far below `PATIENCE`, so that writes do not wait for a slow owner again and again.
const TIMELY_ANSWER: Duration = Duration::from_millis(250);
/// How long the connections between a new process and its peers may take.
const TIME_TO_CONNECT: Duration = Duration::from_secs(2);
/// After a cut has healed, two owners may pass over each other for this long.
const PROBE_EVERY: Duration = Duration::from_millis(250);
