//! The entries of the event log. Each is stored under the dot of its last event.
//!
//! ```text
//!   one event   u8 flags | the event without its dot
//!   a run       u8 flags, with `RUN` | events, as in a compact list
//! ```
//!
//! A **run** holds consecutive events of one write that have the same flags, such as the fields of
//! a document. Nodes before [`Gate::COMPACT`](common::gate::Gate::COMPACT) cannot read runs.

use std::ops::{ControlFlow, RangeInclusive};

use crate::base::event::Event;
use crate::base::keys::{dot_of_event_key, event_key, vnode_end};
use crate::base::messages::{ListReader, ListWriter};
use crate::base::storage::{Source, SourceError, Table};
use crdt::Dot;
use crdt::codec::DecodeError;
use ring::VnodeId;

/// An event in the log.
#[derive(Debug)]
pub struct LoggedEvent {
    pub event: Event,
    pub(crate) flags: EntryFlags,
    /// The event's share of the bytes of its entry.
    pub(crate) bytes: usize,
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

impl LoggedEvent {
    /// Decodes the events of an entry, in the order of their dots.
    pub fn decode_all(key: &[u8], stored: &[u8]) -> Result<Vec<Self>, SourceError> {
        let Some((&flags, rest)) = stored.split_first() else {
            return Err(SourceError::corrupt(key, "the entry of an event is empty"));
        };
        let events = dot_of_event_key(key).and_then(|dot| match flags & RUN {
            0 => Ok(vec![Event::decode_value(dot, rest)?]),
            _ => decode_run(dot, rest),
        });
        let events = events.map_err(|error| SourceError::corrupt(key, error))?;
        let bytes = (key.len() + stored.len()) / events.len();
        let logged = |event| Self {
            event,
            flags: EntryFlags::of_byte(flags),
            bytes,
        };
        Ok(events.into_iter().map(logged).collect())
    }

    /// Reads the event of a dot; `None` if the log lacks the dot.
    pub(crate) fn find(
        vnode: VnodeId,
        dot: Dot,
        source: &dyn Source,
    ) -> Result<Option<Self>, SourceError> {
        let mut events = Self::of_entry_with(vnode, dot, source)?.into_iter();
        Ok(events.find(|logged| logged.event.dot == dot))
    }

    /// Returns all events of the entry that holds `dot`, if any entry does.
    pub(crate) fn of_entry_with(
        vnode: VnodeId,
        dot: Dot,
        source: &dyn Source,
    ) -> Result<Vec<Self>, SourceError> {
        let key = event_key(vnode, dot);
        // Most entries hold one event, and a lookup is cheaper than a scan.
        if let Some(stored) = source.get(Table::Dotlog, &key)? {
            return Self::decode_all(&key, &stored);
        }
        let mut events = Vec::new();
        source.try_scan(
            Table::Dotlog,
            &key,
            &vnode_end(vnode),
            &mut |key, stored| {
                events = Self::decode_all(key, stored)?;
                Ok(ControlFlow::Break(()))
            },
        )?;
        let has_dot = events.first().is_some_and(|first| first.event.dot <= dot);
        Ok(if has_dot { events } else { Vec::new() })
    }

    /// Visits the logged events among `dots` in order, until the visitor breaks.
    pub(crate) fn scan(
        vnode: VnodeId,
        dots: RangeInclusive<Dot>,
        source: &dyn Source,
        mut visit: impl FnMut(Self) -> ControlFlow<()>,
    ) -> Result<(), SourceError> {
        let [from, last] = [dots.start(), dots.end()].map(|&dot| event_key(vnode, dot));
        // The run with the last of these dots may be stored under a later dot.
        source.try_scan(
            Table::Dotlog,
            &from,
            &vnode_end(vnode),
            &mut |key, stored| {
                let events = Self::decode_all(key, stored)?.into_iter();
                let mut wanted = events.filter(|logged| dots.contains(&logged.event.dot));
                let flow = wanted.try_for_each(&mut visit);
                Ok(match key < &last[..] {
                    true => flow,
                    false => ControlFlow::Break(()),
                })
            },
        )
    }
}

/// Encodes the entry of a single event.
pub(crate) fn encode_event(event: &Event, flags: EntryFlags) -> Vec<u8> {
    let mut entry = event.encode_value();
    entry.insert(0, flags.to_byte());
    entry
}

/// Encodes a run that has only its first event so far.
pub(crate) fn begin_run(event: &Event, flags: EntryFlags) -> Vec<u8> {
    let mut writer = ListWriter::after(vec![flags.to_byte() | RUN], None);
    writer.event(event, None);
    writer.finish()
}

/// Appends an event to a run that ends with `last`.
pub(crate) fn extend_run(run: Vec<u8>, last: &Event, event: &Event) -> Vec<u8> {
    let mut writer = ListWriter::after(run, Some(&last.row));
    writer.event(event, Some(last));
    writer.finish()
}

fn decode_run(last: Dot, bytes: &[u8]) -> Result<Vec<Event>, DecodeError> {
    let mut reader = ListReader::new(bytes);
    let mut events: Vec<Event> = Vec::new();
    while events.last().is_none_or(|event| event.dot != last) {
        events.push(reader.event(events.last())?);
    }
    reader.finish().map(|()| events)
}

impl EntryFlags {
    fn of_byte(flags: u8) -> Self {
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
const RUN: u8 = 8;
