//! One attempt of a call: sends the request to one node and records how that node does.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;

use super::ClientInner;
use super::call_limit::{CallPermit, is_large, queued_access};
use super::progress::AttemptError;
use crate::clock;
use crate::retry::{self, Access, AttemptReport, AttemptTiming, Cause, NextStep};
use ring::NodeId;
use ring::latency::SentRequest;
use transport::Connection;
use wire::{FailureKind, Outcome, Part, ReadRequest, Request, Response, SessionWork, WriteRequest};

impl ClientInner {
    /// Sends a request to a node, and records the node's health, latency and load. The first
    /// attempt of a call brings its permit along; later attempts wait for theirs here.
    pub(super) async fn attempt(
        self: &Arc<Self>,
        node: NodeId,
        request: &mut Request,
        mut timing: AttemptTiming,
        permit: Option<CallPermit>,
    ) -> Result<Response, AttemptError> {
        let not_sent = |why: &str| {
            let message = format!("node {node} {why}; nothing was sent: try again later");
            Err(AttemptError::new(
                node,
                Cause::QueueFull,
                Outcome::NotApplied,
                message,
            ))
        };
        let permit = match (permit, queued_access(request)) {
            (None, Some(access)) => {
                let before = self.clock.now();
                let permit = self.retry_permit(node, access, request, timing.timeout);
                let Some(permit) = permit.await else {
                    return not_sent("has too many calls of this client in flight");
                };
                timing.subtract(self.clock.now().saturating_sub(before));
                Some(permit)
            }
            (permit, _) => permit,
        };
        let access = measured_access(request);
        if access.is_some() && self.is_throttled(node) {
            return not_sent("has lately refused too many calls of this client");
        }
        let result = self.exchange(node, request, timing, permit).await;
        match &result {
            Ok(_) => {
                self.health().handle_success(node);
                self.latencies().handle_heard(self.clock.now(), node);
            }
            Err(error) => {
                let cause = error.report.cause;
                if let Cause::Failed(_) = cause {
                    self.latencies().handle_heard(self.clock.now(), node);
                }
                if retry::policy(cause, access.unwrap_or(Access::Read)).avoid {
                    self.avoid(node);
                }
            }
        }
        result
    }

    /// Connects to the node, sends the request and measures the node's latency. The time to connect
    /// is not part of the latency.
    async fn exchange(
        self: &Arc<Self>,
        node: NodeId,
        request: &mut Request,
        mut timing: AttemptTiming,
        mut permit: Option<CallPermit>,
    ) -> Result<Response, AttemptError> {
        let connection = self.connect(node, &mut timing).await?;
        let access = measured_access(request);
        let is_measured = access.is_some() && !is_large(request);
        let mut sample = access
            .filter(|_| is_measured)
            .map(|access| LatencySample::new(self, node, access));
        if let Some(permit) = &mut permit {
            permit.handle_sent(self.clock.now(), connection.rtt());
        }
        let result = self.send(node, &connection, request, timing).await;
        if let (Ok(_), Some(sample)) = (&result, &mut sample) {
            sample.handle_answer();
        }
        if access.is_some() {
            self.record_acceptance(node, &result);
        }
        if let Some(permit) = permit {
            self.release_permit(permit, &result, is_measured);
        }
        result
    }

    /// Returns a permit, and records what the answer says about the node's load.
    fn release_permit(
        &self,
        permit: CallPermit,
        result: &Result<Response, AttemptError>,
        is_measured: bool,
    ) {
        let now = self.clock.now();
        let report = match result {
            Ok(_) => {
                self.call_limiter.handle_progress(now);
                permit.handle_answer(now, is_measured);
                return;
            }
            Err(error) => &error.report,
        };
        match report.cause {
            Cause::Failed(FailureKind::Overloaded) | Cause::QueueFull => {
                permit.handle_refusal(report.retry_after);
            }
            cause => {
                if retry::policy(cause, Access::Write).next == NextStep::Stop {
                    self.call_limiter.handle_progress(now);
                }
            }
        }
    }

    /// Decides at random whether to drop a request, because the node has lately refused many.
    fn is_throttled(&self, node: NodeId) -> bool {
        let now = self.clock.now();
        let fraction = clock::random_fraction();
        self.throttle().rejects(now, node, fraction)
    }

