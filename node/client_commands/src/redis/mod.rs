//! The commands for those who come from Redis.

pub mod transfer;
