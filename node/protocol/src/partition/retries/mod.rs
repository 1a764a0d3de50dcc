//! Retries: each operation counts once, however often and through however many coordinators a
//! client sends it.
//!
//! ```text
//!   record          what is known of one operation, and the dots under which it was applied
//!   records         the records of a vnode, from which a retry is recognised
//!     ages          when they expire
//!     deferred      those that only the event log holds
//!     newest        operations that certainly have none
//!   reports         operations that their clients will not send again
//!   duplicates      operations that two coordinators applied, each unaware of the other
//!     increments    count once: the others are cancelled
//!     aliases       are one version under several dots: what removes one removes all
//!   twins           different changes under one id
//!   siblings        what a retry must not overwrite
//!   window          how long an operation may be retried
//! ```

mod ages;
mod aliases;
mod deferred;
mod duplicates;
mod increments;
#[cfg(feature = "mutants")]
mod late_records;
mod newest;
mod record;
mod records;
mod reports;
mod siblings;
mod twins;
mod window;

pub(crate) use aliases::{RowChange, has_aliases};
pub(crate) use deferred::Deferred;
pub(crate) use increments::{Cancellation, cancellations, may_cancel};
#[cfg(feature = "fixtures")]
pub use record::reencode_record;
pub(crate) use record::{Increment, Record};
pub(crate) use records::{RECORDS_PER_SWEEP, Records, operation_of_key};
pub(crate) use reports::FinishedReports;
pub(crate) use siblings::{Retry, RetrySiblings};
pub use window::RetryWindow;
