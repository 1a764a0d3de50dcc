//! Checks ten times a second how far the engine lags behind with flushing and compaction.
//!
//! The event loop reads the result from an atomic number when a client asks. At that moment, the
//! committer may itself wait for the engine.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Worker;
use protocol::time::Time;
use store::Backlog;

/// The result of the last check of the backlog.
#[derive(Debug, Default)]
pub(super) struct Watch {
    checked: Option<Time>,
    backlog: Backlog,
    /// The refusal of writes has been logged.
    is_logged: bool,
}

impl Watch {
    pub(super) fn backlog(&self) -> Backlog {
        self.backlog
    }

    /// When to check next without a write. Refused clients come back and transfers wait, so the
    /// result must stay current.
    pub(super) fn next_check(&self) -> Option<Time> {
        let checked = self.checked.filter(|_| self.backlog.slows_transfers());
        checked.map(|checked| checked.after(CHECK_EVERY))
    }
}

impl Worker {
    /// Checks the engine, if it is time.
    pub(super) fn check_backlog(&mut self) {
        let now = self.parts.clock.time();
        let watch = &mut self.watch;
        if watch
            .checked
            .is_some_and(|checked| now < checked.after(CHECK_EVERY))
        {
            return;
        }
        watch.checked = Some(now);
        watch.backlog = self.parts.store.borrow().backlog();
        self.parts
            .manager
            .set_compaction_lag(watch.backlog.slows_transfers());
        let pressure = watch.backlog.pressure();
        let Backlog { files, bytes, .. } = watch.backlog;
        self.shared
            .compaction_lag
            .store(watch.backlog.lag(), Ordering::Relaxed);
        self.shared.pressure.store(pressure, Ordering::Relaxed);
        if !self.parts.manager.shard().is_first() {
            return;
        }
        if pressure >= 1_000 && !watch.is_logged {
            watch.is_logged = true;
            tracing::warn!(
                files,
                bytes,
                "the store cannot keep up: client writes are refused until flushes and compactions \
                 have caught up; they are short of CPU or disk bandwidth, so check the load of both"
            );
        } else if pressure == 0 && watch.is_logged {
            watch.is_logged = false;
            tracing::info!("the store has caught up");
        }
    }
}

/// The time between two checks.
const CHECK_EVERY: Duration = Duration::from_millis(100);
