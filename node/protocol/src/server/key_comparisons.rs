//! Answers a peer's [`CompareKeys`]: reads the clock of each vnode, and then the rows of the vnodes
//! whose clock is not the peer's.

use std::mem;

use super::{Client, Effect, NodeReply, ReadList, Server};
use crate::base::messages::{
    CompareKeys, GroupReply, PeerReply, ReadRows, Refusal, RowsRead, Selection, hash_of_clock,
};
use common::time::{Moment, Time};

/// A comparison that waits for a [`ReadList`].
#[derive(Debug)]
pub(super) struct KeyComparison {
    request: CompareKeys,
    until: Time,
    /// The answer of each group, with room for its rows. `None` until the clocks are read.
    replies: Option<Vec<(usize, GroupReply)>>,
}

impl<C: Client, P> Server<C, P> {
    /// Handles the result of an [`Effect::ReadList`].
    pub fn handle_read_list(&mut self, now: Moment, list: ReadList) {
        let ticket = list.ticket;
        let Some(mut comparison) = self.key_comparisons.remove(&ticket) else {
            self.read_memory.handle_rows(ticket, list.bytes, true);
            return self.coordinator.handle_own_rows(now, ticket, list.results);
        };
        let reads = comparison.handle_results(list.results);
        if reads.is_empty() {
            let replies = comparison.replies.unwrap_or_default();
            return self.answer_comparison(ticket, PeerReply::KeysCompared(replies));
        }
        self.read_list(now.time, ticket, reads, comparison.until);
        self.key_comparisons.insert(ticket, comparison);
    }

    pub(super) fn compare_keys(
        &mut self,
        now: Time,
        ticket: u64,
        request: CompareKeys,
        until: Time,
    ) {
        let keys = request.groups.iter();
        let keys: usize = keys.map(|group| group.selections.len().max(1)).sum();
        if keys > wire::MAX_READ_KEYS {
            return self.answer_comparison(ticket, PeerReply::Refused(Refusal::Malformed));
        }
        let nothing = Selection::nothing_of(request.bucket);
        let clocks = request.groups.iter().map(|group| ReadRows {
            vnode: group.vnode,
            selection: nothing.clone(),
            whole_clock: true,
            durable: request.durable,
            bodies_up_to: None,
            archive: None,
            with_windows: false,
            shown_at_ms: None,
        });
        self.read_list(now, ticket, clocks.collect(), until);
        let comparison = KeyComparison {
            request,
            until,
            replies: None,
        };
        self.key_comparisons.insert(ticket, comparison);
    }

    /// Asks the driver for reads of one bucket.
    pub(super) fn read_list(
        &mut self,
        now: Time,
        ticket: u64,
        mut reads: Vec<ReadRows>,
        until: Time,
    ) {
        if reads.first().is_some_and(|read| self.is_dropped(read)) {
            reads.clear();
        }
        self.served = Some(now);
        let list = ReadList::new(ticket, reads, until);
        self.emit(Effect::ReadList(list));
    }

    fn answer_comparison(&mut self, ticket: u64, reply: PeerReply) {
        if let Some(to) = self.requests.remove(&ticket) {
            let reply = NodeReply::Replica(reply);
            self.emit(Effect::Reply { to, reply });
        }
    }
}

impl KeyComparison {
    /// Handles the clocks, and later the rows. Returns the reads that are still needed.
    fn handle_results(&mut self, results: Vec<Option<RowsRead>>) -> Vec<ReadRows> {
        let mut results = results.into_iter();
        let mut reads = Vec::new();
        if let Some(replies) = &mut self.replies {
            for (_, reply) in replies {
                if let GroupReply::Rows(rows) = reply {
                    rows.fill_with(|| results.next().flatten());
                }
            }
            return reads;
        }
        let mut replies = Vec::with_capacity(self.request.groups.len());
        for group in mem::take(&mut self.request.groups) {
            let reply = match results.next().flatten() {
                Some(own) if own.catching_up => GroupReply::CatchingUp,
                Some(own) if group.clock == Some(hash_of_clock(&own.clock)) => {
                    GroupReply::SameClock
                }
                Some(_) | None => {
                    let rows = vec![None; group.selections.len()];
                    reads.extend(group.selections.into_iter().map(|selection| ReadRows {
                        vnode: group.vnode,
                        selection,
                        whole_clock: false,
                        durable: self.request.durable,
                        bodies_up_to: Some(0),
                        archive: group.archive,
                        with_windows: self.request.with_windows,
                        shown_at_ms: None,
                    }));
                    GroupReply::Rows(rows)
                }
            };
            replies.push((group.number, reply));
        }
        self.replies = Some(replies);
        reads
    }
}
