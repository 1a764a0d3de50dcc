//! A Starling node: the command `starling`, and the crates that it is made of under one name.

#![deny(clippy::expect_used)]

pub mod cli;
pub mod protocol;

pub use ::protocol::{api as server, mutants};
pub use runtime::{config, http as admin};
pub use {authority, runtime, store};
