//! The defaults for the operations of a client.

use std::time::Duration;

use wire::{Durability, Scope};

/// The defaults for all operations of a client. The options of an operation override them, and they
/// override the defaults of the bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Profile {
    pub(super) timeout: Duration,
    pub(super) queue_timeout: Option<Duration>,
    pub(super) max_retries: u32,
    r: Option<u8>,
    w: Option<u8>,
    pub(crate) scope: Scope,
    durability: Option<Durability>,
    requires_explicit_blind_puts: bool,
}

impl Profile {
    /// Returns the defaults: a timeout of 5 seconds, at most 10 retries, and
    /// the buckets' own r, w and durability.
    pub fn new() -> Self {
        Self {
            timeout: Duration::from_secs(5),
            queue_timeout: None,
            max_retries: 10,
            r: None,
            w: None,
            scope: Scope::Local,
            durability: None,
            requires_explicit_blind_puts: false,
        }
    }

    /// Sets how long an operation may take, all attempts together. The time starts when the
    /// operation is first sent; waiting [in the client's queue](crate#many-operations-at-once) does
    /// not count.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets how long an operation may wait in the client's queue. By default there is no fixed
    /// limit: the operation fails only if the nodes have completed nothing for this client for as
    /// long as the operation's timeout.
    pub fn queue_timeout(mut self, timeout: Duration) -> Self {
        self.queue_timeout = Some(timeout);
        self
    }

    /// Sets how many retries an operation may take from the retry budget. 0 turns automatic retries
    /// and hedging off.
    ///
    /// Cheap retries do not count, such as those after `Overloaded`, `Unavailable`, `NotOwner` or a
    /// failed connection attempt.
    pub fn max_retries(mut self, max_retries: u32) -> Self {
        self.max_retries = max_retries;
        self
    }

    /// Sets how many replicas must answer a read.
    pub fn r(mut self, r: u8) -> Self {
        self.r = Some(r);
        self
    }

    /// Sets how many replicas must have a write.
    pub fn w(mut self, w: u8) -> Self {
        self.w = Some(w);
        self
    }

    /// Sets the regions in which reads and writes need those replicas.
    pub fn scope(mut self, scope: Scope) -> Self {
        self.scope = scope;
        self
    }

    /// Sets how durable a write must be at each replica that acknowledges it.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Refuses puts that are blind by accident, before anything is sent. A put must have a
    /// [`context`](crate::Write::context), [`only_if_current`](crate::Write::only_if_current) or an
    /// explicit [`blind`](crate::Write::blind). A forgotten context is then an error during
    /// development, not a sibling in production.
    pub fn explicit_blind_puts(mut self) -> Self {
        self.requires_explicit_blind_puts = true;
        self
    }

    pub(crate) fn default_timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) fn requires_explicit_blind_puts(&self) -> bool {
        self.requires_explicit_blind_puts
    }

    pub(crate) fn default_r(&self) -> Option<u8> {
        self.r
    }

    pub(crate) fn default_w(&self) -> Option<u8> {
        self.w
    }

    pub(crate) fn default_durability(&self) -> Option<Durability> {
        self.durability
    }
}

impl Default for Profile {
    fn default() -> Self {
        Self::new()
    }
}
