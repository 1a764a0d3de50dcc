//! This node's votes on the changes of buckets, and how a decision enters the agreed state.

use serde_bytes::ByteBuf;

use super::{Exchange, Known};
use crate::service::cluster::{
    Ballot, ClusterRefusal, ClusterReply, Motion, Proposal, StateError, Vote, Voter,
};
use common::time::Moment;
use ring::NodeId;

impl Exchange {
    /// Returns the votes of this node.
    pub fn voter(&self) -> &Voter {
        &self.voter
    }

    /// Continues with the votes that an earlier process has stored.
    pub fn resume_voting(&mut self, voter: Voter) {
        self.voter = voter;
    }

    /// Votes on a ballot. `None` if this node must not vote.
    pub fn prepare(&mut self, now: Moment, ballot: Ballot) -> Option<Vote> {
        let decided = self.decided(now)?;
        Some(self.voter.prepare(decided, ballot))
    }

    /// Votes on a proposal. `None` if this node must not vote.
    pub fn accept(&mut self, now: Moment, motion: Box<Motion>) -> Option<Vote> {
        let decided = self.decided(now)?;
        Some(self.voter.accept(decided, motion))
    }

    /// Adds a proposal that enough voters have accepted to the state, and tells all peers.
    ///
    /// # Errors
    /// When the state would exceed a limit. It is unchanged then.
    pub fn decide(&mut self, now: Moment, proposal: &Proposal) -> Result<(), StateError> {
        let Some(known) = &mut self.state else {
            return Ok(());
        };
        let mut state = known.state.clone();
        let changed = state.decide(proposal)?;
        *known = Known::of(state, self.here)?;
        self.handle_changed(now, changed);
        Ok(())
    }

    /// Joins the state of a peer and votes on its ballot. The reply has this node's state if the
    /// peer lacks some of it.
    pub(super) fn answer_prepare(
        &mut self,
        now: Moment,
        from: NodeId,
        ballot: Ballot,
        state: &[u8],
    ) -> Result<ClusterReply, ClusterRefusal> {
        self.check_proposer(from)?;
        let theirs = self.join(now, state);
        let theirs = theirs.map_err(|error| ClusterRefusal::Unusable {
            reason: error.to_string(),
        })?;
        let is_ahead = theirs != self.digest();
        let vote = self.prepare(now, ballot).ok_or_else(no_vote)?;
        let state = self.encoded_state().filter(|_| is_ahead).map(ByteBuf::from);
        Ok(ClusterReply::Vote { vote, state })
    }

    pub(super) fn answer_accept(
        &mut self,
        now: Moment,
        from: NodeId,
        motion: Box<Motion>,
    ) -> Result<ClusterReply, ClusterRefusal> {
        self.check_proposer(from)?;
        let vote = self.accept(now, motion).ok_or_else(no_vote)?;
        Ok(ClusterReply::Vote { vote, state: None })
    }

    fn check_proposer(&self, from: NodeId) -> Result<(), ClusterRefusal> {
        (!self.is_removed(from)).then_some(()).ok_or_else(no_vote)
    }

    /// Returns how many decisions this node knows, if it may vote. Two processes with one id could
    /// each vote for another proposal.
    fn decided(&self, now: Moment) -> Option<u64> {
        let state = self.state()?;
        let may_vote = self.alarm(now).is_none();
        may_vote.then(|| state.decisions.count())
    }
}

fn no_vote() -> ClusterRefusal {
    let reason = "the node does not vote on this ballot; nothing was changed".to_owned();
    ClusterRefusal::Unusable { reason }
}
