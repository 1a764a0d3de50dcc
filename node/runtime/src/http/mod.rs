//! What operators and machines see of a node over HTTP: `/livez`, `/readyz` and `/metrics`.
//!
//! The port is plain HTTP over TCP, because kubelets and most load balancers cannot probe UDP. It
//! neither reads nor writes data. Every node has its own registry of metrics, since several nodes
//! may run in one process.

mod certificates;
mod fetch;
mod health;
mod listener;
mod metrics;
mod routes;
mod shared_statistics;

pub(crate) use certificates::CertificateState;
pub use fetch::fetch;
pub(crate) use health::SharedHealth;
pub(crate) use metrics::{BucketSeries, ClientSeries, outcome};
pub use metrics::{MAX_BUCKET_LABELS, MAX_CLIENT_LABELS, Metrics, metric_groups};
pub(crate) use routes::serve;
pub(crate) use shared_statistics::SharedStatistics;
