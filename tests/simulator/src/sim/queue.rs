//! Virtual time: a queue of future events.

use std::collections::BTreeMap;

/// Microseconds since the start of the run.
pub(crate) type Instant = u64;

/// A millisecond of virtual time.
pub(crate) const MS: Instant = 1_000;
/// A second of virtual time.
pub(crate) const SECOND: Instant = 1_000 * MS;

/// Events ordered by time; events of the same time are ordered by their insertion.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    now: Instant,
    next: u64,
    /// Boxed, because the tree moves its entries whenever one comes or goes.
    events: BTreeMap<(Instant, u64), Box<E>>,
}

impl<E> Queue<E> {
    pub(crate) fn new() -> Self {
        Self {
            now: 0,
            next: 0,
            events: BTreeMap::new(),
        }
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// Schedules an event at a time, or now if that has passed.
    pub(crate) fn at(&mut self, at: Instant, event: E) {
        let place = (at.max(self.now), self.next);
        self.events.insert(place, Box::new(event));
        self.next += 1;
    }

    /// Schedules an event after a delay.
    pub(crate) fn after(&mut self, delay: Instant, event: E) {
        self.at(self.now + delay, event);
    }

    /// Returns the time of the next event.
    pub(crate) fn next_at(&self) -> Option<Instant> {
        self.events.first_key_value().map(|(&(at, _), _)| at)
    }

    /// Returns the next event before `limit` and advances the time to it. If there is none, it
    /// advances the time to `limit`.
    pub(crate) fn next_before(&mut self, limit: Instant) -> Option<E> {
        match self.events.first_key_value() {
            Some((&(at, _), _)) if at < limit => {
                self.now = at;
                self.events.pop_first().map(|(_, event)| *event)
            }
            _ => {
                self.now = self.now.max(limit);
                None
            }
        }
    }
}
