//! The requests of one connection: they begin in order, run concurrently, and end in order.
//!
//! A connection has a limited number of keys in flight at the store, and fewer while many
//! connections are busy. So connections take turns, however large their requests are.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::Front;
use super::request::{Part, Places, Request, Work};
use crate::resp::{Protocol, Reply};
use crate::store::Answer;
use views::clock::Stopwatch;

/// The number of a request, and the answer to one of its parts.
type Ended = (usize, Places, Answer);

/// How and when a request was made.
pub(super) struct Asked {
    pub(super) command: &'static str,
    pub(super) protocol: Protocol,
    pub(super) since: Stopwatch,
}

pub(super) struct Pipeline {
    front: Arc<Front>,
    /// Only the last request can have parts that have not begun.
    requests: VecDeque<(Request, Asked)>,
    /// The sequence number of the first request in `requests`.
    first: usize,
    running: FuturesUnordered<BoxFuture<'static, Ended>>,
    /// Whether this connection is counted as busy.
    is_busy: bool,
    /// The last request must run alone, so no other may begin.
    is_alone: bool,
    bytes: usize,
}

impl Pipeline {
    pub(super) fn new(front: Arc<Front>) -> Self {
        Self {
            front,
            requests: VecDeque::new(),
            first: 0,
            running: FuturesUnordered::new(),
            is_busy: false,
            is_alone: false,
            bytes: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Estimates the memory of the pending requests and their replies.
    pub(super) fn size(&self) -> usize {
        self.bytes
    }

    /// Could a further request begin now?
    pub(super) fn has_room(&self) -> bool {
        let has_begun = |(last, _): &(Request, _)| last.next_part().is_none() && !self.is_alone;
        self.requests.back().is_none_or(has_begun)
            && self.requests.len() < MAX_REQUESTS
            && self.bytes < MAX_BYTES
    }

    pub(super) fn push(&mut self, request: Request, command: &'static str, protocol: Protocol) {
        let since = Stopwatch::start();
        self.is_alone = matches!(request.next_part(), Some(Work::Alone(_)));
        self.bytes += request.size();
        self.requests.push_back((
            request,
            Asked {
                command,
                protocol,
                since,
            },
        ));
    }

    /// Starts as many parts as this connection's share of the store allows.
    pub(super) fn start(&mut self) {
        let count = self.requests.len();
        // The first request always proceeds, however large, or the pipeline would never drain.
        if count > 1 && (self.is_alone || self.bytes >= MAX_BYTES) {
            return;
        }
        let share = KEYS_OF_ALL / self.front.busy_connections.load(Relaxed).max(1);
        while self.running.len() < share.clamp(1, KEYS_OF_ONE)
            && let Some((last, _)) = self.requests.back_mut()
            && let Some(Part { work, places }) = last.start_part()
        {
            let number = self.first + count - 1;
            let finish = move |answer| (number, places, answer);
            self.running.push(match work {
                Work::Key(database, key, calls) => {
                    let answer = self.front.store.submit(database, key, calls);
                    answer.map(finish).boxed()
                }
                Work::Alone(reply) => reply.map(|reply| finish(Ok(vec![reply]))).boxed(),
            });
        }
        self.set_busy(!self.running.is_empty());
    }

    /// Waits until a part has ended, and handles all ended parts. Returns `None` at once if no part
    /// is running.
    pub(super) async fn wait(&mut self) -> Option<()> {
        let mut next = Some(self.running.next().await?);
        while let Some((number, places, answer)) = next {
            let (request, _) = &mut self.requests[number - self.first];
            self.bytes -= request.size();
            request.handle_answer(&places, answer);
            self.bytes += request.size();
            next = self.running.next().now_or_never().flatten();
        }
        self.set_busy(!self.running.is_empty());
        Some(())
    }

    /// Returns the next reply, once it is complete.
    pub(super) fn pop(&mut self) -> Option<(Reply, Asked)> {
        let (request, asked) = self.requests.pop_front_if(|(it, _)| it.is_answered())?;
        self.first += 1;
        self.bytes -= request.size();
        Some((request.into_reply(), asked))
    }

    /// Completes the writes that have begun for a client that is gone, so that no `MSET` or `MULTI`
    /// is left half done.
    pub(super) async fn finish(&mut self) {
        self.requests.iter_mut().for_each(|(it, _)| it.skip_reads());
        loop {
            while self.pop().is_some() {}
            self.start();
            if self.wait().await.is_none() {
                return;
            }
        }
    }

    fn set_busy(&mut self, is_busy: bool) {
        match (std::mem::replace(&mut self.is_busy, is_busy), is_busy) {
            (false, true) => drop(self.front.busy_connections.fetch_add(1, Relaxed)),
            (true, false) => drop(self.front.busy_connections.fetch_sub(1, Relaxed)),
            (false, false) | (true, true) => {}
        }
    }
}

const MAX_REQUESTS: usize = 128;
const MAX_BYTES: usize = 16 << 20;
/// The most keys that one connection has in flight at the store. Busy connections also divide
/// `KEYS_OF_ALL` among themselves, but each gets at least one.
const KEYS_OF_ONE: usize = 128;
const KEYS_OF_ALL: usize = 512;
