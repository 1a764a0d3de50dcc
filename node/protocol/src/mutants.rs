//! Deliberate bugs, one at a time, that the test suite must catch.
//!
//! The cargo feature `mutants` compiles them in. The build of the tests has it, and that of a node
//! alone has not: there [`is_active`] is constantly false, and the compiler drops the branches.
//!
//! In the code of the product a bug is one line, `mutant!(NAME => return WRONG);`, at the start of
//! the small function that it breaks. What a bug needs beyond that is in `vnode/wrong.rs`.

pub use ring::mutant;

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// A restarted vnode continues under its last actor instead of a new one.
    ActorReused,
    /// A default write is timestamped like an assignment.
    DefaultHasRealTimestamp,
    /// A default write replaces the winning default too.
    DefaultReplacesWinner,
    /// Extending a key writes its versions again.
    ExtensionRewrites,
    /// A version is shown while any lifetime of its key is open.
    VersionOutlivesWindow,
    /// A lifetime is named by its first end.
    WindowNamedByEnd,
    /// Opening a lifetime removes the versions of lifetimes that have ended.
    OpeningRemoves,
    /// A delete leaves the versions of lifetimes that have ended.
    DeleteSparesHidden,
    /// A delete removes the key's lifetime rows.
    DeleteRemovesWindows,
    /// A write after a delete inherits the end of the deleted key.
    DeletedEndInherited,
    /// A lifetime is swept without waiting for the other owners to reply.
    SweptUnheard,
    /// Shares are folded although other owners may not have them as they are here.
    FoldedWithoutBarrier,
    /// Shares are moved into one that was not announced.
    MovedUnannounced,
    /// Shares are folded and removed while a stand-in keeps a hint.
    FoldedDespiteHints,
    /// A lifetime that an absent owner may know of is swept without that owner.
    KnownWindowSwept,
    /// A deleted key's lifetime row is removed although the key was written again.
    RowRemovedBeforeVersions,
    /// A write to a key with lifetimes skips the clock query.
    WindowsUnheard,
    /// A coordinator refuses a condition although it lacks events that the client has read.
    ConditionIgnoresContext,
    /// Acknowledgements leave before the batch is as durable as was asked.
    AckBeforeWrite,
    /// A sync also acknowledges the batches that were written while it ran.
    LaterBatchesAcknowledged,
    /// A sync that has failed acknowledges its batches.
    FailedSyncAcknowledged,
    /// Reads pair a row with a clock that is newer than it.
    ClockNewerThanRow,
    /// A version's own dot goes into the context as a version-vector entry.
    OwnDotAsVector,
    /// Operations are not recorded: a retry is not recognised.
    NoRecord,
    /// The entries of a deferred record are trimmed, and the record is not stored.
    DeferredRecordTrimmed,
    /// A start does not look for deferred records.
    DeferredRecordLostAtStart,
    /// The record of an operation is written some time after the batch of its effect.
    RecordOutsideBatch,
    /// A duplicate increment is never cancelled.
    DuplicateKept,
    /// A cancellation subtracts the amount of a duplicate increment twice.
    CancelledTwice,
    /// An increment counts although a reset has removed its duplicate with a greater dot.
    ResetSparesDuplicate,
    /// A maximum, a minimum, a sketch or the end of a lifetime stays when its duplicate is removed.
    OffersHaveNoAliases,
    /// A retry that finds nothing to change leaves no record.
    RetryLeavesNoRecord,
    /// An attempt that comes late overwrites what its coordinator has.
    LateAttemptOverwrites,
    /// A removal resets counters whatever its context has seen of them.
    UnseenIncrementsReset,
    /// Two different changes under one operation id count as duplicates of each other.
    TwinsCancel,
    /// Writes do not keep the index of small buckets.
    RowNotIndexed,
    /// A read returns a version that only one owner has, without treating it as unconfirmed.
    DoubtfulVersionShown,
    /// A context that covers one alias of a version leaves the others.
    AliasForgotten,
    /// A list item that a retry inserted elsewhere counts as an alias of the first one.
    AliasElsewhere,
    /// An alias goes with another one, although it alone overwrote a version.
    AliasTakesAll,
    /// A retry overwrites what others wrote since its first try.
    RetryCovers,
    /// A vnode removes a reset share of a counter before every owner has seen the reset.
    ShareCollectedEarly,
    /// A join of registers keeps the version with the greatest stamp alone.
    JoinChooses,
    /// A clear is forgotten as soon as its rows are gone, although more may be on their way.
    ClearForgotten,
    /// A removal covers what its coordinator shows, whatever the other owners have.
    RemovalIgnoresOwners,
    /// The delete of a collection ignores the part of its context that its coordinator lacks.
    DeleteCoversOnlyRowsHere,
    /// The walk over expired rows throws their contexts away.
    ExpiryDropsContext,
    /// A vnode that is catching up counts towards r.
    CatchingUpCounts,
    /// A row that is damaged is taken for one that is not there.
    QuarantineSkipped,
    /// A scrub restores what other owners show although their clocks differ.
    RestoredUnchecked,
    /// A stand-in delivers hints under other dots than they have.
    HintUnderNewDot,
    /// A stand-in drops a hint while its delivery is in flight.
    HintDroppedEarly,
    /// A stand-in drops a hint as soon as one owner holds it durably, and not all.
    HintForOneOwner,
    /// What a session has seen is not demanded of who answers it.
    SessionUnchecked,
    /// A monotonic read is answered before enough owners hold what it shows.
    AnsweredUnconfirmed,
    /// A version whose body was left out, and that nobody sends, is shown with an empty one.
    LeftOutTakenForEmpty,
    /// A row that is pulled comes without its context and the clock that explains what it lacks.
    BareContainer,
    /// A vnode reports events as durable that are not on its disk yet.
    TrimmedBeforeDurable,
    /// A row that is pulled, in a repair or otherwise, is stored in place of the join with it.
    RepairOverwrites,
    /// Requests are carried out although their deadline has passed.
    DeadlineIgnored,
    /// A node spends rights of a bounded counter before its vnode is fully synced.
    SpentBeforeSynced,
    /// A node spends what was added to a bounded counter before it would know of a duplicate.
    AddedSpendableAtOnce,
    /// A node acknowledges a spend beyond its rights, and takes only what it has.
    SpentBeyondRights,
    /// The quorum of a write is counted over the owners in all live layouts together.
    QuorumOfUnion,
    /// A monotonic read is confirmed in the layout that it was read by, and in no other one.
    ConfirmedInOneLayout,
    /// A new owner is taken for filled when it holds what one of the others had.
    FilledByOneOwner,
    /// A node that owns a partition again counts with the copy that it still has.
    OldCopyCounts,
    /// A node leaves before the new owners hold durably what it has.
    LeftTooEarly,
    /// A change of the agreed state is acknowledged before it is on the disk.
    ReplyBeforePersist,
    /// The record of a bucket from before its drop wins.
    DroppedBucketReturns,
    /// A bucket that is emptied or created again keeps the id in its row keys.
    GenerationsShareRows,
    /// A bucket counts as emptied or dropped when a majority of the nodes knows that.
    DeletionCountsNodes,
    /// A node votes for a ballot below one that it has promised.
    PromiseBroken,
    /// A node votes on a decision that it knows is made.
    VotedOnDecided,
    /// A ballot proposes its own change although a voter has accepted another one.
    AcceptedProposalIgnored,
    /// A ballot finishes the first proposal that is reported, not the latest.
    FirstProposalKept,
    /// The voters are the owners in the ring that the proposing node knows.
    VotersFollowRing,
    /// A node that has lost its disk counts towards a majority of the voters.
    EmptyDiskVotes,
    /// A majority of the voters that were not removed decides.
    RemovalShrinksMajority,
    /// An owner acknowledges a write to a bucket that it knows is dropped.
    DroppedWriteAcknowledged,
    /// A duplicate increment in a dropped bucket still waits to be taken back.
    DroppedDuplicateWaits,
    /// A scrub compares rows with owners that know of other drops.
    ScrubIgnoresDrops,
    /// A quiet vnode ignores that another owner has a new clock or a new incarnation.
    QuietVnodeNeverWoken,
    /// A cut of the event log takes the adds to bounded counters.
    CapReleasesRights,
    /// The record of a retry expires after a cut, although an owner may have the first try.
    CapDropsRetryRecord,
    /// A run leaves the event log with its last event, although earlier ones must stay.
    RunTrimmedWhole,
    /// Records expire although a node is away that may hold other attempts.
    RecordsExpireDuringAbsence,
    /// A vnode in a full sync takes rows from an owner that lacks what the sync brings.
    StaleSenderTrusted,
    /// The summary of a vnode leaves out the adds that are withheld.
    SummaryForgetsWithheld,
    /// A start with a summary does not find the operations that were applied twice.
    SummaryForgetsDuplicates,
    /// An owner that lacks an archive applies a delta without it.
    ArchiveIgnoredByReplica,
    /// An archive covers later dots of its actors too.
    ArchiveCoversLateDot,
    /// A vnode uses an archive of which it lacks events.
    ArchiveUsedUncovered,
    /// A session does not demand the events in its archive.
    SessionSkipsArchive,
    /// A context token names only the versions that were read, and no archive.
    TokenWithoutBases,
    /// An owner votes for every proposal that it stores, whatever it has promised.
    StoredProposalCounts,
    /// A proposer answers a read from its own row.
    ReadWithoutVotes,
    /// An owner votes for what is not on its disk yet.
    VotedBeforeSync,
    /// A new proposer does not fetch what its voters have.
    TakeoverUncovered,
    /// An owner votes for a claim although another one has the same term.
    TermGrantedTwice,
    /// A read answers from a proposal of an earlier term without proposing it again.
    EarlierTermTrusted,
    /// A proposer writes over a proposal of a later term.
    LaterTermOverwritten,
    /// Votes are counted only among the owners that reads ask.
    VotesOfOneLayout,
    /// An owner answers a node that has another view of the owners.
    ViewsIgnored,
    /// A node reports its new vnodes as filled before they vote.
    FilledWithoutVoting,
    /// A new vnode votes at once.
    EmptyVnodeVotes,
    /// A vnode recovers its votes without the owners that are away.
    RecoveredFromSome,
    /// Emptied vnodes take their partition for a new one if no owner has a claim.
    UnclaimedTakenForNew,
    /// A vnode from a backup votes at once.
    RestoredDiskVotes,
    /// A retry of a strong write is applied again.
    StrongRetryApplied,
    /// The record of a proposal counts although that has lost against another one.
    LostProposalCounts,
    /// An owner stores a proposal without those that it builds on.
    ProposalStoredAfterGap,
    /// A write whose condition fails leaves no record.
    RefusalUnrecorded,
    /// Tombstones are purged without the owners that are away.
    PurgedUnheard,
    /// A tombstone is purged while its writes can be retried.
    PurgedEarly,
    /// The version of a strong key is the one before it plus one.
    VersionsCounted,
    /// A new proposer counts the leases of the one before from the start of its own clock.
    ForeignReadingsKept,
    /// A cursor stands for all events up to the highest one of each actor.
    HighestCounterSeen,
    /// An owner answers a poll although it lacks what the watcher was shown.
    OwnerBehindServes,
    /// A cursor names only the events whose keys were sent.
    ShownForgotten,
    /// A watcher is shown what only one owner holds.
    ShownUnconfirmed,
    /// A vnode answers polls in the middle of a full sync.
    PolledWhileSyncing,
    /// A journal takes the events of a full sync for changes of other buckets.
    SyncCountsAsJournaled,
    /// A journal deletes entries, and still claims to know their events.
    RetentionUnnoticed,
    /// The changes of a watch begin where its snapshot has ended.
    ClockAfterSnapshot,
    /// A watcher is told that a clear has removed the whole key.
    ClearTakenForDelete,
    /// Versions of a watched bucket expire without an event.
    SilentExpiry,
    /// Only the owner that was polled keeps a journal.
    SubscriptionNotSpread,
    /// A new owner does not ask the others for their journals.
    JournalNotCopied,
    /// A backup reads from an owner that lacks what the others had.
    OneOwnerAsked,
    /// A backup holds an increment that counts twice until it is cancelled.
    DuplicateBackedUp,
    /// A relay acknowledges a write for the owners that it only forwards it to.
    RelayAcksForOthers,
    /// A request for each region does without one that cannot be reached.
    EachSkipsUnreachableRegion,
    /// A vnode trims events that only its own region holds.
    TrimIgnoresDistantOwners,
    /// A session's event counts as lost when the owners in one region lack it.
    SessionLostAfterLocalOwners,
    /// Every owner pulls a backlog from the other region by itself.
    EveryOwnerPullsFromAfar,
    /// The event log and clears wait for events that were lost with a disk.
    GapsAwaitedForEver,
    /// A write returns the state after the last write of its batch.
    StateAfterBatch,
    /// Creating a bucket that exists needs a majority of the nodes.
    ExistingBucketNeedsMajority,
    /// The vnodes for a new n wait for all owners, although nobody has written to them.
    NewBucketCatchesUp,
    /// A node of another forming is served like any other.
    ForeignNodeAdmitted,
    /// A grant survives a revocation that it has not seen.
    RevokedGrantReturns,
    /// Reads show values that have expired.
    ExpiredShown,
    /// The lease of a silent holder never ends.
    LeaseNeverExpires,
    /// A pull brings an event without the others of its atomic batch.
    BatchPulledInParts,
    /// An index entry stays after its row is gone.
    MarkKept,
    /// A write that fewer than w owners have is reported as not applied.
    BelowQuorumCalledNotApplied,
    /// A node reads a dropped bucket until its vnode manager learns of the drop.
    DropAwaitsReplica,
    /// A request does not count against the quota of its client.
    QuotaNotCharged,
    /// A node takes all writes until its disk is full.
    ReserveIgnored,
    /// The API never learns the sizes of buckets.
    SizesUnpublished,
    /// A node that has started is ready without the writes that it has missed.
    ReadyWhileBehind,
    /// Only the latest version of a register has an index entry.
    OnlyWinnersIndexed,
    /// The elements of a set that have the same term share one index entry.
    EntryWithoutRow,
    /// A find within a partition key reads on into the entries of the next partition keys.
    FindLeavesPartitionKey,
    /// Writes change no index entries until the build is complete.
    BuildIgnoresWrites,
    /// A vnode counts for finds before its index is built.
    UnbuiltIndexCounts,
    /// A deleted key leaves the list of lacking documents before all owners know of the delete.
    RemovalOfFieldForgotten,
    /// A document whose indexed register expires is not listed as lacking.
    ExpiringFieldCounts,
    /// A document is not listed as lacking if an earlier lifetime has the indexed register.
    FieldOutlastsAllLifetimes,
    /// A vnode counts for finds while it is catching up.
    FindCountsCatchingUp,
    /// The entries of dropped indexes and vnodes stay.
    EntriesNeverSwept,
    /// Index entries change after each input, and not once for the batch.
    EntriesChangeEarly,
    /// Writes change no index entries until the agreed state has arrived.
    EntriesAwaitPolicies,
    /// The delta of an alias is applied before a version that the alias has overwritten.
    AliasOvertakes,
    /// A removal is applied as a delta, although an alias then stays for lack of evidence.
    RemovalLeavesAlias,
    /// A full sync stores a row unchecked, although the vnode has deleted an alias of its version.
    SyncKeepsNewAlias,
    /// A sender's row is no evidence that an overwritten version is gone.
    SendersRowIgnored,
    /// A write opens a new lifetime although its key has expired since the clock query.
    ExpiryDuringWriteIgnored,
    /// The aliases of cleared versions show until the purge reaches them.
    ClearSparesAliases,
    /// The duplicate increments that a full sync reveals count until the next housekeeping.
    SyncedDuplicatesWait,
    /// Aliases are not judged again when a full sync has brought their records.
    AliasesJudgedOnce,
    /// A read returns an alias although another owner has removed the other one.
    AliasShownBesideRemoved,
    /// A read of many keys returns its own rows although a peer has others.
    ManyKeysUncompared,
    /// An owner with a full disk does not pull the proposal that it needs to vote for a delete.
    FullOwnerCannotVote,
    /// The event log is truncated although full owners need it for a majority.
    LogCutForFullOwners,
    /// A few events are truncated although a majority of the owners answers and still lacks them.
    MajorityCopiesForFewEvents,
    /// An owner whose claim has lost claims again at once.
    ClaimsInStep,
    /// An owner drops the answer of a proposer that it no longer waits for.
    LateAnswerDropped,
    /// The release of a lease leaves no record, so a late attempt can take the lease again.
    ReleaseUnrecorded,
    /// An owner that forwards the wait for a lease suspects the proposer only after that wait.
    WaitHidesDeadProposer,
    /// A pulled row does not name the events that the search of the log has not reached.
    UnsearchedEventsIgnored,
    /// A strong key is pulled without the events that the search of the log has not reached.
    StrongRowTravelsAlone,
    /// A counter's share is pulled without the events that the search of the log has not reached.
    ShareTravelsAlone,
    /// A share whose history is too long for a pull comes without the records of its duplicates.
    ShareHidesDuplicates,
    /// A read that leaves out an owner still trusts the versions that this owner had confirmed.
    LeftOutOwnerConfirms,
    /// A read whose pulls keep failing shows unconfirmed versions if it cannot leave them out.
    UnconfirmedShownInTheEnd,
    /// A read gets large values only from the owner that it has to leave out.
    LeftOutOwnerKeepsValues,
    /// A write waits for the pull from a stalled owner, although another owner would do.
    StalledPullAwaited,
    /// A clear leaves the writes that its coordinator has applied during the clock query.
    ClearLeavesRecentWrite,
    /// An alias outlives a removal for the sake of a version that was gone before the alias came.
    EvidenceForgotten,
    /// The same, if the overwritten version was found gone before the duplicate was known.
    EvidenceNeedsDuplicate,
    /// Two attempts that overwrote the same version each count on the other to stand for it.
    EarlyEvidenceIsMutual,
    /// A vnode that restarts during a sync waits for the next write to become durable.
    RestartedVnodeStaysUnsynced,
    /// A scrub treats the rights that a read has corrected as if they were stored.
    ScrubComparesCorrectedRights,
    /// A share travels without the records of the increments that were cut from the log.
    ShareHidesCutIncrements,
    /// An owner confirms a write to a dropped bucket if two coordinators have applied it.
    DroppedDuplicateConfirmed,
    /// An alias is removed because another surviving alias has overwritten the same write.
    SurvivorIsEvidence,
    /// An owner leaves out the rights that it has corrected, and the answer uses another's copy.
    CorrectedRightsLeftOut,
    /// A comparison of rows continues after the other owners have left, and waits for ever.
    ScrubAsksNobody,
    /// A node that owns nothing keeps a sloppy write, although nobody notices its absence.
    GuestStandsIn,
    /// Records expire while a stand-in is away that shares no vnode with this node.
    OnlyPeersAreMissed,
    /// A retry is confirmed by an owner that has only some rows of the earlier attempt.
    PartConfirmsRetry,
    /// A part of a request with a reused id is taken for an attempt of the recorded request.
    PartTakenForAttempt,
    /// A write joins the lifetime of a deleted key if that lifetime ends last.
    UnusedLifetimeJoined,
    /// A clear leaves the aliases whose events are trimmed to the purge.
    ClearMissesTrimmedAliases,
    /// A time to live replaces only the current one, although other owners have the one before.
    OverwrittenEndReturns,
    /// Missing causes count as lost by an old report of the owner that has just shown them.
    CausesLostByOldReport,
    /// A node that starts from a copy serves by the copy's ring before it has heard of any peer.
    RestoredRingTrusted,
    /// An alias stays for the sake of a version that is cleared, but not purged yet.
    AliasStaysForCleared,
    /// A row that is pulled without an event keeps its context for ever.
    PulledContextStays,
    /// A session counts the events of a reply that a late, older reply has replaced.
    SessionCountsReplacedReply,
    /// Sessions and monotonic reads overlook a version that is ahead of its owner's clock.
    ShownButUnseen,
    /// Sessions and monotonic reads overlook a removal that is ahead of its owner's clock.
    SessionIgnoresMissingCauses,
    /// A node has owners leave out expired rows by a clock that is not confirmed.
    AbridgedByUnconfirmedClock,
    /// A read is answered from one owner although the clocks of its peers lack a version in it.
    ClocksHideUnconfirmed,
    /// A request gives up if one pull cannot bring all events that it needs.
    LargePullGivenUp,
    /// A clear that covers no event is stored.
    EmptyClearStored,
    /// The sweep overlooks a cancelled increment whose lifetime has no row.
    CancelledShareStays,
    /// An end that only an abandoned attempt has written survives later changes.
    AbandonedEndStays,
    /// A shard without vnodes stores its own wall clock as a time that has certainly passed.
    LoneClockBelieved,
    /// A creation leaves an unused lifetime whose row names an event that the vnode lacks.
    UnusedLifetimeKept,
    /// A removal succeeds although its context covers only one application of an old write.
    OldContextSparesDuplicate,
    /// A removal leaves the older values that the removed value of a register has hidden.
    RemovalUncoversOlderValue,
    /// A share whose lifetime has no row counts as expired when duplicates are cancelled.
    MissingRowTakenForExpired,
    /// The coordinator of a reset leaves it to the other owners to cancel a duplicate increment.
    ResetLeavesDuplicateToOthers,
    /// An owner that lacks truncated events counts for the majority that a further cut must spare.
    CopyingOwnerCountsAsIntact,
    /// New disks vote on intents although most owners have lost theirs.
    LostPledgesUnnoticed,
    /// A pull that searches only a part of the log brings a late attempt without the one before.
    OverwrittenAttemptNotSent,
    /// A proposer returns a count that includes the increments of later intents.
    LaterCountReturned,
    /// A node that takes over a write knocks at the first owner only after its clock query.
    KnockFollowsClockQuery,
    /// A write that changes nothing is acknowledged before the state that it has found is durable.
    UnchangedAcknowledgedAtOnce,
    /// A watch of a synced bucket shows events that no owner has synced.
    WatchShowsUnsynced,
    /// A conditional write is applied at once, without an intent.
    AppliedBeforeChosen,
    /// An owner answers claims and votes of a term before the one that it has promised.
    PromisedTermIgnored,
    /// A late request for a vote replaces a later intent of the same term.
    StaleIntentStored,
    /// An owner answers a claim or votes before its pledge is on the disk.
    PledgeUnsynced,
    /// A proposer counts its own promise and vote before they are on the disk.
    OwnVoteUnsynced,
    /// A new proposer ignores the intents that the other owners report.
    ReportedIntentIgnored,
    /// A new proposer applies an open intent without having it chosen again.
    InheritedIntentAppliedAtOnce,
    /// A new proposer plans by a clock query from before its term.
    ProposerStaysBehind,
    /// An intent does not need the events of the intent before.
    IntentReplacesUnapplied,
    /// An intent does not need the events that its rows build on.
    IntentWithoutCauses,
    /// An intent stays open until the next conditional write.
    OpenIntentAbandoned,
    /// The commands of one intent do not see each other.
    CommandsOfIntentBlind,
    /// Outcomes without changes are answered without a chosen intent.
    RefusalUnvoted,
    /// A plain write does not wait for an open intent on its key.
    PlainWriteOvertakesIntent,
    /// A lifetime is removed while an open intent can still write into it.
    SweepOvertakesIntent,
    /// A vnode that has lost its pledge votes at once.
    ForgottenPledgeVotes,
    /// The first vnodes of an n vote only after hearing all owners.
    FirstVnodeAwaitsSurvey,
    /// A vnode that has lost its pledge votes after hearing a majority.
    PledgeRecoveredFromSome,
    /// A vnode does not take over the pledges that its survey has found.
    SurveyedPledgesIgnored,
    /// A vnode reports that it is filled without a survey of the pledges.
    FilledWithoutPledges,
    /// The survey of a fill accepts the answer of an owner that may have forgotten its pledge.
    FillTrustsNonVoter,
    /// The answer of an owner that is no voter yet counts in no list.
    NewOwnerAwaited,
    /// The answer of an owner that is no voter yet counts in every list.
    NonVoterCountsInOldList,
    /// An owner with a full disk does not vote for an earlier term's intent that adds data.
    FullOwnerRefusesInheritance,
    /// An owner with a full disk drops the events that it needs to take over the strong keys.
    FullOwnerStaysBehind,
    /// A node that has just switched to intents claims a term without asking for consents.
    LastConsentSkipped,
    /// A node that chooses intents gives its consent like one that still needs consents.
    ConsentHidesSwitch,
    /// The refusal of a conditional write leaves no record.
    ConditionRefusalUnrecorded,
    /// A write that changes nothing under an idempotency key leaves no record.
    KeyedNoChangeUnrecorded,
    /// A condition fails because of a second copy of a write that its caller has read.
    SecondCopyIsChange,
}

