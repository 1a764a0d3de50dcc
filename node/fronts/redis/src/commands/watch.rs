//! Notices that a key has changed, by its [version](Entry::version).
//!
//! A watch is a call on its key, so it keeps its place among the commands of its connection. The
//! version of a key that was created and deleted again is the same as before. So every command on
//! the key looks at the version too, and the client cannot have seen a state that the watch missed.

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::{Call, Reads, Work, Writes};
use crate::entry::Entry;
use crate::mutex::lock;
use crate::resp::Reply;

/// The watch of one key.
#[derive(Debug, Clone)]
pub(crate) struct Watch {
    key: Bytes,
    state: Arc<Mutex<State>>,
}

/// Why a watch looks at its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Look {
    Begin,
    /// A command uses the key.
    Observe,
    /// The calls after this one run only if the key is unchanged.
    Guard,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Unread,
    Unchanged(u64),
    Changed,
}

impl Watch {
    pub(crate) fn new(key: Bytes) -> Self {
        Self {
            key,
            state: Arc::new(Mutex::new(State::Unread)),
        }
    }

    pub(crate) fn key(&self) -> &Bytes {
        &self.key
    }

    /// Returns a call that answers `OK`, unless it is a guard that stops the others.
    pub(crate) fn call(&self, look: Look) -> Call {
        Call {
            key: self.key.clone(),
            reads: Reads::Version,
            writes: Writes::Never,
            is_slow: false,
            work: Work::Watch(self.clone(), look),
            words: Vec::new(),
        }
    }

    pub(super) fn look(&self, look: Look, entry: &Entry) -> Reply {
        let mut state = lock(&self.state);
        *state = match *state {
            State::Unread if look == Look::Begin => State::Unchanged(entry.version()),
            State::Unchanged(version) if version != entry.version() => State::Changed,
            same => same,
        };
        match (look, *state) {
            (Look::Guard, State::Unread) => Reply::refused("WATCH could not read its key"),
            (Look::Guard, State::Changed) => Reply::NilArray,
            _ => Reply::OK,
        }
    }
}
