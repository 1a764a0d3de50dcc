//! A relay stores a write from another region, and forwards it to the other local owners.
//!
//! ```text
//!   coordinator ── Relay ──> relay ── Replicate ──> the other owners
//!               <─ Relayed ─       <─ Acked ───────    only if the write needs a quorum here
//! ```

use std::collections::BTreeMap;

use crate::base::messages::{PeerReply, PeerRequest, Relay};
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::{Ack, Batch, Output};
use crate::node::lifecycle::Vnodes;
use crate::node::replication::{Purpose, Replication};
use crdt::Actor;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// Relayed writes that await acknowledgements, keyed by coordinator and call id. Every entry
/// waits for a forwarded call or for the local sync, and is removed at the latest with the last.
#[derive(Debug, Default)]
pub(crate) struct Forwarded(BTreeMap<(NodeId, u64), Acks>);

#[derive(Debug)]
struct Acks {
    /// The local vnode that stored the write, and its actor at that time.
    stored_by: Option<(VnodeId, Actor)>,
    /// The other owners that have acknowledged the write.
    acked: Vec<NodeId>,
    needed: usize,
    /// The number of owners that have not answered, with this node while it syncs.
    awaited: usize,
}

impl Forwarded {
    /// Drops all entries, because a local copy that was counted may not have been stored.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Handles the end of the call that forwarded a write to an owner.
    pub(crate) fn handle_reply(
        &mut self,
        (to, call): (NodeId, u64),
        owner: NodeId,
        reply: Option<&PeerReply>,
        vnodes: &Vnodes,
        batch: &mut Batch<'_>,
    ) {
        let acked = (reply == Some(&PeerReply::Acked)).then_some(owner);
        let answer = self.end_wait((to, call), vnodes, |acks| acks.acked.extend(acked));
        batch.outputs.extend(answer);
    }

    /// Handles the end of the local sync. Returns the answer if that completes the write.
    pub(crate) fn handle_sync(
        &mut self,
        request: (NodeId, u64),
        stored_by: Option<(VnodeId, Actor)>,
        vnodes: &Vnodes,
    ) -> Option<Output> {
        self.end_wait(request, vnodes, |acks| acks.stored_by = stored_by)
    }

    fn end_wait(
        &mut self,
        (to, call): (NodeId, u64),
        vnodes: &Vnodes,
        count: impl FnOnce(&mut Acks),
    ) -> Option<Output> {
        let acks = self.0.get_mut(&(to, call))?;
        debug_assert!(!acks.is_final(), "an answered write is no longer tracked");
        acks.awaited = acks.awaited.saturating_sub(1);
        count(acks);
        if !acks.is_final() {
            return None;
        }
        let reply = PeerReply::Relayed(acks.holders(vnodes));
        self.0.remove(&(to, call));
        Some(Output::Answer { to, call, reply })
    }
}

impl Acks {
    fn is_final(&self) -> bool {
        self.acked.len() + usize::from(self.stored_by.is_some()) >= self.needed || self.awaited == 0
    }

    /// Returns the owners that hold the write.
    fn holders(&self, vnodes: &Vnodes) -> Vec<NodeId> {
        // During the wait, the local vnode may have been given up or found damaged. A restarted
        // vnode has a new actor, and does not count.
        let is_same =
            |&(id, actor): &_| vnodes.get(&id).is_some_and(|vnode| vnode.actor() == actor);
        let here = self
            .stored_by
            .filter(is_same)
            .map(|_| vnodes.topology.node());
        here.into_iter().chain(self.acked.iter().copied()).collect()
    }
}

impl Replication<'_> {
    /// Stores and forwards a write. Returns `None` if the reply has to wait for other owners.
    pub(crate) fn relay(
        &mut self,
        from: NodeId,
        call: u64,
        relay: Relay,
        batch: &mut Batch<'_>,
    ) -> Result<Option<PeerReply>, SourceError> {
        let Relay {
            replicate,
            to,
            needed,
        } = relay;
        // Forward even after a local refusal: the other owners may be able to store the write.
        let is_stored = self.replicate(from, &replicate, batch)? == PeerReply::Acked;
        let mut owners = self.vnodes.other_owners(replicate.vnode);
        owners.retain(|owner| to.contains(owner));
        let vnode = self.vnodes.get(&replicate.vnode).filter(|_| is_stored);
        let mut stored_by = vnode.map(|vnode| (vnode.id(), vnode.actor()));
        let unsynced = stored_by.take_if(|_| replicate.durability == Durability::Synced);
        let acks = Acks {
            stored_by,
            acked: Vec::new(),
            needed,
            awaited: owners.len() + usize::from(unsynced.is_some()),
        };
        let is_final = acks.is_final();
        for &owner in &owners {
            let request = PeerRequest::Replicate(replicate.clone());
            if is_final {
                self.peers.notify(owner, request, batch);
            } else {
                self.peers
                    .call(owner, Purpose::Forward(from, call), request, batch);
            }
        }
        mutant!(RelayAcksForOthers => {
            return Ok(Some(PeerReply::Relayed([acks.holders(self.vnodes), owners].concat())));
        });
        if is_final {
            return Ok(Some(PeerReply::Relayed(acks.holders(self.vnodes))));
        }
        if unsynced.is_some() {
            batch.acks.push((replicate.vnode, Ack::Relay(from, call)));
        }
        self.peers.forwarded.0.insert((from, call), acks);
        Ok(None)
    }
}
