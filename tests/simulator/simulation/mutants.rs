//! Mutation tests: random runs must catch deliberate bugs, and every invariant must catch one.
//!
//! For each bug, the seeds whose plans have some features run until one violates its invariant. The
//! same seed must pass without the bug. A search begins with the seed that caught the bug last
//! time, and writes the one that it has found into the table below. The other bugs are caught by
//! the models, and by the tests next to their code.
//!
//! `make mutants` runs the searches. `STARLING_MUTANTS=a,b` chooses some by name.

use std::num::NonZero;
use std::sync::Mutex;
use std::{fs, thread};

use simulator::exactly_once::{self, RetryOptions};
use simulator::invariants;
use simulator::sim::{self, Feature, Plan};

/// Defines [`SEARCHES`] from one line for each: the bug, the invariant that must catch it, the
/// first seed, the features that it needs, and after `-` those that would hide it.
macro_rules! searches {
    ($(
        $krate:ident($bug:ident) $invariant:ident $first:literal
        [$($with:ident)* $(-$without:ident)*],
    )*) => {
        const SEARCHES: &[Search] = &[$(Search {
            bug: Bug::$krate($krate::$bug),
            invariant: stringify!($invariant),
            first: $first,
            with: &[$(Feature::$with),*],
            without: &[$(Feature::$without),*],
        }),*];
    };
}

