//! The retry policy as one table, with the reason for each row.

use crate::FailureKind;

/// How an attempt failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// There was no connection. Nothing was sent.
    Unreachable,
    /// The node was silent before the request could be sent.
    Silent,
    /// The node refused the client's certificate, or the client refused the node's.
    Denied,
    /// The node belongs to another forming of the cluster. Nothing was sent.
    OtherForming,
    /// The connection was lost after the request was sent.
    ConnectionLost,
    /// No answer came in time.
    NoAnswer,
    /// A queue of this client is full. Nothing was sent.
    QueueFull,
    /// The request does not fit into a frame. Nothing was sent.
    TooLarge,
    /// This client does not understand the answer.
    Unreadable,
    /// The node reported a failure.
    Failed(FailureKind),
}

/// Whether a call reads or writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// Changes nothing, so it can be sent to any node any number of times.
    Read,
    /// Has an operation id, so it counts once however often it arrives.
    Write,
}

/// What to do after an attempt that failed in a certain way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryPolicy {
    /// Where to send the request next.
    pub next: NextStep,
    /// Whether to pause even if another owner was not asked yet.
    pub pause: bool,
    /// Whether the retry is paid from the budget, because it costs the cluster work.
    pub is_paid: bool,
    /// How many such retries one call may have.
    pub at_most: u32,
    /// Whether other calls should avoid the node for a while.
    pub avoid: bool,
}

/// Where to send the request next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextStep {
    /// Nowhere: a retry cannot help.
    Stop,
    /// To the same node, which may have the record of the operation. After this many times in a
    /// row, to the next owner.
    SameNode {
        /// The most attempts in a row at that node.
        times: u32,
    },
    /// To the next owner.
    NextOwner,
    /// To the next owner in a refreshed map.
    RefreshMap,
}

impl Cause {
    /// Returns how informative a failure is. Of several failures the caller sees the one with the
    /// most weight: a node's answer, then a broken connection, then a node that accepts nothing,
    /// then no connection at all.
    pub fn weight(self) -> u8 {
        match self {
            Self::Unreachable | Self::Silent => 0,
            Self::OtherForming
            | Self::Failed(
                FailureKind::NotInitialised | FailureKind::ShuttingDown | FailureKind::NotOwner,
            ) => 1,
            Self::QueueFull | Self::ConnectionLost | Self::NoAnswer => 2,
            Self::Denied | Self::TooLarge | Self::Unreadable => 3,
            Self::Failed(_) => 4,
        }
    }
}

/// Returns the retry policy for a failure. The documentation of the client shows the same table to
/// users; change both together.
pub fn policy(cause: Cause, access: Access) -> RetryPolicy {
    match (cause, access) {
        // Nothing was sent, so the next owner is the first real attempt.
        (Cause::Unreachable, Access::Read | Access::Write) => NEXT_OWNER.free().avoiding(),
        // The ping goes on, and the node is avoided only if that fails.
        (Cause::Silent, Access::Read | Access::Write) => NEXT_OWNER.free(),
        // Only this node's certificate may be wrong, so a few other nodes are asked.
        (Cause::Denied, Access::Read | Access::Write) => NEXT_OWNER.free().avoiding().at_most(2),
        // The node counts as down, unless the whole cluster has formed again.
        (Cause::OtherForming, Access::Read | Access::Write) => REFRESH_MAP.avoiding(),
        // Any owner can answer a read.
        (Cause::ConnectionLost | Cause::NoAnswer, Access::Read) => NEXT_OWNER.avoiding(),
        // The node may have applied the write. If so, it recognises the operation and creates no
        // duplicate. Another owner would, and the nodes would have to merge it later.
        (Cause::ConnectionLost | Cause::NoAnswer, Access::Write) => SAME_NODE.avoiding(),
        // The queue drains during the pause. Nothing was sent.
        (Cause::QueueFull, Access::Read | Access::Write) => NEXT_OWNER.pausing().free(),
        // The request will not become smaller.
        (Cause::TooLarge, Access::Read | Access::Write) => STOP,
        // During an upgrade another node may speak this client's version.
        (Cause::Unreadable, Access::Read | Access::Write) => NEXT_OWNER.at_most(1),
        (Cause::Failed(kind), access) => policy_of_failure(kind, access),
    }
}

