//! One attempt of a call: sends the request to one node and records how that node does.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;

use super::ClientCore;
use super::cause::cause_of;
use super::connections::NodeError;
use super::lanes::Lane;
use super::progress::AttemptError;
use super::request::{is_large, queued_access, weight};
use crate::admission::CallPermit;
use ring::NodeId;
use ring::latency::SentRequest;
use transport::{Connection, TransportError};
use wire::call::{
    Access, AttemptReport, AttemptTiming, Cause, EARLIEST_WRITE_HEDGE, Liveness, measured_access,
    stamp,
};
use wire::trace::{Envelope, take_explanation};
use wire::{Markers, Outcome, Request, Response};

impl ClientCore {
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
                let permit =
                    self.admission()
                        .retry_permit(node, access, weight(request), timing.timeout);
                let Some(permit) = permit.await else {
                    return not_sent("has too many calls from this client in flight");
                };
                timing.subtract(self.clock.now().saturating_sub(before));
                Some(permit)
            }
            (permit, _) => permit,
        };
        let access = measured_access(request);
        if access.is_some() && !timing.is_unthrottled && self.admission().is_throttled(node) {
            return not_sent("has recently refused too many calls of this client");
        }
        let result = self.exchange(node, request, timing, permit).await;
        let failure = result.as_ref().err().map(|error| &error.report);
        let (now, access) = (self.clock.now(), access.unwrap_or(Access::Read));
        if self.drive(|ranking| ranking.handle_attempt(now, node, access, failure)) {
            self.avoid(node);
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
        let lane = match self.connections.lane(&self.map(), node) {
            Some(lane) if !timing.awaits_ping => lane,
            // Boxed, because few attempts need this future.
            _ => Lane::new(Box::pin(self.connect(node, &mut timing)).await?),
        };
        let connection = lane.connection();
        let access = measured_access(request);
        let is_measured = access.is_some() && !is_large(request);
        let mut sample = access
            .filter(|_| is_measured && !self.is_background())
            .map(|access| LatencySample::new(self, node, access));
        if let Some(permit) = &mut permit {
            permit.handle_sent(self.clock.now(), connection.rtt());
        }
        let result = self.send(node, connection, request, timing).await;
        if let (Ok(_), Some(sample)) = (&result, &mut sample) {
            sample.handle_answer();
        }
        let failure = result.as_ref().err().map(|error| &error.report);
        if access.is_some() {
            self.admission().count_acceptance(node, failure);
        }
        if let Some(permit) = permit {
            // Many keys take longer than one, which the window must not mistake for a queue.
            let is_usual = is_measured && !matches!(request, Request::ReadMany(_));
            self.admission().release(permit, failure, is_usual);
        }
        result
    }

    /// Waits until a node is connected and answers, and subtracts that from the attempt's time.
    async fn connect(
        self: &Arc<Self>,
        node: NodeId,
        timing: &mut AttemptTiming,
    ) -> Result<Connection, AttemptError> {
        let before = self.clock.now();
        let map = self.map();
        self.drive(|ranking| ranking.liveness.ping(node));
        let answers = async {
            let connection = self.connections.connection(&map, node, timing.timeout);
            let connection = connection.await?;
            if timing.awaits_ping {
                let answers = |liveness: &mut Liveness| !liveness.is_silent(node);
                self.until(&self.connections, answers).await;
            }
            Ok(connection)
        };
        let given_up = async {
            match timing.has_choice {
                true => self.until_silent(node, before).await,
                false => std::future::pending().await,
            }
        };
        let connection = tokio::select! {
            biased;
            connection = answers => connection,
            _ = tokio::time::timeout(timing.timeout, given_up) => Err(NodeError::silent(node)),
        };
        let connection = connection.map_err(|error| {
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
        let timeout = stamp(request, timing, self.clock.now());
        let envelope = self.envelope(request);
        let markers = Markers {
            insists: timing.insists,
            // A restore must renew its claims in time.
            is_background: self.is_background() && !matches!(request, Request::Restore(_)),
        };
        self.transmit(node, connection, request, envelope, markers, timeout)
            .await
    }

    /// Sends a request as it is, and decodes the response.
    pub(super) async fn transmit(
        &self,
        node: NodeId,
        connection: &Connection,
        request: &Request,
        envelope: Envelope,
        markers: Markers,
        timeout: Duration,
    ) -> Result<Response, AttemptError> {
        let failed = |cause, outcome, message| AttemptError::new(node, cause, outcome, message);
        let mut body = BytesMut::new();
        body.extend(markers.bytes());
        wire::encode(request, &mut body)
            .map_err(|error| failed(Cause::TooLarge, Outcome::NotApplied, error.to_string()))?;
        let reply = connection.call(envelope.wrap(body.freeze()), timeout);
        let mut reply = reply.await.map_err(|error| {
            let outcome = if error.request_may_have_arrived() {
                Outcome::MaybeApplied
            } else {
                Outcome::NotApplied
            };
            let mut failed = failed(cause_of(&error), outcome, error.to_string());
            failed.report.is_node_lost = matches!(error, TransportError::ConnectionLost { .. });
            failed
        })?;
        if let (Some(text), Some(observer)) = (take_explanation(&mut reply), &self.observer.0) {
            observer.explained(&text);
        }
        match Response::decode(&reply) {
            Ok(Response::Failed(failure)) => Err(AttemptError {
                report: AttemptReport::of_failure(node, &failure),
                message: failure.message,
                code: failure.code,
                key: failure.key,
            }),
            Ok(response) => Ok(response),
            Err(error) => Err(failed(
                Cause::Unreadable,
                Outcome::MaybeApplied,
                error.to_string(),
            )),
        }
    }
}

/// A request whose latency is being measured. Dropped without an answer, it counts as failed.
struct LatencySample {
    client: Arc<ClientCore>,
    node: NodeId,
    access: Access,
    request: Option<SentRequest>,
}

impl LatencySample {
    fn new(client: &Arc<ClientCore>, node: NodeId, access: Access) -> Self {
        let now = client.clock.now();
        let request = Some(client.ranking().handle_sent(now, node, access));
        Self {
            client: Arc::clone(client),
            node,
            access,
            request,
        }
    }

    fn handle_answer(&mut self) {
        if let Some(request) = self.request.take() {
            let now = self.client.clock.now();
            let mut ranking = self.client.ranking();
            ranking
                .latencies(self.access)
                .handle_answer(now, self.node, request);
        }
    }
}

impl Drop for LatencySample {
    fn drop(&mut self) {
        if let Some(request) = self.request {
            let mut ranking = self.client.ranking();
            ranking
                .latencies(self.access)
                .handle_failure(self.node, request);
        }
    }
}
