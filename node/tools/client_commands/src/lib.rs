//! The commands of `starling` that talk to a cluster as a client. The package `starling-node` adds
//! those that run and set up a node, and builds the binary.
//!
//! Data goes to stdout, notes go to stderr, and exit codes tell the result ([`exit`]). Each command
//! has a file or folder. [`connect`] has the options that all commands share, [`output`] prints.

#![deny(clippy::expect_used)]
#![expect(
    clippy::missing_errors_doc,
    reason = "every error is a message for the user, and the caller only prints it"
)]
#![expect(
    unnameable_types,
    reason = "the binary parses the options of each command, and never names them"
)]

pub mod access;
mod acknowledge_loss;
pub mod backup;
pub mod bench;
pub mod bucket;
mod compression;
mod concurrency;
mod confirmation;
pub mod connect;
pub mod data;
pub mod exit;
pub mod export;
mod format;
pub mod hints;
pub mod import;
pub mod index;
pub mod inspect;
pub mod lock;
pub mod node;
pub mod output;
mod progress_bar;
mod progress_file;
mod record_options;
pub mod redis;
pub mod repair;
mod restore_guard;
pub mod ring;
pub mod sigterm;
pub mod status;
pub mod terminal;
pub mod text;
mod text_file;
pub mod top;
pub mod upgrade;
mod zone;
