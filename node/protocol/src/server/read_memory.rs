//! Bounds the memory that reads take together.
//!
//! ```text
//!   waits ──> begun ──────────> its rows are here ──> answered ──────────> delivered
//!   nothing   a largest reply   their bytes           the response, for a second at most
//! ```
//!
//! A read begins only while the others count for less than the limit. A client's read waits
//! before the coordinator, so no other owner is asked for it meanwhile. The pages that peers ask
//! for have a budget of their own: with a common one, two nodes would wait for each other.
//!
//! A slow client must not stop the others. So a response that is not delivered within a second
//! no longer counts, and holds up only the further reads of its own connection.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use rustc_hash::{FxHashMap, FxHashSet};

use common::time::Time;

/// The reads in flight, and those that wait. `T` is a read that has not begun.
#[derive(Debug)]
pub(super) struct ReadMemory<T> {
    limit: usize,
    /// The bytes of `begun` and `responses`.
    used: usize,
    /// By ticket.
    begun: FxHashMap<u64, Charge>,
    responses: Vec<Response>,
    /// Responses that no longer count, and are not delivered yet.
    late: Vec<Response>,
    waiting: VecDeque<Waiting<T>>,
}

/// Tells the connections of clients apart.
pub(super) type Connection = usize;

/// What a read counts for.
#[derive(Debug)]
struct Charge {
    /// Stands for rows that have not come yet.
    guess: usize,
    rows: usize,
}

#[derive(Debug)]
struct Response {
    client: Connection,
    bytes: usize,
    late_at: Time,
    /// Ends when the connection drops the bytes.
    alive: Weak<Bytes>,
}

/// A read that has not begun.
#[derive(Debug)]
pub(super) struct Waiting<T> {
    pub(super) client: Connection,
    pub(super) ticket: u64,
    /// The most that the read's rows can take.
    pub(super) bytes: usize,
    pub(super) deadline: Time,
    pub(super) read: T,
}

/// Owns the bytes of a response.
struct Shared(Arc<Bytes>);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl<T> ReadMemory<T> {
    /// Creates a budget of `limit` bytes.
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit: limit.max(LEAST_LIMIT),
            used: 0,
            begun: FxHashMap::default(),
            responses: Vec::new(),
            late: Vec::new(),
            waiting: VecDeque::new(),
        }
    }

    pub(super) fn used(&self) -> usize {
        self.used
    }

    /// Reserves `bytes` for a new read if it may begin at once.
    pub(super) fn try_begin(&mut self, ticket: u64, bytes: usize) -> bool {
        let may_begin = self.waiting.is_empty() && self.late.is_empty() && self.used < self.limit;
        if may_begin {
            self.begin(ticket, bytes);
        }
        may_begin
    }

    /// Lets a read wait. Returns the read if too many wait already.
    pub(super) fn wait(&mut self, waiting: Waiting<T>) -> Result<(), T> {
        if self.waiting.len() >= MAX_WAITING {
            return Err(waiting.read);
        }
        self.waiting.push_back(waiting);
        Ok(())
    }

    /// Returns the next read that may begin, or that is past its deadline and so reads nothing.
    pub(super) fn poll_read(&mut self, now: Time) -> Option<(u64, T)> {
        let is_overdue = self.waiting.front()?.deadline <= now;
        if self.used >= self.limit || !self.late.is_empty() {
            self.look_at_responses(now);
        }
        let at = if is_overdue {
            0
        } else if self.used < self.limit {
            let slow: FxHashSet<Connection> = self.late.iter().map(|late| late.client).collect();
            self.waiting
                .iter()
                .position(|read| !slow.contains(&read.client))?
        } else {
            return None;
        };
        let waiting = self.waiting.remove(at)?;
        self.begin(waiting.ticket, waiting.bytes);
        Some((waiting.ticket, waiting.read))
    }

    /// Returns when to poll again. Connections do not report when they have delivered a response.
    pub(super) fn poll_timeout(&self, now: Time) -> Option<Time> {
        self.waiting.front().map(|_| now.after(LOOK_EVERY))
    }

    /// Counts the bytes with which an owner has answered a read. `is_whole` if it has left out no
    /// value.
    pub(super) fn handle_rows(&mut self, ticket: u64, bytes: usize, is_whole: bool) {
        if let Some(charge) = self.begun.get_mut(&ticket) {
            charge.rows += bytes;
            self.used += bytes;
            if is_whole {
                self.used -= std::mem::take(&mut charge.guess);
            }
        }
    }

    /// An operation has ended, and its rows are dropped.
    pub(super) fn handle_end(&mut self, ticket: u64) {
        if let Some(Charge { guess, rows }) = self.begun.remove(&ticket) {
            self.used -= guess + rows;
        }
    }

    /// Counts a response for as long as the returned bytes are in use.
    pub(super) fn count_response(
        &mut self,
        now: Time,
        client: Connection,
        response: Bytes,
    ) -> Bytes {
        if response.len() <= SMALL_RESPONSE {
            return response;
        }
        // Otherwise the list would grow while no read waits.
        self.look_at_responses(now);
        let response = Arc::new(response);
        self.used += response.len();
        self.responses.push(Response {
            client,
            bytes: response.len(),
            late_at: now.after(SLOW_CLIENT),
            alive: Arc::downgrade(&response),
        });
        Bytes::from_owner(Shared(response))
    }

    fn begin(&mut self, ticket: u64, guess: usize) {
        self.used += guess;
        self.begun.insert(ticket, Charge { guess, rows: 0 });
    }

    fn look_at_responses(&mut self, now: Time) {
        let has_ended =
            |response: &mut Response| response.is_delivered() || response.late_at <= now;
        for response in self.responses.extract_if(.., has_ended) {
            self.used -= response.bytes;
            self.late.push(response);
        }
        self.late.retain(|response| !response.is_delivered());
    }
}