impl Mutant {
    /// Those of bounded counters, which a model of its own must catch.
    pub const BOUNDED: [Self; 2] = [Self::SpentBeforeSynced, Self::AddedSpendableAtOnce];

    /// Those of the ballots for buckets, which a model of their own must catch.
    pub const BALLOTS: [Self; 7] = [
        Self::PromiseBroken,
        Self::VotedOnDecided,
        Self::AcceptedProposalIgnored,
        Self::FirstProposalKept,
        Self::VotersFollowRing,
        Self::EmptyDiskVotes,
        Self::RemovalShrinksMajority,
    ];

    /// Those of strong keys, each of which has a directed trace.
    pub const STRONG: [Self; 22] = [
        Self::StoredProposalCounts,
        Self::ReadWithoutVotes,
        Self::VotedBeforeSync,
        Self::TakeoverUncovered,
        Self::TermGrantedTwice,
        Self::EarlierTermTrusted,
        Self::LaterTermOverwritten,
        Self::VotesOfOneLayout,
        Self::ViewsIgnored,
        Self::FilledWithoutVoting,
        Self::EmptyVnodeVotes,
        Self::RecoveredFromSome,
        Self::UnclaimedTakenForNew,
        Self::RestoredDiskVotes,
        Self::StrongRetryApplied,
        Self::LostProposalCounts,
        Self::ProposalStoredAfterGap,
        Self::RefusalUnrecorded,
        Self::PurgedUnheard,
        Self::PurgedEarly,
        Self::VersionsCounted,
        Self::ForeignReadingsKept,
    ];
}

ring::mutant_switch!();
