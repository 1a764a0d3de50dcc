//! Simulates membership and failure detection of whole clusters in virtual time.
#![expect(clippy::print_stdout, reason = "what was measured is worth seeing")]

mod detection;
#[cfg(feature = "mutants")]
mod mutants;
mod random_faults;
mod regions;
mod spreading;
mod world;
