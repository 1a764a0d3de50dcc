//! An owner's state for the strong keys of one partition, and shared access to its vnode and peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::jobs::Job;
use super::leases::Leases;
use super::maintenance::Maintenance;
use super::takeover::Role;
use super::votes::HeldVote;
use super::{ASK_AGAIN, PATIENCE, PATIENCE_ACROSS_REGIONS, refuse};
use crate::base::messages::{PeerReply, PeerRequest, Pull, Pulled, Refusal, StrongCall};
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::node::batch::{Batch, Pending};
use crate::node::lifecycle::Vnodes;
use crate::node::replication::{
    Peers, Purpose, Replication, Stamps, StrongPurpose, VnodeManagerConfig,
};
use crate::node::votes::{Halt, QuorumCall, View, flatten};
use crate::vnode::core::Vnode;
use common::time::Time;
use crdt::{Clock, Hlc};
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The in-memory state of one partition. A restarted vnode begins as a follower.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) view: Arc<View>,
    /// The nonce of the actor of the vnode that this state belongs to.
    incarnation: Option<u64>,
    pub(super) role: Role,
    /// The last known proposer, and the time of its last message. The greatest claim does not
    /// identify the proposer, since that claim may have lost. The time is zero for a relay, and for
    /// a proposer known only from another owner.
    pub(super) heard: Option<(NodeId, Time)>,
    /// A proposer that failed to carry out a forwarded command, and has been silent since.
    pub(super) suspect: Option<NodeId>,
    /// Until this time after a takeover, this node tries a relay before taking over again.
    pub(super) relays_until: Time,
    /// The earliest start of a takeover after losing to a competing claim.
    pub(super) claims_again_at: Time,
    /// The claims that this node has lost since it last won, or a proposer answered it.
    pub(super) lost_claims: u32,
    /// When a round of this node has last reached a quorum.
    pub(super) decided_at: Time,
    /// When the first owner may take the term back from another proposer.
    pub(super) returns_at: Time,
    /// The commands in progress, in the order of their arrival.
    pub(super) jobs: BTreeMap<u64, Job>,
    pub(super) last_job: u64,
    pub(super) votes: Vec<HeldVote>,
    pub(super) maintenance: Maintenance,
    pub(super) leases: Leases,
    /// When the next pull may begin; `Time::NEVER` while a pull is in flight.
    next_pull: Time,
    pub(super) timer: Time,
}

/// This node as the owner of one partition, during one batch.
pub(super) struct Owner<'a, 'b> {
    pub(super) id: VnodeId,
    pub(super) state: &'a mut Partition,
    pub(super) takeovers: &'a mut u64,
    pub(super) pending: &'a mut Vec<Pending>,
    pub(super) config: &'a VnodeManagerConfig,
    pub(super) hlc: &'a mut Stamps,
    pub(super) vnodes: &'a mut Vnodes,
    pub(super) peers: &'a mut Peers,
    pub(super) batch: &'a mut Batch<'b>,
}

/// An owner's next wake-up time, and whether a disk sync is awaited.
#[derive(Debug, Clone, Copy)]
pub(super) struct Next {
    pub(super) at: Time,
    pub(super) awaits_sync: bool,
}

impl Next {
    pub(super) fn wake(&mut self, at: Time) {
        self.at = self.at.min(at);
    }
}

impl Partition {
    pub(super) fn new(view: View, now: Time) -> Self {
        Self {
            view: Arc::new(view),
            incarnation: None,
            role: Role::Follower,
            heard: None,
            suspect: None,
            claims_again_at: Time::default(),
            lost_claims: 0,
            decided_at: Time::default(),
            relays_until: Time::default(),
            returns_at: now.after(RETURN_AFTER),
            jobs: BTreeMap::new(),
            last_job: 0,
            votes: Vec::new(),
            maintenance: Maintenance::default(),
            leases: Leases::default(),
            next_pull: now,
            timer: Time::NEVER,
        }
    }

    pub(super) fn with_view(mut self, view: View) -> Self {
        if view.digest != self.view.digest {
            self.maintenance = Maintenance::default();
            self.leases.rescan();
        }
        self.maintenance.hurry();
        self.view = Arc::new(view);
        self
    }

    /// Resets the state that depends on the vnode's incarnation. Returns the waiting requests.
    pub(super) fn take_waiting(&mut self) -> Vec<Pending> {
        self.incarnation = None;
        self.role = Role::Follower;
        self.maintenance = Maintenance::default();
        self.next_pull = Time::default();
        self.leases.rescan();
        let jobs = std::mem::take(&mut self.jobs).into_values();
        let votes = self.votes.drain(..).map(|vote| vote.waiting());
        jobs.filter_map(|job| job.origin.waiting())
            .chain(votes)
            .collect()
    }
}

