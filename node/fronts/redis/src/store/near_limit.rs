//! Warns of collections that approach their limit, before writes to them fail.
//!
//! Most commands see only an excerpt of their key. So a write first asks its node for a lower
//! limit, and a refusal shows that the key is large. After a warning, writes skip that for a
//! minute.

use std::sync::Mutex;
use std::time::Duration;

use crate::commit::{MAX_BYTES, MAX_ENTRIES, Write};
use crate::mutex::lock;
use starling::wire::Requirement;
use views::clock::Stopwatch;

#[derive(Debug, Default)]
pub(super) struct NearLimit {
    warned: Mutex<Option<Stopwatch>>,
}

impl NearLimit {
    /// Returns the write with four fifths of its limits, if a warning could be due.
    pub(super) fn probe(&self, write: &Write) -> Option<Write> {
        let at = write
            .requirements
            .iter()
            .position(|it| matches!(it, Requirement::AtMost { .. }))
            .filter(|_| self.is_due())?;
        let mut probe = write.clone();
        if let Requirement::AtMost { rows, bytes } = &mut probe.requirements[at] {
            *rows -= *rows / 5;
            *bytes -= *bytes / 5;
        }
        Some(probe)
    }

    pub(super) fn handle_size(&self, bucket: &str, (entries, bytes): (usize, usize)) {
        if entries > MAX_ENTRIES / 5 * 4 || bytes > MAX_BYTES / 5 * 4 {
            self.warn(bucket);
        }
    }

    pub(super) fn warn(&self, bucket: &str) {
        if self.is_due() {
            *lock(&self.warned) = Some(Stopwatch::start());
            tracing::warn!(
                "a collection in {bucket} nears its limit of 10,000 entries or 3 MiB, where writes \
                 fail: spread it over several keys. `valkey-cli --bigkeys` finds it"
            );
        }
    }

    fn is_due(&self) -> bool {
        lock(&self.warned).is_none_or(|at| at.elapsed() > Duration::from_secs(60))
    }
}
