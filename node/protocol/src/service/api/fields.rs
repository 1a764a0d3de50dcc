//! Pages of a map: fields in the order of their names, each with everything that it holds.
//!
//! A page is a stretch of rows, and a field may have many rows. If the rows were cut off, the last
//! field may lack some of them. So it is left to the next page, which begins with it:
//!
//! ```text
//!   rows     a  b b b  c c c c c | c c d        cut within c
//!   page 1   a  b                               next: c
//!   page 2             c c c c c c  d
//! ```
//!
//! A page may begin with a field and cut the same field. Then the next page continues at the
//! field's first visible row, because very many cleared or expired rows may come before it. If a
//! page begins with a visible row and still cuts the field, no page can hold the field. The request
//! is refused, and the message names the field. If the fields are only counted, this one counts as
//! one.

use serde_bytes::ByteBuf;

use super::client_api::ClientApi;
use super::expiry::ttl_of;
use super::failure::{self, Work};
use super::kinds::{Detail, StateQuery, state, visible_rows};
use super::selection::FieldCursor;
use crate::base::fingerprint::shows_something;
use crate::base::keys::{KeyPrefix, RowKey, successor};
use crate::base::messages::Range;
use crate::coordinator::{OperationError, ReadDone};
use crdt::Row;
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use wire::{Failure, ReadResponse, Response, State};

/// A page of a map's fields: what is kept of the request while it is in flight.
#[derive(Debug)]
pub(super) struct FieldPage {
    query: StateQuery,
    /// The fields are counted and not shown.
    is_counted: bool,
    key: KeyPrefix,
    /// The steps to the map.
    path: Path,
    range: Range,
    /// The most names that the page may have.
    limit: usize,
}

impl FieldPage {
    /// Creates a page of the fields whose rows lie in `range`.
    pub(super) fn new(
        key: KeyPrefix,
        path: Path,
        range: Range,
        limit: u32,
        query: StateQuery,
    ) -> Self {
        Self {
            range,
            limit: usize::try_from(limit).unwrap_or(usize::MAX),
            is_counted: query.detail == Detail::Count,
            query: StateQuery {
                // The elements of a field keep their order in a reverse page.
                reverse: false,
                detail: Detail::Values,
                ..query
            },
            key,
            path,
        }
    }

    /// Returns the name of the field in which the rows were cut off.
    fn cut_field(&self, done: &ReadDone) -> Result<Option<Vec<u8>>, Failure> {
        let Some(until) = &done.until else {
            return Ok(None);
        };
        let row = RowKey::decode(until);
        let row = row.map_err(|error| failure::unshowable(&error.to_string()))?;
        Ok(self.name(&row))
    }

    fn name(&self, row: &RowKey) -> Option<Vec<u8>> {
        row.path().names().get(self.query.depth).map(|n| n.to_vec())
    }

    /// Returns whether the page begins with this field, at its first row or a later one.
    fn begins_with(&self, name: &[u8]) -> bool {
        if self.range.reverse {
            self.range.to[..] <= self.key.fields_from(&self.path, &successor(name))[..]
        } else {
            self.range.from[..] >= self.key.fields_from(&self.path, name)[..]
        }
    }

    /// Returns the cursor of a page that begins with a field.
    fn cursor_at(&self, name: &[u8]) -> ByteBuf {
        let name = if self.range.reverse {
            successor(name)
        } else {
            name.to_vec()
        };
        FieldCursor::Name(name).encode()
    }

    /// Returns the cursor of a page that begins after a field.
    fn cursor_after(&self, name: &[u8]) -> ByteBuf {
        let name = if self.range.reverse {
            name.to_vec()
        } else {
            successor(name)
        };
        FieldCursor::Name(name).encode()
    }

    /// Returns the cursor of a page that continues within the first field of this one, at the first
    /// row that shows something. `None` if this page began with such a row: then no page can hold
    /// the field.
    fn cursor_within(&self, done: &ReadDone) -> Option<ByteBuf> {
        let now_ms = self.query.now_ms;
        let shows = |(key, row): &(&RowKey, &Row)| {
            let is_reset = key.leaf() == Leaf::Share && !shows_something(key, row);
            !is_reset && row.expiries_ms().any(|at_ms| now_ms < at_ms)
        };
        let mut showing = done.rows.iter().filter(shows);
        let (row, is_ahead) = if self.range.reverse {
            let last = showing.next_back();
            let row = last.map(|(key, _)| successor(key.as_bytes()));
            let row = row.or_else(|| done.until.as_ref().map(|until| until.to_vec()))?;
            let is_ahead = row[..] < self.range.to[..];
            (row, is_ahead)
        } else {
            let row = showing.next().map(|(key, _)| key.as_bytes().to_vec());
            let row = row.or_else(|| done.until.as_ref().map(|until| successor(until)))?;
            let is_ahead = row[..] > self.range.from[..];
            (row, is_ahead)
        };
        is_ahead.then(|| FieldCursor::Row(row).encode())
    }
}

impl ClientApi {
    /// Returns a page of fields, or their number.
    pub(super) fn fields_response(
        &self,
        page: &FieldPage,
        done: Result<ReadDone, OperationError>,
    ) -> Result<Response, Failure> {
        let mut done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
        let now_ms = page.query.now_ms;
        let mut next = None;
        let cut = page.cut_field(&done)?;
        // The page has room for this field alone, and cuts it.
        let too_large = cut.as_ref().filter(|name| page.begins_with(name));
        let within = too_large.and_then(|_| page.cursor_within(&done));
        if let (None, Some(name)) = (too_large, &cut) {
            done.rows
                .retain(|row, _| page.name(row).as_ref() != Some(name));
            next = Some(page.cursor_at(name));
        }
        let State::Map(mut found) = state(page.query, &done.rows)? else {
            return Err(failure::unshowable("a map is shown as something else"));
        };
        if let Some(name) = too_large {
            if page.is_counted && !found.is_empty() {
                next = Some(page.cursor_after(name));
            } else {
                next = Some(within.ok_or_else(|| failure::field_too_large_to_scan(name))?);
                found.clear();
            }
        }
        if page.range.reverse {
            found.reverse();
        }
        let mut names = 0;
        let mut fields = Vec::with_capacity(found.len());
        let mut last: Option<ByteBuf> = None;
        for field in found {
            if last.as_ref() != Some(&field.name) {
                if names == page.limit {
                    next = last.map(|last| page.cursor_after(&last));
                    break;
                }
                names += 1;
                last = Some(field.name.clone());
            }
            fields.push(field);
        }
        Ok(Response::Read(ReadResponse {
            state: if page.is_counted {
                State::Number(i64::try_from(names).ok())
            } else {
                State::Map(fields)
            },
            context: ByteBuf::new(),
            answered: done.answered,
            next,
            ttl_ms: ttl_of(&visible_rows(now_ms, done.rows.iter()), now_ms),
        }))
    }
}
