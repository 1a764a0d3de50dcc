//! The failures of watches.

use super::refused;
use wire::{Failure, FailureKind};

pub(in crate::service::api) fn watch_catching_up() -> Failure {
    refused(
        FailureKind::Unavailable,
        "this owner is catching up with the others; the cursor still holds: ask another owner, or \
         try again later",
    )
}

pub(in crate::service::api) fn watch_lagging() -> Failure {
    refused(
        FailureKind::Unavailable,
        "this owner may lack recent changes, because it reaches too few other owners or does not \
         keep up with them; the cursor still holds: try again later, and see `starling status`",
    )
}

pub(in crate::service::api) fn watch_unconfirmed(holding: usize, required: usize) -> Failure {
    refused(
        FailureKind::QuorumNotReached,
        format!(
            "{holding} of {required} owners hold the next changes, and the others could not fetch \
             them in time; the cursor still holds: try again later"
        ),
    )
}
