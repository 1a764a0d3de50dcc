//! The metrics of a front.

use std::time::Duration;

use prometheus_client::encoding::text::encode_registry;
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
    microseconds: ByLabel,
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
            microseconds: Family::default(),
            errors: Family::default(),
            connections: Gauge::default(),
            conflicts: Counter::default(),
            commit_seconds: Histogram::new(exponential_buckets(0.000_25, 2.0, 16)),
            registry: Registry::with_prefix("starling_redis"),
        };
        let registry = &mut metrics.registry;
        registry.register("commands", "Commands by name", metrics.commands.clone());
        registry.register(
            "command_microseconds",
            "The time until commands were answered, by name",
            metrics.microseconds.clone(),
        );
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

    pub(crate) fn count(&self, command: &'static str, took: Duration, reply: &Reply) {
        let label = [("command", command)];
        self.commands.get_or_create(&label).inc();
        let took = took.as_micros().try_into().unwrap_or_default();
        self.microseconds.get_or_create(&label).inc_by(took);
        if let Some(text) = reply.error_text() {
            // Scripts can invent other codes.
            let code = CODES
                .into_iter()
                .find(|code| text.starts_with(code))
                .unwrap_or("ERR");
            self.errors.get_or_create(&[("code", code)]).inc();
        }
    }

    /// Returns how often a command was answered, and its total time in microseconds.
    pub(crate) fn of_command(&self, name: &'static str) -> (u64, u64) {
        let read = |family: &ByLabel| family.get(&[("command", name)]).map_or(0, |it| it.get());
        (read(&self.commands), read(&self.microseconds))
    }

    pub(crate) fn errors(&self) -> u64 {
        let codes = CODES.into_iter().chain(["ERR"]);
        let counts = codes.filter_map(|code| Some(self.errors.get(&[("code", code)])?.get()));
        counts.sum()
    }

    pub(crate) fn encode(&self) -> String {
        let mut text = String::new();
        encode_registry(&mut text, &self.registry).unwrap_or_default();
        text + &process::metrics_text()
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
