//! A hook for metrics, which is called at the end of each operation.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::error::Error;
use ring::{NodeId, Token};
use wire::trace::TraceParent;

/// A hook that is called when an operation of a client ends, for example to count it in metrics.
/// See [`ClientBuilder::observer`](crate::ClientBuilder::observer).
///
/// ```
/// use std::sync::atomic::{AtomicU64, Ordering};
///
/// use starling::{Observation, Observer, OperationEnd};
///
/// #[derive(Default)]
/// struct Failures(AtomicU64);
///
/// impl Observer for Failures {
///     fn operation_ended(&self, operation: &Observation<'_>) {
///         if let OperationEnd::Failed(error) = operation.end {
///             self.0.fetch_add(1, Ordering::Relaxed);
///             eprintln!("{} of {} failed: {error}", operation.name, operation.bucket);
///         }
///     }
/// }
/// ```
pub trait Observer: Send + Sync + 'static {
    /// Called when an operation has ended, in the task that awaits the operation. It should
    /// return quickly.
    fn operation_ended(&self, operation: &Observation<'_>);

    /// Returns the caller's current span, if its trace is sampled. The nodes add their spans to it.
    /// Called before each request for data, in the task that awaits the operation.
    ///
    /// With `opentelemetry`, get a `traceparent` from its `TraceContextPropagator`, and pass that
    /// to [`TraceParent::parse`].
    fn trace_parent(&self) -> Option<TraceParent> {
        None
    }

    /// Returns whether the nodes are to explain where the time of each request for data went.
    fn wants_explanations(&self) -> bool {
        false
    }

    /// Called with such an explanation, which is text for people.
    fn explained(&self, _explanation: &str) {}
}

/// An operation that has ended. Scans, updates and others that send several requests count as
/// several operations.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Observation<'a> {
    /// The type of the request: `read`, `read_many`, `write`, `scan`, `page` (of a set, list or
    /// map), `count`, `estimate`, `keys`, or a request about the cluster such as `status`.
    pub name: &'static str,
    /// The bucket. Empty for a request about the cluster.
    pub bucket: &'a str,
    /// The hash that places the partition key on the ring, as `starling inspect` shows it.
    pub token: Option<Token>,
    /// How long the operation took, all attempts together.
    pub duration: Duration,
    /// How many requests were sent.
    pub attempts: u32,
    /// How the operation ended.
    pub end: OperationEnd<'a>,
}

/// How an operation ended.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum OperationEnd<'a> {
    /// This node answered.
    Succeeded(NodeId),
    /// The operation failed.
    Failed(&'a Error),
    /// The operation's future was dropped before completion.
    Cancelled,
}

/// The observer of a client, if it has one.
#[derive(Clone, Default)]
pub(crate) struct OptionalObserver(pub(crate) Option<Arc<dyn Observer>>);

/// One or two words, for example as the label of a metric.
impl fmt::Display for OperationEnd<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Succeeded(_) => f.write_str("ok"),
            Self::Failed(error) => error.kind().fmt(f),
            Self::Cancelled => f.write_str("cancelled"),
        }
    }
}

impl fmt::Debug for OptionalObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OptionalObserver({})", self.0.is_some())
    }
}
