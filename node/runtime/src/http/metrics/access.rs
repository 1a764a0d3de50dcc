//! The metrics by client and by bucket, and those of refusals.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::register::register;
use wire::Role;

/// The most clients that have series of their own. Later ones share the name `(other)`.
pub const MAX_CLIENT_LABELS: usize = 100;
/// The same for buckets.
pub const MAX_BUCKET_LABELS: usize = 200;

/// The metrics by client and by bucket.
#[derive(Debug, Default)]
pub(crate) struct AccessMetrics {
    clients: Named,
    buckets: Named,
    /// All refusals.
    pub(crate) refusals: Counter,
    /// Those of them that are not in the audit log.
    pub(crate) unlogged: Counter,
}

/// The series of one client. They are looked up once for each connection.
#[derive(Debug)]
pub(crate) struct ClientSeries {
    pub(crate) allowed: Counter,
    pub(crate) tolerated: Counter,
    pub(crate) denied: Counter,
    pub(crate) over_quota: Counter,
    pub(crate) received: Counter,
    pub(crate) sent: Counter,
}

/// The series of one bucket.
#[derive(Debug)]
pub(crate) struct BucketSeries {
    pub(crate) reads: Counter,
    pub(crate) writes: Counter,
    pub(crate) received: Counter,
    pub(crate) sent: Counter,
}

/// Requests and bytes, each by a name and one more label.
#[derive(Debug, Default)]
struct Named {
    requests: Counters,
    bytes: Counters,
    names: Mutex<BTreeSet<String>>,
}

type Counters = Family<[(&'static str, String); 2], Counter>;

impl AccessMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let families = [
            (
                "client_requests",
                "Requests by `client` and `result`: allowed, tolerated (only because the rules \
                 are not enforced), denied, or over_quota",
                &self.clients.requests,
            ),
            (
                "client_bytes",
                "Bytes of requests and responses, by `client` and `direction` (received or sent)",
                &self.clients.bytes,
            ),
            (
                "bucket_requests",
                "Admitted requests by `bucket` and `kind` (read or write)",
                &self.buckets.requests,
            ),
            (
                "bucket_bytes",
                "Bytes of these requests and their responses, by `bucket` and `direction`",
                &self.buckets.bytes,
            ),
        ];
        register(registry, families);
        let counters = [
            (
                "refusals",
                "Requests and connections refused for a missing right, a quota, a revoked key, or \
                 because their node was removed. The audit log says whose",
                &self.refusals,
            ),
            (
                "refusals_unlogged",
                "Refusals that are not in the audit log, because one client had too many",
                &self.unlogged,
            ),
        ];
        register(registry, counters);
    }

    /// Returns the series of a client.
    pub(crate) fn client(&self, role: &Role) -> ClientSeries {
        let name = self.clients.label(role.to_string(), MAX_CLIENT_LABELS);
        let requests = |result| series(&self.clients.requests, ("client", &name), "result", result);
        let bytes = |way| series(&self.clients.bytes, ("client", &name), "direction", way);
        ClientSeries {
            allowed: requests("allowed"),
            tolerated: requests("tolerated"),
            denied: requests("denied"),
            over_quota: requests("over_quota"),
            received: bytes("received"),
            sent: bytes("sent"),
        }
    }

    /// Returns the series of a bucket that exists.
    pub(crate) fn bucket(&self, name: &str) -> BucketSeries {
        let name = self.buckets.label(name.to_owned(), MAX_BUCKET_LABELS);
        let requests = |kind| series(&self.buckets.requests, ("bucket", &name), "kind", kind);
        let bytes = |way| series(&self.buckets.bytes, ("bucket", &name), "direction", way);
        BucketSeries {
            reads: requests("read"),
            writes: requests("write"),
            received: bytes("received"),
            sent: bytes("sent"),
        }
    }
}

impl Named {
    /// Returns the label of a name: the name itself if it is among the first ones.
    fn label(&self, name: String, most: usize) -> String {
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        if names.len() < most {
            names.insert(name.clone());
        }
        if names.contains(&name) {
            name
        } else {
            "(other)".to_owned()
        }
    }
}

fn series(
    family: &Counters,
    (subject, name): (&'static str, &str),
    label: &'static str,
    value: &str,
) -> Counter {
    let labels = [(subject, name.to_owned()), (label, value.to_owned())];
    family.get_or_create(&labels).clone()
}

#[cfg(test)]
mod tests {
    use super::{MAX_BUCKET_LABELS, MAX_CLIENT_LABELS, Role};
    use crate::http::Metrics;

    #[test]
    fn further_clients_and_buckets_share_one_label() {
        let metrics = Metrics::new();
        for number in 0..1_000 {
            let name = format!("name-{number}");
            metrics.access.bucket(&name).reads.inc();
            metrics.access.client(&Role::Client(name)).denied.inc();
        }
        metrics.access.bucket("name-0").reads.inc();
        let text = metrics.encode();
        let count = |part| text.lines().filter(|line| line.contains(part)).count();
        assert_eq!(count("result=\"denied\""), MAX_CLIENT_LABELS + 1);
        assert_eq!(count("kind=\"read\""), MAX_BUCKET_LABELS + 1);
        assert_eq!(count("{client=\"(other)\",result=\"denied\"} 900"), 1);
        assert_eq!(count("{bucket=\"name-0\",kind=\"read\"} 2"), 1);
    }
}
