//! The trace of a run: a hash that is equal for two runs of one seed, and an optional log.

use std::fmt;

use super::queue::{Instant, MS};

/// The hash and the log of a run.
#[derive(Debug)]
pub(crate) struct Trace {
    hash: u64,
    lines: Option<Vec<String>>,
}

impl Trace {
    /// Creates a trace. With `verbose` it keeps at least the last [`LINES`] lines of the log.
    pub(crate) fn new(verbose: bool) -> Self {
        Self {
            hash: OFFSET,
            lines: verbose.then(Vec::new),
        }
    }

    /// Adds an event to the hash and the log.
    pub(crate) fn note(&mut self, now: Instant, what: fmt::Arguments<'_>) {
        // Nearly every delay is random, so two runs that differ soon differ in their times.
        self.hash = (self.hash ^ now).wrapping_mul(PRIME);
        self.say(now, what);
    }

    /// Adds a line to the log only.
    pub(crate) fn say(&mut self, now: Instant, what: fmt::Arguments<'_>) {
        if let Some(lines) = &mut self.lines {
            if lines.len() >= 2 * LINES {
                lines.drain(..LINES);
            }
            lines.push(format!("{:>6}.{:03} ms  {what}", now / MS, now % MS));
        }
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    pub(crate) fn into_lines(self) -> Vec<String> {
        self.lines.unwrap_or_default()
    }
}

/// The constants of the FNV-1a hash (Fowler, Noll, Vo).
const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const PRIME: u64 = 0x0100_0000_01b3;
/// The minimum number of lines that are kept.
const LINES: usize = 200_000;
