//! Selects the rows that a request reads: of a key, a field or a part of it, or of a page.

use serde_bytes::ByteBuf;

use super::failure;
use super::kinds::{is_one_row, kind_entry};
use super::location::KeyLocation;
use crate::base::keys::{KeyPrefix, successor};
use crate::base::marks::samples;
use crate::base::messages::{PageLimit, Range, Selection};
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use crdt::kinds::rules::RowLayout;
use wire::{Failure, Kind, Page, Part, ScanRequest};

/// A key, or a field of a map.
pub(super) struct Field<'a> {
    /// The steps to the field. The root is the key itself.
    pub(super) path: &'a Path,
    pub(super) kind: Kind,
}

impl Field<'_> {
    /// Returns the rows of a part of the field.
    pub(super) fn selection(
        &self,
        location: &KeyLocation<'_>,
        part: &Part,
    ) -> Result<Selection, Failure> {
        let key = &location.prefix;
        let Some(leaf) = kind_entry(self.kind).leaf else {
            return self.selection_of_map(location, part);
        };
        match (part, leaf.rules().rows) {
            (Part::Whole, RowLayout::One) => Ok(Selection::Row(key.row_at(self.path, leaf, &[]))),
            (Part::Whole, RowLayout::Parts | RowLayout::Elements(_) | RowLayout::Items(_)) => {
                Ok(Selection::Range(all(key.leaf_range(self.path, leaf))))
            }
            (Part::Element(element), RowLayout::Elements(_)) => {
                wire::check_element(element).map_err(|error| failure::of_limit(&error))?;
                Ok(Selection::Row(key.row_at(self.path, leaf, element)))
            }
            (
                Part::Page(page) | Part::Count(page),
                RowLayout::Elements(_) | RowLayout::Items(_),
            ) => {
                page.check().map_err(|error| failure::of_limit(&error))?;
                Ok(Selection::Range(self.page(key, leaf, page)))
            }
            (Part::Estimate, RowLayout::Elements(_) | RowLayout::Items(_)) => {
                Ok(Selection::Sample(sample(key.leaf_range(self.path, leaf))))
            }
            (Part::Excerpt(_) | Part::Slice { .. } | Part::Passing(_), _) => {
                Err(failure::bad_request(&NO_EXCERPT))
            }
            (Part::Element(_), RowLayout::One | RowLayout::Parts | RowLayout::Items(_)) => {
                Err(failure::bad_request(&NO_ELEMENTS))
            }
            (
                Part::Page(_) | Part::Count(_) | Part::Estimate,
                RowLayout::One | RowLayout::Parts,
            ) => Err(failure::bad_request(
                &"only sets, lists and maps can be read in pages or have a length; nothing was \
                  read",
            )),
        }
    }

    fn selection_of_map(
        &self,
        location: &KeyLocation<'_>,
        part: &Part,
    ) -> Result<Selection, Failure> {
        let key = &location.prefix;
        let depth = u8::try_from(self.path.names().len()).unwrap_or(u8::MAX);
        match part {
            Part::Whole | Part::Passing(_) => Ok(Selection::Range(all(key.field_range(self.path)))),
            Part::Page(page) | Part::Count(page) => {
                page.check().map_err(|error| failure::of_limit(&error))?;
                let range = self.page_of_fields(key, page)?;
                let most = page.limit;
                Ok(Selection::Page(range, PageLimit::Fields { most, depth }))
            }
            Part::Estimate => Ok(Selection::Names {
                range: sample(key.field_range(self.path)),
                depth,
            }),
            Part::Slice { cursor, .. } if self.path.names().is_empty() => {
                let (from, to) = key.field_range(self.path);
                let cursor = cursor.to_vec().min(to.clone());
                Ok(Selection::Range(rest_of_page(
                    from,
                    to,
                    Some(cursor),
                    false,
                    ROWS_PER_PAGE,
                )))
            }
            Part::Excerpt(_) | Part::Slice { .. } => Err(failure::bad_request(&NO_EXCERPT)),
            Part::Element(_) => Err(failure::bad_request(&NO_ELEMENTS)),
        }
    }

    /// Returns the rows of a page of a map's fields.
    fn page_of_fields(&self, key: &KeyPrefix, page: &Page) -> Result<Range, Failure> {
        let start = |name: &[u8]| key.fields_from(self.path, name);
        let from = page.from.as_ref().map_or_else(|| start(b""), |n| start(n));
        let end = || key.field_range(self.path).1;
        let to = page.to.as_ref().map_or_else(end, |name| start(name));
        let cursor = page.cursor.as_ref();
        let cursor = cursor.map(|cursor| match FieldCursor::decode(cursor)? {
            FieldCursor::Name(name) => Ok(start(&name)),
            FieldCursor::Row(row) => Ok(row),
        });
        // One row more tells a page that ends with its last field from one that cuts the field.
        let rows = page.limit.max(ROWS_PER_PAGE) + 1;
        let cursor = cursor.transpose()?;
        Ok(rest_of_page(from, to, cursor, page.reverse, rows))
    }

    /// Returns the rows of a page of elements or items.
    fn page(&self, key: &KeyPrefix, leaf: Leaf, page: &Page) -> Range {
        let row = |part: &[u8]| key.row_at(self.path, leaf, part).as_bytes().to_vec();
        let (first, end) = key.leaf_range(self.path, leaf);
        let from = page.from.as_ref().map_or(first, |part| row(part));
        let to = page.to.as_ref().map_or(end, |part| row(part));
        // The cursor is the part of the last row that was shown.
        let next = page.cursor.as_ref().map(|part| match page.reverse {
            false => successor(&row(part)),
            true => row(part),
        });
        rest_of_page(from, to, next, page.reverse, page.limit)
    }
}

