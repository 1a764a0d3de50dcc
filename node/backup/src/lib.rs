//! Backups of a running cluster, and restores.
//!
//! A backup is a watcher of all buckets whose copy lives in a [`Repository`]. For each partition of
//! the ring it has a cursor and some *layers*: sorted entries, of which later layers override
//! earlier ones. The next backup continues from the cursor, and adds a layer.
//!
//! ```text
//!   owners ── pages ──> create ── layers ──> repository ── merged ──> restore ── writes ──> owners
//! ```
//!
//! A restore makes ordinary new writes. The old versions could not come back: the clocks of a live
//! cluster have their dots, and would take them for deleted.

#![deny(clippy::expect_used)]

mod clock;
mod cluster_time;
mod create;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod layers;
#[doc(hidden)]
pub mod mutants;
mod prune;
mod repository;
mod restore;
mod verify;

pub use create::{CreateOptions, Feed, FeedError, FeedMap, FeedStep, Progress, Silent, create};
pub use error::Error;
pub use layers::Overlay;
pub use prune::{Pruned, Retention, prune};
pub use repository::{BackupId, Credentials, EncryptionKey, Location, Manifest, Repository};
pub use restore::{
    Event, KeyProgress, KeyRestore, KeyRules, Mode, Outcome, Overwrites, Part, PartsReport, Reason,
    RestoreOptions, RestoreStep, RestoreWrite, Selection, restore,
};
pub use verify::{Damage, Verified, verify};