searches! {
    Node(ActorReused) naming 11 [ProcessCrashes],
    Node(ActorReused) contiguity 12 [ProcessCrashes],
    Node(BatchPulledInParts) spans 167 [Batches SmallMessages Loss],
    Node(JoinChooses) causality 949 [OtherKinds Maps HotKeys],
    Node(ClearForgotten) causality 1178 [Clears Loss HotKeys],
    Node(RepairOverwrites) causality 31 [Loss],
    Node(OwnDotAsVector) causality 6 [],
    Node(ClockNewerThanRow) contexts 608 [HotKeys Loss],
    Common(DistantAckCountsLocally) quorums 1 [Regions],
    Node(RelayAcksForOthers) quorums 45 [Regions],
    Node(EachSkipsUnreachableRegion) quorums 201 [Regions Isolation],
    Node(CatchingUpCounts) quorum_reads 37755 [Wipes LongPatience LongCuts],
    Node(QuorumOfUnion) quorum_reads 4365 [RingChanges Loss HotKeys],
    Node(RemovalIgnoresOwners) removals 13322 [Loss HotKeys BlindWrites -Wipes -OldDisks],
    Node(DeleteCoversOnlyRowsHere) removals 367226 [
        Loss HotKeys -BlindWrites -Wipes -OldDisks -MachineCrashes -StoreFaults
    ],
    Node(StateAfterBatch) returned_states 3121 [SlowDisks HotKeys -Loss -SlowLinks],
    Node(AnsweredUnconfirmed) monotonic_reads 1603032 [MonotonicReads HotKeys Loss],
    Node(ManyKeysUncompared) quorum_reads 100 [ManyKeys Loss HotKeys -Sessions],
    Node(SessionUnchecked) sessions 111 [Sessions],
    Node(SessionLostAfterLocalOwners) sessions 15797 [Sessions Regions Isolation],
    Node(AckBeforeWrite) durability 19 [MachineCrashes],
    Node(TrimmedBeforeDurable) trimming 3371 [MachineCrashes],
    Node(TrimIgnoresDistantOwners) trimming 11 [Regions],
    Node(HintDroppedEarly) hints 121 [SloppyWrites],
    Node(HintForOneOwner) hints 67 [SloppyWrites],
    Node(HintUnderNewDot) naming 54 [SloppyWrites],
    Node(DeadlineIgnored) deadlines 13 [SlowDisks],
    Node(BareContainer) causality 3 [Loss],
    Node(LeftOutTakenForEmpty) quorum_reads 58 [SmallMessages],
    Node(QuarantineSkipped) convergence 163 [FlippedBits],
    Node(RestoredUnchecked) convergence 1 [Scrubs],
    Node(GapsAwaitedForEver) convergence 535 [Wipes Loss HotKeys],
    Node(MarkKept) marks 12 [Maps],
    Node(AliasForgotten) aliases 394448 [Loss HotKeys -Wipes -OldDisks -MachineCrashes],
    Node(NoRecord) retries 74 [Loss],
    Node(RecordOutsideBatch) retries 803 [Loss ProcessCrashes],
    Node(DeferredRecordTrimmed) retries 723 [FinishedReports Loss],
    Node(DeferredRecordLostAtStart) retries 947 [FinishedReports Loss ProcessCrashes],
    Node(BelowQuorumCalledNotApplied) outcomes 17 [Loss],
    Node(DuplicateKept) counters 290 [Loss],
    Node(CancelledTwice) counters 256 [Loss],
    Node(SpentBeyondRights) stock 4 [BoundedCounters],
    Node(ExpiredShown) expiry 1038 [Expiry],
    Node(VersionOutlivesWindow) lifetimes 218 [KeyExpiry -ClockJumps -WrongClocks],
    Node(UnseenIncrementsReset) merges 4 [],
    Node(DefaultHasRealTimestamp) merges 215 [],
    Node(DefaultReplacesWinner) one_copy 201 [],
    Node(TwinsCancel) merges 247 [Isolation],
    Node(RetryLeavesNoRecord) one_copy 1964 [Pauses],
    Node(OffersHaveNoAliases) one_copy 259 [Cuts],
    Node(DoubtfulVersionShown) one_copy 1225 [Cuts],
    Client(EmptyPageEndsList) one_copy 167 [Cuts],
    Node(AppliedBeforeChosen) one_winner 1 [Pauses],
    Node(ReplyBeforePersist) agreed_state 1 [Commands],
    Node(VotedOnDecided) buckets 0 [Commands Isolation -Wipes -OldDisks -ForeignNodes],
    Node(DeletionCountsNodes) drops 1015048 [Drops Isolation HotKeys SloppyWrites -Wipes],
    Node(RevokedGrantReturns) access 0 [AccessRules],
    Node(ForeignNodeAdmitted) formings 66 [ForeignNodes],
    Node(StrongRetryApplied) strong_keys 286 [StrongKeys Loss],
    Client(LeaseCountedFromAnswer) leases 128 [Leases SlowLinks],
    Client(ResetBeforeSave) watches 37367 [Watchers LongCuts -ShortJournals -Regions -Expiry],
    Backup(ClocksNotDemanded) backups 211 [Backups Isolation],
    Backup(CounterAddedNotSet) backups 11 [Restores],
    Node(LeaseNeverExpires) progress 276 [Leases LastingFaults],
    Node(ExistingBucketNeedsMajority) progress 8 [LastingFaults],
    Node(NewBucketCatchesUp) progress 104 [LastingFaults],
    Common(StatusIgnoresVotes) status 112 [StrongKeys LastingFaults],
    Client(FindTrustsCandidates) finds 8 [Finds],
    Client(FindAsksOneOwner) finds 589 [Finds Isolation],
    Client(FindKeepsLongestPage) finds 387 [Finds SloppyWrites Isolation],
    Client(FindMatchesAnyTerm) finds 47 [Finds Isolation],
    Client(FindMatchesLeastElement) finds 8 [Finds],
    Client(FindExcludesTermOfBound) finds 18 [Finds],
    Node(OnlyWinnersIndexed) finds 273 [Finds Isolation],
    Node(FindLeavesPartitionKey) finds 8 [Finds],
    Node(EntryWithoutRow) finds 8 [Finds],
    Node(EntriesChangeEarly) finds 8 [Finds],
    Node(UnbuiltIndexCounts) finds 431 [Finds],
    Node(EntriesNeverSwept) finds 8 [Finds],
    Node(DropAwaitsReplica) drops 2301 [Drops InlineReads StalledDrops],
    Node(QuotaNotCharged) quotas 9 [Quotas],
    Node(ReserveIgnored) disk_space 62 [FullDisks],
    Node(SizesUnpublished) size_limits 0 [SizeLimits],
    Node(ReadyWhileBehind) readiness 9 [RollingRestarts],
    Ring(NewestOwnersOnly) convergence 286 [RingChanges],
    Ring(ForgottenWhileRead) durability 2512 [RingChanges],
    Ring(UninvolvedIgnored) convergence 3 [RingChanges],
}

type Node = protocol::mutants::Mutant;
type Common = common::mutants::Mutant;
type Ring = ring::mutants::Mutant;
type Client = wire::mutants::Mutant;
type Backup = backup::mutants::Mutant;

/// A deliberate bug in one of the crates.
#[derive(Debug, Clone, Copy)]
enum Bug {
    Node(Node),
    Common(Common),
    Ring(Ring),
    Client(Client),
    Backup(Backup),
}

#[derive(Debug)]
struct Search {
    bug: Bug,
    invariant: &'static str,
    first: u64,
    with: &'static [Feature],
    without: &'static [Feature],
}

