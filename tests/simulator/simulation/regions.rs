//! The simulator with two or three regions: long links and cuts, beside ring changes, strong keys,
//! watchers and all other faults. `step_cluster/regions.rs` has directed tests.
//!
//! | variable | effect |
//! |---|---|
//! | `STARLING_REGION_SEEDS=n` | runs n new seeds; without it none |
//! | `STARLING_REGION_SEED=n` | the seed for [`replay`], which prints a log if it fails |

use protocol::mutants::{self, Mutant};
use simulator::sim::{self, SeedRunner};

const RUNNER: SeedRunner = SeedRunner {
    run: sim::run_with_regions,
    new_seeds: "STARLING_REGION_SEEDS",
    replayed_seed: "STARLING_REGION_SEED",
};

#[test]
fn fixed_seeds_violate_no_invariant_with_regions() {
    RUNNER
        .run_all((0..FIXED).chain(ONCE_FAILED))
        .assert_has(SOMETIMES);
}

/// Each search begins with the seed that caught its bug last time. If one becomes long, enter the
/// seed that is printed.
#[test]
fn the_deliberate_bugs_of_regions_are_caught() {
    for (bug, known) in [
        (Mutant::DistantAckCountsLocally, 10),
        (Mutant::RelayAcksForOthers, 8),
        (Mutant::EachSkipsUnreachableRegion, 0),
        (Mutant::TrimIgnoresDistantOwners, 0),
        (Mutant::SessionLostAfterLocalOwners, 130),
    ] {
        mutants::activate(Some(bug));
        let caught = (known..known + 500).find_map(|seed| sim::run_with_regions(seed, false).err());
        mutants::activate(None);
        let failure = caught.unwrap_or_else(|| panic!("{bug:?} was not caught"));
        let (seed, what) = (failure.plan.seed, &failure.what);
        println!("{bug:?}: seed {seed}: {}: {what:.100}", failure.invariant);
        let without = sim::run_with_regions(seed, false);
        assert!(without.is_ok(), "seed {seed} fails without {bug:?}");
    }
}

/// Runs only with `STARLING_REGION_SEEDS`.
#[test]
fn new_seeds_violate_no_invariant_with_regions() {
    RUNNER.run_new();
}

#[test]
fn replay() {
    RUNNER.replay();
}

/// The number of seeds that always run, from 0.
const FIXED: u64 = 96;

/// The seeds that have found a bug.
const ONCE_FAILED: [u64; 3] = [
    // Strong keys waited until the owners in a new region had all data.
    185_169_432_871_150,
    // A relay acknowledged a write whose vnode it had left meanwhile.
    23_656_106_164_947,
    // A write timed out because the state that it was to return was too large.
    23_656_106_165_593,
];

/// The paths that the fixed seeds must take at least once.
const SOMETIMES: &[&str] = &[
    "a change of owners ended",
    "a monotonic read was checked",
    "a quorum read was checked",
    "a region was cut off",
    "a region was told to join",
    "a region was told to leave",
    "a request lacked another region",
    "a session read was checked",
    "a write was relayed",
];
