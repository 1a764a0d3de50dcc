//! A few replicas or nodes, driven step by step or checked against an oracle.

mod bounded_counters;
mod causal_model;
mod exactly_once;
mod growth_limits;
mod regressions;
mod step_cluster;
