//! The laws of all kinds, their results for concurrent writes, and the model of counters.

mod common;
mod counter_model;
mod counters;
mod laws;
mod semantics;
