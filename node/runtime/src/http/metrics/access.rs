//! The metrics by client and by bucket.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;

use super::table::{Metrics, Names};
use wire::Role;

/// The most clients that have series of their own. Later ones share the name `(other)`.
pub const MAX_CLIENT_LABELS: usize = 100;
/// The same for buckets.
pub const MAX_BUCKET_LABELS: usize = 200;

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

/// The names that have series of their own.
#[derive(Debug, Default)]
pub(super) struct LabelLimit {
    names: Mutex<BTreeSet<String>>,
}

type Counters = Family<Names<2>, Counter>;

impl Metrics {
    /// Returns the series of a client.
    pub(crate) fn client(&self, role: &Role) -> ClientSeries {
        let name = self
            .tracked
            .clients
            .label(role.to_string(), MAX_CLIENT_LABELS);
        let requests = |result| series(&self.client_requests, "client", &name, "result", result);
        let bytes = |way| series(&self.client_bytes, "client", &name, "direction", way);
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
        let name = self
            .tracked
            .buckets
            .label(name.to_owned(), MAX_BUCKET_LABELS);
        let requests = |kind| series(&self.bucket_requests, "bucket", &name, "kind", kind);
        let bytes = |way| series(&self.bucket_bytes, "bucket", &name, "direction", way);
        BucketSeries {
            reads: requests("read"),
            writes: requests("write"),
            received: bytes("received"),
            sent: bytes("sent"),
        }
    }
}

impl LabelLimit {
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
    subject: &'static str,
    name: &str,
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
            metrics.bucket(&name).reads.inc();
            metrics.client(&Role::Client(name)).denied.inc();
        }
        metrics.bucket("name-0").reads.inc();
        let text = metrics.encode();
        let count = |part| text.lines().filter(|line| line.contains(part)).count();
        assert_eq!(count("result=\"denied\""), MAX_CLIENT_LABELS + 1);
        assert_eq!(count("kind=\"read\""), MAX_BUCKET_LABELS + 1);
        assert_eq!(count("{client=\"(other)\",result=\"denied\"} 900"), 1);
        assert_eq!(count("{bucket=\"name-0\",kind=\"read\"} 2"), 1);
    }
}
