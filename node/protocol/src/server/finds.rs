//! Finds go straight to this node's vnodes, because the client collects the quorum.

use super::clients::WaitingClient;
use super::{Client, Handled, RequestKind, Server};
use crate::base::messages::Refusal;
use crate::node::batch::Input;
use crate::service::api::{AcceptedFind, failure};
use common::time::{Moment, Time};
use wire::{CandidatePage, FindBasis, FindResponse, Response};

#[derive(Debug)]
pub(super) struct PendingFind<C> {
    waiter: WaitingClient<C>,
    basis: FindBasis,
}

impl<C: Client, P> Server<C, P> {
    pub(super) fn begin_find(
        &mut self,
        now: Moment,
        ticket: u64,
        waiter: WaitingClient<C>,
        find: AcceptedFind,
    ) -> Handled {
        let AcceptedFind {
            basis,
            search,
            deadline,
        } = find;
        // After the loss of its disk, a node may not know by which layout it may read.
        let failure = if self
            .coordinator
            .ring
            .as_ref()
            .is_none_or(|ring| ring.layout().id() != basis.layout)
        {
            failure::awaiting_layout()
        } else if self.finds.len() >= MAX_FINDS {
            failure::find_refused(Refusal::Overloaded)
        } else {
            self.accounts.shared.count_operation(false);
            self.finds.insert(ticket, PendingFind { waiter, basis });
            self.submit(
                now,
                Input::Find {
                    ticket,
                    search: Box::new(search),
                    until: deadline,
                },
            );
            return Handled::Operation(deadline);
        };
        self.respond(
            now.time,
            waiter,
            RequestKind::Refused,
            Response::Failed(failure),
        );
        Handled::Answered
    }

    pub(super) fn finish_find(
        &mut self,
        now: Time,
        ticket: u64,
        result: Result<CandidatePage, Refusal>,
    ) {
        let Some(PendingFind { waiter, basis }) = self.finds.remove(&ticket) else {
            return;
        };
        let response = match result {
            Ok(page) => Response::Candidates(Box::new(FindResponse {
                basis,
                page,
                is_stale: self.coordinator.misses_writes(now),
            })),
            Err(refusal) => Response::Failed(failure::find_refused(refusal)),
        };
        self.respond(now, waiter, RequestKind::Read, response);
    }
}

/// The most finds that wait in one shard.
const MAX_FINDS: usize = 1_024;
