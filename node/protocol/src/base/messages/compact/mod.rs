//! The compact form of the changes in a [`Replicate`] and in an [`Intent`](super::Intent).
//!
//! The changes of one write share their operation, timestamp, expiry and most of their row keys.
//! Written out, these take over 200 bytes for each field of a document, and in [`lists`] a few.
//! Only the encoding differs: each field keeps its own dot, event and row.
//!
//! Nodes before [`Gate::COMPACT`](common::gate::Gate::COMPACT) cannot decode this form.

mod lists;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::{ByteBuf, Bytes};

use super::{Bundle, Change, KeyedRow, Replicate};
use crdt::codec::DecodeError;
pub(crate) use lists::{ListReader, ListWriter};
use ring::VnodeId;
use wire::{Durability, Finished};

impl Serialize for Replicate {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self {
            vnode,
            durability,
            changes,
            archives,
            finished,
            is_compact,
        } = self;
        if *is_compact {
            let changes = ByteBuf::from(encode_changes(changes));
            (vnode, durability, changes, archives, finished).serialize(to)
        } else {
            (vnode, durability, changes, archives, finished).serialize(to)
        }
    }
}

/// A [`Replicate`] with its changes in either form.
#[derive(Deserialize)]
pub(super) struct ReceivedReplicate {
    vnode: VnodeId,
    durability: Durability,
    changes: ReceivedChanges,
    #[serde(default)]
    archives: Vec<(usize, u64)>,
    #[serde(default)]
    finished: Option<Finished>,
}

struct ReceivedChanges {
    list: Vec<Change>,
    is_compact: bool,
}

impl From<ReceivedReplicate> for Replicate {
    fn from(received: ReceivedReplicate) -> Self {
        Self {
            vnode: received.vnode,
            durability: received.durability,
            changes: received.changes.list,
            archives: received.archives,
            finished: received.finished,
            is_compact: received.changes.is_compact,
        }
    }
}

impl<'de> Deserialize<'de> for ReceivedChanges {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(ChangesVisitor)
    }
}

struct ChangesVisitor;

impl<'de> Visitor<'de> for ChangesVisitor {
    type Value = ReceivedChanges;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of changes, or its compact form")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Self::Value, E> {
        let list = decode_changes(bytes).map_err(E::custom)?;
        let is_compact = true;
        Ok(ReceivedChanges { list, is_compact })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Self::Value, A::Error> {
        let list = Vec::deserialize(SeqAccessDeserializer::new(list))?;
        let is_compact = false;
        Ok(ReceivedChanges { list, is_compact })
    }
}

fn encode_changes(changes: &[Change]) -> Vec<u8> {
    let mut writer = ListWriter::new(2 * changes.len());
    writer.count(changes.len());
    for (change, last) in with_last(changes) {
        writer.event(&change.event, last.map(|last| &last.event));
        writer.row(&change.delta, last.map(|last| &last.delta));
    }
    writer.finish()
}

fn decode_changes(bytes: &[u8]) -> Result<Vec<Change>, DecodeError> {
    let mut reader = ListReader::new(bytes);
    let changes = reader.list(|reader, last: Option<&Change>| {
        Ok(Change {
            event: reader.event(last.map(|last| &last.event))?,
            delta: reader.row(last.map(|last| &last.delta))?,
        })
    })?;
    reader.finish().map(|()| changes)
}

/// Serializes a bundle as its compact events and rows, followed by the bundle without these.
pub(super) fn serialize_bundle<S: Serializer>(bundle: &Bundle, to: S) -> Result<S::Ok, S::Error> {
    let Bundle { events, rows, .. } = bundle;
    let mut writer = ListWriter::new(events.len() + rows.len());
    writer.count(events.len());
    with_last(events).for_each(|(event, last)| writer.event(event, last));
    writer.count(rows.len());
    for (KeyedRow { key, row }, last) in with_last(rows) {
        writer.key(key);
        writer.row(row, last.map(|last| &last.row));
    }
    let rest = Bundle {
        events: Vec::new(),
        rows: Vec::new(),
        bases: bundle.bases.clone(),
        trimmed: bundle.trimmed.clone(),
        missing_causes: bundle.missing_causes.clone(),
        sender: bundle.sender,
        records: bundle.records.clone(),
    };
    (Bytes::new(&writer.finish()), rest).serialize(to)
}

pub(super) fn deserialize_bundle<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Arc<Bundle>, D::Error> {
    let (lists, rest) = <(ByteBuf, Bundle)>::deserialize(from)?;
    let bundle = with_lists(rest, &lists).map_err(de::Error::custom)?;
    Ok(Arc::new(bundle))
}

fn with_lists(mut bundle: Bundle, lists: &[u8]) -> Result<Bundle, DecodeError> {
    let mut reader = ListReader::new(lists);
    bundle.events = reader.list(ListReader::event)?;
    bundle.rows = reader.list(|reader, last: Option<&KeyedRow>| {
        Ok(KeyedRow {
            key: reader.key()?,
            row: reader.row(last.map(|last| &last.row))?,
        })
    })?;
    reader.finish().map(|()| bundle)
}

/// Returns each item with the one before it.
fn with_last<T>(items: &[T]) -> impl Iterator<Item = (&T, Option<&T>)> {
    items
        .iter()
        .zip([None].into_iter().chain(items.iter().map(Some)))
}
