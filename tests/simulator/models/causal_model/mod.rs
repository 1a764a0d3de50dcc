//! The causal model: drives the node's own vnodes directly and compares them with a causal oracle.
//!
//! Three or five vnodes of one partition exchange deltas, pulls and full syncs over a network that
//! loses, duplicates and reorders messages. They trim their dotlogs, restart from copies of their
//! disks that may be several restarts old, are cloned (two vnodes with copies of the same disk),
//! and are replaced by empty ones. For each vnode the model records the events whose effects have
//! reached it. The vnode must show exactly those puts among them that no other of them has seen.
//!
//! `crdt/tests/blind_model.rs` checks the same rules for the types of that crate alone; this model
//! adds stored rows, dotlogs, checkpoints and messages. `STARLING_MODEL_SEEDS` sets how many seeds
//! run with each set of faults (default 150).

mod faults;
mod options;
mod oracle;
mod run;
mod tracked_vnode;

use options::{CausalCoverage, CausalOptions};
use run::run;
use simulator::environment::number;

#[test]
fn three_vnodes_match_the_causal_history() {
    let coverage = run_seeds(CausalOptions {
        nodes: 3,
        loss: 0.3,
        restarts: false,
        replaces: false,
    });
    assert!(coverage.writes > 0 && coverage.pulls > 0 && coverage.trimmed > 0);
    assert_eq!(
        coverage.contexts_left, 0,
        "a context was left in a row although no disk failed"
    );
}

#[test]
fn vnodes_on_old_or_cloned_disks_never_reuse_a_dot() {
    let coverage = run_seeds(CausalOptions {
        nodes: 3,
        loss: 0.3,
        restarts: true,
        replaces: false,
    });
    assert!(coverage.restarts > 0 && coverage.old_restarts > 0 && coverage.clones > 0);
}

#[test]
fn vnodes_on_empty_disks_receive_all_data() {
    let coverage = run_seeds(CausalOptions {
        nodes: 3,
        loss: 0.3,
        restarts: true,
        replaces: true,
    });
    assert!(coverage.replacements > 0 && coverage.full_syncs > 0 && coverage.pages > 0);
}

#[test]
fn five_vnodes_on_a_very_lossy_network_match_the_causal_history() {
    let coverage = run_seeds(CausalOptions {
        nodes: 5,
        loss: 0.6,
        restarts: true,
        replaces: true,
    });
    assert!(coverage.writes > 0 && coverage.restarts > 0 && coverage.replacements > 0);
}

fn run_seeds(options: CausalOptions) -> CausalCoverage {
    let mut coverage = CausalCoverage::default();
    for seed in 0..seeds() {
        match run(seed, options) {
            Ok(run) => coverage.add(&run),
            Err(failure) => panic!("seed {seed} of {options:?}: {failure}"),
        }
    }
    coverage
}

fn seeds() -> u64 {
    number("STARLING_MODEL_SEEDS").unwrap_or(150)
}
