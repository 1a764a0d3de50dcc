//! The handles of buckets and keys. They only choose a target and a kind; the work is done in
//! `operations`. Watches, leases and listings are here too, because they use handles themselves.

mod any_kind;
mod contents;
pub(crate) mod documents;
mod expiry;
mod handle;
mod keys;
mod kinds;
mod list;
mod map;
pub(crate) mod range_delete;
mod scan_by_kind;
mod session;
mod set;
pub(crate) mod strong;
pub(crate) mod typed;
pub(crate) mod watch;

pub use contents::Contents;
pub use handle::Bucket;
pub use keys::{KeySource, Keys};
pub use kinds::{BoundedCounter, Counter, Extreme, Flag, Register, Sketch, Value};
pub use list::List;
pub use map::Map;
pub use session::Session;
pub use set::{GrowSet, Set};
