//! The requests of clients: their bytes become operations, and the results go back as responses.

use std::net::SocketAddr;
use std::sync::Arc;

use super::accounts::{Account, Judgement};
use super::intake::Charge;
use super::{Effect, Server};
use crate::base::certainty::Certainty;
use crate::base::messages::Selection;
use crate::coordinator::{ClientOperation, OperationResult};
use crate::service::access::Requester;
use crate::service::api::{Accepted, NodeTask, ResponseFormat, encode_response};
use common::time::{Moment, Time};
use wire::{Markers, Response, StrongAction};

/// The driver's handle for sending a response to a client.
pub trait Client {
    /// The identity from the client's certificate.
    fn requester(&self) -> &Arc<Requester>;

    /// The address of the client's socket.
    fn address(&self) -> SocketAddr;

    /// Returns a number that the requests of one connection share.
    fn connection(&self) -> usize;

    /// Returns the size in bytes of the largest response that the client accepts.
    fn response_limit(&self) -> usize {
        wire::MAX_RESPONSE
    }

    /// Lets the simulator inspect a result before it is encoded.
    fn observe_result(&mut self, _result: &OperationResult) {}
}

/// Knows which rows the store has in memory. By default nothing is known.
pub trait RowCache {
    /// Returns true if the rows are many or not cached, so that reading them costs an owner much
    /// more than reading its clock.
    fn is_costly(&self, _selection: &Selection) -> bool {
        false
    }

    /// Returns true if the rows are cached, and take only some KiB.
    fn has_small(&self, _selection: &Selection) -> bool {
        false
    }
}

#[derive(Debug)]
pub struct ClientRequest<'a, C> {
    /// Identifies the request until the response is sent. The driver never reuses a ticket.
    pub ticket: u64,
    pub client: C,
    /// When the request arrived. The deadline counts from here, and so includes queueing time.
    pub arrived: Moment,
    /// How reliable the wall clock was at arrival.
    pub certainty: Certainty,
    /// The encoded request, which is untrusted and not yet validated.
    pub bytes: &'a [u8],
}

/// How the server has dispatched a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handled {
    /// The response is the next effect.
    Answered,
    /// An operation on keys has begun, with this deadline.
    Operation(Time),
    /// The control machine handles the request, or it waits for a knock.
    Task,
}

/// The label of a request in the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    Read,
    Write,
    /// Waiters are slow on purpose, so leases stay out of the latency of reads and writes.
    Lease,
    /// A long poll, which is also slow on purpose.
    Watch,
    Inspect,
    /// A request about the ring, a status or a bucket.
    Cluster,
    /// A request that was refused before anything was done, or could not be decoded.
    Refused,
}

/// A request that only the first shard can carry out.
#[derive(Debug)]
pub struct Task<C> {
    ticket: u64,
    task: NodeTask,
    waiter: WaitingClient<C>,
}

#[derive(Debug)]
pub(super) struct WaitingClient<C> {
    pub(super) client: C,
    account: Account,
    pub(super) markers: Markers,
}

/// An operation whose client waits for the result.
#[derive(Debug)]
pub(super) struct PendingOperation<C> {
    pub(super) waiter: WaitingClient<C>,
    format: ResponseFormat,
    pub(super) kind: RequestKind,
    pub(super) charge: Charge,
}

