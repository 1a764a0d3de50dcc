//! Deliberate bugs in backups and restores, which the tests must catch. The cargo feature `mutants`
//! compiles them in.

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// A backup does not tell the owner of its pages which clocks it has collected.
    ClocksNotDemanded,
    /// A backup keeps the keys of its parent that a scan no longer finds.
    DeletesMissed,
    /// A backup of a partition ends with the last page of its scan.
    ChangesInScanIgnored,
    /// Layers that are merged above the base lose their removals.
    MergeDropsDeletes,
    /// A prune deletes the objects of a run that has not finished.
    PruneIgnoresRunning,
    /// A prune assumes that a single listing of the repository is complete.
    OneListingTrusted,
    /// A restore writes without renewing its claim.
    ClaimNotRenewed,
    /// A restore writes without the context of its read.
    RestoreWithoutContext,
    /// A restore adds the saved value of a counter to the live value.
    CounterAddedNotSet,
    /// A resumed restore mistakes its own half-written key for another client's write.
    BegunKeySkipped,
    /// A restore repeats an unanswered write that a majority lacks, without asking all owners.
    WritesInFlightIgnored,
    /// A restore takes the first clocks at once, although a paused owner may still hold a write.
    HeldWriteIgnored,
}

ring::mutant_switch!();
