//! Measures how well the simulator searches: undoes a past fix, and runs new seeds until one fails.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_MUTANTS=a,b` | chooses some by name |
//! | `STARLING_SECONDS=n` | gives a bug up after that much CPU time; 60 by default |

use std::fs;
use std::time::Duration;

use protocol::mutants::{Mutant, activate};
use simulator::environment::number;
use simulator::sim::{self, World, first_new_seed};

/// The bugs, each with the small family of worlds that exercises its mechanism.
const PAST_FIXES: &[(Mutant, World)] = &[
    (Mutant::RetryLeavesNoRecord, World::Duplicates),
    (Mutant::ResetSparesDuplicate, World::Duplicates),
    (Mutant::OffersHaveNoAliases, World::Duplicates),
    (Mutant::DoubtfulVersionShown, World::Duplicates),
    (Mutant::LateAttemptOverwrites, World::Duplicates),
    (Mutant::AliasOvertakes, World::Duplicates),
    (Mutant::SyncKeepsNewAlias, World::Truncations),
    (Mutant::SendersRowIgnored, World::Duplicates),
    (Mutant::ClearSparesAliases, World::Duplicates),
    (Mutant::SyncedDuplicatesWait, World::Truncations),
    (Mutant::AliasesJudgedOnce, World::Truncations),
    (Mutant::AliasShownBesideRemoved, World::Duplicates),
    (Mutant::ExpiryDuringWriteIgnored, World::Lifetimes),
    (Mutant::AbandonedEndStays, World::Lifetimes),
    (Mutant::UnusedLifetimeKept, World::Lifetimes),
    (Mutant::CancelledShareStays, World::Lifetimes),
    (Mutant::PulledContextStays, World::Truncations),
    (Mutant::LargePullGivenUp, World::Backlogs),
    (Mutant::EmptyClearStored, World::OldContexts),
    (Mutant::UnsearchedEventsIgnored, World::Backlogs),
    (Mutant::OldContextSparesDuplicate, World::OldContexts),
    (Mutant::FullOwnerCannotVote, World::FullDisks),
    (Mutant::LogCutForFullOwners, World::FullDisks),
    (Mutant::ClaimsInStep, World::Proposers),
    (Mutant::StrongRowTravelsAlone, World::Proposers),
    (Mutant::LateAnswerDropped, World::Proposers),
];

/// Returns the bug that `STARLING_MUTANT` names.
pub(crate) fn named() -> Result<Option<Mutant>, String> {
    let Ok(name) = std::env::var("STARLING_MUTANT") else {
        return Ok(None);
    };
    let mut bugs = PAST_FIXES.iter().map(|&(bug, _)| bug);
    let bug = bugs.find(|bug| format!("{bug:?}") == name);
    bug.map(Some)
        .ok_or_else(|| format!("{name} is not among the past fixes: {PAST_FIXES:?}"))
}

/// Prints a line for each bug. With a `world`, all bugs are sought in that one.
pub(crate) fn measure(world: Option<World>) {
    let only = std::env::var("STARLING_MUTANTS").unwrap_or_default();
    let patience = Duration::from_secs(number("STARLING_SECONDS").unwrap_or(60));
    for &(bug, own_world) in PAST_FIXES {
        let name = format!("{bug:?}");
        if !only.split(',').any(|part| name.contains(part)) {
            continue;
        }
        let world = world.unwrap_or(own_world);
        let (first, began) = (first_new_seed(), cpu_time());
        for (seed, runs) in (first..).zip(1..) {
            activate(Some(bug));
            let failure = sim::run(world.plan(seed), false).err();
            activate(None);
            let took = cpu_time() - began;
            let failure = failure.filter(|_| sim::run(world.plan(seed), false).is_ok());
            let result = match failure {
                Some(failure) => format!("caught by {} in seed {seed}", failure.invariant),
                None if took > patience => "not caught".to_owned(),
                None => continue,
            };
            let seconds = took.as_secs_f64();
            println!("{name:26} {seconds:6.1} s {runs:6} seeds of {world}: {result}");
            break;
        }
    }
}

/// Returns the CPU time of this thread, which other processes do not inflate.
fn cpu_time() -> Duration {
    let statistics = fs::read_to_string("/proc/thread-self/schedstat").expect("this is Linux");
    let nanoseconds = statistics.split(' ').next().and_then(|it| it.parse().ok());
    Duration::from_nanos(nanoseconds.expect("the first field is the time on the CPU"))
}
