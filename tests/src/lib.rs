//! Tools for tests of real processes.
//!
//! - [`cluster`]: real `starling` processes on loopback.
//! - [`access`], [`raw`]: clients with other certificates, and without the client library.
//! - [`netns`]: network namespaces, disks and wall clocks for real processes, with faults.
//! - [`environment`]: settings from environment variables, such as durations and seeds.
//! - [`workload`]: clients that record what they do.
//! - [`history`]: the recorded operations, and the checker for lost, invented and miscounted
//!   writes.

pub mod access;
pub mod cluster;
// Not a dependency, so that neither package waits for the other to compile.
#[path = "../simulator/src/environment.rs"]
pub mod environment;
pub mod history;
pub mod netns;
pub mod raw;
pub mod workload;
