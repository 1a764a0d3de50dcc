//! The errors for documents that are missing, exist already, or are in doubt.

use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use wire::{FailureCode, Outcome};

pub(super) fn not_found(KeyTarget { bucket, key, .. }: &KeyTarget) -> Error {
    let message = format!(
        "document {key} does not exist in bucket {bucket}; nothing was written: create it first"
    );
    Error::local(ErrorKind::NotFound, message)
        .with(|details| details.code = Some(FailureCode::KEY_MISSING))
}

pub(super) fn already_exists(KeyTarget { bucket, key, .. }: &KeyTarget) -> Error {
    let message = format!(
        "document {key} already exists in bucket {bucket}; nothing was written: choose another \
         key, or use `replace`"
    );
    Error::local(ErrorKind::AlreadyExists, message)
}

/// Returns the error of a refused save that an owner in doubt has not settled.
pub(super) fn unsettled(KeyTarget { bucket, key, .. }: &KeyTarget, error: Error) -> Error {
    error.with(|details| {
        details.outcome = Outcome::MaybeApplied;
        details.message = format!(
            "document {key} of bucket {bucket} has changed since it was read, but an owner may \
             have applied this write before that, and has not confirmed the outcome ({}); call \
             `resend` once that owner is back",
            details.kind
        );
    })
}