/// Where a page of a map's fields begins.
///
/// ```text
///   0 | name: with this field          1 | row key: with this row
/// ```
pub(super) enum FieldCursor {
    Name(Vec<u8>),
    Row(Vec<u8>),
}

impl FieldCursor {
    pub(super) fn encode(&self) -> ByteBuf {
        let (tag, place) = match self {
            Self::Name(name) => (NAME, name),
            Self::Row(row) => (ROW, row),
        };
        ByteBuf::from([&[tag], &place[..]].concat())
    }

    fn decode(cursor: &[u8]) -> Result<Self, Failure> {
        match cursor {
            [NAME, name @ ..] => Ok(Self::Name(name.to_vec())),
            [ROW, row @ ..] => Ok(Self::Row(row.to_vec())),
            _ => Err(failure::bad_request(&BAD_CURSOR)),
        }
    }
}

/// Returns the rows of the keys that a page of a scan asks for.
pub(super) fn keys_of_scan(location: &KeyLocation<'_>, scan: &ScanRequest) -> Selection {
    let prefix = |sort: &[u8]| location.prefix_of(&scan.partition, sort);
    let start = |sort: &ByteBuf| prefix(sort).as_bytes().to_vec();
    let page = &scan.page;
    let (first, end) = location.prefix.partition_range();
    let from = page.from.as_ref().map_or(first, start);
    let to = page.to.as_ref().map_or(end, start);
    // The cursor is the last sort key that was shown.
    let next = page.cursor.as_ref().map(|sort| match page.reverse {
        false => prefix(sort).end(),
        true => start(sort),
    });
    let rows = match (is_one_row(scan.kind), location.bucket.has_key_expiry()) {
        (true, false) => page.limit,
        // A key usually has one lifetime, and the first key must fit with all of them.
        (true, true) => 2 * page.limit + LIFETIMES_OF_ONE_KEY,
        (false, _) => ROWS_PER_PAGE,
    };
    let range = rest_of_page(from, to, next, page.reverse, rows);
    Selection::Page(range, PageLimit::Keys(page.limit))
}

/// Returns the rows from `from` to `to` that follow the cursor. The cursor is the first row of the
/// rest, or in a reverse page the end of it.
fn rest_of_page(
    from: Vec<u8>,
    to: Vec<u8>,
    cursor: Option<Vec<u8>>,
    reverse: bool,
    rows: u32,
) -> Range {
    let (from, to) = match (cursor, reverse) {
        (None, _) => (from, to),
        (Some(cursor), false) => (from.max(cursor), to),
        (Some(cursor), true) => (from, to.min(cursor)),
    };
    Range {
        from: ByteBuf::from(from),
        to: ByteBuf::from(to),
        reverse,
        limit: Some(rows),
    }
}

fn all((from, to): (Vec<u8>, Vec<u8>)) -> Range {
    Range {
        from: ByteBuf::from(from),
        to: ByteBuf::from(to),
        reverse: false,
        limit: None,
    }
}

/// Returns a range of which a replica sends a sample if it has more rows than are counted.
fn sample(range: (Vec<u8>, Vec<u8>)) -> Range {
    Range {
        limit: Some(samples::COUNTED),
        ..all(range)
    }
}

const NO_ELEMENTS: &str = "only a set has elements; nothing was read";
const NO_EXCERPT: &str = "only a whole map has excerpts, slices and filters; nothing was read";
const BAD_CURSOR: &str = "the cursor does not belong to a page of fields; nothing was read: start \
                          again with the first page";

/// More lifetimes than the sweep leaves to a key.
const LIFETIMES_OF_ONE_KEY: u32 = 256;

const NAME: u8 = 0;
const ROW: u8 = 1;

/// The most rows that a replica reads for one page where a key or a field has many rows.
pub(super) const ROWS_PER_PAGE: u32 = 4_096;
