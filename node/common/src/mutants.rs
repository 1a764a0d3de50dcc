//! Deliberate bugs in quorums and in the verdict, which the tests must catch. The cargo feature
//! `mutants` compiles them in.

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Owners in other regions count for a local quorum.
    DistantAckCountsLocally,
    /// A local quorum needs nobody in a live layout that gives its region no owner.
    LocalSkipsLayoutWithoutRegion,
    /// The verdict counts an owner for strong keys that gives no votes.
    StatusIgnoresVotes,
}

ring::mutant_switch!();
