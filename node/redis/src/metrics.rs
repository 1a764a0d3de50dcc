//! What a front counts.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::resp::Reply;

type ByLabel = Family<[(&'static str, &'static str); 1], Counter>;

#[derive(Debug)]
pub(crate) struct Metrics {
    commands: ByLabel,
    errors: ByLabel,
    pub(crate) connections: Gauge,
    pub(crate) conflicts: Counter,
    pub(crate) commit_seconds: Histogram,
    registry: Registry,
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let mut metrics = Self {
            commands: Family::default(),
            errors: Family::default(),
            connections: Gauge::default(),
            conflicts: Counter::default(),
            commit_seconds: Histogram::new(exponential_buckets(0.000_25, 2.0, 16)),
            registry: Registry::with_prefix("starling_redis"),
        };
        let registry = &mut metrics.registry;
        registry.register("commands", "Commands by name", metrics.commands.clone());
        registry.register(
            "errors",
            "Error replies by their first word",
            metrics.errors.clone(),
        );
        registry.register(
            "connections",
            "Open connections",
            metrics.connections.clone(),
        );
        registry.register(
            "conflicts",
            "Writes that started again because their key had changed",
            metrics.conflicts.clone(),
        );
        registry.register(
            "commit_seconds",
            "The time to read, run and write the waiting commands of a key",
            metrics.commit_seconds.clone(),
        );
        metrics
    }

    pub(crate) fn count_command(&self, name: &'static str) {
        self.commands.get_or_create(&[("command", name)]).inc();
    }

    pub(crate) fn count_reply(&self, reply: &Reply) {
        if let Some(text) = reply.error_text() {
            // Scripts can invent other codes.
            let code = CODES
                .into_iter()
                .find(|code| text.starts_with(code))
                .unwrap_or("ERR");
            self.errors.get_or_create(&[("code", code)]).inc();
        }
    }

    pub(crate) fn encode(&self) -> String {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry).unwrap_or_default();
        text
    }
}

const CODES: [&str; 12] = [
    "EXECABORT",
    "INCOMPLETE",
    "LIMIT",
    "NOAUTH",
    "NOPERM",
    "NOSCRIPT",
    "OOM",
    "REFUSED",
    "TRYAGAIN",
    "UNSUPPORTED",
    "WRONGPASS",
    "WRONGTYPE",
];
