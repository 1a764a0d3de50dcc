//! Sends spans to a collector, by OTLP over HTTP in its JSON encoding.
//!
//! A dedicated thread sends them, so a collector that is slow or down costs requests nothing. Spans
//! that do not fit into the queue are dropped and counted. A batch is sent again for a minute after
//! the failures that the OTLP specification calls retryable.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use std::{io, thread};

use reqwest::header::RETRY_AFTER;
use reqwest::{RequestBuilder, Response};
use serde_json::{Value, json};
use tokio::runtime::Builder;
use tokio::sync::mpsc;

use crate::clock::Clock;
use crate::config::Config;
use crate::http::Metrics;
use protocol::time::Time;
use wire::trace::TraceParent;

/// A piece of work that has ended.
#[derive(Debug)]
pub(crate) struct Span {
    pub(crate) parent: TraceParent,
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) kind: SpanKind,
    pub(crate) begun: Time,
    pub(crate) ended: Time,
    pub(crate) attributes: Vec<(&'static str, String)>,
    pub(crate) has_failed: bool,
}

/// The kinds of spans, with their numbers in OTLP.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SpanKind {
    Internal = 1,
    Server = 2,
    Client = 3,
}

/// The queue of the export thread. The thread ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Exporter {
    queue: mpsc::Sender<Span>,
    metrics: Arc<Metrics>,
}

impl Span {
    /// Returns an internal span with a new id.
    pub(crate) fn new(
        parent: TraceParent,
        name: impl Into<String>,
        begun: Time,
        ended: Time,
    ) -> Self {
        Self {
            parent,
            id: fastrand::u64(1..),
            name: name.into(),
            kind: SpanKind::Internal,
            begun,
            ended,
            attributes: Vec::new(),
            has_failed: false,
        }
    }

    fn to_json(&self, started: Duration) -> Value {
        let nanos = |time: Time| {
            started
                .saturating_add(time.since_start())
                .as_nanos()
                .to_string()
        };
        json!({
            "traceId": format!("{:032x}", self.parent.trace),
            "parentSpanId": format!("{:016x}", self.parent.span),
            "spanId": format!("{:016x}", self.id),
            "name": self.name,
            "kind": self.kind as u8,
            "startTimeUnixNano": nanos(self.begun),
            "endTimeUnixNano": nanos(self.ended),
            "attributes": attributes(&self.attributes),
            "status": { "code": if self.has_failed { 2 } else { 0 } },
        })
    }
}

impl Exporter {
    /// Starts the thread, if the configuration names a collector.
    pub(crate) fn start(
        config: &Config,
        metrics: &Arc<Metrics>,
        clock: &Clock,
    ) -> io::Result<Option<Self>> {
        let endpoint = config
            .traces
            .endpoint
            .trim_end_matches('/')
            .trim_end_matches(PATH);
        if endpoint.is_empty() {
            return Ok(None);
        }
        let mut http = reqwest::Client::builder().no_proxy().timeout(TIMEOUT);
        if !endpoint.to_ascii_lowercase().starts_with("https:") {
            // Otherwise the client fails on a machine without certificate authorities.
            http = http.tls_certs_only([]);
        }
        let http = http
            .build()
            .map_err(|error| io::Error::other(format!("{NO_AUTHORITIES} ({error})")))?;
        let request = http.post(format!("{endpoint}{PATH}"));
        let request = request.header("content-type", "application/json");
        let resource = attributes(&[
            ("service.name", "starling".to_owned()),
            ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
            ("service.instance.id", config.node.name.to_string()),
        ]);
        let (queue, spans) = mpsc::channel(MAX_QUEUED);
        let sending = send_all(spans, request, resource, Arc::clone(metrics), clock.clone());
        let runtime = Builder::new_current_thread().enable_all().build()?;
        thread::Builder::new()
            .name("spans".to_owned())
            .spawn(move || runtime.block_on(sending))?;
        Ok(Some(Self {
            queue,
            metrics: Arc::clone(metrics),
        }))
    }