    /// Records whether the node accepted a request. Without an answer, nothing is known.
    fn record_acceptance(&self, node: NodeId, result: &Result<Response, AttemptError>) {
        let now = self.clock.now();
        match result.as_ref().map_err(|error| error.report.cause) {
            Err(Cause::Failed(FailureKind::Overloaded)) => {
                self.throttle().handle_refused(now, node);
            }
            Ok(_) | Err(Cause::Failed(_)) => self.throttle().handle_accepted(now, node),
            Err(_) => {}
        }
    }

    /// Returns the connection to a node, and subtracts the time it took from the attempt's time.
    async fn connect(
        &self,
        node: NodeId,
        timing: &mut AttemptTiming,
    ) -> Result<Connection, AttemptError> {
        let before = self.clock.now();
        let map = self.map();
        let addresses = map.node(node).map_or(&[][..], |info| &info.addresses);
        let connection = self
            .connections
            .connection(map.cluster(), node, addresses, timing.connect)
            .await
            .map_err(|error| {
                AttemptError::new(node, error.cause, Outcome::NotApplied, error.message)
            })?;
        let waited = self.clock.now().saturating_sub(before);
        timing.subtract(waited);
        // While this attempt waited for its connection, a hedge may have reached another node.
        timing.may_be_applied |= waited >= EARLIEST_WRITE_HEDGE;
        Ok(connection)
    }

    async fn send(
        &self,
        node: NodeId,
        connection: &Connection,
        request: &mut Request,
        timing: AttemptTiming,
    ) -> Result<Response, AttemptError> {
        let timeout = timing.timeout.max(SHORTEST_TIMEOUT);
        let age = self.clock.now().saturating_sub(timing.started);
        let age = age.saturating_add(timing.tried_before);
        set_times(
            request,
            timeout,
            Some(age).filter(|_| timing.may_be_applied),
        );
        let failed = |cause, outcome, message| AttemptError::new(node, cause, outcome, message);
        let mut body = BytesMut::new();
        wire::encode(request, &mut body)
            .map_err(|error| failed(Cause::TooLarge, Outcome::NotApplied, error.to_string()))?;
        let reply = connection.call(body.freeze(), timeout);
        let reply = if is_large(request) {
            self.while_moving(node, connection, reply).await
        } else {
            reply.await
        };
        let reply = reply.map_err(|error| {
            let outcome = if error.request_may_have_arrived() {
                Outcome::MaybeApplied
            } else {
                Outcome::NotApplied
            };
            failed(Cause::of(&error), outcome, error.to_string())
        })?;
        match wire::decode_response(&reply) {
            Ok(Response::Failed(failure)) => Err(AttemptError {
                report: AttemptReport {
                    node,
                    cause: Cause::Failed(failure.kind),
                    outcome: failure.outcome,
                    retry_after: Duration::from_millis(u64::from(failure.retry_after_ms)),
                },
                message: failure.message,
            }),
            Ok(response) => Ok(response),
            Err(error) => Err(failed(
                Cause::Unreadable,
                Outcome::MaybeApplied,
                error.to_string(),
            )),
        }
    }

    /// Waits for the reply to a large request. A node that takes in its bytes is not silent.
    async fn while_moving<T>(
        &self,
        node: NodeId,
        connection: &Connection,
        reply: impl Future<Output = T>,
    ) -> T {
        let mut reply = pin!(reply);
        let mut before = connection.acknowledgements();
        loop {
            if let Ok(reply) = tokio::time::timeout(MOVING_CHECK, &mut reply).await {
                return reply;
            }
            let acknowledgements = connection.acknowledgements();
            if acknowledgements > before {
                self.latencies().handle_heard(self.clock.now(), node);
                before = acknowledgements;
            }
        }
    }
}

/// Returns whether a request counts towards the latency of reads or of writes. Pages and listings
/// count towards neither: how long they take depends on their size, not on the node.
pub(super) fn measured_access(request: &Request) -> Option<Access> {
    match request {
        Request::Read(read) => measured_read(read),
        Request::Write(_) => Some(Access::Write),
        Request::InSession(session) => match &session.work {
            SessionWork::Read(read) => measured_read(read),
            SessionWork::Scan(_) => None,
            SessionWork::Write(_) => Some(Access::Write),
        },
        Request::Scan(_)
        | Request::Keys(_)
        | Request::Inspect(_)
        | Request::Contents(_)
        | Request::Topology
        | Request::CreateBucket(_)
        | Request::Status
        | Request::NodeStatus
        | Request::MemberInfo { .. }
        | Request::Vnodes { .. }
        | Request::Unreachable
        | Request::Ring(_)
        | Request::Drain(_)
        | Request::DrainAcceptingOutage => None,
    }
}

