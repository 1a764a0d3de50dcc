//! The failures of changes of buckets that are decided by ballots.

use super::refused;
use wire::{Failure, FailureKind, Outcome};

/// A change was never proposed. The `missing` voters have not answered; if there are none, other
/// changes have taken its time.
pub(crate) fn not_decided(name: &str, missing: &[String]) -> Failure {
    let (cause, advice) = cause_and_advice(missing);
    let message = format!("nothing was done to bucket {name}, because {cause}: {advice}");
    refused(FailureKind::Unavailable, message)
}

/// A change was proposed, and no decision was heard.
pub(crate) fn decision_unknown(name: &str, missing: &[String]) -> Failure {
    let (cause, _) = cause_and_advice(missing);
    uncertain(format!(
        "the change of bucket {name} was not confirmed, because {cause}; it may have taken \
         effect, or do so when the nodes reach each other again: check `starling bucket show \
         {name}` then, before you repeat it"
    ))
}

/// Owners that do not answer could go on serving the keys that a request would delete.
pub(crate) fn owners_missing(name: &str, missing: &[String]) -> Failure {
    let message = format!(
        "bucket {name} was not changed, because a majority of the owners of some keys did not \
         answer ({}), and could go on serving them: try again when they are back, or pass \
         --accept-missing-owners (`accept_missing_owners` in a program)",
        missing.join(", ")
    );
    refused(FailureKind::Unavailable, message)
}

/// A deletion is decided, and such owners have not confirmed it.
pub(crate) fn owners_lost(name: &str, missing: &[String]) -> Failure {
    uncertain(format!(
        "the keys of bucket {name} are being deleted, but a majority of the owners of some has \
         not confirmed that ({}); until they hear of it they may serve the old keys, and accept \
         writes that are then lost: bring them back before the bucket is used again",
        missing.join(", ")
    ))
}

fn cause_and_advice(missing: &[String]) -> (String, &'static str) {
    if missing.is_empty() {
        let cause = "other changes of buckets were being decided";
        return (cause.to_owned(), "try again");
    }
    let cause = format!(
        "too few of the nodes that own data have voted (missing: {})",
        missing.join(", ")
    );
    let advice = "try again when they are back, or remove those that are lost with `starling ring \
                  remove`";
    (cause, advice)
}

fn uncertain(message: String) -> Failure {
    Failure {
        outcome: Outcome::MaybeApplied,
        ..refused(FailureKind::QuorumNotReached, message)
    }
}
