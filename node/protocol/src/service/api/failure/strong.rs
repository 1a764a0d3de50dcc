//! The failures of strong keys and leases.

use super::operations::{Work, of_refusal, of_rejected};
use super::{bad_request, refused};
use crate::base::messages::{StrongError, StrongFailure};
use crate::base::proposals::MAX_CONTENDERS;
use crate::service::cluster::BucketRecord;
use crate::vnode::core::Rejected;
use wire::{Failure, FailureKind, Outcome};

/// Returns the failure of a command that has no answer.
pub(super) fn of_strong(
    StrongFailure {
        error,
        may_be_applied,
    }: StrongFailure,
    work: Work,
) -> Failure {
    let may_be_applied = may_be_applied && work == Work::Write;
    let state = match (may_be_applied, work) {
        (true, _) => {
            "it may still take effect, and a read does not settle that: try again with the same \
             operation id"
        }
        (false, Work::Write) => "nothing was written: try again later, and see `starling status`",
        (false, Work::Read) => "nothing was read: try again later, and see `starling status`",
    };
    let unavailable = |why: &str| refused(FailureKind::Unavailable, format!("{why}; {state}"));
    let failure = match error {
        StrongError::NoMajority | StrongError::NotProposer => unavailable(
            "a strong key needs a majority of its owners, and too few can be reached or vote",
        ),
        StrongError::NotReady => unavailable(
            "the node cannot decide this strong key until it has caught up with the other owners",
        ),
        StrongError::TooLate(window_ms) => return of_rejected(Rejected::TooLate { window_ms }),
        StrongError::OperationReused => return of_rejected(Rejected::OperationReused),
        StrongError::TooManyRecords(limit) => of_rejected(Rejected::TooManyRecords { limit }),
        StrongError::DiskFull => refused(
            FailureKind::DiskFull,
            format!("the disk of an owner is full; {state}"),
        ),
        StrongError::TooManyContenders => {
            return refused(
                FailureKind::TooLarge,
                format!(
                    "{MAX_CONTENDERS} clients hold or wait for this lease already; this client \
                     has not joined the queue: try again later, or let fewer clients wait"
                ),
            );
        }
        StrongError::Refused(refusal) => of_refusal(refusal, Work::Read),
    };
    let outcome = if may_be_applied {
        Outcome::MaybeApplied
    } else {
        Outcome::NotApplied
    };
    Failure { outcome, ..failure }
}

/// A request for strong keys has named another bucket.
pub(crate) fn not_strong(bucket: &BucketRecord) -> Failure {
    refused(
        FailureKind::WrongKind,
        format!(
            "bucket {} has kind {}, not strong; nothing was done: versions and leases need a \
             bucket from `starling bucket create NAME --kind strong`",
            bucket.name,
            bucket.kind_name()
        ),
    )
}

/// Another request has named a strong bucket.
pub(crate) fn only_strong(name: &str) -> Failure {
    refused(
        FailureKind::WrongKind,
        format!(
            "bucket {name} has kind strong; nothing was done: use `get`, `put`, `delete`, `keys` \
             and `lock`, or `Client::strong` in a program"
        ),
    )
}

pub(crate) fn strong_without_r() -> Failure {
    bad_request(&"a strong bucket is always read from a majority; nothing was read: leave out r")
}
