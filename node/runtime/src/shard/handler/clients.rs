//! The requests of clients: their bytes become operations, and the results go back as responses.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::read_memory::{Client, SMALL_RESPONSE};
use super::record::RequestTrace;
use super::{Account, PendingOperation, RequestHandler, Traffic};
use crate::http::RequestKind;
use crate::net::ConnectedClient;
use crate::shard::event::LoopEvent;
use protocol::api::{Accepted, RequestSummary, ResponseFormat, encode_response};
use protocol::coordinator::{ClientOperation, OperationError, OperationResult};
use protocol::messages::Selection;
use protocol::time::Moment;
use transport::{Incoming, ReplyTo};
use wire::trace::Envelope;
use wire::{FailureKind, Response, StrongAction};

impl RequestHandler {
    /// Handles a client's request. Returns it if it concerns the whole node.
    pub(super) fn handle_client(
        &mut self,
        client: &Arc<ConnectedClient>,
        arrived: Moment,
        incoming: Incoming,
    ) -> Option<LoopEvent> {
        let Incoming { mut body, reply } = incoming;
        let envelope = self.open_envelope(&mut body);
        let bytes = u64::try_from(body.len()).unwrap_or(u64::MAX);
        self.metrics.received_bytes.inc_by(bytes);
        client.series.received.inc_by(bytes);
        // All committers use the same store, so any of them knows its backlog.
        self.coordinator.set_pressure(self.committers[0].pressure());
        // The timeout counts from the arrival, so it includes the wait in the event queue.
        let mut account = Account::new(Arc::clone(client), arrived.time);
        let mut summary = None;
        self.api
            .set_certainty(self.clock.certainty_at(arrived.time));
        let api = &self.api;
        let accepted = api.accept_with(arrived, &client.requester, &body, |request, decision| {
            summary = envelope.and_then(|envelope| Some((RequestSummary::of(request)?, envelope)));
            self.accounting
                .admit(&mut account, request, body.len(), decision, api)
        });
        match accepted {
            Accepted::Operation { operation, format } => {
                self.begin_operation(account, operation, format, reply, summary);
            }
            Accepted::Reply(response) => self.reply_at_once(&account, reply, &response),
            Accepted::Task(task) => {
                return Some(LoopEvent::Task {
                    task,
                    account,
                    reply,
                });
            }
        }
        None
    }

    /// Answers a request that the API has refused or answered by itself.
    fn reply_at_once(&self, account: &Account, reply: ReplyTo, response: &Response) {
        let kind = if let Response::Failed(failure) = response {
            if failure.kind == FailureKind::BadRequest {
                self.metrics.malformed_frames.inc();
                let client = &account.client.requester.role;
                tracing::debug!(%client, %failure.message, "a bad request");
            }
            RequestKind::Refused
        } else {
            RequestKind::Cluster
        };
        self.answer_client(reply, kind, account, response);
    }

    /// Begins an operation or lets it wait, and keeps what is needed to answer its client.
    fn begin_operation(
        &mut self,
        account: Account,
        mut operation: ClientOperation,
        format: ResponseFormat,
        reply: ReplyTo,
        summary: Option<(RequestSummary, Envelope)>,
    ) {
        if let ClientOperation::Read(read) = &mut operation {
            // What is not in memory here is hardly in memory at the other owners.
            read.is_costly |= read.r > 1 && self.is_uncached(&read.selection);
        }
        let kind = self.count(&operation);
        let ticket = self.state.next_number();
        let now = self.clock.now();
        let client = connection_of(&account);
        let pending = PendingOperation {
            trace: summary.map(|(summary, envelope)| {
                RequestTrace::new(summary, envelope, account.since, now.time)
            }),
            account,
            reply,
            format,
            kind,
        };
        self.state.operations.insert(ticket, pending);
        if !self.must_wait(ticket, &operation) {
            return self.coordinate(now, ticket, operation);
        }
        let deadline = operation.deadline();
        if !self
            .state
            .read_memory
            .wait(client, ticket, deadline, operation)
        {
            self.finish(
                ticket,
                OperationResult::Read(Err(OperationError::Overloaded)),
            );
        }
    }

    /// Whether an operation is a read for which there is no memory now.
    fn must_wait(&mut self, ticket: u64, operation: &ClientOperation) -> bool {
        let ClientOperation::Read(read) = operation else {
            return false;
        };
        if self.state.read_memory.try_begin(ticket) {
            return false;
        }
        // Small rows that are in use do not queue behind large ones.
        let (Selection::Row(key), Some(engine)) = (&read.selection, self.store.try_borrow()) else {
            return true;
        };
        !engine.has_in_memory(key.as_bytes())
            || engine
                .outline(key.as_bytes())
                .is_some_and(|row| row.length > SMALL_RESPONSE)
    }

    /// Hands an operation to the coordinator.
    pub(super) fn coordinate(&mut self, now: Moment, ticket: u64, operation: ClientOperation) {
        let is_expired = operation.deadline() <= now.time;
        self.metrics.expired_requests.inc_by(is_expired.into());
        self.coordinator.handle_operation(now, ticket, operation);
    }

    /// Answers the client of an operation that has ended.
    pub(super) fn finish(&mut self, ticket: u64, result: OperationResult) {
        let Some(pending) = self.state.operations.remove(&ticket) else {
            return;
        };
        self.state.read_memory.handle_end(ticket);
        let response = self.api.respond(&pending.format, result);
        let mut bytes = self.encode(pending.kind, &pending.account, &response);
        if let Some(trace) = &pending.trace {
            bytes = self.report(ticket, trace, &response, bytes);
        }
        let bytes = self.state.read_memory.count_response(
            self.clock.time(),
            connection_of(&pending.account),
            bytes,
        );
        pending.reply.send(bytes);
    }

    /// Queues a response to a client.
    pub(crate) fn answer_client(
        &self,
        to: ReplyTo,
        kind: RequestKind,
        account: &Account,
        response: &Response,
    ) {
        to.send(self.encode(kind, account, response));
    }

    /// Encodes a response, and accounts for it.
    fn encode(&self, kind: RequestKind, account: &Account, response: &Response) -> Bytes {
        let now = self.clock.time();
        self.metrics
            .count_response(kind, response, now.since(account.since));
        let bytes = encode_response(response);
        self.accounting.close(now, account, response, bytes.len());
        self.metrics
            .sent_bytes
            .inc_by(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
        bytes
    }

    fn count(&self, operation: &ClientOperation) -> RequestKind {
        let (is_write, kind) = match operation {
            ClientOperation::Read(_) => (false, RequestKind::Read),
            ClientOperation::Write(_) => (true, RequestKind::Write),
            ClientOperation::Strong(strong) => match &strong.command.action {
                StrongAction::Get => (false, RequestKind::Read),
                StrongAction::Write { .. } => (true, RequestKind::Write),
                lease @ StrongAction::Lease(_) => (!lease.is_read(), RequestKind::Lease),
            },
            ClientOperation::Poll(_) => return RequestKind::Watch,
            ClientOperation::Inspect(_) => return RequestKind::Inspect,
        };
        let Traffic { reads, writes } = &*self.traffic;
        if is_write { writes } else { reads }.fetch_add(1, Ordering::Relaxed);
        kind
    }
}

/// Returns a number that the requests of one connection share.
fn connection_of(account: &Account) -> Client {
    Arc::as_ptr(&account.client).addr()
}
