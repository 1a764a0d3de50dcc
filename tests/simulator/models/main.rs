//! A few replicas or nodes, driven step by step or checked against an oracle.

mod bounded_counters;
mod exactly_once;
#[path = "../../fuzz/src/checks/mod.rs"]
mod fuzz;
mod growth_limits;
mod regressions;
mod step_cluster;
mod strong_keys;
