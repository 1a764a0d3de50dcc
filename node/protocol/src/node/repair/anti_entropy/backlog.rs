//! How the pulls of a backlog share a node with its clients.
//!
//! A node that returns lacks events in all its vnodes. Without a pace, it would keep its own
//! committer and those of its peers busy until it has them all. So while clients are served, only
//! about one part of the backlog is under way, and the node rests after it has stored that part.
//!
//! Requests pull the events that they await by themselves, and those pulls never wait here.

use std::collections::BTreeMap;

use super::AntiEntropy;
use crate::base::cost::Cost;
use crate::vnode::owners::PeerView;
use common::time::Time;
use ring::{NodeId, VnodeId};

impl AntiEntropy<'_> {
    /// Returns the most events of a backlog that travel at a time. Clients wait while a part is
    /// built or stored, so parts are small, unless the round trips would take longer than the work.
    pub(super) fn events_per_part(&self, peer: NodeId, now: Time) -> usize {
        let most = self.config.limits.events_per_pull;
        let least = most.div_ceil(self.pace.parts(now) as usize);
        let for_link = self.peers.get(&peer).map(|peer| peer.run_size.events());
        for_link.unwrap_or(0).clamp(least, most)
    }

    /// Returns true if the vnode's pull from `peer` has to give way to clients. `busy` maps each
    /// vnode with a pull in flight to its source.
    pub(super) fn gives_way(
        &mut self,
        (id, peer): (VnodeId, NodeId),
        busy: &BTreeMap<VnodeId, NodeId>,
        now: Time,
    ) -> bool {
        let events = self.lacked_events(id, peer);
        if !self.pace.gives_way(now) || events <= Cost::MAX_CHEAP_WORK || self.do_reads_await(id) {
            return false;
        }
        let under_way = busy.iter().map(|(&id, &peer)| self.lacked_events(id, peer));
        let under_way: usize = under_way.filter(|&it| it > Cost::MAX_CHEAP_WORK).sum();
        under_way >= self.events_per_part(peer, now) || !self.pace.allows_pull(now)
    }

    /// Returns how many of `peer`'s events the vnode lacked when it last looked.
    fn lacked_events(&self, id: VnodeId, peer: NodeId) -> usize {
        let view = self.vnodes.get(&id).and_then(|it| it.owners().peer(peer));
        let events = view.map_or(0, PeerView::events_to_pull);
        // The sum of several such counts must not overflow.
        u32::try_from(events).unwrap_or(u32::MAX) as usize
    }

    /// Returns true if the vnode does not count for reads, and another owner cannot answer either.
    fn do_reads_await(&self, id: VnodeId) -> bool {
        let is_missing = |(peer, view): (NodeId, &PeerView)| {
            !view.is_distant && (!view.counts_for_reads() || self.peers.is_silent(peer))
        };
        let vnode = self.vnodes.get(&id);
        vnode.is_some_and(|vnode| vnode.is_catching_up() && vnode.peers().any(is_missing))
    }
}