fn policy_of_failure(kind: FailureKind, access: Access) -> RetryPolicy {
    match (kind, access) {
        // The client's map or the node's is outdated. Nothing was done.
        (FailureKind::NotOwner, Access::Read | Access::Write) => REFRESH_MAP,
        // Another coordinator may reach the owners that this one does not reach, and restarting
        // owners are back soon. Nothing was done, so the retry costs the cluster little.
        (FailureKind::Unavailable, Access::Read | Access::Write)
        // The read has already started to repair the replicas.
        | (FailureKind::QuorumNotReached, Access::Read)
        // The node refused before it did anything, and says how long to wait. `Throttle` limits how
        // many requests a node has to refuse.
        | (FailureKind::Overloaded, Access::Read | Access::Write) => NEXT_OWNER.pausing().free(),
        // The coordinator has the record of the operation and continues it. Another one would
        // create a duplicate.
        (FailureKind::QuorumNotReached, Access::Write) => {
            RetryPolicy::new(NextStep::SameNode { times: QUORUM_RETRIES }).pausing().free()
        }
        // The coordinator is slow, or the replicas that it waited for. Another one may not be.
        (FailureKind::Timeout, Access::Read)
        // This owner has waited long enough. Another one may reach a replica that has the events.
        | (FailureKind::SessionBehind, Access::Read | Access::Write) => NEXT_OWNER,
        // The node has asked the other owners for some of their rights, which will arrive there. At
        // the next owner the same would start again. Without a time to wait, the call stops: see
        // `AttemptReport::is_sold_out`.
        (FailureKind::Insufficient, Access::Read | Access::Write) => SAME_NODE.pausing(),
        // As if no answer had come, but this coordinator is certainly running.
        (FailureKind::Timeout, Access::Write) => SAME_NODE,
        // A new bucket becomes known to all nodes within seconds.
        (FailureKind::UnknownBucket, Access::Read | Access::Write) => REFRESH_MAP.pausing(),
        // Another owner may have free disk space, or an intact disk. A quorum is possible as long
        // as only a minority of the owners fails. A disk can stay full for days, so its refusals
        // must not use up the budget.
        (FailureKind::DiskFull | FailureKind::Storage, Access::Read | Access::Write) => {
            NEXT_OWNER.at_most(LARGEST_MINORITY).avoiding().free()
        }
        // This node is not part of the cluster yet, or is stopping. The others are not affected.
        (FailureKind::NotInitialised | FailureKind::ShuttingDown, Access::Read | Access::Write) => {
            NEXT_OWNER.free().avoiding()
        }
        // These requests are wrong at every node.
        (
            FailureKind::WrongKind
            | FailureKind::TooLarge
            | FailureKind::BadContext
            | FailureKind::BadRequest
            | FailureKind::BadOperation
            | FailureKind::NotCurrent
            | FailureKind::SessionLost
            | FailureKind::Denied,
            Access::Read | Access::Write,
        ) => STOP,
    }
}

impl RetryPolicy {
    const fn new(next: NextStep) -> Self {
        Self {
            next,
            pause: false,
            is_paid: true,
            at_most: u32::MAX,
            avoid: false,
        }
    }

    const fn free(self) -> Self {
        Self {
            is_paid: false,
            ..self
        }
    }

    const fn pausing(self) -> Self {
        Self {
            pause: true,
            ..self
        }
    }

    const fn at_most(self, at_most: u32) -> Self {
        Self { at_most, ..self }
    }

    const fn avoiding(self) -> Self {
        Self {
            avoid: true,
            ..self
        }
    }
}

const STOP: RetryPolicy = RetryPolicy {
    at_most: 0,
    ..RetryPolicy::new(NextStep::Stop)
};
const SAME_NODE: RetryPolicy = RetryPolicy::new(NextStep::SameNode { times: 1 });
const NEXT_OWNER: RetryPolicy = RetryPolicy::new(NextStep::NextOwner);
const REFRESH_MAP: RetryPolicy = RetryPolicy::new(NextStep::RefreshMap).free();
/// How often a coordinator is asked again whether enough replicas have a write. With the pauses
/// this takes about half a second.
const QUORUM_RETRIES: u32 = 5;
/// The largest minority of a key's owners, of which there are at most seven.
const LARGEST_MINORITY: u32 = 3;
