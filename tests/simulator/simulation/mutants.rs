//! Mutation tests: the simulator and the model must catch every deliberate bug.
//!
//! For each of [`Mutant::ALL`] seeds run with the bug enabled until one fails. The same seed must
//! pass without the bug. Most mutants are caught by the simulator. The model of exactly-once writes
//! catches those that need a long partition, a wrong sum, or a write with several aliases. The test
//! prints which seed caught each mutant, and how. The mutants of gossip have their own simulation
//! in `ring/tests/gossip/mutants.rs`.

use protocol::mutants::{self, Mutant};
use simulator::exactly_once::{self, RetryOptions};
use simulator::sim;

#[test]
fn every_mutant_is_caught() {
    let mut escaped = Vec::new();
    println!("{:<20} {:<10} {:>4}  failure", "mutant", "suite", "seed");
    for mutant in Mutant::ALL {
        let suite = Suite::of(mutant);
        let seeds = 0..within(mutant);
        mutants::activate(Some(mutant));
        let caught = seeds
            .clone()
            .find_map(|seed| Some((seed, suite.run(seed).err()?)));
        mutants::activate(None);
        let Some((seed, what)) = caught else {
            escaped.push((mutant, seeds));
            continue;
        };
        let what: String = what.chars().take(100).collect();
        println!(
            "{:<20} {:<10} {seed:>4}  {what}",
            format!("{mutant:?}"),
            format!("{suite:?}")
        );
        let without = suite.run(seed);
        assert!(
            without.is_ok(),
            "seed {seed} fails without {mutant:?}: {without:?}"
        );
    }
    assert!(
        escaped.is_empty(),
        "these mutants were not caught: {escaped:?}"
    );
}

/// The test that must catch a mutant.
#[derive(Debug, Clone, Copy)]
enum Suite {
    Simulator,
    Model,
}

impl Suite {
    fn of(mutant: Mutant) -> Self {
        match mutant {
            Mutant::ExpiryDropsContext
            | Mutant::ShareCollectedEarly
            | Mutant::AliasForgotten
            | Mutant::AliasElsewhere
            | Mutant::AliasTakesAll
            | Mutant::RetryCovers => Self::Model,
            _ => Self::Simulator,
        }
    }

    /// Runs one seed. Returns the violation as an error.
    fn run(self, seed: u64) -> Result<(), String> {
        match self {
            Self::Simulator => {
                let run = sim::run(seed, false);
                run.map(|_| ()).map_err(|failure| {
                    let invariant = failure.invariant;
                    format!("{invariant}: {}", failure.what)
                })
            }
            Self::Model => {
                let options = RetryOptions {
                    owners: 3,
                    loss: 40,
                };
                exactly_once::run(seed, options).map(|_| ())
            }
        }
    }
}

/// Returns within how many seeds a mutant must be caught. The rarest one is visible only if a node
/// that has lost acknowledged data is read before it has caught up.
fn within(mutant: Mutant) -> u64 {
    match mutant {
        Mutant::CatchingUpCounts => 2_000,
        Mutant::HintUnderNewDot
        | Mutant::HintDroppedEarly
        | Mutant::HintForOneOwner
        | Mutant::SessionUnchecked
        | Mutant::BareContainer
        | Mutant::TrimmedBeforeDurable
        | Mutant::RepairOverwrites
        | Mutant::LeftOutTakenForEmpty
        | Mutant::DeadlineIgnored
        | Mutant::QuarantineSkipped
        | Mutant::ShareCollectedEarly
        | Mutant::RestoredUnchecked => 200,
        _ => 300,
    }
}
