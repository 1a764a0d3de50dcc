//! Finds out from the exchange whether a peer belongs to this node's forming.
//!
//! A process is *admitted* when its digest equals this node's, or its state has this node's secret.
//! The connection to it is *confirmed* when it has also been shown that of this node, so that it
//! does not refuse what follows.

use super::{Event, Exchange};
use crate::mutants::mutant;
use crate::service::cluster::state::StateError;
use common::time::{Moment, Time};
use ring::NodeId;
use wire::ForeignNode;

impl Exchange {
    /// Returns whether a process of a peer has shown that it belongs to this forming.
    pub fn is_admitted(&self, peer: NodeId, run_id: u64) -> bool {
        self.admitted.contains(peer, run_id)
    }

    /// Returns the nodes of other formings that this node has recently met.
    pub fn foreign_nodes(&self, now: Time) -> impl Iterator<Item = &ForeignNode> {
        self.foreign.recent(now)
    }

    /// Joins the state of a peer, and notes which forming the peer belongs to.
    pub(super) fn join_from(
        &mut self,
        now: Moment,
        from: NodeId,
        run_id: Option<u64>,
        bytes: &[u8],
    ) -> Result<u64, StateError> {
        let joined = self.join(now, bytes);
        mutant!(ForeignNodeAdmitted => self.admit(from, run_id));
        if joined.is_ok() {
            self.admit(from, run_id);
        } else if let (Ok(theirs), Some(ours)) = (self.decode_state(bytes), self.state()) {
            // A state of this forming can be refused too, for its format or its size.
            if theirs.secret == ours.secret {
                self.admit(from, run_id);
            } else {
                let forming = theirs.secret.forming();
                self.foreign
                    .insert(now.time, from, forming, &theirs.members);
            }
        }
        joined
    }

    /// Admits a process. `None` if its reply has outlived the connection that it came on.
    pub(super) fn admit(&mut self, peer: NodeId, run_id: Option<u64>) {
        if let Some(run_id) = run_id
            && self.admitted.insert(peer, run_id)
        {
            self.foreign.remove(peer);
            self.events.push_back(Event::Admitted {
                peer,
                instance: run_id,
            });
        }
    }

    /// Confirms the connection to a peer, if the process at its other end is admitted.
    pub(super) fn confirm(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id)
            && let Some(run_id) = peer.run_id
            && self.admitted.contains(id, run_id)
            && !std::mem::replace(&mut peer.is_confirmed, true)
        {
            self.events.push_back(Event::Confirmed(id));
        }
    }

    /// Returns the process at the other end of the connection to a peer.
    pub(super) fn run_id_of(&self, peer: NodeId) -> Option<u64> {
        self.peers.get(&peer)?.run_id
    }

    /// Returns whether there is a connection to a peer that is not confirmed.
    pub(super) fn is_unconfirmed(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| !peer.is_confirmed)
    }
}
