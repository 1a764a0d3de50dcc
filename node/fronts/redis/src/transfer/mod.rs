//! `starling redis-move`: checks a running Redis, copies its keys into Starling, and back.
//!
//! A key is always copied as a whole, and only if the two sides differ. So every step can be
//! repeated. Nothing is ever written to a source.

mod back;
mod changes;
mod check;
mod copier;
mod identity;
mod inbound;
mod redis_server;
mod reply_budget;
mod reply_size;
mod report;
mod retry;

pub use back::copy_back;
pub use check::{Fit, Misfit, check};
pub use inbound::Inbound;
pub use redis_server::{RedisServer, RedisTls};
pub use report::{CopyOptions, Mode, Place, Progress, Summary};
