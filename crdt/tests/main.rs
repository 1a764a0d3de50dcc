//! The laws of all kinds, and their results for concurrent writes.

mod common;
mod laws;
mod semantics;