impl Response {
    fn is_delivered(&self) -> bool {
        self.alive.strong_count() == 0
    }
}

/// The least that a shard gets, so that its reader threads stay busy.
const LEAST_LIMIT: usize = 8 << 20;
/// More reads are refused as overload.
const MAX_WAITING: usize = 4_096;
/// Connections copy a response this small into a buffer of their own.
pub const SMALL_RESPONSE: usize = 16 << 10;
/// How long an undelivered response counts towards the limit. Much less would let responses in
/// normal transit escape the limit; much more would let a slow client stall all other reads.
const SLOW_CLIENT: Duration = Duration::from_secs(1);
/// How often waiting reads check for freed memory. The interval adds to their latency, and the
/// timer runs only while a read waits.
const LOOK_EVERY: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use std::iter;

    use super::{Bytes, MAX_WAITING, ReadMemory, SLOW_CLIENT, Time, Waiting};
    use wire::MAX_VALUE;

    const LIMIT: usize = 32 << 20;
    const AT_ONCE: u64 = (LIMIT / MAX_VALUE) as u64;

    /// As many reads have begun as may, and a hundred wait: two of client 0, then those of 1.
    fn full() -> ReadMemory<()> {
        let mut memory = ReadMemory::new(LIMIT);
        for ticket in 0..AT_ONCE + 100 {
            assert_eq!(memory.try_begin(ticket, MAX_VALUE), ticket < AT_ONCE);
            let read = waiting(usize::from(ticket > AT_ONCE + 1), ticket, Time::NEVER);
            assert!(ticket < AT_ONCE || memory.wait(read).is_ok());
        }
        memory
    }

    fn waiting(client: usize, ticket: u64, deadline: Time) -> Waiting<()> {
        Waiting {
            client,
            ticket,
            bytes: MAX_VALUE,
            deadline,
            read: (),
        }
    }

    fn begun(memory: &mut ReadMemory<()>, now: Time) -> Vec<u64> {
        let begun = iter::from_fn(|| memory.poll_read(now));
        begun.map(|(ticket, ())| ticket).collect()
    }

    #[test]
    fn a_read_that_turns_out_small_makes_room_at_once() {
        let mut memory = full();
        let now = Time::default();
        memory.handle_rows(0, MAX_VALUE, true);
        memory.handle_rows(1, 0, false);
        assert_eq!(begun(&mut memory, now), [0; 0]);
        memory.handle_rows(1, 100, true);
        assert_eq!(begun(&mut memory, now), [AT_ONCE]);
    }

    #[test]
    fn a_response_counts_until_it_is_delivered_and_a_late_one_only_for_its_client() {
        let mut memory = full();
        let now = Time::default();
        let [slow, delivered] = [0, 1].map(|ticket| {
            memory.handle_end(ticket);
            memory.count_response(now, 0, Bytes::from(vec![0; MAX_VALUE]))
        });
        assert_eq!(begun(&mut memory, now), [0; 0]);
        drop(delivered);
        assert_eq!(begun(&mut memory, now), [AT_ONCE]);
        assert_eq!(begun(&mut memory, now.after(SLOW_CLIENT)), [AT_ONCE + 2]);
        drop(slow);
        memory.handle_end(2);
        assert_eq!(begun(&mut memory, now.after(SLOW_CLIENT)), [AT_ONCE + 1]);
    }

    #[test]
    fn reads_wait_in_limited_numbers_and_not_beyond_their_deadline() {
        let mut memory = ReadMemory::new(LIMIT);
        let now = Time::default();
        let deadline = now.after(SLOW_CLIENT);
        let accepted = |&ticket: &u64| {
            memory.try_begin(ticket, MAX_VALUE) || memory.wait(waiting(0, ticket, deadline)).is_ok()
        };
        let accepted = (0..).take_while(accepted).count();
        assert_eq!(accepted, LIMIT / MAX_VALUE + MAX_WAITING);
        assert_eq!(begun(&mut memory, now), [0; 0]);
        assert_eq!(begun(&mut memory, deadline).len(), MAX_WAITING);
        assert_eq!(memory.poll_timeout(deadline), None);
    }
}
