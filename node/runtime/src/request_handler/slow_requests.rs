//! Logs the clients' requests that were slow, and where their time went.

use std::time::Duration;

use super::RequestHandler;
use super::trace::RequestTrace;
use crate::admin::outcome;
use protocol::time::Time;
use ring::NodeId;
use wire::Response;

impl RequestHandler {
    /// Records that an operation begins to wait for a peer, or for this node's store (`None`).
    pub(super) fn trace_begin(&mut self, ticket: u64, peer: Option<NodeId>) {
        let now = self.clock.time();
        if let Some(trace) = self.trace(ticket) {
            trace.begin_wait(now, peer);
        }
    }

    /// Records that the wait has ended.
    pub(super) fn trace_end(&mut self, ticket: u64, peer: Option<NodeId>) {
        let now = self.clock.time();
        if let Some(trace) = self.trace(ticket) {
            trace.end_wait(now, peer);
        }
    }

    fn trace(&mut self, ticket: u64) -> Option<&mut RequestTrace> {
        self.state.operations.get_mut(&ticket)?.trace.as_mut()
    }

    /// Returns whether slow requests are logged.
    pub(super) fn logs_slow_requests(&self) -> bool {
        !self.config.log.slow_request.duration().is_zero()
    }

    /// Logs a request that is answered now, if it was slow.
    pub(super) fn log_if_slow(&mut self, trace: &RequestTrace, response: &Response) {
        let now = self.clock.time();
        let took = now.since(trace.arrived);
        if took < self.config.log.slow_request.duration() || !self.state.slow_log.admits(now) {
            return;
        }
        tracing::warn!(
            request = trace.summary.operation,
            bucket = %trace.summary.bucket,
            key = %trace.summary.key(),
            outcome = outcome(response),
            took_ms = milliseconds(took),
            queue_ms = milliseconds(trace.begun.since(trace.arrived)),
            store_ms = milliseconds(trace.store(now)),
            peers = trace.peers(now, |peer| self.api.name_of(peer)),
            "a slow request"
        );
    }

    /// Logs how many slow requests of the last second were not logged.
    pub(super) fn log_left_out(&mut self, now: Time) {
        if let Some(count) = self.state.slow_log.poll_left_out(now) {
            tracing::warn!(count, "more slow requests were not logged");
        }
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
