//! Refuses requests whose deadline has passed.
//!
//! Every request carries its sender's deadline. Serving a read after the deadline helps nobody and
//! delays the next request, so an overloaded node would stay overloaded ("Deadline" in Dean and
//! Barroso, *The Tail at Scale*, CACM 2013, and Maurer, *Fail at Scale*, ACM Queue 2015).
//!
//! Replicated writes are stored however late they arrive. Every owner needs the write eventually,
//! and pulling a discarded write later costs more than storing it now.

use crate::base::messages::{
    PeerReply, PeerRequest, Refusal, StrongCall, StrongError, StrongFailure,
};
use crate::mutants::mutant;
use crate::node::batch::{Held, Input, Output, WriteError};
use common::time::Time;
use crdt::dots::DotSet;

impl Input {
    /// Returns true if the input should be refused because the deadline has passed.
    pub fn is_overdue(&self, now: Time) -> bool {
        match self {
            // Nothing has been applied yet, and the client has retried or given up.
            Self::Write { until, .. }
            | Self::Read { until, .. }
            | Self::Strong { until, .. }
            | Self::Find { until, .. } => has_passed(*until, now),
            Self::Request { request, until, .. } => {
                serves_only_its_sender(request) && has_passed(*until, now)
            }
            Self::Hold { .. }
            | Self::Poll { .. }
            | Self::InterruptPolls
            | Self::EvictPoll(_)
            | Self::Reply { .. }
            | Self::Repair { .. }
            | Self::Scrub
            | Self::Unreadable(_)
            | Self::Served(_)
            | Self::Knocked(..)
            | Self::Tick
            | Self::Phase(_)
            | Self::TransferLimit(_)
            | Self::Dropped(_)
            | Self::DiskWasLost
            | Self::AcknowledgeLoss
            | Self::MemberAbsence(_)
            | Self::Policies(_)
            | Self::StrongScope(_)
            | Self::Topology { .. } => false,
        }
    }

    /// Returns true if an overloaded node may drop this input without an answer.
    pub fn is_dispensable(&self) -> bool {
        matches!(self, Self::Repair { .. } | Self::Unreadable(_))
    }

    /// Returns the answer to an input that is refused because the node is overloaded; `None` if
    /// nobody waits for an answer.
    pub fn refused(&self) -> Option<Output> {
        let refusal = Refusal::Overloaded;
        match *self {
            Self::Write { ticket, .. } => Some(Output::Written {
                ticket,
                result: Err(WriteError::Refused(refusal)),
            }),
            Self::Read { .. } => self.read_output(Err(refusal)),
            Self::Strong { ticket, .. } => Some(Output::Decided {
                ticket,
                result: Err(StrongFailure::unapplied(StrongError::Refused(refusal))),
            }),
            Self::Find { ticket, .. } => Some(Output::Found {
                ticket,
                result: Err(refusal),
            }),
            Self::Poll { ticket, .. } => Some(Output::Polled {
                ticket,
                result: Err(refusal),
            }),
            Self::Hold { ticket, from, .. } => Some(Output::Held {
                ticket,
                held: Held::refused(from),
                unrelated: DotSet::default(),
            }),
            Self::Request { from, call, .. } => Some(Output::Answer {
                to: from,
                call,
                reply: PeerReply::Refused(refusal),
            }),
            Self::Reply { .. }
            | Self::Repair { .. }
            | Self::Scrub
            | Self::Unreadable(_)
            | Self::Served(_)
            | Self::Knocked(..)
            | Self::Tick
            | Self::Phase(_)
            | Self::TransferLimit(_)
            | Self::Dropped(_)
            | Self::DiskWasLost
            | Self::AcknowledgeLoss
            | Self::MemberAbsence(_)
            | Self::Policies(_)
            | Self::InterruptPolls
            | Self::EvictPoll(_)
            | Self::StrongScope(_)
            | Self::Topology { .. } => None,
        }
    }
}

fn has_passed(deadline: Time, now: Time) -> bool {
    mutant!(DeadlineIgnored => return false);
    deadline <= now
}

/// Returns true if the request is useless once the sender has stopped waiting.
fn serves_only_its_sender(request: &PeerRequest) -> bool {
    match request {
        PeerRequest::Read(_)
        | PeerRequest::Rights(_)
        | PeerRequest::Compare(_)
        | PeerRequest::Pull(_)
        | PeerRequest::PullKey(_)
        | PeerRequest::SyncRun(..)
        | PeerRequest::Survey(_)
        | PeerRequest::Consent(_)
        | PeerRequest::Intent(..)
        | PeerRequest::CompareKeys(_)
        | PeerRequest::Journal(_)
        | PeerRequest::Examine(_) => true,
        PeerRequest::Strong(_, call) => {
            !matches!(&**call, StrongCall::Vote(vote) if vote.delta.is_some())
        }
        PeerRequest::Replicate(_)
        | PeerRequest::Relay(_)
        | PeerRequest::Again(_)
        | PeerRequest::Absorb(_)
        | PeerRequest::Keep(_)
        | PeerRequest::Repair { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Input, PeerRequest, Time};
    use crate::base::keys::KeyPrefix;
    use crate::base::messages::{ReadRows, Replicate, Selection};
    use ring::{BucketId, NodeId, PartitionId, ReplicaCount, Token, VnodeId};
    use wire::Durability;

    const VNODE: VnodeId = VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    };

    fn at(ms: u64) -> Time {
        Time::at(Duration::from_millis(ms))
    }

    /// A peer's request whose deadline is at 50 ms.
    fn asked(request: PeerRequest) -> Input {
        Input::Request {
            from: NodeId(2),
            call: 1,
            request,
            until: at(50),
        }
    }

    #[test]
    fn a_read_is_overdue_from_its_deadline_on() {
        let prefix = KeyPrefix::new(3, Token(0), BucketId(1), b"k", b"");
        let read = asked(PeerRequest::Read(ReadRows {
            vnode: VNODE,
            selection: Selection::Key(prefix),
            whole_clock: false,
            durable: None,
            bodies_up_to: None,
            archive: None,
            with_windows: false,
            shown_at_ms: None,
        }));
        assert!(!read.is_overdue(at(49)) && read.is_overdue(at(50)));
        assert!(read.refused().is_some());
    }

    #[test]
    fn reports_of_read_errors_are_dropped_before_they_pile_up() {
        let unreadable = Input::Unreadable(VNODE);
        assert!(unreadable.refused().is_none() && unreadable.is_dispensable());
        assert!(!Input::Tick.is_dispensable(), "timers must go on");
    }

    #[test]
    fn a_copy_of_a_write_is_never_overdue() {
        let copy = asked(PeerRequest::Replicate(Replicate {
            vnode: VNODE,
            durability: Durability::Wal,
            changes: Vec::new(),
            archives: Vec::new(),
            finished: None,
            is_compact: false,
        }));
        assert!(!copy.is_overdue(at(1_000_000)));
    }
}
