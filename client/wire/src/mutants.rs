//! Deliberate bugs in the decisions of clients, which the simulator must catch. The cargo feature
//! `mutants` compiles them in.

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// A holder counts its lease from the answer, not from the request.
    LeaseCountedFromAnswer,
    /// A watch delivers a new snapshot before the program has saved the empty cursor.
    ResetBeforeSave,
    /// An operation that was or may be retried is reported as finished, so its record is freed.
    RetriedRecordFreed,
    /// A find returns its candidates without confirming them.
    FindTrustsCandidates,
    /// One owner of each partition is enough for a find, whatever its r.
    FindAsksOneOwner,
    /// The candidates of a round end at the latest stop of any node.
    FindKeepsLongestPage,
    /// Replies by different layouts form one quorum.
    FindMixesLayouts,
    /// A candidate is a hit if any value matches, even outside of the range of its round.
    FindMatchesAnyTerm,
    /// A document is dropped if its value has changed since its round fetched the candidates.
    FindDropsMovedValues,
    /// Only the least matching element of a set can confirm a candidate.
    FindMatchesLeastElement,
    /// A find skips the values that share their term with an excluded bound.
    FindExcludesTermOfBound,
    /// A call believes the answer of a first attempt without a record, beside its hedge.
    FirstAnswerBelieved,
    /// A call leaves a silent node for one that it has not heard either.
    SubstituteUnheard,
    /// A refusal that is not final counts for an attempt in doubt too.
    RefusalBelieved,
    /// A push takes an empty page for an empty list.
    EmptyPageEndsList,
}

ring::mutant_switch!();
