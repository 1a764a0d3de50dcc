//! Makes retried writes count once.
//!
//! # The promise
//!
//! A client that gets no answer resends its operation under the same id, perhaps to another
//! coordinator. Within the [`RetryWindow`], the operation counts once, however many attempts
//! arrive, wherever and in whatever order. A late attempt does not undo later writes or bring back
//! deleted data. The exceptions are under [Limits](#limits).
//!
//! There is no leader, so two coordinators may each apply an attempt. Each such *application* is a
//! span of consecutive dots. Events at the same offset, or *place*, of two spans are *duplicates*.
//! Duplicate versions in a row are called *aliases*.
//!
//! # The invariants
//!
//! 1. **Recorded.** A vnode that has an operation's events also has its *record*, the list of known
//!    applications, for as long as another attempt may arrive. So the vnode answers a retry without
//!    applying it again, and notices duplicates that were made elsewhere.
//! 2. **Single effect.** Among duplicates, only one counts. Readers see aliases as a single
//!    version, and all increments but that with the smallest dot are cancelled.
//! 3. **Removed together.** Removing, overwriting or resetting a duplicate removes the others too,
//!    even if they arrive later.
//! 4. **No lost writes.** Neither an extra attempt nor its cleanup destroys a write that no client
//!    has removed or overwritten. Where this conflicts with 2 or 3, the operation counts again.
//! 5. **Cause first.** No owner gets a cleanup without the events that justify it, or an alias
//!    before the versions that the alias overwrote. So 4 survives reordering and lost disks.
//!
//! # An example
//!
//! An operation on a map adds `x` to a set and 5 to a counter. The owners are A, B and C.
//!
//! ```text
//!                                                               set: x      counter
//!   A applies the operation, and is cut off before replicating  A·7         A·8
//!   the client retries at B; neither B nor C has a record       B·3         B·4
//!   another client reads x at B, and removes x                  -           B·4
//!   the network heals, and B pulls A's events                   A·7         A·8, B·4
//!   B cleans up                                                 -           A·8
//! ```
//!
//! After the pull, B's record lists both spans (*recorded*). If A·8 is the smaller dot, B cancels
//! B·4, and the counter shows 5 (*single effect*). C gets that cancellation only together with A·8
//! (*cause first*). B·3 is in B's clock but no longer in the row, so B removes the alias A·7
//! (*removed together*). Had A·7 overwritten a third client's add of `x` that only A knew, A·7
//! would stay (*no lost writes*).
//!
//! # Where the invariants are kept
//!
//! | module | job | invariants |
//! |---|---|---|
//! | `record`, `records` | the record of an operation; all records of a vnode | 1 |
//! | `window`, `ages`, `spare_records` | how long records are kept | 1 |
//! | `deferred`, `reports`, `newest` | avoid storing and reading most records | 1 |
//! | `cut_increments` | the records that go with a share after the log was truncated | 1 |
//! | `duplicates` | indexes the operations that were applied more than once | 2, 3 |
//! | `increments` | cancels duplicate increments | 2 to 5 |
//! | `aliases` | removes the remaining copies of a removed version | 3 to 5 |
//! | `early_evidence` | prepares that removal before the duplicate is known | 3, 4 |
//! | `siblings` | the versions that a retry must not overwrite | 4 |
//! | `reused_ids` | different requests under the same id | 4 |
//! | `plan/late_attempts` | attempts that run after their client has moved on | 1, 4 |
//!
//! # Limits
//!
//! - A retried write can remain beside the write that replaced it, if all owners that applied the
//!   retry lose their disks, or if the space for records runs out during a network partition.
//! - A result can be off by a late attempt while a disk has no reserve left to store the attempt's
//!   removal. If the attempt was truncated from the log, that lasts until the full sync has ended.
//! - If a late attempt has replaced another client's concurrent write to a register, a maximum or a
//!   minimum, a delete that has not seen that write leaves the attempt's value (4 wins against 3).
//! - The same holds for any kind if attempts of three or more writes have replaced each other while
//!   all owners were apart, since no single owner then has all the evidence.
//! - Each attempt counts a time to live from its own arrival. So a key may expire late, or briefly
//!   show again, by less than the write's latency. For a sibling or a list item with a time to live
//!   of its own, that time can begin as late as the end of the owner's pause.
//! - If a key expires while a write to it is retried, the write may extend the key or create it
//!   again.
//!
//! Further limits are in the modules that cause them: `spare_records`, `vnode/core/cap.rs`,
//! `vnode/core/donor/bundle.rs`, `vnode/core/plan/old_contexts.rs` and
//! `coordinator/unconfirmed.rs`.

mod ages;
mod aliases;
mod cut_increments;
mod deferred;
mod duplicates;
mod early_evidence;
mod increments;
#[cfg(feature = "mutants")]
mod late_records;
mod newest;
mod record;
mod records;
mod reports;
mod reused_ids;
mod siblings;
mod spare_records;
mod window;

pub(crate) use aliases::{RowChange, has_aliases};
pub(crate) use cut_increments::CutIncrements;
pub(crate) use deferred::Deferred;
pub(crate) use early_evidence::may_give_evidence;
pub(crate) use increments::{Cancellation, cancellations, may_cancel};
#[cfg(feature = "fixtures")]
pub use record::reencode_record;
pub(crate) use record::{Increment, Record};
pub(crate) use records::{RECORDS_PER_SWEEP, Records, operation_of_key};
pub(crate) use reports::FinishedReports;
pub(crate) use siblings::{Retry, RetrySiblings};
pub use window::RetryWindow;
