//! Maps the errors of the cluster to the failures of commands.

use crate::commands::MAY_BE_APPLIED;
use crate::commit::Refusal;
use crate::resp::Reply;
use starling::{Error, ErrorKind, FailureCode, Outcome};

/// Why the calls of a commit have failed.
pub(super) enum Failure {
    Cluster(Error),
    /// One of the calls was refused, so nothing was written.
    Refused(Reply),
    /// The failure affects all calls, so retrying them separately would not help.
    Abandoned(Reply),
}

impl Failure {
    pub(super) fn may_be_of_one_command(&self) -> bool {
        match self {
            // The front may have the right to read, and not to write.
            Self::Cluster(error) if error.kind() == ErrorKind::Denied => {
                error.outcome() == Outcome::NotApplied
            }
            Self::Cluster(error) => matches!(
                refusal_of(error),
                Some(Refusal::TooManyRows | Refusal::TooLarge | Refusal::Malformed | Refusal::Full)
            ),
            Self::Refused(_) => true,
            Self::Abandoned(_) => false,
        }
    }
}

/// Returns why a request was refused. `None` if the cluster has failed, or an attempt may have been
/// applied.
pub(super) fn refusal_of(error: &Error) -> Option<Refusal> {
    let has = |code| error.code() == Some(&code);
    Some(match error.kind() {
        _ if error.outcome() != Outcome::NotApplied => return None,
        _ if has(FailureCode::TOO_MANY_ROWS) => Refusal::TooManyRows,
        ErrorKind::NotCurrent => Refusal::Conflict,
        ErrorKind::TooLarge => Refusal::TooLarge,
        ErrorKind::DiskFull => Refusal::Full,
        ErrorKind::Denied | ErrorKind::UnknownBucket | ErrorKind::WrongKind => return None,
        _ if error.is_retryable() => return None,
        _ => Refusal::Malformed,
    })
}

/// Returns the reply for an error of the cluster.
pub(super) fn reply_of(error: &Error) -> Reply {
    match error.kind() {
        // Some clients repeat a command after TRYAGAIN.
        kind if error.outcome() != Outcome::NotApplied => Reply::Error(format!(
            "{MAY_BE_APPLIED} the cluster has not confirmed it ({kind:?}): read the key before you \
             send the command again, and see `starling status`"
        )),
        _ if error.code() == Some(&FailureCode::BUCKET_FULL) => Reply::Refusal(FULL.to_owned()),
        ErrorKind::DiskFull => Reply::Refusal(format!("OOM {error}")),
        ErrorKind::Denied => Reply::Refusal(format!("NOPERM {error}")),
        // The advice of these errors is for programs that use the cluster directly.
        ErrorKind::UnknownBucket => Reply::refused(DROPPED),
        kind if error.is_retryable() => Reply::Refusal(format!(
            "TRYAGAIN the cluster cannot serve the command now ({kind:?}); nothing was written: \
             send it again, and see `starling status`"
        )),
        ErrorKind::TooLarge | ErrorKind::BadRequest => Reply::limit(error),
        _ => Reply::refused(error),
    }
}

const FULL: &str = "OOM the database has reached the limit on its size; nothing was written: \
                    delete keys, or raise the limit as `starling status` shows";
const DROPPED: &str = "the bucket of this database was dropped; nothing was done: the next command \
                       creates an empty one, without a limit or a default time to live";
