//! Records where the time of requests goes, for the log of slow requests, for traces, and for
//! clients that ask.
//!
//! | span | recorded by | covers |
//! |---|---|---|
//! | `coordinate read`, `coordinate write` | the coordinator | the request, until its answer |
//! | `queue`, `store`, `call NODE` | the coordinator | each wait, as in `--explain` |
//! | `replica read`, `replica write`, `replica vote` | each other owner | its queue and its store |
//! | `repair NODE`, `replica repair` | the coordinator, that node | the start of a read repair |
//!
//! Spans name the bucket, but never a key or a value. Watches, background replication and the
//! messages by which owners agree on a strong key are not traced.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use rustc_hash::FxHashMap;

use super::RequestHandler;
use super::record::{LogQuota, MAX_PER_SECOND, RequestTrace};
use crate::http::outcome;
use crate::spans::{Exporter, Span, SpanKind};
use protocol::messages::{PeerReply, PeerRequest};
use protocol::shards::Shard;
use protocol::time::Time;
use ring::NodeId;
use wire::Response;
use wire::trace::{Envelope, TraceParent, add_explanation};

/// A handler's tracing state, apart from the records of individual operations.
#[derive(Debug)]
pub(crate) struct Tracer {
    exporter: Option<Exporter>,
    /// Requests that take at least this long are logged. Zero disables the log.
    slow_request: Duration,
    slow_log: LogQuota,
    /// The latest traced operations that were answered, by ticket. Repairs come after the answer.
    answered: VecDeque<(u64, TraceParent)>,
    /// The span of the repair that the next effect of the coordinator begins.
    pub(super) repair: Option<TraceParent>,
    /// The traced requests of peers that are not answered yet, by call.
    serving: FxHashMap<u64, Span>,
}

/// A response with its explanation.
struct Explained {
    frame: Bytes,
    /// The original response, kept so that the server counts its memory until this frame is
    /// dropped.
    _response: Bytes,
}

impl AsRef<[u8]> for Explained {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

impl Tracer {
    pub(crate) fn new(exporter: Option<Exporter>, slow_request: Duration, shard: Shard) -> Self {
        Self {
            exporter,
            slow_request,
            slow_log: LogQuota::new(shard.part_of(MAX_PER_SECOND)),
            answered: VecDeque::new(),
            repair: None,
            serving: FxHashMap::default(),
        }
    }

    /// Begins the span of a peer's request.
    pub(super) fn begin_serving(
        &mut self,
        call: u64,
        parent: TraceParent,
        request: &PeerRequest,
        arrived: Time,
    ) {
        if self.exporter.is_some() {
            let name = match request {
                PeerRequest::Read(_) | PeerRequest::CompareKeys(_) => "replica read",
                PeerRequest::Repair { .. } => "replica repair",
                PeerRequest::Strong(..) | PeerRequest::Intent(..) => "replica vote",
                _ => "replica write",
            };
            let span = Span {
                kind: SpanKind::Server,
                ..Span::new(parent, name, arrived, arrived)
            };
            self.serving.insert(call, span);
        }
    }
}

impl RequestHandler {
    /// Takes the envelope off a client's request. Returns it if the request needs a record.
    pub(super) fn open_envelope(&mut self, body: &mut Bytes) -> Option<Envelope> {
        if self.config.has_changed().unwrap_or(false) {
            self.tracer.slow_request = self.config.borrow_and_update().log.slow_request.duration();
        }
        let mut envelope = Envelope::open(body);
        envelope.parent.take_if(|_| self.tracer.exporter.is_none());
        (!envelope.is_empty() || !self.tracer.slow_request.is_zero()).then_some(envelope)
    }

    /// Records that an operation begins to wait for a peer, or for this node's store (`None`).
    /// Returns the operation's span, if it is traced.
    pub(super) fn trace_begin(
        &mut self,
        now: Time,
        ticket: u64,
        peer: Option<NodeId>,
    ) -> Option<TraceParent> {
        let trace = self.trace_of(ticket)?;
        trace.begin_wait(now, peer);
        trace.context()
    }

