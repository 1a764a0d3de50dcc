//! The batches of events that a watch returns.

use std::time::{Duration, SystemTime};

use super::Convert;
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use wire::{Key, KeyPart, State, WatchEvent};

/// The next events of one partition of the ring. It may have none, and only renew the cursor.
#[derive(Debug, Clone)]
pub struct Changes<T = State> {
    pub(super) partition: u32,
    pub(super) events: Vec<Event<T>>,
    pub(super) cursor: String,
    pub(super) is_caught_up: bool,
}

/// A change to a watched key.
///
/// A set, list or map with more than 128 entries or 1 MiB is *large*, and arrives in parts.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Event<T = State> {
    /// The key has this value.
    Changed {
        /// The key.
        key: Key,
        /// The key's new value.
        value: T,
        /// The context for a write that is based on this value. Strong keys have versions instead.
        context: Option<Context>,
        /// When the whole key expires. [`Removed`](Self::Removed) follows a little later.
        expires: Option<SystemTime>,
    },
    /// The key was deleted or has expired. The program may never have seen it.
    Removed {
        /// The key.
        key: Key,
    },
    /// A part of a large key has this value. [`KeyPart::apply`] adds it to a copy of the key.
    PartChanged {
        /// The key.
        key: Key,
        /// The element, item or field.
        part: KeyPart,
        /// The value of the field, or a collection with the one element or item.
        value: T,
    },
    /// A part of a large key was removed or has expired.
    PartRemoved {
        /// The key.
        key: Key,
        /// The element, item or field.
        part: KeyPart,
    },
    /// Forget this large key. All of its parts follow.
    Cleared {
        /// The key.
        key: Key,
    },
    /// The key has changed, but its value cannot be decoded or does not fit into a message.
    Unreadable {
        /// The key.
        key: Key,
        /// Why the key cannot be read.
        error: Error,
    },
    /// Forget all keys of this batch's partition. Its snapshot follows.
    Reset,
}

/// A value as the nodes report it.
#[derive(Clone)]
pub(super) struct Raw {
    pub(super) state: State,
    /// The version of a strong key; otherwise 0.
    pub(super) version: u64,
    /// The state is that of one register in a large map, and is a default.
    pub(super) is_default: bool,
}

impl From<State> for Raw {
    fn from(state: State) -> Self {
        Self {
            state,
            version: 0,
            is_default: false,
        }
    }
}

impl<T> Changes<T> {
    /// The number of the partition. A key always belongs to the same one.
    pub fn partition(&self) -> u32 {
        self.partition
    }

    /// The events, in order.
    pub fn events(&self) -> &[Event<T>] {
        &self.events
    }

    /// Returns the events.
    pub fn into_events(self) -> Vec<Event<T>> {
        self.events
    }

    /// The position after these events, as text. It replaces the earlier cursor of this partition.
    ///
    /// A program that saves cursors may skip some, but not [that before a reset](Self::must_save).
    pub fn cursor(&self) -> &str {
        &self.cursor
    }

    /// Whether a reset follows, so that the cursor must be saved before the next batch is read.
    /// Otherwise a crash could leave an emptied copy with a cursor that some owner still continues.
    pub fn must_save(&self) -> bool {
        self.cursor.ends_with(':')
    }

    /// Whether nothing of this partition is outstanding. The program's copy of it then equals the
    /// state of one owner at one moment, with whole atomic batches.
    pub fn is_caught_up(&self) -> bool {
        self.is_caught_up
    }
}

impl Changes<Raw> {
    pub(super) fn convert<T>(self, bucket: &KeyTarget, convert: Convert<T>) -> Changes<T> {
        let mut target = bucket.clone();
        let mut value = |key: &Key, raw: Raw| {
            target.key.clone_from(key);
            convert(&target, raw.state, raw.version)
        };
        let events = self.events.into_iter().map(|event| match event {
            Event::Changed {
                key,
                value: raw,
                context,
                expires,
            } => match value(&key, raw) {
                Ok(value) => Event::Changed {
                    key,
                    value,
                    context,
                    expires,
                },
                Err(error) => Event::Unreadable { key, error },
            },
            Event::PartChanged {
                key,
                part,
                value: raw,
            } => match value(&key, raw) {
                Ok(value) => Event::PartChanged { key, part, value },
                Err(error) => Event::Unreadable { key, error },
            },
            Event::Removed { key } => Event::Removed { key },
            Event::PartRemoved { key, part } => Event::PartRemoved { key, part },
            Event::Cleared { key } => Event::Cleared { key },
            Event::Unreadable { key, error } => Event::Unreadable { key, error },
            Event::Reset => Event::Reset,
        });
        Changes {
            partition: self.partition,
            events: events.collect(),
            cursor: self.cursor,
            is_caught_up: self.is_caught_up,
        }
    }
}

impl<T> Event<T> {
    /// Returns the key that has changed; `None` for a reset.
    pub(in crate::bucket) fn key(&self) -> Option<&Key> {
        match self {
            Self::Changed { key, .. }
            | Self::Removed { key }
            | Self::PartChanged { key, .. }
            | Self::PartRemoved { key, .. }
            | Self::Cleared { key }
            | Self::Unreadable { key, .. } => Some(key),
            Self::Reset => None,
        }
    }
}

impl Event<Raw> {
    /// Returns a node's event, or the strong key that has to be read to make one.
    pub(super) fn of(bucket: &str, event: WatchEvent) -> Result<Self, Key> {
        Ok(match event {
            WatchEvent::Changed {
                key,
                state,
                context,
                expires_ms,
            } => Self::Changed {
                value: state.into(),
                context: Some(Context::new(bucket, &key, context)),
                expires: expires_ms
                    .and_then(|ms| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms))),
                key,
            },
            WatchEvent::Removed(key) => Self::Removed { key },
            WatchEvent::Part {
                key,
                part,
                state,
                is_default,
            } => match state {
                Some(state) => Self::PartChanged {
                    key,
                    part,
                    value: Raw {
                        is_default,
                        ..state.into()
                    },
                },
                None => Self::PartRemoved { key, part },
            },
            WatchEvent::Cleared(key) => Self::Cleared { key },
            WatchEvent::Unreadable { key, message } => Self::Unreadable {
                key,
                error: Error::local(ErrorKind::TooLarge, message),
            },
            WatchEvent::Candidate(key) => return Err(key),
        })
    }
}
