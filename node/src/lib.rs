//! A Starling node: the command `starling`, and the crates that make its files.

#![deny(clippy::expect_used)]

pub mod cli;

pub use {authority, store};
