//! A write crosses the link to each other region once: one owner there, the **relay**, stores it
//! and forwards it to the others.
//!
//! The relay is the region's first reachable owner. It must be stable, because an owner refuses an
//! increment that overtakes an earlier one. If the write needs a quorum in that region, the relay
//! answers with the owners that have it. If those are too few, or take too long, this node sends
//! the write to the others itself.

use crate::base::messages::{PeerRequest, Relay, Replicate};
use crate::coordinator::outbox::Outbox;
use common::quorum::{LiveOwners, Quorum};
use common::time::Time;
use ring::NodeId;

/// The other regions of one write.
#[derive(Debug)]
pub(crate) struct Relays {
    /// Those that it is not sent to yet, and then those whose relay has not answered.
    regions: Vec<OtherRegion>,
    /// What the relays were sent.
    sent: Option<Replicate>,
    /// When to stop waiting for them.
    until: Time,
}

#[derive(Debug)]
struct OtherRegion {
    relay: NodeId,
    /// The owners beside the relay.
    others: Vec<NodeId>,
    /// The owners that this node reaches.
    reachable: Vec<NodeId>,
    /// How many owners must have the write there. 0 outside of its scope.
    needed: usize,
}

impl Relays {
    /// Chooses the relays among the owners in each other region.
    pub(super) fn new(
        regions: Vec<Vec<NodeId>>,
        (live, w): (&LiveOwners, u8),
        reachable: &[NodeId],
        until: Time,
    ) -> Self {
        let region = |mut owners: Vec<NodeId>| {
            let needs = owners
                .iter()
                .map(|&owner| live.lacking_beside(owner, Quorum::Write(w), |_| false));
            let needed = match needs.max()? {
                // The first ones to answer may all be in one layout.
                1.. if live.are_changing() => owners.len(),
                needed => needed,
            };
            let mut reached = owners.clone();
            reached.retain(|owner| reachable.contains(owner));
            let relay = *reached.first()?;
            owners.retain(|&owner| owner != relay);
            Some(OtherRegion {
                relay,
                others: owners,
                reachable: reached,
                needed,
            })
        };
        Self {
            regions: regions.into_iter().filter_map(region).collect(),
            sent: None,
            until,
        }
    }

    /// Sends the write to each relay.
    pub(super) fn send(
        &mut self,
        ticket: u64,
        write: &Replicate,
        deadline: Time,
        out: &mut Outbox,
    ) {
        for region in &self.regions {
            let request = PeerRequest::Relay(Box::new(Relay {
                replicate: write.clone(),
                to: region.others.clone(),
                needed: region.needed,
            }));
            match region.needed {
                0 => out.notify(region.relay, request, deadline),
                _ => out.call(ticket, &[region.relay], request, deadline),
            }
        }
        self.regions.retain(|region| region.needed > 0);
        self.sent = (!self.regions.is_empty()).then(|| write.clone());
    }

    /// Returns the reachable owners in the regions that need a quorum, for a request that is too
    /// small to be relayed.
    pub(super) fn take_counted(&mut self) -> impl Iterator<Item = NodeId> {
        let counted = self.regions.drain(..).filter(|region| region.needed > 0);
        counted.flat_map(|region| region.reachable)
    }

    /// Handles the end of the call to a relay. Returns the owners that are to get the write
    /// directly, and the request for them.
    pub(super) fn handle_answer(
        &mut self,
        relay: NodeId,
        acked: &[NodeId],
    ) -> Option<(Vec<NodeId>, PeerRequest)> {
        let sent = self.sent.as_ref()?;
        let place = self
            .regions
            .iter()
            .position(|region| region.relay == relay)?;
        let OtherRegion {
            mut reachable,
            needed,
            ..
        } = self.regions.swap_remove(place);
        reachable.retain(|owner| !acked.contains(owner));
        (acked.len() < needed).then(|| (reachable, PeerRequest::Replicate(sent.clone())))
    }

    /// Returns whether a node is a relay that has not answered.
    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.sent.is_some() && self.regions.iter().any(|region| region.relay == node)
    }

    /// Returns a relay that has not answered in time.
    pub(super) fn overdue(&self, now: Time) -> Option<NodeId> {
        let is_due = self.poll_timeout().is_some_and(|until| until <= now);
        self.regions
            .first()
            .filter(|_| is_due)
            .map(|region| region.relay)
    }

    /// Returns when to look for [overdue](Relays::overdue) relays.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        (self.sent.is_some() && !self.regions.is_empty()).then_some(self.until)
    }
}