impl<C: Client, P> Server<C, P> {
    /// Handles a client's request. `observe` is called for each well-formed request once the node
    /// belongs to a cluster.
    pub fn handle_request(
        &mut self,
        now: Moment,
        request: ClientRequest<'_, C>,
        cache: &impl RowCache,
        observe: impl FnOnce(&mut C, Judgement<'_>),
    ) -> Handled {
        let ClientRequest {
            ticket,
            mut client,
            arrived,
            certainty,
            bytes,
        } = request;
        let (markers, bytes) = Markers::split(bytes);
        self.api.set_certainty(certainty);
        let api = &self.api;
        let mut account = Account::default();
        // The API borrows the requester while `observe` changes the client.
        let requester = Arc::clone(client.requester());
        let accepted = api.accept_with(arrived, &requester, bytes, |request, decision| {
            let within;
            (account, within) =
                (self.accounts).open(arrived.time, &client, request, bytes.len(), decision, api);
            let judgement = Judgement {
                request,
                decision,
                is_over_quota: within.is_err(),
                api,
            };
            observe(&mut client, judgement);
            within
        });
        let waiter = WaitingClient {
            client,
            account,
            markers,
        };
        match accepted {
            Accepted::Operation {
                mut operation,
                format,
            } => {
                if let ClientOperation::ReadMany(many) = &mut operation {
                    let (who, others) = (&requester.role, many.count() - 1);
                    many.keep_others(self.accounts.add_keys(
                        now.time,
                        who,
                        &waiter.account,
                        others,
                    ));
                }
                let deadline = operation.deadline();
                self.begin_operation(now, ticket, waiter, (operation, format), cache);
                Handled::Operation(deadline)
            }
            Accepted::Find(find) => self.begin_find(now, ticket, waiter, *find),
            Accepted::Knock(peer) => self.begin_knock(peer, waiter),
            Accepted::Reply(response) => {
                let is_refused = matches!(response, Response::Failed(_));
                let kind = match is_refused {
                    true => RequestKind::Refused,
                    false => RequestKind::Cluster,
                };
                self.respond(now.time, waiter, kind, response);
                Handled::Answered
            }
            Accepted::Task(task) => {
                let task = Task {
                    ticket,
                    task,
                    waiter,
                };
                self.handle_task(now, Box::new(task));
                Handled::Task
            }
        }
    }

    /// Begins an operation that no request has asked for, so only its result means something.
    #[cfg(feature = "fixtures")]
    pub fn handle_operation(
        &mut self,
        now: Moment,
        ticket: u64,
        client: C,
        operation: ClientOperation,
        cache: &impl RowCache,
    ) {
        let account = Account::default();
        let waiter = WaitingClient {
            client,
            account,
            markers: Markers::default(),
        };
        let accepted = (operation, ResponseFormat::PLACEHOLDER);
        self.begin_operation(now, ticket, waiter, accepted, cache);
    }

    /// Handles a task that another shard has forwarded.
    pub fn handle_task(&mut self, now: Moment, task: Box<Task<C>>) {
        match &mut self.control_plane {
            Some(plane) => plane.begin_task(now, task.ticket, task.task, task.waiter),
            None => self.emit(Effect::Forward(task)),
        }
    }

    /// Sets the share of the writes that this node must refuse because its store lags, in
    /// thousandths.
    pub fn set_pressure(&mut self, thousandths: u16) {
        self.coordinator.set_pressure(thousandths);
    }

    /// Returns the client of an operation that has not been answered.
    pub fn client_mut(&mut self, ticket: u64) -> Option<&mut C> {
        Some(&mut self.operations.get_mut(&ticket)?.waiter.client)
    }

    /// Returns how many operations had passed their deadline before they could begin.
    pub fn expired(&self) -> u64 {
        self.expired
    }

    fn begin_operation(
        &mut self,
        now: Moment,
        ticket: u64,
        waiter: WaitingClient<C>,
        (operation, format): (ClientOperation, ResponseFormat),
        cache: &impl RowCache,
    ) {
        let pending = PendingOperation {
            kind: self.count(&operation),
            charge: Charge::default(),
            waiter,
            format,
        };
        let previous = self.operations.insert(ticket, pending);
        debug_assert!(previous.is_none(), "tickets are unique");
        self.admit(now, ticket, operation, cache);
    }

    pub(super) fn coordinate(&mut self, now: Moment, ticket: u64, operation: ClientOperation) {
        self.expired += u64::from(operation.deadline() <= now.time);
        self.refresh_verdicts(now);
        self.knock_for_retry(&operation);
        let pending = self.operations.get(&ticket);
        let insists = pending.is_some_and(|pending| pending.waiter.markers.insists);
        self.coordinator
            .handle_request(now, ticket, operation, insists);
    }

    /// Answers the client of an operation that has ended.
    pub(super) fn finish(&mut self, now: Time, ticket: u64, result: OperationResult) {
        let Some(mut pending) = self.operations.remove(&ticket) else {
            return;
        };
        self.release(now, ticket, pending.charge);
        pending.waiter.client.observe_result(&result);
        let response = self.api.respond(&pending.format, result);
        self.respond(now, pending.waiter, pending.kind, response);
    }

    /// Encodes a response, and charges the client's quota and the memory budget for the bytes.
    pub(super) fn respond(
        &mut self,
        now: Time,
        WaitingClient {
            client, account, ..
        }: WaitingClient<C>,
        kind: RequestKind,
        response: Response,
    ) {
        let frame = encode_response(&response, client.response_limit());
        let who = &client.requester().role;
        self.accounts
            .close(now, who, &account, &response, frame.len());
        let frame = self
            .read_memory
            .count_response(now, client.connection(), frame);
        self.emit(Effect::Respond {
            to: client,
            kind,
            response,
            frame,
        });
    }

    fn count(&self, operation: &ClientOperation) -> RequestKind {
        let (is_write, kind) = match operation {
            ClientOperation::Read(_) | ClientOperation::ReadMany(_) => (false, RequestKind::Read),
            ClientOperation::Write(_) => (true, RequestKind::Write),
            ClientOperation::Strong(strong) => match &strong.command.action {
                StrongAction::Get => (false, RequestKind::Read),
                StrongAction::Write { .. } => (true, RequestKind::Write),
                lease @ StrongAction::Lease(_) => (!lease.is_read(), RequestKind::Lease),
            },
            ClientOperation::Poll(_) => return RequestKind::Watch,
            ClientOperation::Inspect(_) => return RequestKind::Inspect,
        };
        self.accounts.shared.count_operation(is_write);
        kind
    }
}