    /// Records that the wait has ended.
    pub(super) fn trace_end(&mut self, now: Time, ticket: u64, peer: Option<NodeId>) {
        if let Some(trace) = self.trace_of(ticket) {
            trace.end_wait(now, peer);
        }
    }

    fn trace_of(&mut self, ticket: u64) -> Option<&mut RequestTrace> {
        self.server.client_mut(ticket)?.trace.as_mut()
    }

    /// Records that a read has found a version missing at an owner.
    pub(super) fn trace_repair(&mut self, ticket: u64, owner: NodeId) {
        let parent = self.trace_of(ticket).and_then(|trace| trace.context());
        let mut answered = self.tracer.answered.iter();
        let parent = parent.or_else(|| Some(answered.find(|entry| entry.0 == ticket)?.1));
        if let (Some(parent), Some(exporter)) = (parent, &self.tracer.exporter) {
            let now = self.clock.time();
            let span = Span::new(
                parent,
                format!("repair {}", self.server.api().name_of(owner)),
                now,
                now,
            );
            self.tracer.repair = Some(TraceParent {
                span: span.id,
                ..parent
            });
            exporter.export(span);
        }
    }

    /// Ends the span of a peer's request, if it has one.
    pub(super) fn trace_answer(&mut self, call: u64, reply: &PeerReply) {
        if let Some(exporter) = &self.tracer.exporter
            && let Some(span) = self.tracer.serving.remove(&call)
        {
            let ended = self.clock.time();
            let has_failed = matches!(reply, PeerReply::Refused(_));
            exporter.export(Span {
                ended,
                has_failed,
                ..span
            });
        }
    }

    /// Reports a request that is answered now. Returns the frame for its client.
    pub(super) fn report(
        &mut self,
        now: Time,
        ticket: u64,
        trace: &RequestTrace,
        response: &Response,
        frame: Bytes,
    ) -> Bytes {
        self.log_if_slow(now, trace, response);
        let name_of = |node| self.server.api().name_of(node);
        if let (Some(context), Some(exporter)) = (trace.context(), &self.tracer.exporter) {
            let spans = trace.spans(now, outcome(response), name_of);
            spans.into_iter().for_each(|span| exporter.export(span));
            self.tracer.answered.truncate(MAX_ANSWERED);
            self.tracer.answered.push_front((ticket, context));
        }
        if trace.envelope.explains {
            let text = trace.explain(now, self.node, name_of);
            return Bytes::from_owner(Explained {
                frame: add_explanation(&text, frame.clone()),
                _response: frame,
            });
        }
        frame
    }

    fn log_if_slow(&mut self, now: Time, trace: &RequestTrace, response: &Response) {
        let took = now.since(trace.arrived);
        let least = self.tracer.slow_request;
        if least.is_zero() || took < least || !self.tracer.slow_log.admits(now) {
            return;
        }
        let key = (self.config.borrow().log.key_names).then(|| trace.summary.key());
        tracing::warn!(
            request = trace.summary.operation,
            bucket = %trace.summary.bucket,
            key = key.map(tracing::field::display),
            outcome = outcome(response),
            took_ms = milliseconds(took),
            queue_ms = milliseconds(trace.begun.since(trace.arrived)),
            store_ms = milliseconds(trace.store(now)),
            peers = trace.peers(now, |peer| self.server.api().name_of(peer)),
            "a slow request"
        );
    }

    /// Logs how many slow requests of the last second were not logged.
    pub(super) fn log_left_out(&mut self, now: Time) {
        if let Some(count) = self.tracer.slow_log.poll_left_out(now) {
            tracing::warn!(count, "more slow requests were not logged");
        }
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

const MAX_ANSWERED: usize = 255;
