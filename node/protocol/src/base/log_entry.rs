//! An entry of the event log: a byte with flags, and the event.

use crate::base::event::Event;
use crate::base::keys::dot_of_event_key;
use crate::base::storage::SourceError;

#[derive(Debug)]
pub(crate) struct LogEntry {
    pub(crate) event: Event,
    pub(crate) flags: EntryFlags,
}

/// Local bookkeeping that is stored with an event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct EntryFlags {
    /// The row still had a context when the event was logged, because the clock did not yet cover
    /// all of the row's removals. The row must be settled before the entry is trimmed.
    pub(crate) is_unsettled: bool,
    /// This vnode made the event for a retry, so another owner may have applied the first try.
    pub(crate) is_retry: bool,
    /// The operation's record was not stored with the event, and may have to be rebuilt from the
    /// log.
    pub(crate) is_record_deferred: bool,
}

impl LogEntry {
    pub(crate) fn encode(event: &Event, flags: EntryFlags) -> Vec<u8> {
        let mut entry = event.encode_value();
        entry.insert(0, flags.to_byte());
        entry
    }

    pub(crate) fn decode(key: &[u8], stored: &[u8]) -> Result<Self, SourceError> {
        let corrupt = |error| SourceError::corrupt(key, error);
        let dot = dot_of_event_key(key).map_err(corrupt)?;
        let Some(event) = stored.get(1..) else {
            return Err(SourceError::corrupt(key, "the entry of an event is empty"));
        };
        Ok(Self {
            event: Event::decode_value(dot, event).map_err(corrupt)?,
            flags: EntryFlags::of(stored),
        })
    }
}

impl EntryFlags {
    /// Returns the flags of a stored entry, without decoding its event.
    pub(crate) fn of(stored: &[u8]) -> Self {
        let flags = stored.first().copied().unwrap_or(0);
        Self {
            is_unsettled: flags & UNSETTLED != 0,
            is_retry: flags & RETRY != 0,
            is_record_deferred: flags & RECORD_DEFERRED != 0,
        }
    }

    fn to_byte(self) -> u8 {
        u8::from(self.is_unsettled) * UNSETTLED
            + u8::from(self.is_retry) * RETRY
            + u8::from(self.is_record_deferred) * RECORD_DEFERRED
    }
}

const UNSETTLED: u8 = 1;
const RETRY: u8 = 2;
const RECORD_DEFERRED: u8 = 4;
