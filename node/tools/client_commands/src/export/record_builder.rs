//! Builds export records from the contents of a key. Each record holds at most what one write may
//! change, and its contents expire together.

use super::record::{ExportRecord, sold_out};
use starling::wire::{Content, Edit, Expiry, Mutation};
use starling::{Key, Kind};

/// Builds the records of one key.
#[derive(Debug)]
pub(super) struct RecordBuilder {
    key: Key,
    kind: Kind,
    /// The record that more contents may be added to.
    current: Option<ExportRecord>,
    /// Approximate number of bytes in it.
    size: usize,
    /// The bytes that its rows take beside their contents.
    overhead: usize,
    /// Whether the key has had a value. All further values are siblings.
    has_value: bool,
    /// When the whole key expires, as the last page has said.
    key_expires_ms: Option<u64>,
}

impl RecordBuilder {
    pub(super) fn new(key: Key, kind: Kind) -> Self {
        Self {
            key,
            kind,
            current: None,
            size: 0,
            overhead: 0,
            has_value: false,
            key_expires_ms: None,
        }
    }

    /// Adds contents, and returns the records that are complete.
    pub(super) fn add(&mut self, contents: Vec<Content>) -> Vec<ExportRecord> {
        let mut complete = Vec::new();
        for Content { edit, expires_ms } in contents {
            match edit.expiry() {
                Some(Expiry::At(time_ms)) => self.key_expires_ms = Some(time_ms),
                Some(_) => self.key_expires_ms = None,
                None => {
                    let most = MAX_OVERHEAD / self.overhead_of_row(&edit);
                    for edit in split(edit, most) {
                        complete.extend(self.add_edit(edit, expires_ms));
                    }
                }
            }
        }
        complete
    }

    /// Handles the end of the key's contents. A bounded counter cannot be deleted, so a listed one
    /// without contents is sold out.
    pub(super) fn handle_end(&mut self) {
        if self.kind == Kind::BoundedCounter && self.current.is_none() {
            self.add_edit(sold_out(), None);
        }
    }

    /// Returns the last record.
    pub(super) fn finish(self) -> Option<ExportRecord> {
        self.current
    }

    fn add_edit(&mut self, edit: Edit, expires_ms: Option<u64>) -> Option<ExportRecord> {
        let size = edit.mutation.bytes();
        let overhead = edit.mutation.rows() * self.overhead_of_row(&edit);
        if let Some(current) = &mut self.current
            && current.expires_ms == expires_ms
            && self.size + size <= MAX_BYTES
            && self.overhead + overhead <= MAX_OVERHEAD
            && current.edits.len() < MAX_EDITS
            && fits_one_write(&current.edits, &edit)
        {
            self.size += size;
            self.overhead += overhead;
            current.edits.push(edit);
            return None;
        }
        let is_value = self.kind == Kind::Value;
        let next = ExportRecord {
            key: self.key.clone(),
            kind: self.kind,
            edits: vec![edit],
            expires_ms,
            key_expires_ms: self.key_expires_ms,
            is_sibling: is_value && self.has_value,
        };
        self.has_value |= is_value;
        self.size = size;
        self.overhead = overhead;
        self.current.replace(next)
    }

    /// Returns the bytes that each row of an edit takes beside its contents.
    fn overhead_of_row(&self, edit: &Edit) -> usize {
        let path: usize = edit.path.iter().map(|name| name.len()).sum();
        self.key.partition.len() + self.key.sort.len() + path + BYTES_PER_ROW
    }
}

/// Whether an edit can be in the same write as others. Several fields can, but two values of one
/// field cannot: the second would replace the first, and in the export they are siblings.
fn fits_one_write(others: &[Edit], edit: &Edit) -> bool {
    let is_same = |other: &Edit| other.is_of_same_field(edit);
    edit.kind == Kind::Sketch || (!edit.path.is_empty() && !others.iter().any(is_same))
}

/// Splits elements or items into edits of at most [`MAX_BYTES`] and `most` rows each.
fn split(edit: Edit, most: usize) -> Vec<Edit> {
    let (Mutation::Add(all) | Mutation::Insert { items: all, .. }) = &edit.mutation else {
        return vec![edit];
    };
    let mut parts = vec![Vec::new()];
    let mut size = 0;
    for one in all {
        size += one.len();
        if size > MAX_BYTES || parts.last().is_some_and(|part| part.len() >= most) {
            parts.push(Vec::new());
            size = one.len();
        }
        parts
            .last_mut()
            .into_iter()
            .for_each(|part| part.push(one.clone()));
    }
    let parts = parts.into_iter().filter(|part| !part.is_empty());
    let of = |part| Edit {
        path: edit.path.clone(),
        kind: edit.kind,
        mutation: match edit.mutation {
            Mutation::Insert { .. } => Mutation::insert(part),
            _ => Mutation::Add(part),
        },
    };
    parts.map(of).collect()
}

