//! The remaining budget of a script run, and why the run was stopped.

use std::cell::{Cell, OnceCell};
use std::time::Duration;

use crate::resp::Reply;
use views::clock::Stopwatch;

pub(super) struct Budget {
    steps: Cell<f64>,
    began: Stopwatch,
    /// Why the script was stopped. Never cleared, so that `pcall` cannot hide the refusal.
    refusal: OnceCell<Reply>,
}

impl Budget {
    pub(super) fn new() -> Self {
        Self {
            steps: Cell::new(MAX_STEPS),
            began: Stopwatch::start(),
            refusal: OnceCell::new(),
        }
    }

    /// Fails from the moment the script is stopped.
    pub(super) fn charge(&self, steps: f64) -> mlua::Result<()> {
        self.steps.update(|left| left - steps);
        let has_room = self.steps.get() > 0.0 && self.began.elapsed() <= MAX_TIME;
        match has_room && self.refusal.get().is_none() {
            true => Ok(()),
            false => Err(self.exhaust()),
        }
    }

    /// Stops the script at a limit. Returns the error that unwinds it.
    pub(super) fn exhaust(&self) -> mlua::Error {
        self.stop(Reply::limit(AT_LIMIT))
    }

    pub(super) fn stop(&self, refusal: Reply) -> mlua::Error {
        self.refusal.get_or_init(|| refusal);
        mlua::Error::runtime("the script was stopped")
    }

    pub(super) fn refusal(&self) -> Option<Reply> {
        self.refusal.get().cloned()
    }

    /// Returns the text of an error. A lack of memory also stops the script.
    pub(super) fn explain(&self, error: &mlua::Error) -> String {
        match error {
            mlua::Error::CallbackError { cause, .. } => self.explain(cause),
            mlua::Error::MemoryError(_) => self.exhaust().to_string(),
            mlua::Error::RuntimeError(message) => message.clone(),
            _ => error.to_string(),
        }
    }
}

/// An instruction is one step, and so is a byte that leaves Lua.
const MAX_STEPS: f64 = 5e6;
/// Stops a script whose steps are slow, since all other commands on its key wait for it. A much
/// lower limit would also stop ordinary scripts on a busy machine.
const MAX_TIME: Duration = Duration::from_secs(1);
pub(super) const MAX_MEMORY: usize = 16 << 20;
const AT_LIMIT: &str = "the script has reached its limit of 5 million steps, 1 second or 16 MiB; \
                        nothing was written: do less in it, and use simpler patterns";
