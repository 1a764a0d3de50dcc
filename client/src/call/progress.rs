//! What has happened in a call so far, and the error of the whole call.

use std::collections::BTreeSet;

use super::run::CallOptions;
use crate::error::{Details, Error, ErrorKind, FailedAttempt};
use ring::NodeId;
use wire::call::{Access, AttemptReport, Call, Cause, StopReason};
use wire::{FailureCode, Key, Outcome, Response};

/// A failed attempt with its message.
#[derive(Clone)]
pub(super) struct AttemptError {
    pub(super) report: AttemptReport,
    pub(super) message: String,
    pub(super) code: Option<FailureCode>,
    pub(super) key: Option<Box<Key>>,
}

/// What has happened in a call so far.
pub(super) struct CallProgress {
    pub(super) call: Call<Response>,
    pub(super) log: AttemptLog,
}

/// The failed attempts of a call.
#[derive(Default)]
pub(super) struct AttemptLog {
    /// The most informative failure; of several equally informative ones the last.
    best: Option<AttemptError>,
    attempts: Vec<FailedAttempt>,
}

impl AttemptError {
    pub(super) fn new(node: NodeId, cause: Cause, outcome: Outcome, message: String) -> Self {
        Self {
            report: AttemptReport::new(node, cause, outcome),
            message,
            code: None,
            key: None,
        }
    }
}

impl AttemptLog {
    pub(super) fn add(&mut self, error: &AttemptError) {
        let AttemptError {
            report, message, ..
        } = error;
        let weight = |error: &AttemptError| error.report.cause.weight();
        if self
            .best
            .as_ref()
            .is_none_or(|best| weight(best) <= weight(error))
        {
            self.best = Some(error.clone());
        }
        if self.attempts.len() >= MAX_LISTED_ATTEMPTS {
            self.attempts.remove(0);
        }
        self.attempts.push(FailedAttempt {
            node: report.node,
            kind: report.cause.into(),
            message: message.clone(),
        });
    }

    /// Returns the message for a call that tried several nodes and reached none of them.
    fn unreachable_message(&self, access: Access) -> Option<String> {
        let nodes: BTreeSet<NodeId> = self.attempts.iter().map(|attempt| attempt.node).collect();
        let is_unreachable = |attempt: &FailedAttempt| attempt.kind == ErrorKind::Unreachable;
        if nodes.len() < 2 || !self.attempts.iter().all(is_unreachable) {
            return None;
        }
        let advice = match access {
            Access::Read => "",
            Access::Write => ", or use a sloppy write, which stand-ins accept too",
        };
        let (problem, remedy) = match nodes.len() {
            1 => (
                "the only node that could run this cannot be reached".to_owned(),
                "check that it is running and that the network to it works",
            ),
            count => (
                format!("none of the {count} nodes that could run this can be reached"),
                "check that they are running and that the network to them works",
            ),
        };
        Some(format!("{problem}; nothing was sent: {remedy}{advice}"))
    }
}

impl CallProgress {
    pub(super) fn new(call: Call<Response>) -> Self {
        Self {
            call,
            log: AttemptLog::default(),
        }
    }

    /// Returns the error of the whole call: that of the most informative attempt, or that of the
    /// last one if it was final.
    pub(super) fn into_error(
        self,
        last: &AttemptError,
        reason: StopReason,
        options: &CallOptions,
    ) -> Error {
        let Self { call, log } = self;
        let best = log.best.as_ref().filter(|_| reason != StopReason::Final);
        let AttemptError {
            report,
            message,
            code,
            key,
        } = best.unwrap_or(last);
        let unreachable = log.unreachable_message(options.access);
        let unreachable = unreachable.filter(|_| report.cause != Cause::OtherForming);
        let message = unreachable.unwrap_or_else(|| message.clone());
        let message = match reason {
            StopReason::Final | StopReason::Attempts => message,
            StopReason::Deadline => format!("{message}; no time is left for another attempt"),
            StopReason::Budget => {
                format!("{message}; not retried, because this client has used up its retry budget")
            }
        };
        let retry_after = Some(report.retry_after).filter(|after| !after.is_zero());
        Error::new(Details {
            kind: report.cause.into(),
            code: code.clone(),
            key: key.as_deref().cloned(),
            outcome: call.outcome(),
            message,
            retry_after,
            operation: options.operation,
            node: Some(report.node),
            attempts: call.attempts(),
            tried: log.attempts,
        })
        .with_attempt_outcome(report.outcome)
        .with_finality(report.is_final)
    }
}

impl From<Cause> for ErrorKind {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::Unreachable | Cause::Silent | Cause::OtherForming => Self::Unreachable,
            Cause::Denied => Self::Denied,
            Cause::ConnectionLost => Self::ConnectionLost,
            Cause::NoAnswer => Self::Timeout,
            Cause::QueueFull => Self::Overloaded,
            Cause::TooLarge => Self::TooLarge,
            Cause::Unreadable => Self::Protocol,
            Cause::Failed(kind) => kind.into(),
        }
    }
}

/// The most attempts that an error lists.
const MAX_LISTED_ATTEMPTS: usize = 16;

#[cfg(test)]
mod tests {
    use super::{Access, AttemptLog, ErrorKind, FailedAttempt, NodeId};

    fn log(attempts: &[(u64, ErrorKind)]) -> AttemptLog {
        let attempt = |&(node, kind): &(u64, ErrorKind)| FailedAttempt {
            node: NodeId(node),
            kind,
            message: "no connection".to_owned(),
        };
        AttemptLog {
            attempts: attempts.iter().map(attempt).collect(),
            ..AttemptLog::default()
        }
    }

    #[test]
    fn if_no_node_is_reached_the_error_says_so_and_suggests_a_sloppy_write() {
        let unreachable = ErrorKind::Unreachable;
        let all = log(&[(1, unreachable), (2, unreachable), (1, unreachable)]);
        let message = all.unreachable_message(Access::Write).unwrap_or_default();
        assert!(message.contains("none of the 2 nodes"), "{message}");
        assert!(message.contains("nothing was sent") && message.contains("sloppy"));
        let message = all.unreachable_message(Access::Read).unwrap_or_default();
        assert!(message.contains("none of the 2 nodes") && !message.contains("sloppy"));
        // If only one node was tried, or one was reached, that attempt's own message says more.
        for other in [
            log(&[(1, unreachable), (1, unreachable)]),
            log(&[(1, unreachable), (2, ErrorKind::Overloaded)]),
        ] {
            assert_eq!(other.unreachable_message(Access::Write), None);
        }
    }
}
