//! Exit codes, so that scripts need not parse messages.

use std::io;
use std::process::ExitCode;

use starling::{Error, ErrorKind};

/// The result of a command. The number is its exit code, and [`HELP`] explains them all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    /// Everything was done.
    Done = 0,
    /// The request, the input or the machine is at fault, or a check found a difference.
    Failed = 1,
    /// The cluster works, but with fewer nodes or replicas than it should have.
    Degraded = 2,
    /// The cluster, or the part of it that the command needs, did not do the work in time.
    Unavailable = 3,
    /// The key has siblings or another version, or another client holds the lease.
    Conflict = 4,
    /// The command line is wrong.
    Usage = 64,
}

/// What `starling --help` says about exit codes.
pub const HELP: &str = "\
Exit codes:
  0   Done.
  1   An error in the request, the input or the system. Also: there is no value to read, or a check
      found a difference.
  2   The cluster is degraded, or the replicas of a key differ.
  3   Too few nodes could be reached, or they did not finish in time.
  4   The key has siblings, --if-absent or --if-version fails, or another client holds the lease.
  64  The command line is wrong. Nothing was done.

After codes 1 and 3, a write may still have been applied. The message then says so, and names the
operation. Repeat it with --operation ID, and it counts once. After the retry window of the
nodes, 15 minutes by default, the repetition is refused.";

/// An error in the command line that clap does not detect.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// Too few nodes have answered, in other words than those of the client library.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UnavailableError(pub(crate) String);

/// An error of the client library in other words, with its exit code.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct RewordedError {
    pub(crate) message: String,
    pub(crate) exit: Exit,
}

/// The context of a write that `--if-absent` or `--if-version` has refused.
#[derive(Debug, thiserror::Error)]
#[error("the condition does not hold")]
pub(crate) struct ConditionFailed;

impl Exit {
    /// Returns the exit code for an error, by the outermost cause that has one.
    pub fn of(error: &anyhow::Error) -> Self {
        if error.is::<ConditionFailed>() {
            return Self::Conflict;
        }
        for cause in error.chain() {
            if let Some(error) = cause.downcast_ref::<Error>() {
                return Self::of_error(error);
            }
            if let Some(error) = cause.downcast_ref::<RewordedError>() {
                return error.exit;
            }
            if cause.is::<UnavailableError>() {
                return Self::Unavailable;
            }
            if cause.is::<UsageError>() {
                return Self::Usage;
            }
        }
        Self::Failed
    }

    /// Returns the exit code for an error of the client library.
    pub(crate) fn of_error(error: &Error) -> Self {
        match error.kind() {
            ErrorKind::Unreachable
            | ErrorKind::ConnectionLost
            | ErrorKind::Timeout
            | ErrorKind::Overloaded
            | ErrorKind::Unavailable
            | ErrorKind::QuorumNotReached
            | ErrorKind::ShuttingDown
            | ErrorKind::SessionBehind
            | ErrorKind::NotInitialised => Self::Unavailable,
            ErrorKind::Conflict => Self::Conflict,
            // For all others, someone has to change the request, the data or the setup.
            _ => Self::Failed,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// Whether the reader of our output has closed it, as `head` does. The command then ends without an
/// error.
pub fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let broken = |cause: &io::Error| cause.kind() == io::ErrorKind::BrokenPipe;
    error
        .chain()
        .any(|cause| cause.downcast_ref::<io::Error>().is_some_and(broken))
}

#[cfg(test)]
mod tests {
    use super::{Exit, UsageError, io, is_broken_pipe};

    #[test]
    fn added_context_does_not_change_the_exit_code() {
        let usage = anyhow::Error::new(UsageError("no".to_owned())).context("while parsing");
        assert_eq!(Exit::of(&usage), Exit::Usage);
        let broken = anyhow::Error::new(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(is_broken_pipe(&broken.context("while printing")));
    }
}
