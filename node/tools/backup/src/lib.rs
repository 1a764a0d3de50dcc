//! Backups of a running cluster, and restores.
//!
//! A backup watches all buckets and stores its copy in a [`Repository`]. Each ring partition has a
//! cursor and a stack of *layers*: sorted runs of entries, in which newer layers override older
//! layers. The next backup continues from the cursor, and adds a layer.
//!
//! ```text
//!   owners ── pages ──> create ── layers ──> repository ── merged ──> restore ── writes ──> owners
//! ```
//!
//! A restore makes ordinary new writes. Reinserting the old versions would not work: a live
//! cluster's clocks already contain their dots, so the versions would count as deleted.

#![deny(clippy::expect_used)]
#![expect(clippy::missing_errors_doc, reason = "no user depends on this crate")]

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
pub use repository::{
    BackupId, Credentials, EncryptionKey, Location, Manifest, NewDirectories, Repository,
    list_buckets,
};
pub use restore::{
    Event, KeyProgress, KeyRestore, KeyRules, Lacking, Mode, Outcome, Overwrites, Part,
    PartsReport, Reason, RestoreOptions, RestoreStep, RestoreWrite, Selection, UnfinishedRestore,
    UnfinishedRestores, WritesInFlight, abandon, has_unfinished_restore, restore,
    unfinished_restores,
};
pub use verify::{Damage, Verified, verify};
