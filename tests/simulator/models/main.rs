//! A few replicas or nodes, driven step by step and a few seeds of the simulator.

#[path = "../../fuzz/src/checks/mod.rs"]
mod fuzz;
mod regressions;
mod seeds;
mod step_cluster;
mod strong_keys;