    pub(crate) fn export(&self, span: Span) {
        if self.queue.try_send(span).is_err() {
            self.metrics.dropped_spans.inc();
        }
    }
}

async fn send_all(
    mut queue: mpsc::Receiver<Span>,
    request: RequestBuilder,
    resource: Value,
    metrics: Arc<Metrics>,
    clock: Clock,
) {
    let mut batch = Vec::new();
    let mut is_failing = false;
    while let count @ 1.. = queue.recv_many(&mut batch, MAX_BATCH).await
        && let Some(request) = request.try_clone()
    {
        let started = clock.wall_at(Time::default());
        let spans: Vec<_> = batch.drain(..).map(|span| span.to_json(started)).collect();
        let scopes = json!([{ "scope": { "name": "starling" }, "spans": spans }]);
        let own = json!({ "resource": { "attributes": resource }, "scopeSpans": scopes });
        let request = request.body(json!({ "resourceSpans": [own] }).to_string());
        // The URL may contain a password.
        let error = send(request, &clock)
            .await
            .err()
            .map(reqwest::Error::without_url);
        if let Some(error) = &error {
            metrics.dropped_spans.inc_by(count as u64);
            if !is_failing {
                tracing::warn!(%error, "spans are dropped until the collector takes them; \
                    requests are not affected: check traces.endpoint");
            }
        }
        is_failing = error.is_some();
        if count < MAX_BATCH {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Sends one batch, with exponential back-off.
async fn send(request: RequestBuilder, clock: &Clock) -> reqwest::Result<()> {
    let deadline = clock.time().after(RETRY_FOR);
    let mut back_off = FIRST_BACK_OFF;
    while let Some(attempt) = request.try_clone() {
        let answer = attempt.send().await;
        let asked = answer.as_ref().ok().and_then(|response| {
            retry_after(response.headers().get(RETRY_AFTER)?.to_str().ok()?, clock)
        });
        let Err(error) = answer.and_then(Response::error_for_status) else {
            break;
        };
        let is_retryable = error
            .status()
            .is_none_or(|status| matches!(status.as_u16(), 429 | 502..=504));
        let pause = back_off
            .mul_f64(0.5 + fastrand::f64())
            .max(asked.unwrap_or_default());
        if !is_retryable || pause > deadline.since(clock.time()) {
            // The next batch must not reach an overloaded collector earlier either.
            tokio::time::sleep(asked.unwrap_or_default().min(RETRY_FOR)).await;
            return Err(error);
        }
        tokio::time::sleep(pause).await;
        back_off = LONGEST_BACK_OFF.min(back_off * 2);
    }
    Ok(())
}

/// Reads the header `Retry-After`: seconds, or a date.
fn retry_after(text: &str, clock: &Clock) -> Option<Duration> {
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(text)
        .ok()?
        .duration_since(UNIX_EPOCH)
        .ok()?;
    date.checked_sub(clock.wall_at(clock.time()))
}

fn attributes(pairs: &[(&str, String)]) -> Value {
    pairs
        .iter()
        .map(|(key, value)| json!({ "key": key, "value": { "stringValue": value } }))
        .collect()
}

const PATH: &str = "/v1/traces";
const MAX_QUEUED: usize = 8_192;
const MAX_BATCH: usize = 512;
/// Bounds one attempt, so that several fit into `RETRY_FOR` even if the collector hangs.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough to outlast a short restart of the collector. Only one batch is in flight, so while
/// it is retried the queue fills and newer spans are dropped.
const RETRY_FOR: Duration = Duration::from_secs(60);
const FIRST_BACK_OFF: Duration = Duration::from_millis(500);
const LONGEST_BACK_OFF: Duration = Duration::from_secs(8);
const NO_AUTHORITIES: &str = "traces.endpoint uses https, which needs the system's certificate \
                              authorities: install the package ca-certificates";
/// Lets spans gather between two small batches.
const PAUSE: Duration = Duration::from_millis(200);
