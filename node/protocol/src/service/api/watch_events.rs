//! Turns the rows in a page of a watch into the events that its client sees.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::accepted::Watched;
use super::client_api::ClusterView;
use super::failure::{self, Work};
use super::kinds::{
    StateQuery, fingerprint_of, key_exists, kind_entry, kind_of, shows_default, state, visible_rows,
};
use crate::base::fingerprint::shows_something;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::{ChangePage, KeyUpdate, Refusal};
use crate::coordinator::{OperationError, context_of_reader};
use crdt::{Context, Row};
use wire::{Failure, Key, KeyPart, Kind, State, WatchEvent};

type Rows = BTreeMap<RowKey, Row>;

/// Returns the events of a page.
pub(super) fn events_of(
    cluster: &ClusterView,
    watched: Watched,
    page: &ChangePage,
) -> Vec<WatchEvent> {
    let query = StateQuery {
        now_ms: page.read_ms,
        ..watched.query
    };
    let tokens = &cluster.tokens;
    let bases = Context::of(page.position.shown.bases());
    let whole = |key: Key, rows: &Rows| {
        let Some(state) = present(query, rows)? else {
            return Ok(Some(WatchEvent::Removed(key)));
        };
        let scope = tokens.scope(watched.bucket, &key, None);
        let visible = visible_rows(query.now_ms, rows.iter());
        let fingerprint = Some(fingerprint_of(query.kind, &visible));
        let context = tokens.seal_read(scope, &context_of_reader(&bases, rows), rows, fingerprint);
        Ok(Some(WatchEvent::Changed {
            key,
            state,
            context: ByteBuf::from(context.ok_or_else(failure::context_too_large)?),
            expires_ms: last_expiry(rows),
        }))
    };
    let event = |update: &KeyUpdate| {
        let key = key_of(update);
        let event = match update {
            KeyUpdate::Whole(..) if watched.is_strong => Ok(Some(WatchEvent::Candidate(key))),
            KeyUpdate::Whole(_, rows) => whole(key, rows),
            KeyUpdate::Part(row, rows) => part(query, key, row, rows),
            KeyUpdate::Cleared(_) => Ok(Some(WatchEvent::Cleared(key))),
            KeyUpdate::TooLarge(_) => Err(failure::of_operation(
                OperationError::Refused(Refusal::TooLarge),
                Work::Read,
            )),
        };
        // One key that cannot be shown must not stop the watch of all others.
        event.unwrap_or_else(|Failure { message, .. }| {
            Some(WatchEvent::Unreadable {
                key: key_of(update),
                message,
            })
        })
    };
    let is_removal = |event: &WatchEvent| {
        matches!(
            event,
            WatchEvent::Removed(_) | WatchEvent::Part { state: None, .. }
        )
    };
    let events = page.updates.iter().filter_map(event);
    events
        .filter(|event| !(page.is_scanned && is_removal(event)))
        .collect()
}

pub(super) fn key_of(update: &KeyUpdate) -> Key {
    let of = |prefix: &KeyPrefix| {
        let (partition, sort) = prefix.keys();
        Key {
            partition: ByteBuf::from(partition),
            sort: ByteBuf::from(sort),
        }
    };
    match update {
        KeyUpdate::Whole(key, _) | KeyUpdate::Cleared(key) | KeyUpdate::TooLarge(key) => of(key),
        KeyUpdate::Part(row, _) => of(&row.prefix()),
    }
}

/// Returns the event for a part. `None` if a displaced bucket of another kind has left it behind.
fn part(
    query: StateQuery,
    key: Key,
    row: &RowKey,
    rows: &Rows,
) -> Result<Option<WatchEvent>, Failure> {
    let kind = if row.is_in_field() {
        kind_of(row.leaf()).filter(|_| query.kind == Kind::Map)
    } else {
        Some(query.kind).filter(|&kind| kind_entry(kind).leaf == Some(row.leaf()))
    };
    let Some(kind) = kind else { return Ok(None) };
    let is_element = row.leaf().rules().rows.presence().is_some();
    let part = KeyPart {
        path: row
            .path()
            .names()
            .iter()
            .map(|name| ByteBuf::from(&name[..]))
            .collect(),
        kind,
        element: is_element.then(|| ByteBuf::from(row.part())),
    };
    let state = present(StateQuery { kind, ..query }, rows)?;
    let is_default = shows_default(kind, &visible_rows(query.now_ms, rows.iter()));
    Ok(Some(WatchEvent::Part {
        key,
        part,
        state,
        is_default,
    }))
}

/// Returns the state of a key or a part, if it exists.
fn present(query: StateQuery, rows: &Rows) -> Result<Option<State>, Failure> {
    let visible = visible_rows(query.now_ms, rows.iter());
    if visible.is_empty() {
        return Ok(None);
    }
    let state = state(query, rows)?;
    Ok(key_exists(query.kind, &state, &visible).then_some(state))
}

/// Returns when the last version expires. `None` if one does not.
fn last_expiry(rows: &Rows) -> Option<u64> {
    let shown = rows.iter().filter(|(key, row)| shows_something(key, row));
    let last_ms = shown.flat_map(|(_, row)| row.expiries_ms()).max();
    last_ms.filter(|&at_ms| at_ms != u64::MAX)
}
