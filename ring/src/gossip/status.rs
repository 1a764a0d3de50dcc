//! A node's view of the other members, for status output, metrics and routing.

use std::time::Duration;

use super::Gossip;
use crate::detector::{Edge, Level, LocalHealth, Suspicion};
use crate::id::NodeId;
use crate::membership::{Incarnation, Member, MemberMap, MemberState};

/// The status of a member, as this node sees it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct MemberStatus {
    /// Whether the member is alive, suspect, down or removed.
    pub state: MemberState,
    /// How suspicious the member's silence is: measured here if this node observes the member,
    /// otherwise the greatest phi that its observers have reported. `None` without any report.
    pub phi: Option<f64>,
    /// The member's incarnation.
    pub incarnation: Incarnation,
    /// Since when the member has been in this state, on the clock that the state machine is given.
    pub since: Duration,
    /// The number of observers that suspect the member.
    pub suspecting: usize,
    /// Whether the member has gone down so often lately that it should not be preferred.
    pub is_quarantined: bool,
}

impl Gossip {
    /// Returns the status of a member; `None` if this node has never heard of it.
    pub fn status(&self, now: Duration, id: NodeId) -> Option<MemberStatus> {
        let member = self.members.member(id)?;
        let state = match member.state {
            MemberState::Removed => MemberState::Removed,
            MemberState::Alive | MemberState::Suspect | MemberState::Down => {
                self.verdicts.state(id)
            }
        };
        let up_since = self.since.get(&id).copied().unwrap_or_default();
        let since = match state {
            MemberState::Suspect | MemberState::Down => self
                .verdicts
                .details(id)
                .map_or(up_since, |(_, since)| since),
            MemberState::Alive | MemberState::Removed => up_since,
        };
        Some(MemberStatus {
            state,
            phi: self.phi(now, id),
            incarnation: member.incarnation,
            since,
            suspecting: self.verdicts.evidence(now, id).len(),
            is_quarantined: self.flaps.is_quarantined(now, id),
        })
    }

    /// Returns only the state of a member, for routing. This is cheaper than [`Gossip::status`].
    pub fn state(&self, id: NodeId) -> Option<MemberState> {
        let member = self.members.member(id)?;
        Some(match member.state {
            MemberState::Removed => MemberState::Removed,
            MemberState::Alive | MemberState::Suspect | MemberState::Down => {
                self.verdicts.state(id)
            }
        })
    }

    /// Returns all members, including this node and removed ones. Their records have only the
    /// states alive and removed. Store them in the data directory for the next start.
    pub fn members(&self) -> &MemberMap {
        &self.members
    }

    /// Returns this node's own record, as it is published.
    pub fn own(&self) -> &Member {
        &self.own
    }

    /// Returns the nodes that this node observes, by ascending id, with the history of their
    /// heartbeats.
    pub fn edges(&self) -> impl Iterator<Item = (NodeId, &Edge)> {
        self.observed_nodes
            .iter()
            .map(|(id, observed)| (*id, &observed.edge))
    }

    /// Returns the observers of this node.
    pub fn observers(&self) -> &[NodeId] {
        &self.observers
    }

    /// Returns the other members that are neither down nor removed, by ascending id.
    pub fn live(&self) -> &[NodeId] {
        &self.live
    }

    /// Returns this node's local health.
    pub fn health(&self) -> &LocalHealth {
        &self.health
    }

    /// Returns the current suspicions of a member, by ascending observer.
    pub fn suspicions(&self, now: Duration, id: NodeId) -> Vec<Suspicion> {
        self.verdicts.evidence(now, id)
    }

    /// Returns whether this node was removed from the cluster.
    pub fn is_removed(&self) -> bool {
        let own = self.members.member(self.own.id);
        own.is_some_and(|own| own.state == MemberState::Removed)
    }

    /// Returns the phi of a member: measured here, or reported by its observers.
    pub fn phi(&self, now: Duration, id: NodeId) -> Option<f64> {
        if let Some(observed) = self.observed_nodes.get(&id) {
            let (multiplier, config) = (self.health.multiplier(), &self.config.detector);
            return Some(observed.edge.phi(now, multiplier, config));
        }
        let level = self.level(now, id);
        (level > Level::NONE).then(|| level.phi())
    }

    /// Returns the greatest phi of a member that an observer has reported.
    pub(super) fn level(&self, now: Duration, id: NodeId) -> Level {
        let evidence = self.verdicts.evidence(now, id);
        let levels = evidence.iter().map(|suspicion| suspicion.level);
        levels.max().unwrap_or(Level::NONE)
    }
}
