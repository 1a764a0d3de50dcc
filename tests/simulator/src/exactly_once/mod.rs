//! The model of exactly-once writes: two to four coordinators of one partition, and operations that
//! are retried many times.
//!
//! It drives the node's own vnodes directly. Each operation changes several fields of a key in one
//! write: counters, values, sets, flags, lists, registers. It may be sent to any owner at any time,
//! in parallel with its first attempt, before or after a crash. Owners become unreachable and
//! return later. Resets, removals and overwrites happen in between, and expired versions are
//! removed.
//!
//! *The rule that the oracle checks*: at the end, an operation that any owner applied counts once.
//! Its increments are in the sum, unless a reset saw them. Its versions are shown, unless something
//! covers one of their aliases (`rows`). If a retry inserts at another position of a list, that is
//! another item. A vnode that holds an operation's events recognises a retry, and refuses another
//! change under the same operation id.
//!
//! ```text
//!   attempt ──> owner ──deltas, pulls──> owners       steps chosen by a seed ([`run`]),
//!    └─ retry, at another owner ──> owner             or every schedule of a few
//!    ([`every_schedule`])
//!   finish: exchange data until nothing changes, then check every owner against the oracle
//! ```

mod finish;
mod operation;
mod oracle;
mod row_checks;
mod run;
mod schedule;
mod vnode_on_disk;

pub use run::{RetryCoverage, RetryOptions, run};
pub use schedule::{ScheduleStep, every_schedule};
pub use vnode_on_disk::VnodeOnDisk;

/// The number of keys that clients use.
const KEYS: u8 = 2;
/// How long a version is kept after its expiry, in milliseconds.
const TTL_GRACE_MS: u64 = 60_000;
