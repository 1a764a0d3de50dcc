//! The errors for documents that are missing, exist already, have changed, or are in doubt.
//!
//! A node says why it has refused a write, but not for which key. Mostly only one change of a batch
//! can have that cause. Otherwise a read of the suspects tells.

use std::time::Duration;

use super::change::Change;
use crate::answers::ReadAnswer;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::{MultiGet, Query};
use wire::{FailureCode, Key};

/// Returns a node's `NotCurrent` with the key and the cause of the refusal.
pub(super) async fn explained(
    target: &KeyTarget,
    changes: &[Change],
    error: Error,
    time_left: Duration,
) -> Error {
    let code = error.code().cloned();
    let may_cause = |change: &&Change| changes.len() == 1 || change.may_cause(code.as_ref());
    let suspects = Vec::from_iter(changes.iter().filter(may_cause));
    let culprit = match suspects[..] {
        [] => return error,
        [only] => Some(only),
        _ => {
            let search = find_culprit(target, &suspects, code.as_ref());
            tokio::time::timeout(time_left, search).await.ok().flatten()
        }
    };
    let is_missing = code == Some(FailureCode::KEY_MISSING);
    let Some(culprit) = culprit else {
        return with_suspects(error, &suspects, is_missing);
    };
    let target = target.with_key(culprit.key.clone());
    let reworded = if is_missing {
        error.reworded_as(not_found(&target))
    } else if culprit.is_creation() {
        error.reworded_as(already_exists(&target))
    } else {
        return error.of_key(&target.key);
    };
    reworded.with(|details| details.key = Some(target.key))
}

/// Returns a change that its document refuses. A document that cannot be read is passed over.
async fn find_culprit<'a>(
    target: &KeyTarget,
    suspects: &[&'a Change],
    code: Option<&FailureCode>,
) -> Option<&'a Change> {
    let keys = Vec::from_iter(suspects.iter().map(|change| change.key.clone()));
    let target = target.clone();
    let read = move |key: Key| Query::of_document(&target.with_key(key), ReadAnswer::map);
    let mut reads = MultiGet::new(keys, read);
    while let Some((key, now)) = reads.next().await {
        let change = *suspects.iter().find(|change| change.key == key)?;
        if now.is_ok_and(|now| change.is_refused_by(&now, code)) {
            return Some(change);
        }
    }
    None
}

/// Returns the refusal of a batch whose documents could not be read, or have changed again.
fn with_suspects(error: Error, suspects: &[&Change], is_missing: bool) -> Error {
    let (kind, cause) = if is_missing {
        (ErrorKind::NotFound, "does not exist")
    } else if suspects.iter().all(|change| change.is_creation()) {
        (ErrorKind::AlreadyExists, "already exists")
    } else {
        (ErrorKind::NotCurrent, "is not as the batch requires")
    };
    let named = suspects.iter().take(NAMED_SUSPECTS);
    let mut keys = Vec::from_iter(named.map(|change| change.key.to_string()));
    keys.extend((suspects.len() > NAMED_SUSPECTS).then(|| "...".to_owned()));
    let message = format!(
        "one of the documents {} {cause}, and a read has not shown which; nothing was written: \
         read them, and build the batch again",
        keys.join(", ")
    );
    error.reworded_as(Error::local(kind, message))
}

pub(super) fn not_found(KeyTarget { bucket, key, .. }: &KeyTarget) -> Error {
    let message = format!(
        "document {key} does not exist in bucket {bucket}; nothing was written: create it first"
    );
    Error::local(ErrorKind::NotFound, message)
        .with(|details| details.code = Some(FailureCode::KEY_MISSING))
}

fn already_exists(KeyTarget { bucket, key, .. }: &KeyTarget) -> Error {
    let message = format!(
        "document {key} already exists in bucket {bucket}; nothing was written: choose another \
         key, or use `replace`"
    );
    Error::local(ErrorKind::AlreadyExists, message)
}

const NAMED_SUSPECTS: usize = 10;
