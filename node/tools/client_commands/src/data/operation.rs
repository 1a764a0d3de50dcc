//! The operation ids that a failed write prints, and that `--operation` takes.
//!
//! ```text
//!   48 hexadecimal digits: the id  |  12 more: the first try, in milliseconds since 1970
//! ```
//!
//! Nodes remember an id only for `limits.retry_window`, and refuse a repetition that says it is
//! older. A new process can learn that age only from the id.

use std::str::FromStr;
use std::time::Duration;

use crate::exit::{ConditionFailed, Exit, RewordedError};
use starling::{Error, ErrorKind, OperationId};
use views::clock::wall;
use views::text::milliseconds;

/// An operation to repeat. An id that a program has chosen or printed has no time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Repetition {
    pub(super) id: OperationId,
    first_tried: Option<Duration>,
}

/// When a write was first tried, by this command or by the one that it repeats.
#[derive(Debug, Clone, Copy)]
pub(super) struct FirstTry(Duration);

impl Repetition {
    /// Returns the age of the operation. Zero stands for a first try, so a repetition gets more,
    /// also on a machine whose clock is behind.
    pub(super) fn age(self) -> Duration {
        let age = |first| wall().saturating_sub(first).max(Duration::from_millis(1));
        self.first_tried.map(age).unwrap_or_default()
    }
}

impl FromStr for Repetition {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (id, time) = text.split_at_checked(ID_DIGITS).ok_or(BAD_ID)?;
        let first_tried = match time.len() {
            0 => None,
            TIME_DIGITS => Some(u64::from_str_radix(time, 16).ok().ok_or(BAD_ID)?),
            _ => return Err(BAD_ID),
        };
        Ok(Self {
            id: id.parse().ok().ok_or(BAD_ID)?,
            first_tried: first_tried.map(Duration::from_millis),
        })
    }
}

impl FirstTry {
    /// Must be called before the write is sent.
    pub(super) fn of(repeated: Option<Repetition>) -> Self {
        let earlier = repeated.and_then(|repeated| repeated.first_tried);
        Self(earlier.unwrap_or_else(wall))
    }

    /// Adds the time to the id that the error of the write names.
    pub(super) fn explain(self, error: Error) -> anyhow::Error {
        let message = match (error.operation(), error.tried().last()) {
            // The whole message would advise a repetition, which would be refused again.
            (_, Some(refusal)) if error.kind() == ErrorKind::BadOperation => {
                format!("{}. {AS_NEW_WRITE}", refusal.message)
            }
            (Some(id), _) => {
                let time = milliseconds(self.0);
                let option = format!("with --operation {id}{time:0TIME_DIGITS$x}");
                let text = error.to_string();
                text.replace(&format!("as operation {id}"), &option)
            }
            (None, _) => return error.into(),
        };
        let exit = Exit::of_error(&error);
        RewordedError { message, exit }.into()
    }

    /// Works like [`explain`](Self::explain), and gives a failed condition its own exit code.
    pub(super) fn explain_condition(self, error: Error) -> anyhow::Error {
        match error.kind() {
            ErrorKind::NotCurrent => self.explain(error).context(ConditionFailed),
            _ => self.explain(error),
        }
    }
}

const ID_DIGITS: usize = 48;
const TIME_DIGITS: usize = 12;
const BAD_ID: &str = "an operation id has 60 hexadecimal digits, or 48 if it comes from a program; \
                      nothing was sent: copy all of it";
const AS_NEW_WRITE: &str = "Without --operation and --idempotency-key, this is a new write";
