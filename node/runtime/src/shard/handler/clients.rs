//! The requests of clients on their way to the server and back, with their metrics and their lines
//! in the audit log.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use rustc_hash::FxHashMap;

use super::RequestHandler;
use super::record::RequestTrace;
use crate::audit::{Attempt, Audit};
use crate::http::{BucketSeries, Metrics, outcome};
use crate::net::ConnectedClient;
use protocol::access::{Requester, Verdict};
use protocol::api::{ClientApi, RequestSummary, Shortened, describe_change};
use protocol::server::{Client, ClientRequest, Judgement, RequestKind};
use protocol::time::{Moment, Time};
use ring::NodeId;
use transport::{Incoming, ReplyTo};
use wire::{FailureKind, Response};

/// A client's request that has not been answered.
#[derive(Debug)]
pub(crate) struct ClientCall {
    ticket: u64,
    client: Arc<ConnectedClient>,
    arrived: Time,
    reply: ReplyTo,
    bucket: Option<Arc<BucketSeries>>,
    /// The name and the arguments of an administrative action.
    action: Option<(&'static str, String)>,
    /// `None` if nothing needs a record.
    pub(super) trace: Option<RequestTrace>,
}

/// The series of the buckets that were used in this shard.
#[derive(Debug, Default)]
pub(super) struct SeriesOfBuckets(FxHashMap<String, Arc<BucketSeries>>);

impl Client for Box<ClientCall> {
    fn requester(&self) -> &Arc<Requester> {
        &self.client.requester
    }

    fn address(&self) -> SocketAddr {
        self.client.address
    }

    fn connection(&self) -> usize {
        Arc::as_ptr(&self.client).addr()
    }

    fn response_limit(&self) -> usize {
        self.reply.limit()
    }
}

impl RequestHandler {
    pub(super) fn handle_client(
        &mut self,
        client: Arc<ConnectedClient>,
        arrived: Moment,
        Incoming { mut body, reply }: Incoming,
    ) {
        let envelope = self.open_envelope(&mut body);
        let bytes = body.len() as u64;
        self.metrics.received_bytes.inc_by(bytes);
        client.series.received.inc_by(bytes);
        // All committers use the same store, so any of them knows its backlog.
        self.server.set_pressure(self.committers[0].pressure());
        let ticket = self.state.next_ticket();
        let request = ClientRequest {
            ticket,
            client: Box::new(ClientCall {
                ticket,
                client,
                arrived: arrived.time,
                reply,
                bucket: None,
                action: None,
                trace: None,
            }),
            arrived,
            certainty: self.clock.certainty_at(arrived.time),
            bytes: &body,
        };
        let now = self.clock.now();
        let observe = |call: &mut Box<ClientCall>, judgement: Judgement<'_>| {
            if !call.record(judgement, &self.audit) {
                return;
            }
            let Judgement { request, api, .. } = judgement;
            call.trace = envelope.and_then(|envelope| {
                let summary = RequestSummary::of(request)?;
                Some(RequestTrace::new(summary, envelope, arrived.time, now.time))
            });
            let buckets = &mut self.state.buckets;
            call.bucket = (request.bucket()).and_then(|name| buckets.get(name, api, &self.metrics));
            if let Some(bucket) = &call.bucket {
                bucket.received.inc_by(bytes);
                match judgement.decision.action {
                    "write" => bucket.writes.inc(),
                    _ => bucket.reads.inc(),
                };
            }
        };
        self.server
            .handle_request(now, request, &self.store, observe);
    }

    pub(super) fn respond(
        &mut self,
        call: ClientCall,
        kind: RequestKind,
        response: &Response,
        mut frame: Bytes,
    ) {
        let now = self.clock.time();
        let bytes = frame.len() as u64;
        self.metrics
            .count_response(kind, response, now.since(call.arrived));
        self.metrics.sent_bytes.inc_by(bytes);
        call.client.series.sent.inc_by(bytes);
        if let Some(bucket) = &call.bucket {
            bucket.sent.inc_by(bytes);
        }
        if let Some((action, details)) = &call.action {
            let attempt = call.attempt(action, details);
            Audit::log_action(attempt, outcome(response), &reason(response));
        }
        match (kind, response, &call.trace) {
            (RequestKind::Refused, Response::Failed(failure), _)
                if failure.kind == FailureKind::BadRequest =>
            {
                self.metrics.malformed_frames.inc();
                let client = &call.client.requester.role;
                tracing::debug!(%client, %failure.message, "a bad request");
            }
            (RequestKind::Refused | RequestKind::Cluster, ..) | (.., None) => {}
            (.., Some(trace)) => frame = self.report(now, call.ticket, trace, response, frame),
        }
        call.reply.send(frame);
    }
}

impl ClientCall {
    /// Counts a request, and logs it if it is refused. Returns whether it is carried out.
    fn record(&mut self, judgement: Judgement<'_>, audit: &Audit) -> bool {
        let Judgement {
            request, decision, ..
        } = judgement;
        let series = &self.client.series;
        let refuse = |result, reason: &dyn std::fmt::Display| {
            let bucket = request.bucket();
            let bucket = bucket.map(|bucket| Shortened::new(bucket.as_bytes()));
            let details = bucket.map_or_else(|| describe_change(request), |name| name.to_string());
            audit.log_refusal(self.attempt(decision.action, &details), result, reason);
            false
        };
        match &decision.verdict {
            Verdict::Denied(lack) => {
                series.denied.inc();
                return refuse("denied", lack);
            }
            _ if judgement.is_over_quota => {
                series.over_quota.inc();
                return refuse("over_quota", &"has used up its quota");
            }
            Verdict::Allowed => series.allowed.inc(),
            Verdict::Tolerated(_) => series.tolerated.inc(),
        };
        let action = || (decision.action, describe_change(request));
        self.action = decision.is_administrative.then(action);
        true
    }

    fn attempt<'a>(&'a self, action: &'static str, details: &'a str) -> Attempt<'a> {
        Attempt {
            who: &self.client.requester.role,
            key: self.client.requester.key,
            from: self.client.address,
            action,
            details,
        }
    }
}

impl SeriesOfBuckets {
    fn get(&mut self, name: &str, api: &ClientApi, metrics: &Metrics) -> Option<Arc<BucketSeries>> {
        if let Some(series) = self.0.get(name) {
            return Some(Arc::clone(series));
        }
        // Otherwise a client could use up the labels with invented names.
        let series = Arc::new(api.has_bucket(name).then(|| metrics.bucket(name))?);
        self.0.insert(name.to_owned(), Arc::clone(&series));
        Some(series)
    }
}

/// Returns why an administrative action failed, or an empty string if it succeeded.
fn reason(response: &Response) -> String {
    match response {
        Response::Failed(failure) => failure.message.clone(),
        Response::Confirmed(done) if !done.unconfirmed.is_empty() => {
            let nodes = done
                .unconfirmed
                .iter()
                .map(|&node| NodeId(node).to_string());
            format!("not confirmed by {}", nodes.collect::<Vec<_>>().join(", "))
        }
        _ => String::new(),
    }
}
