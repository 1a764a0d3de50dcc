//! A write crosses the link to each other region once: one owner there, the **relay**, stores it
//! and forwards it to the others.
//!
//! The relay is the region's first reachable owner. The choice must be stable, because owners
//! refuse increments that arrive out of order. If the write needs a quorum in that region, the
//! relay replies with the owners that have stored the write. If the list is too short or comes too
//! late, the coordinator sends the write directly to the remaining owners.

use crate::base::messages::{PeerRequest, Relay, Replicate};
use crate::coordinator::outbox::Outbox;
use common::quorum::{LiveOwners, Quorum};
use common::time::Time;
use ring::NodeId;

/// The state of a write's replication to other regions.
#[derive(Debug)]
pub(crate) struct Relays {
    /// Before sending, all regions with a relay. Afterwards, the regions whose reply is awaited.
    regions: Vec<OtherRegion>,
    /// The relayed write, kept for sending directly if a relay fails.
    sent: Option<Replicate>,
    /// When to stop waiting for the relays.
    until: Time,
}

#[derive(Debug)]
struct OtherRegion {
    relay: NodeId,
    /// The region's owners other than the relay.
    others: Vec<NodeId>,
    /// The owners that this node reaches.
    reachable: Vec<NodeId>,
    /// How many of the region's owners must have the write. 0 outside the write's scope.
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
                // Wait for all owners, since the first to answer may all be in the same layout.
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
        debug_assert!(self.sent.is_none(), "a write is relayed once");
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

    /// Handles a relay's reply or failure. If too few owners have acknowledged, returns the
    /// remaining reachable owners and the request to send directly.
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
