//! Answers the requests of peers, and joins their states.

use serde_bytes::ByteBuf;

use crate::service::cluster::buckets::Buckets;
use crate::service::cluster::exchange::{Event, Exchange, Known, ROUNDS_IN_ALARM};
use crate::service::cluster::messages::{
    ClusterRefusal, ClusterReply, ClusterRequest, Hello, Offer,
};
use crate::service::cluster::plan::InitPlan;
use crate::service::cluster::run_ids::{Alarm, SILENCE};
use crate::service::cluster::state::{Changed, ClusterState, StateError};
use common::gate::Gate;
use common::time::{Moment, Time};
use ring::{FormingId, NodeId, RingState};

impl Exchange {
    /// Answers a request. `from` is the node in the certificate of the peer.
    pub fn handle_request(
        &mut self,
        now: Moment,
        from: NodeId,
        request: ClusterRequest,
    ) -> ClusterReply {
        let answer = match request {
            ClusterRequest::Hello(hello) => self.welcome(now, from, hello),
            ClusterRequest::Exchange {
                instance: run_id,
                offer,
            } => {
                if self.heard(now, from, run_id) {
                    Err(ClusterRefusal::DuplicateNode)
                } else {
                    self.answer_offer(now, from, run_id, &offer)
                }
            }
            ClusterRequest::Init(plan) => self.begin(now, &plan),
            ClusterRequest::Prepare { ballot, state } => {
                self.answer_prepare(now, from, ballot, &state)
            }
            ClusterRequest::Accept(motion) => self.answer_accept(now, from, motion),
        };
        answer.unwrap_or_else(ClusterReply::Refused)
    }

    fn welcome(
        &mut self,
        now: Moment,
        from: NodeId,
        hello: Hello,
    ) -> Result<ClusterReply, ClusterRefusal> {
        if hello.cluster != self.here.cluster {
            return Err(ClusterRefusal::OtherCluster {
                cluster: self.here.cluster,
            });
        }
        if hello.node != from {
            return Err(ClusterRefusal::WrongNode { certified: from });
        }
        if self.heard(now, from, hello.instance) {
            return Err(ClusterRefusal::DuplicateNode);
        }
        let run_id = self.here.instance;
        let initialised = self.state.is_some();
        Ok(ClusterReply::Welcome {
            instance: run_id,
            initialised,
        })
    }

    fn answer_offer(
        &mut self,
        now: Moment,
        from: NodeId,
        run_id: u64,
        offer: &Offer,
    ) -> Result<ClusterReply, ClusterRefusal> {
        if self.is_removed(from) {
            return self.answer_removed();
        }
        match (offer, &self.state) {
            (Offer::Digest(_), None) => Ok(ClusterReply::Blank),
            (Offer::Digest(theirs), Some(known)) if *theirs == known.digest => {
                self.admit(from, Some(run_id));
                Ok(ClusterReply::Same)
            }
            (Offer::Digest(_), Some(known)) => {
                Ok(ClusterReply::State(ByteBuf::from(known.bytes.clone())))
            }
            (Offer::State(bytes), Some(_) | None) => {
                match self.join_from(now, from, Some(run_id), bytes) {
                    Ok(_digest) => Ok(ClusterReply::Joined),
                    Err(error) => {
                        let reason = error.to_string();
                        self.events.push_back(Event::Unusable { peer: from, error });
                        Err(ClusterRefusal::Unusable { reason })
                    }
                }
            }
        }
    }

    /// Answers a node that was removed. It must learn that, and may change nothing.
    fn answer_removed(&self) -> Result<ClusterReply, ClusterRefusal> {
        let Some(state) = self.state() else {
            return Ok(ClusterReply::Blank);
        };
        let ring = ByteBuf::from(wire::encode_own(&state.ring));
        let forming = state.secret.forming();
        Err(ClusterRefusal::Removed { ring, forming })
    }

    /// Joins the ring by which a peer has refused this node as removed.
    pub(super) fn learn_of_removal(
        &mut self,
        now: Moment,
        from: NodeId,
        ring: &[u8],
        theirs: FormingId,
    ) {
        // Another forming may have removed this node too. Its ring would take the data here away.
        if let Some(Known { state, .. }) = &self.state
            && theirs != state.secret.forming()
        {
            return self.foreign.insert(now.time, from, theirs, &state.members);
        }
        let Ok(Some(theirs)) = rmp_serde::from_slice::<Option<RingState>>(ring) else {
            return;
        };
        if let Err(error) = self.change_ring(now, |ring, _| _ = ring.join(&theirs)) {
            self.events.push_back(Event::Unusable { peer: from, error });
        }
    }

    /// Returns whether a node was removed for good.
    pub fn is_removed(&self, node: NodeId) -> bool {
        let ring = self.state().and_then(|state| state.ring.as_ref());
        ring.is_some_and(|ring| ring.roles().is_removed(node))
    }