fn measured_read(read: &ReadRequest) -> Option<Access> {
    match read.part {
        Part::Whole | Part::Element(_) => (!read.local).then_some(Access::Read),
        Part::Page(_) | Part::Count(_) | Part::Estimate => None,
    }
}

/// A request whose latency is being measured. Dropped without an answer, it counts as failed.
struct LatencySample {
    client: Arc<ClientInner>,
    node: NodeId,
    access: Access,
    question: Option<SentRequest>,
}

impl LatencySample {
    fn new(client: &Arc<ClientInner>, node: NodeId, access: Access) -> Self {
        let now = client.clock.now();
        let question = Some(client.latencies().handle_asked(now, node, access));
        Self {
            client: Arc::clone(client),
            node,
            access,
            question,
        }
    }

    fn handle_answer(&mut self) {
        if let Some(question) = self.question.take() {
            let now = self.client.clock.now();
            let mut latencies = self.client.latencies();
            latencies
                .of(self.access)
                .handle_answer(now, self.node, question);
        }
    }
}

impl Drop for LatencySample {
    fn drop(&mut self) {
        if let Some(question) = self.question {
            let mut latencies = self.client.latencies();
            latencies
                .of(self.access)
                .handle_failure(self.node, question);
        }
    }
}

/// Sets how long the node may work on a request: a little less than the client waits, so that the
/// node's own report of a timeout still arrives, and at most what nodes allow. `age` is the age of
/// the operation, if an earlier attempt may have been applied.
fn set_times(request: &mut Request, timeout: Duration, age: Option<Duration>) {
    let allowed = timeout.saturating_sub((timeout / 10).min(LARGEST_MARGIN));
    let allowed_ms = u32::try_from(allowed.min(LONGEST_TIMEOUT).as_millis())
        .unwrap_or(u32::MAX)
        .max(1);
    match request {
        Request::Read(read) => read.timeout_ms = allowed_ms,
        Request::Scan(scan) => scan.timeout_ms = allowed_ms,
        Request::Keys(keys) => keys.timeout_ms = allowed_ms,
        Request::Write(write) => set_write_times(write, allowed_ms, age),
        Request::InSession(session) => match &mut session.work {
            SessionWork::Read(read) => read.timeout_ms = allowed_ms,
            SessionWork::Scan(scan) => scan.timeout_ms = allowed_ms,
            SessionWork::Write(write) => set_write_times(write, allowed_ms, age),
        },
        Request::Inspect(inspect) => inspect.timeout_ms = allowed_ms,
        Request::Contents(contents) => contents.timeout_ms = allowed_ms,
        Request::Topology
        | Request::CreateBucket(_)
        | Request::Status
        | Request::NodeStatus
        | Request::MemberInfo { .. }
        | Request::Vnodes { .. }
        | Request::Unreachable
        | Request::Ring(_)
        | Request::Drain(_)
        | Request::DrainAcceptingOutage => {}
    }
}

fn set_write_times(write: &mut WriteRequest, allowed_ms: u32, age: Option<Duration>) {
    write.timeout_ms = allowed_ms;
    // Rounded up, because an age of 0 marks a first attempt.
    let age_ms = |age: Duration| u64::try_from(age.as_millis()).map_or(u64::MAX, |ms| ms + 1);
    write.age_ms = age.map_or(0, age_ms);
}

/// How often to check whether the bytes of a large request arrive.
const MOVING_CHECK: Duration = Duration::from_millis(10);
/// No write is sent to a second node earlier than this.
const EARLIEST_WRITE_HEDGE: Duration = Duration::from_millis(40);
/// The most by which the node's time is shorter than the client's.
const LARGEST_MARGIN: Duration = Duration::from_millis(50);
/// Nodes refuse to work longer on one request. A call with a longer timeout sends it again.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(60);
const SHORTEST_TIMEOUT: Duration = Duration::from_millis(1);
