//! What the fuzz targets check. Each module has `check`, which panics on a finding, and `seeds`,
//! the inputs that the fuzzer starts with.
//!
//! The test binary `models` includes this folder, so `make test` lints it and runs the seeds.

pub mod client_messages;
pub mod cluster_state;
pub mod gossip;
pub mod peer_messages;
pub mod rows;
pub mod tokens;

#[cfg(test)]
mod tests;
