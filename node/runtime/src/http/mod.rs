//! What operators and machines see of a node over HTTP: `/livez`, `/readyz` and `/metrics`.
//!
//! The port is plain HTTP over TCP, because kubelets and most load balancers cannot probe UDP. It
//! neither reads nor writes data. Every node has its own registry of metrics, since several nodes
//! may run in one process.

mod listener;
mod metrics;
mod readiness;
mod routes;
mod shared_statistics;
mod statistics;

pub use metrics::{Metrics, metric_groups};
pub(crate) use metrics::{RequestKind, outcome};
pub(crate) use readiness::{CertificateState, Health};
pub(crate) use routes::serve;
pub(crate) use shared_statistics::SharedStatistics;
pub(crate) use statistics::Statistics;
