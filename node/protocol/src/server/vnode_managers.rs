//! Routes inputs to this node's vnode managers, and their outputs back.

use std::sync::Arc;

use bytes::Bytes;

use super::read_memory::{Connection, Waiting};
use super::{Caller, Client, Effect, NodeReply, Queued, Server};
use crate::base::messages::{KeyedRow, PeerRequest, ReadRows, Refusal, RowsRead};
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::{Input, Output};
use crate::vnode::core::Target;
use common::time::{Moment, Time};
use ring::NodeId;

/// Rows and their clock. The outer error is that of the store. The inner one refuses the request.
pub type RowsWithClock = Result<Result<RowsRead, Refusal>, SourceError>;

impl<C: Client, P> Server<C, P> {
    /// Handles an output of the vnode managers, once it is combined from all shards.
    pub fn handle_output(&mut self, now: Moment, output: Output) {
        match output {
            Output::RowsRead { ticket, ref result } => {
                if let Ok(rows) = result {
                    self.count_memory(ticket, rows);
                }
                self.coordinator.handle_output(now, output);
            }
            Output::Archives {
                vnode,
                ref archives,
            } => {
                self.api.set_archives(vnode, Arc::clone(archives));
                self.coordinator.handle_output(now, output);
            }
            Output::Written { .. }
            | Output::Synced { .. }
            | Output::Unheard { .. }
            | Output::Held { .. }
            | Output::Decided { .. }
            | Output::Polled { .. }
            | Output::DiskSpace { .. }
            | Output::Behind { .. } => self.coordinator.handle_output(now, output),
            Output::Found { ticket, result } => self.finish_find(now.time, ticket, result),
            Output::PhaseDone(phase) => {
                self.with_control(|control| control.handle_phase_done(now, phase));
            }
            Output::Answer {
                call, mut reply, ..
            } => {
                self.compaction_lag.report_in(&mut reply);
                self.pages_for_peers.handle_end(call);
                if let Some(to) = self.requests.remove(&call) {
                    let reply = NodeReply::Replica(reply);
                    self.emit(Effect::Reply { to, reply });
                }
            }
            Output::Call {
                to,
                tag,
                request,
                until,
            } => {
                let is_claim = matches!(&request, PeerRequest::Intent(_, call)
                    if matches!(call.question, crate::base::messages::Question::Claim(_)));
                if is_claim || matches!(request, PeerRequest::Consent(_)) {
                    self.knock(to);
                }
                self.call_replicas(now, [(to, Caller::Replica(tag))], request, until);
            }
        }
    }

    /// Handles the result of an [`Effect::Read`].
    pub fn handle_rows(&mut self, now: Moment, input: Input, rows: RowsWithClock) {
        let result = match rows {
            Ok(result) => result,
            Err(error) => {
                tracing::error!(%error, "a row could not be read; the other owners are asked");
                match (error, input.as_read()) {
                    // The vnode manager finds the damage too, and puts the vnode into quarantine.
                    (SourceError::Corrupt { .. }, _) => return self.queue(input),
                    // The error may be transient. The vnode manager scrubs this vnode next.
                    (SourceError::Unreadable { .. }, Some(read)) => {
                        self.queue(Input::Unreadable(read.vnode));
                    }
                    (SourceError::Unreadable { .. } | SourceError::Senseless { .. }, _) => {}
                }
                Err(Refusal::Storage)
            }
        };
        self.answer_read(now, &input, result);
    }

    /// Hands an input of the coordinator or the control machine to the vnode managers.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others hold no values")]
    pub(super) fn submit(&mut self, now: Moment, input: Input) {
        let values = match &input {
            Input::Read { .. } => return self.begin_read(now, input),
            Input::Write { command, .. } => command.targets.iter().map(Target::size).sum(),
            Input::Strong { command, .. } => command.size(),
            _ => 0,
        };
        let bytes = values + Queued::SMALL;
        self.emit(Effect::Submit(Queued { input, bytes }));
    }

    /// Hands the request of a peer to the vnode managers.
    pub(super) fn submit_request(&mut self, now: Moment, input: Input, bytes: usize) {
        if let Input::Request {
            from, call, until, ..
        } = input
            && input.as_read().is_some()
        {
            return self.read_for_peer(now, (from, call), until, input);
        }
        // Pages give way to clients, and the vnode manager does not see most reads.
        if let Input::Request {
            request: PeerRequest::SyncRun(..),
            ..
        } = input
            && let Some(served) = self.served.take()
        {
            self.queue(Input::Served(served));
        }
        self.emit(Effect::Submit(Queued { input, bytes }));
    }

    /// Counts the rows that the coordinator keeps until a read ends.
    pub(super) fn count_memory(&mut self, ticket: u64, read: &RowsRead) {
        let bytes = read.rows.iter().map(KeyedRow::size).sum();
        let is_whole = read.left_out.is_empty() && !read.catching_up;
        self.read_memory.handle_rows(ticket, bytes, is_whole);
    }

    /// Counts the encoded rows for a peer for as long as the returned bytes are in use.
    pub fn count_rows_for(&mut self, now: Time, peer: NodeId, frame: Bytes) -> Bytes {
        (self.pages_for_peers).count_response(now, connection_of(peer), frame)
    }

    /// Begins a peer's read. A page may first have to wait for memory.
    fn read_for_peer(
        &mut self,
        now: Moment,
        (from, call): (NodeId, u64),
        until: Time,
        input: Input,
    ) {
        let page = input.as_read().filter(|read| read.selection.is_page());
        let Some(bytes) = page.map(|page| page.selection.most_bytes()) else {
            return self.begin_read(now, input);
        };
        if self.pages_for_peers.try_begin(call, bytes) {
            return self.begin_read(now, input);
        }
        let waiting = Waiting {
            client: connection_of(from),
            ticket: call,
            bytes,
            deadline: until,
            read: input,
        };
        if let Err(read) = self.pages_for_peers.wait(waiting) {
            self.answer_read(now, &read, Err(Refusal::Overloaded));
        }
    }

    pub(super) fn begin_read(&mut self, now: Moment, input: Input) {
        if input.is_overdue(now.time) {
            // The vnode manager refuses the read, and counts the refusal.
            self.queue(input);
        } else if input.as_read().is_some_and(|read| self.is_dropped(read)) {
            self.answer_read(now, &input, Err(Refusal::Dropped));
        } else {
            self.served = Some(now.time);
            self.emit(Effect::Read(input));
        }
    }

    /// This node may have confirmed the drop, while a busy vnode manager still shows the rows.
    pub(super) fn is_dropped(&self, read: &ReadRows) -> bool {
        mutant!(DropAwaitsReplica => return false);
        let bucket = read.selection.bucket();
        bucket.is_some_and(|bucket| self.dropped.contains(bucket))
    }

    fn answer_read(&mut self, now: Moment, input: &Input, result: Result<RowsRead, Refusal>) {
        if let Some(output) = input.read_output(result) {
            self.handle_output(now, output);
        }
    }

    pub(super) fn queue(&mut self, input: Input) {
        self.emit(Effect::Submit(Queued::small(input)));
    }
}

/// Node ids are random, so a part of one tells the peers apart.
fn connection_of(peer: NodeId) -> Connection {
    Connection::try_from(peer.0 % Connection::MAX as u64).unwrap_or_default()
}
