//! Bounded counters: the node's own replicas are driven directly and compared with the operations
//! of clients.
//!
//! Three owners of one counter exchange messages over a network that loses, duplicates, reorders
//! and cuts. Processes restart, machines crash and lose what was not synced, and disks are lost or
//! replaced by older copies, one at a time. Clients may send every operation several times, through
//! any owner. At every step, distinct operations must not have spent more than was added. At the
//! end, the counter must equal additions minus spends, its rights must be evenly spread and stop
//! moving, and all of it can be spent. In runs where operation records expire, the counter may end
//! lower, because a duplicate spend may remain.
//!
//! `STARLING_BOUNDED_SEEDS` sets how many schedules run with each set of faults (default 400).

mod availability;
mod convergence;
mod network;
mod options;
mod oracle;
mod replica_on_disk;
mod run;

use options::{CounterCoverage, CounterFaults};
use run::run;
use simulator::environment::number;

#[test]
fn no_more_is_spent_than_was_added_on_a_faulty_network() {
    let coverage = run_seeds(CounterFaults {
        restarts: false,
        losses: false,
        time_jumps: false,
        event_log_bytes: u64::MAX,
    });
    assert!(coverage.spent > 0 && coverage.refused > 0 && coverage.given > 0);
    assert!(coverage.duplicates > 0 && coverage.cancelled > 0 && coverage.cuts > 0);
}

#[test]
fn no_more_is_spent_than_was_added_when_processes_restart() {
    let coverage = run_seeds(CounterFaults {
        restarts: true,
        losses: false,
        time_jumps: false,
        event_log_bytes: u64::MAX,
    });
    assert!(coverage.restarts > 0 && coverage.not_synced > 0 && coverage.cancelled > 0);
}

#[test]
fn no_more_is_spent_than_was_added_when_disks_are_lost_or_restored() {
    let coverage = run_seeds(CounterFaults {
        restarts: true,
        losses: true,
        time_jumps: false,
        event_log_bytes: u64::MAX,
    });
    assert!(coverage.lost > 0 && coverage.restored > 0 && coverage.crashed > 0);
    assert!(coverage.not_synced > 0 && coverage.cancelled > 0);
}

#[test]
fn no_more_is_spent_than_was_added_when_records_expire_while_owners_are_down() {
    let coverage = run_seeds(CounterFaults {
        restarts: true,
        losses: true,
        time_jumps: true,
        event_log_bytes: u64::MAX,
    });
    assert!(coverage.lost > 0 && coverage.cancelled > 0 && coverage.expired > 0);
}

#[test]
fn no_more_is_spent_than_was_added_when_event_logs_are_cut() {
    let coverage = run_seeds(CounterFaults {
        restarts: true,
        losses: true,
        time_jumps: true,
        event_log_bytes: 1,
    });
    assert!(coverage.cut_logs > 0 && coverage.cancelled > 0);
}

/// Each mutant removes one rule of the protocol; the model must notice.
#[test]
#[ignore = "a search: make mutants"]
fn every_mutant_is_caught() {
    use protocol::mutants::{Mutant, activate};

    let faults = CounterFaults {
        restarts: true,
        losses: true,
        time_jumps: false,
        event_log_bytes: u64::MAX,
    };
    for mutant in Mutant::BOUNDED {
        activate(Some(mutant));
        let caught = (0..MUTANT_SEEDS).find_map(|seed| Some((seed, run(seed, faults).err()?)));
        activate(None);
        let (seed, what) = caught.unwrap_or_else(|| panic!("{mutant:?} passed all seeds"));
        println!("{mutant:?} {seed}: {what}");
        run(seed, faults).expect("the same schedule passes without the bug");
    }
}

fn run_seeds(faults: CounterFaults) -> CounterCoverage {
    let mut coverage = CounterCoverage::default();
    for seed in 0..seeds() {
        match run(seed, faults) {
            Ok(run) => coverage.add(&run),
            Err(failure) => panic!("seed {seed} of {faults:?}: {failure}"),
        }
    }
    println!("{faults:?}: {coverage:?}");
    coverage
}

fn seeds() -> u64 {
    number("STARLING_BOUNDED_SEEDS").unwrap_or(400)
}

/// Within how many schedules each mutant must be caught.
const MUTANT_SEEDS: u64 = 20_000;
