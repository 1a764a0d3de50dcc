//! The errors for documents that are missing, exist already, are in doubt, or need a newer cluster.

use crate::context::Context;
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

/// Fails unless the read with this context has met a cluster in format 7.
pub(super) fn require_format_7(method: &str, context: &Context) -> Result<(), Error> {
    if wire::has_format_7(context.token()) {
        return Ok(());
    }
    let message = format!(
        "`{method}` needs format 7, and the cluster still uses that of an earlier release; \
         nothing was written: upgrade all nodes, and run `starling upgrade finish`"
    );
    Err(Error::local(ErrorKind::BadRequest, message)
        .with(|details| details.code = Some(FailureCode::UPGRADE_NOT_FINISHED)))
}