#[test]
#[ignore = "a search: make mutants"]
fn every_mutant_is_caught_by_its_invariant() {
    let only = std::env::var("STARLING_MUTANTS").unwrap_or_default();
    let is_asked = |search: &&Search| {
        only.split(',')
            .any(|name| format!("{search:?}").contains(name))
    };
    let searches = Mutex::new(SEARCHES.iter().filter(is_asked));
    let next = || searches.lock().expect("no search holds the lock").next();
    let work = || -> Vec<_> {
        let searches = std::iter::from_fn(next);
        searches.map(|search| (search, search.run())).collect()
    };
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let results: Vec<_> = thread::scope(|scope| {
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        let results = workers.into_iter().map(|worker| worker.join());
        results
            .flat_map(|results| results.expect("no search panics"))
            .collect()
    });
    let before = fs::read_to_string(SOURCE).expect("this file can be read");
    let mut source = before.clone();
    let mut escaped = Vec::new();
    for (search, seed) in results {
        match seed {
            Some(seed) => source = source.replace(&search.line(search.first), &search.line(seed)),
            None => escaped.push(search.bug),
        }
    }
    if source != before {
        fs::write(SOURCE, source).expect("this file can be written");
        println!("Some seeds have changed. Commit {SOURCE}.");
    }
    assert!(
        escaped.is_empty(),
        "these bugs were not caught: {escaped:?}"
    );
}

#[test]
fn every_invariant_has_a_mutant() {
    for name in invariants::names() {
        assert!(
            SEARCHES.iter().any(|search| search.invariant == name),
            "{name}"
        );
    }
}

#[test]
fn the_seed_of_every_search_can_be_rewritten() {
    let source = fs::read_to_string(SOURCE).expect("this file can be read");
    for search in SEARCHES {
        let line = search.line(search.first);
        assert_eq!(source.matches(&line).count(), 1, "{line}");
    }
}

/// These need a long partition, a wrong sum, or a write with several aliases.
#[test]
#[ignore = "a search: make mutants"]
fn the_model_of_retries_catches_its_mutants() {
    let options = RetryOptions {
        owners: 3,
        loss: 40,
    };
    for mutant in [
        Node::ExpiryDropsContext,
        Node::ShareCollectedEarly,
        Node::AliasForgotten,
        Node::AliasElsewhere,
        Node::AliasTakesAll,
        Node::RetryCovers,
    ] {
        let fails = |seed: &u64| exactly_once::run(*seed, options).is_err();
        let caught = Bug::Node(mutant).during(|| (0..300).find(fails));
        assert!(
            caught.is_some_and(|seed| !fails(&seed)),
            "{mutant:?}: {caught:?}"
        );
    }
}

impl Search {
    /// Returns how its line in the table begins with this seed.
    fn line(&self, seed: u64) -> String {
        format!("{:?} {} {seed} [", self.bug, self.invariant)
    }

    /// Returns the seed that catches the bug.
    fn run(&self) -> Option<u64> {
        let plans = (self.first..).map(Plan::of);
        let plans = plans.filter(|plan| self.with.iter().all(|&feature| plan.has(feature)));
        let plans = plans.filter(|plan| !self.without.iter().any(|&feature| plan.has(feature)));
        let mut runs = plans
            .take(MOST_RUNS)
            .map(|plan| sim::run(plan.focused_on(self.invariant), false))
            .enumerate();
        let (runs, failure) = self
            .bug
            .during(|| runs.find_map(|(at, run)| Some((at + 1, run.err()?))))?;
        let bug = self.bug;
        let seed = failure.plan.seed;
        let invariant = failure.invariant;
        println!(
            "{bug:?}: seed {seed} after {runs} runs: {invariant}: {:.80}",
            failure.what
        );
        let without = sim::run(failure.plan, false);
        assert!(without.is_ok(), "seed {seed} fails without {bug:?}");
        Some(seed)
    }
}

impl Bug {
    /// Runs something with this bug active in the current thread.
    fn during<T>(self, work: impl FnOnce() -> T) -> T {
        self.set_active(true);
        let done = work();
        self.set_active(false);
        done
    }

    fn set_active(self, is_active: bool) {
        match self {
            Self::Node(bug) => protocol::mutants::activate(is_active.then_some(bug)),
            Self::Common(bug) => common::mutants::activate(is_active.then_some(bug)),
            Self::Ring(bug) => ring::mutants::activate(is_active.then_some(bug)),
            Self::Client(bug) => wire::mutants::activate(is_active.then_some(bug)),
            Self::Backup(bug) => backup::mutants::activate(is_active.then_some(bug)),
        }
    }
}

/// A bug that so many runs miss counts as not caught.
const MOST_RUNS: usize = 600;
const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/simulation/mutants.rs");