impl Owner<'_, '_> {
    /// Advances votes, maintenance, lease timers and jobs. If the vnode is unusable, refuses all
    /// waiting requests and retries in a second.
    pub(super) fn drive(&mut self) -> Result<Next, SourceError> {
        let mut next = Next {
            at: Time::NEVER,
            awaits_sync: false,
        };
        let driven = self.attach().and_then(|()| {
            self.release_votes(&mut next)?;
            self.maintain(&mut next)?;
            self.expire_leases(&mut next)?;
            self.advance_jobs(&mut next)
        });
        match driven {
            Ok(()) => Ok(next),
            Err(Halt::Refused(refusal)) => {
                self.refuse_all(refusal);
                Ok(Next {
                    at: self.now().after(Duration::from_secs(1)),
                    awaits_sync: false,
                })
            }
            Err(Halt::Failed(error)) => Err(error),
        }
    }

    /// Binds the state to the vnode's current incarnation. A restarted vnode may have lost unsynced
    /// writes, so the waiting requests are then refused.
    pub(super) fn attach(&mut self) -> Result<(), Halt> {
        let incarnation = self.vnode()?.actor().nonce;
        if self.state.incarnation == Some(incarnation) {
            return Ok(());
        }
        if self.state.incarnation.is_some() {
            self.refuse_all(Refusal::Storage);
        }
        let id = self.id;
        let stage = &self.batch.stage;
        let loaded = self
            .vnodes
            .get_mut(&id)
            .map_or(Ok(()), |vnode| vnode.load_voting(stage));
        flatten(self.vnodes.checked(id, loaded))?;
        self.state.incarnation = Some(incarnation);
        Ok(())
    }

    fn refuse_all(&mut self, refusal: Refusal) {
        for waiting in self.state.take_waiting() {
            refuse(waiting, refusal, self.pending, self.batch);
        }
    }

    pub(super) fn now(&self) -> Time {
        self.batch.now.time
    }

    /// Returns how long a proposer may be silent before another owner takes over.
    pub(super) fn patience(&self) -> Duration {
        match self.state.view.has_regions {
            true => PATIENCE_ACROSS_REGIONS,
            false => PATIENCE,
        }
    }

    pub(super) fn vnode(&self) -> Result<&Vnode, Halt> {
        self.vnodes
            .get(&self.id)
            .ok_or_else(|| Halt::Refused(self.vnodes.refusal(self.id)))
    }

    /// Returns true if this owner may vote and propose.
    ///
    /// A vnode is not ready during a full sync, which brings rows before their records. Nor is a
    /// vnode ready while catching up: a machine restored from a snapshot looks like a crashed
    /// machine.
    pub(super) fn is_ready(&self) -> bool {
        let is_ready = |vnode: &Vnode| vnode.is_voter() && vnode.may_be_compared();
        self.vnodes.conditions.room.takes_writes() && self.vnode().is_ok_and(is_ready)
    }

    /// Returns true if this node should leave proposing to the other owners: it lags or is short of
    /// disk space, and the healthy owners form a majority.
    pub(super) fn steps_back(&self) -> bool {
        let others = &self.state.view.others;
        let able = || {
            others
                .iter()
                .filter(|&&owner| self.peers.keeps_up(owner))
                .count()
        };
        (!self.vnodes.takes_growth() || self.peers.lags_here()) && 2 * able() > others.len() + 1
    }

    /// Returns an owner in another region that should propose, if all owners in this region step
    /// back. Their clients ask no other region.
    pub(super) fn distant_substitute(&self) -> Option<NodeId> {
        let others = self.state.view.others.iter().copied();
        let mut able = others.filter(|&owner| self.peers.keeps_up(owner));
        let is_distant = |owner| self.vnodes.topology.is_distant(owner);
        if self.steps_back() && able.clone().all(is_distant) {
            able.find(|&owner| Some(owner) != self.state.suspect)
        } else {
            None
        }
    }

    /// Returns whether this node treats the commands that a peer forwards like those of its own
    /// clients, because the peer is a sick node of another region.
    pub(super) fn substitutes_for(&self, peer: NodeId) -> bool {
        self.vnodes.topology.is_distant(peer)
            && self.peers.fitness(peer).is_some()
            && !self.peers.keeps_up(peer)
            && self.vnodes.takes_growth()
            && !self.peers.lags_here()
    }