/// Bytes in one record, before they are encoded as JSON. A single larger value has a record of its
/// own.
const MAX_BYTES: usize = 512 * 1024;
/// Bytes that the rows of one record take beside their contents. With [`BYTES_PER_ROW`], this also
/// keeps a record below the 10,000 rows of one write.
const MAX_OVERHEAD: usize = 1 << 20;
const BYTES_PER_ROW: usize = 128;
/// Edits in one record.
const MAX_EDITS: usize = 500;

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::{Content, Edit, ExportRecord, Key, Kind, MAX_BYTES, Mutation, RecordBuilder};

    #[test]
    fn a_record_has_no_more_rows_than_one_write_may_change() {
        let set = |name: u8| Content {
            edit: Edit {
                path: vec![ByteBuf::from([b'a' + name])],
                kind: Kind::Set,
                mutation: Mutation::Add(
                    (0..1_000).map(|at| ByteBuf::from(at.to_string())).collect(),
                ),
            },
            expires_ms: None,
        };
        let records = records(Kind::Map, (0..11).map(set).collect());
        assert!(records.iter().map(|record| record.edits.len()).eq([8, 3]));
    }

    fn records(kind: Kind, contents: Vec<Content>) -> Vec<ExportRecord> {
        let mut builder = RecordBuilder::new(Key::new([0xff], "s"), kind);
        let mut records = Vec::new();
        // The contents may arrive in pages of any size.
        for content in contents {
            records.extend(builder.add(vec![content]));
        }
        records.extend(builder.finish());
        for record in &records {
            let line = record.to_json().unwrap();
            assert_eq!(
                ExportRecord::from_json(&line).as_ref(),
                Ok(record),
                "{line}"
            );
        }
        records
    }

    fn content(path: &[&str], kind: Kind, mutation: Mutation, expires_ms: Option<u64>) -> Content {
        let path = path
            .iter()
            .map(|name| ByteBuf::from(name.as_bytes()))
            .collect();
        let edit = Edit {
            path,
            kind,
            mutation,
        };
        Content { edit, expires_ms }
    }

    fn put(value: &[u8]) -> Mutation {
        Mutation::Put(ByteBuf::from(value))
    }

    #[test]
    fn each_sibling_has_a_record_of_its_own() {
        let one = |value: &[u8], expiry| content(&[], Kind::Value, put(value), expiry);
        let records = records(
            Kind::Value,
            vec![one(b"a", None), one(b"\xfe", None), one(b"c", Some(7))],
        );
        let siblings: Vec<_> = records.iter().map(|record| record.is_sibling).collect();
        assert_eq!(siblings, [false, true, true]);
        assert_eq!(records[2].expires_ms, Some(7));
    }

    #[test]
    fn fields_share_a_record_if_one_write_can_set_them() {
        let of = |name, kind, mutation| content(&["a", name], kind, mutation, None);
        let insert = |item: &str| Mutation::insert(vec![ByteBuf::from(item)]);
        let records = records(
            Kind::Map,
            vec![
                of("hits", Kind::Counter, Mutation::Increment(-3)),
                of("seen", Kind::Sketch, put(b"\x01x")),
                of("seen", Kind::Sketch, put(b"\x02y")),
                of("note", Kind::Value, put(b"one")),
                of("note", Kind::Value, put(b"two")),
                of("list", Kind::List, insert("1")),
                of("vip", Kind::DisableFlag, Mutation::Switch(false)),
                content(&["z"], Kind::Register, put(b"r"), Some(1_766_000_000_000)),
            ],
        );
        let edits: Vec<_> = records.iter().map(|record| record.edits.len()).collect();
        assert_eq!(edits, [4, 3, 1]);
        assert!(records.iter().all(|record| !record.is_sibling));
    }

    #[test]
    fn a_large_set_is_split_into_several_records() {
        let element = |byte: u8| ByteBuf::from(vec![byte; 4_000]);
        let elements: Vec<_> = (0..250).map(element).collect();
        let count = elements.len();
        let records = records(
            Kind::Set,
            vec![content(&[], Kind::Set, Mutation::Add(elements), None)],
        );
        let parts = records.iter().map(|record| match &record.edits[..] {
            [
                Edit {
                    mutation: Mutation::Add(part),
                    ..
                },
            ] => part.len(),
            other => panic!("{other:?}"),
        });
        let parts: Vec<usize> = parts.collect();
        assert_eq!(parts.iter().sum::<usize>(), count);
        assert!(parts.iter().all(|part| part * 4_000 <= MAX_BYTES));
    }
}
