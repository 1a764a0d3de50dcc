//! Reports each call to a `tracing` span and to the client's observer.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tracing::field::{Empty, display};
use tracing::{Instrument, Span};

use super::ClientCore;
use super::request::{Location, location};
use super::run::{CallOptions, CallReply, OutgoingCall};
use crate::error::Error;
use crate::observer::{Observation, OperationEnd};
use ring::{BucketId, Token};
use wire::trace::Envelope;
use wire::{Part, ReadRequest, Request, SessionWork};

/// A call in flight. If it is dropped before it ends, it is reported as cancelled.
struct ReportedCall<'a> {
    client: &'a ClientCore,
    span: Span,
    attempts: AtomicU32,
    /// What the observer will be told, if there is one.
    subject: Option<Subject>,
    has_ended: bool,
}

/// The parts of an [`Observation`] that are known when a call begins.
struct Subject {
    name: &'static str,
    bucket: String,
    token: Option<Token>,
    begun: Duration,
}

impl ClientCore {
    /// Runs a request, with retries, until its deadline. Fails if the last answer is a failure.
    pub(crate) fn call(
        self: &Arc<Self>,
        options: CallOptions,
        request: Request,
    ) -> impl Future<Output = Result<CallReply, Error>> + Send + use<> {
        // Boxed, because each layer of futures reserves memory for its arguments, and there may be
        // many waiting calls.
        let client = Arc::clone(self);
        let call = Box::new(OutgoingCall { options, request });
        async move {
            let mut reported = ReportedCall::new(&client, &call.request);
            let span = reported.span.clone();
            let result = client.run_call(call, &reported.attempts);
            let result = result.instrument(span).await.map_err(|error| {
                let map = client.map();
                error.with_names(|node| map.unique_name_of(node))
            });
            reported.end(match &result {
                Ok(reply) => OperationEnd::Succeeded(reply.node),
                Err(error) => OperationEnd::Failed(error),
            });
            result
        }
    }

    /// Returns what the observer wants traced of a request.
    pub(super) fn envelope(&self, request: &Request) -> Envelope {
        let observer = self
            .observer
            .0
            .as_ref()
            .filter(|_| location(request).is_some());
        observer.map_or_else(Envelope::default, |observer| Envelope {
            parent: observer.trace_parent(),
            explains: observer.wants_explanations(),
        })
    }

    /// Returns the bucket of a request, and the token of its partition key.
    fn bucket_and_token(&self, request: &Request) -> (String, Option<Token>) {
        match location(request) {
            Some((bucket, Location::PartitionKey(key))) => {
                let token = Token::of(self.map().cluster(), BucketId::of_name(bucket), key);
                (bucket.to_owned(), Some(token))
            }
            Some((bucket, Location::RingPartition(_))) => (bucket.to_owned(), None),
            None => (request.bucket().unwrap_or_default().to_owned(), None),
        }
    }
}

impl<'a> ReportedCall<'a> {
    fn new(client: &'a ClientCore, request: &Request) -> Self {
        let span = tracing::debug_span!(
            target: "starling::operation",
            "operation",
            name = name(request),
            bucket = Empty,
            token = Empty,
            node = Empty,
            attempts = Empty,
            outcome = Empty,
        );
        let mut subject = None;
        if !span.is_disabled() || client.observer.0.is_some() {
            let (bucket, token) = client.bucket_and_token(request);
            span.record("bucket", &bucket[..]);
            if let Some(token) = token {
                span.record("token", display(token));
            }
            subject = client.observer.0.as_ref().map(|_| Subject {
                name: name(request),
                bucket,
                token,
                begun: client.clock.now(),
            });
        }
        Self {
            client,
            span,
            attempts: AtomicU32::new(0),
            subject,
            has_ended: false,
        }
    }

    fn end(&mut self, end: OperationEnd<'_>) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        let attempts = self.attempts.load(Ordering::Relaxed);
        if !self.span.is_disabled() {
            self.span.record("attempts", attempts);
            self.span.record("outcome", display(end));
            if let OperationEnd::Succeeded(node) = end {
                self.span.record("node", display(node));
            }
        }
        if let (Some(subject), Some(observer)) = (&self.subject, &self.client.observer.0) {
            observer.operation_ended(&Observation {
                name: subject.name,
                bucket: &subject.bucket,
                token: subject.token,
                duration: self.client.clock.now().saturating_sub(subject.begun),
                attempts,
                end,
            });
        }
    }
}

impl Drop for ReportedCall<'_> {
    fn drop(&mut self) {
        self.end(OperationEnd::Cancelled);
    }
}

/// Returns the name of a request in spans and observations.
fn name(request: &Request) -> &'static str {
    match request {
        Request::Read(read) => name_of_read(read),
        Request::ReadMany(_) => "read_many",
        Request::Scan(_) => "scan",
        Request::Keys(_) | Request::Entries(_) | Request::Leases(_) => "keys",
        Request::Strong(strong) => strong.action.name(),
        Request::Backup(_) => "backup",
        Request::Write(_) | Request::Load(_) => "write",
        Request::InSession(session) => match &session.work {
            SessionWork::Read(read) => name_of_read(read),
            SessionWork::Scan(_) => "scan",
            SessionWork::Write(_) => "write",
        },
        Request::Watch(_) => "watch",
        Request::Inspect(_) => "inspect",
        Request::Topology => "topology",
        Request::CreateBucket(_) | Request::CreateStrongBucket { .. } => "create_bucket",
        Request::ShowBucket { .. } => "show_bucket",
        Request::ChangeBucket { .. } => "change_bucket",
        Request::Indexes { .. } | Request::IndexDefinitions { .. } => "list_indexes",
        Request::Find(_) => "find",
        Request::Sample(_) => "sample",
        Request::Status => "status",
        Request::Contents(_) => "contents",
        Request::Unreachable => "unreachable",
        Request::Forming => "forming",
        Request::Time => "time",
        Request::Knock { .. } => "knock",
        Request::Traffic => "traffic",
        Request::Restore(_) => "restore",
        Request::NodeStatus => "node_status",
        Request::Ring(_) => "ring",
        Request::Drain(_) | Request::DrainAcceptingOutage => "drain",
        Request::AcknowledgeLoss => "acknowledge_loss",
        Request::MemberInfo { .. } => "member_info",
        Request::Vnodes { .. } => "vnodes",
        Request::Access(_) => "access",
        Request::FinishUpgrade => "finish_upgrade",
    }
}

fn name_of_read(read: &ReadRequest) -> &'static str {
    match read.part {
        Part::Whole | Part::Passing(_) | Part::Element(_) | Part::Excerpt(_) => "read",
        Part::Page(_) | Part::Slice { .. } => "page",
        Part::Count(_) => "count",
        Part::Estimate => "estimate",
    }
}