    /// Initialises the cluster, or confirms that this node belongs to it.
    pub(crate) fn begin(
        &mut self,
        now: Moment,
        plan: &InitPlan,
    ) -> Result<ClusterReply, ClusterRefusal> {
        let Hello { cluster, node, .. } = self.here;
        if plan.cluster != cluster {
            return Err(ClusterRefusal::OtherCluster { cluster });
        }
        if self.state.is_some() {
            return Ok(ClusterReply::Initialised { already: true });
        }
        if plan.members.iter().all(|member| member.node != node) {
            let supports = Gate::SUPPORTED;
            return Err(ClusterRefusal::NotInPlan { node, supports });
        }
        let unusable = |reason: String| ClusterRefusal::Unusable { reason };
        let state = ClusterState::from_plan(plan).map_err(|error| unusable(error.to_string()))?;
        self.check_format(&state)
            .and_then(|()| self.adopt(now, state))
            .map_err(|error| unusable(error.to_string()))?;
        Ok(ClusterReply::Initialised { already: false })
    }

    /// Joins the state that a peer has sent. Returns whether this node has something that it lacks.
    pub(crate) fn take_in(&mut self, now: Moment, from: NodeId, bytes: &[u8]) -> bool {
        match self.join_from(now, from, self.run_id_of(from), bytes) {
            Ok(theirs) => self.state.as_ref().map(|known| known.digest) != Some(theirs),
            Err(StateError::OlderFormat) => true,
            Err(error) => {
                self.events.push_back(Event::Unusable { peer: from, error });
                false
            }
        }
    }

    pub(crate) fn join(&mut self, now: Moment, bytes: &[u8]) -> Result<u64, StateError> {
        let mut theirs = self.decode_state(bytes)?;
        let digest = theirs.agreed_digest()?;
        let Some(known) = &mut self.state else {
            return self.adopt(now, theirs).map(|()| digest);
        };
        if theirs.cluster == known.state.cluster && theirs.secret != known.state.secret {
            return Err(StateError::OtherSecret);
        }
        // A node of the previous release does not keep the rules of the new format. A peer that
        // merely has not heard of the gate sends its changes again later.
        if theirs.gate.format < known.state.gate.format {
            return Err(StateError::OlderFormat);
        }
        let mut joined = known.state.clone();
        // Only gossip updates the members.
        theirs.members.clone_from(&joined.members);
        let changed = joined.join(&theirs)?;
        if !changed.is_nothing() {
            *known = Known::of(joined, self.here)?;
            self.handle_changed(now, changed);
        }
        Ok(digest)
    }

    /// Reads the state of a peer, unless its format is retired.
    pub(super) fn decode_state(&self, bytes: &[u8]) -> Result<ClusterState, StateError> {
        let state = ClusterState::decode(bytes)?;
        self.check_format(&state).map(|()| state)
    }

    fn check_format(&self, state: &ClusterState) -> Result<(), StateError> {
        match state.gate.format {
            found if found < self.config.oldest_format => Err(StateError::RetiredFormat { found }),
            _ => Ok(()),
        }
    }

    fn adopt(&mut self, now: Moment, state: ClusterState) -> Result<(), StateError> {
        let members = state.members.iter().map(|member| member.id).collect();
        let ring = state.ring.is_some();
        let buckets = state.buckets != Buckets::default();
        self.state = Some(Known::of(state, self.here)?);
        let changed = Changed {
            members,
            ring,
            buckets,
            access: true,
            decisions: true,
            displaced: Vec::new(),
        };
        self.handle_changed(now, changed);
        Ok(())
    }

    /// Reports a change to the shell and to all peers.
    pub(crate) fn handle_changed(&mut self, now: Moment, changed: Changed) {
        if let Some(known) = &self.state {
            self.voter.handle_decided(known.state.decisions.count());
        }
        self.events.push_back(Event::Changed(changed));
        self.tell_all(now);
    }

    /// Records a message of a process. Returns whether two live processes have the id of `node`.
    pub(crate) fn heard(&mut self, now: Moment, node: NodeId, run_id: u64) -> bool {
        if node == self.here.node {
            self.run_ids.heard(now.time, node, self.here.instance);
        }
        let is_duplicate = self.run_ids.heard(now.time, node, run_id);
        if is_duplicate && node == self.here.node {
            self.raise_alarm(now);
        } else if is_duplicate {
            self.tell_alarm(now, node);
        }
        is_duplicate
    }

    pub(crate) fn raise_alarm(&mut self, now: Moment) {
        self.alarm_until = Some(now.time.after(SILENCE));
        self.next_round = self.next_round.min(now.time.after(ROUNDS_IN_ALARM));
        self.tell_alarm(now, self.here.node);
    }

    /// Reports an alarm, at most once per round.
    fn tell_alarm(&mut self, now: Moment, node: NodeId) {
        let is_told =
            |&(of, at): &(NodeId, Time)| of == node && now.time.since(at) < self.config.every;
        if !self.alarm_told.as_ref().is_some_and(is_told) {
            self.alarm_told = Some((node, now.time));
            let alarm = Alarm::DuplicateNode { node };
            self.events.push_back(Event::Alarmed(alarm));
        }
    }
}

impl Known {
    pub(crate) fn of(state: ClusterState, here: Hello) -> Result<Self, StateError> {
        if state.cluster != here.cluster {
            let here = here.cluster;
            let there = state.cluster;
            return Err(StateError::OtherCluster { here, there });
        }
        let bytes = state.encode()?;
        Ok(Self {
            digest: state.agreed_digest()?,
            state,
            bytes,
        })
    }
}
