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
}

ring::mutant_switch!();