    pub(super) fn read<T>(
        &mut self,
        read: impl FnOnce(&Vnode, &Stage<'_>) -> Result<T, SourceError>,
    ) -> Result<T, Halt> {
        let result = read(self.vnode()?, &self.batch.stage);
        flatten(self.vnodes.checked(self.id, result))
    }

    pub(super) fn change<T>(
        &mut self,
        change: impl FnOnce(&mut Vnode, Hlc, &mut Stage<'_>) -> Result<T, SourceError>,
    ) -> Result<T, Halt> {
        let hlc = self.hlc.stamp(self.batch.now.wall_ms);
        self.batch.touched.push(self.id);
        let change = |vnode: &mut Vnode, _: &_, stage: &mut Stage<'_>| change(vnode, hlc, stage);
        flatten(
            self.vnodes
                .change(self.id, &self.config.limits, self.batch, change),
        )
    }

    pub(super) fn replicate<T>(
        &mut self,
        work: impl FnOnce(&mut Replication<'_>, &mut Batch<'_>) -> T,
    ) -> T {
        let mut replication = Replication {
            config: self.config,
            hlc: self.hlc,
            vnodes: self.vnodes,
            peers: self.peers,
        };
        work(&mut replication, self.batch)
    }

    /// Calls a peer. Returns the tag of the call.
    pub(super) fn call(&mut self, peer: NodeId, purpose: StrongPurpose, call: StrongCall) -> u64 {
        let request = PeerRequest::Strong(self.id, Box::new(call));
        self.peers
            .call(peer, Purpose::Strong(self.id, purpose), request, self.batch)
    }

    /// Returns true if the vnode's clock covers the clock in every reply. Otherwise pulls the
    /// missing events now, without waiting for anti-entropy's next comparison.
    pub(super) fn covers<T>(
        &mut self,
        calls: &QuorumCall<T>,
        clock_of: fn(&T) -> &Clock,
        next: &mut Next,
    ) -> Result<bool, Halt> {
        let vnode = self.vnode()?;
        let mut clocks = calls
            .answers()
            .map(|(peer, answer)| (peer, clock_of(answer)));
        let Some((peer, clock)) = clocks.find(|(_, clock)| !vnode.clock().covers(clock)) else {
            return Ok(true);
        };
        if self.state.next_pull <= self.now() {
            let pull = PeerRequest::Pull(Pull {
                vnode: self.id,
                incarnation: vnode.actor().nonce,
                want: clock.missing_from(vnode.clock()),
                have: vnode.clock().clone(),
                need: None,
            });
            self.peers.call(
                peer,
                Purpose::Strong(self.id, StrongPurpose::Pull),
                pull,
                self.batch,
            );
            self.state.next_pull = Time::NEVER;
        }
        next.wake(self.state.next_pull);
        Ok(false)
    }

    pub(super) fn handle_pulled(
        &mut self,
        from: NodeId,
        reply: Option<PeerReply>,
    ) -> Result<(), SourceError> {
        let seen = |owner: &Self| owner.vnode().map_or(0, |vnode| vnode.clock().dots().len());
        let id = self.id;
        let before = seen(self);
        if let Some(PeerReply::Pulled(pulled)) = reply
            && (self.vnodes.takes_growth() || self.may_use_reserve_for(&pulled))
        {
            // A vnode that refuses has restarted, which the next step notices.
            let absorbed = self.replicate(|replication, batch| {
                replication.absorb_pulled(from, id, &pulled, Durability::Memory, batch)
            });
            absorbed?.unwrap_or_default();
        }
        // Back off if the pull brought nothing. Events that the peer has trimmed need a full sync,
        // which anti-entropy starts.
        let pause = if seen(self) > before {
            Duration::ZERO
        } else {
            4 * ASK_AGAIN
        };
        self.state.next_pull = self.now().after(pause);
        Ok(())
    }

    /// Returns true if an owner with a full disk may store these events. Such an owner takes over
    /// only if the healthy owners are no majority, so even deletes wait for the takeover. A backlog
    /// of several pulls could use up the reserve without ever ending.
    fn may_use_reserve_for(&self, pulled: &Pulled) -> bool {
        mutant!(FullOwnerStaysBehind => return false);
        let takes_over = matches!(self.state.role, Role::Surveying(_) | Role::Claiming(_));
        takes_over && !pulled.more && self.vnodes.has_room_for_pulls()
    }
}

/// How long the first owner leaves the term to another proposer. Clients ask the first owner first,
/// so taking the term back avoids forwarding.
pub(super) const RETURN_AFTER: Duration = Duration::from_secs(30);
