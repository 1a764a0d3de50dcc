//! The rows of one key in a single buffer.

use std::ops::Range;

/// Rows in their stored form, in the order of their keys.
#[derive(Debug, Default)]
pub(super) struct SortedRows {
    /// Each row's key, followed by the row.
    bytes: Vec<u8>,
    places: Vec<Place>,
}

/// The offsets of a row's key, of the row, and of the row's end.
#[derive(Debug, Clone, Copy)]
struct Place {
    key: usize,
    row: usize,
    end: usize,
}

/// A key, and its row in the stored form.
type Entry<'a> = (&'a [u8], &'a [u8]);

/// A key, and its new row or `None` for a delete.
pub(super) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

impl SortedRows {
    /// Appends a row, whose key must be greater than all others.
    pub(super) fn push(&mut self, (key, row): Entry<'_>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(row);
        self.places.push(Place {
            key: start,
            row: start + key.len(),
            end: self.bytes.len(),
        });
    }

    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    /// Returns the length of all keys and rows.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the memory that the rows take after [`Self::shrink_to_fit`].
    pub(super) fn memory(&self) -> usize {
        size_of::<Self>() + self.bytes.len() + size_of_val(&self.places[..])
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.bytes.shrink_to_fit();
        self.places.shrink_to_fit();
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let (found, row) = self.entry(*self.places.get(self.count_before(key))?);
        (found == key).then_some(row)
    }

    /// Returns the rows with `start <= key < end`.
    pub(super) fn range(
        &self,
        Range { start, end }: Range<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Entry<'_>> + ExactSizeIterator + use<'_> {
        let first = self.count_before(start);
        let places = &self.places[first..self.count_before(end).max(first)];
        places.iter().map(|&place| self.entry(place))
    }

    /// Returns the rows after `changes`, which must be sorted by key.
    pub(super) fn changed(&self, changes: &[Change<'_>]) -> Self {
        let added = changes.iter();
        let added = added.filter_map(|(key, row)| Some(key.len() + (*row)?.len()));
        let mut new = Self {
            bytes: Vec::with_capacity(self.bytes() + added.sum::<usize>()),
            places: Vec::with_capacity(self.len() + changes.len()),
        };
        let mut old = self.places.iter().map(|&it| self.entry(it)).peekable();
        for &(key, row) in changes {
            while let Some(entry) = old.next_if(|&(other, _)| other < key) {
                new.push(entry);
            }
            old.next_if(|&(other, _)| other == key);
            if let Some(row) = row {
                new.push((key, row));
            }
        }
        old.for_each(|entry| new.push(entry));
        new
    }

    fn count_before(&self, key: &[u8]) -> usize {
        (self.places).partition_point(|&place| self.entry(place).0 < key)
    }

    fn entry(&self, Place { key, row, end }: Place) -> Entry<'_> {
        (&self.bytes[key..row], &self.bytes[row..end])
    }
}
