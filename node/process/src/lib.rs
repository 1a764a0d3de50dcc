//! What this process uses of its machine, under the names that Prometheus's own libraries give it.

#[cfg(target_os = "linux")]
mod linux;

use std::time::Duration;

use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;

/// The content type of `/metrics`.
pub const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// What the kernel has counted for this process.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    /// In user and in system mode.
    pub cpu: Duration,
    /// The bytes of its resident memory.
    pub memory: u64,
    /// How long it has been running.
    pub uptime: Duration,
}

impl Usage {
    /// Returns `None` if `/proc` cannot be read.
    #[must_use]
    pub fn read() -> Option<Self> {
        cfg_select! {
            target_os = "linux" => linux::read_usage(),
            _ => None,
        }
    }
}

/// Returns the metrics of this moment. There are none if `/proc` cannot be read.
#[must_use]
pub fn metrics() -> Registry {
    cfg_select! {
        target_os = "linux" => linux::read_metrics().unwrap_or_default(),
        _ => Registry::default(),
    }
}

/// Returns them as the text of `/metrics`, for a server that has no others.
#[must_use]
pub fn metrics_text() -> String {
    let mut text = String::new();
    encode(&mut text, &metrics()).unwrap_or_default();
    text
}
