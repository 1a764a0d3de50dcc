//! Tests of single mechanisms with a few nodes, step by step. The simulator tests all of them
//! together.

mod backups;
mod cap;
mod catching_up;
mod consents;
mod damage;
mod dropped_buckets;
mod duplicates;
mod excerpts;
mod finds;
mod finished;
mod folds;
mod full_disks;
mod gaps;
mod guards;
mod hidden_rows;
mod hints;
mod housekeeping;
mod lacking;
mod laggards;
mod lifetimes;
mod lost_replicas;
mod one_copy;
mod one_winner;
mod pages;
mod passes;
mod read_back;
mod refills;
mod regions;
mod removals;
mod restocks;
mod ring_changes;
mod sessions;
mod small_buckets;
mod syncs;
mod wall_clocks;
mod watches;

use protocol::repair::hints::HintConfig;
use protocol::vnode_manager::VnodeManagerConfig;
use simulator::environment::number;
use simulator::step_cluster::StepCluster;

/// Returns three owners of a partition and two possible stand-ins, with these limits for hints.
fn five(hints: HintConfig) -> StepCluster {
    let config = VnodeManagerConfig {
        hints,
        ..VnodeManagerConfig::default()
    };
    StepCluster::new(5, 3, config)
}

/// Returns the number of rows for tests whose result must not depend on it.
fn rows() -> u64 {
    number("STARLING_ROWS").unwrap_or(100_000)
}

/// Returns the configuration of replicas whose first bucket keeps only the latest value.
fn with_latest_values() -> VnodeManagerConfig {
    let mut config = VnodeManagerConfig::default();
    config.initial_conditions.policies = std::sync::Arc::new(protocol::vnode::Policies {
        latest_buckets: [ring::BucketId(1)].into(),
        ..Default::default()
    });
    config
}
