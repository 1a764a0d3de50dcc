//! The commands for those who come from Redis: moving in, and the option `--redis` of others.

pub(crate) mod files;
pub(crate) mod keys;
pub mod transfer;
