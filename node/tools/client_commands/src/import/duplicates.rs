//! Finds the records of a file that repeat a key: exactly, and in bounded memory.
//!
//! Hashes of 128 bits stand for the keys. When too many are in memory, they move to temporary
//! files, which divide them by some of their bits. Equal keys meet in one file, and each file is
//! then checked in the same way, by the next bits. Beyond two million keys, the check needs 24
//! bytes for each record in `TMPDIR`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use starling::Key;

/// Follows the keys of a file.
#[derive(Debug)]
pub(super) struct Duplicates {
    /// The first record with each hash, since the last move to the files.
    seen: BTreeMap<u128, u64>,
    limit: usize,
    /// How many bits of the hashes have divided them so far.
    used_bits: u32,
    parts: Vec<BufWriter<File>>,
    repeats: Repeats,
}

/// The records that have the key of an earlier one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Repeats {
    pub(super) count: u64,
    /// The number of the first of them, and that of the earlier record with its key.
    pub(super) first: Option<(u64, u64)>,
}

impl Duplicates {
    pub(super) fn new() -> Self {
        Self {
            seen: BTreeMap::new(),
            limit: MAX_KEYS,
            used_bits: 0,
            parts: Vec::new(),
            repeats: Repeats::default(),
        }
    }

    pub(super) fn handle_key(&mut self, record: u64, key: &Key) -> io::Result<()> {
        self.insert(hash_of(key), record)
    }

    fn insert(&mut self, hash: u128, record: u64) -> io::Result<()> {
        match self.seen.entry(hash) {
            Entry::Vacant(entry) => drop(entry.insert(record)),
            Entry::Occupied(earlier) => {
                let pair = (record, *earlier.get());
                self.repeats.count += 1;
                self.repeats.first = Some(self.repeats.first.map_or(pair, |it| it.min(pair)));
            }
        }
        if self.seen.len() >= self.limit {
            self.move_to_files()?;
        }
        Ok(())
    }

    fn move_to_files(&mut self) -> io::Result<()> {
        while self.parts.len() < 1 << PART_BITS {
            self.parts.push(BufWriter::new(tempfile::tempfile()?));
        }
        for (hash, record) in std::mem::take(&mut self.seen) {
            let [.., bits] = hash.rotate_right(self.used_bits).to_be_bytes();
            let part = &mut self.parts[usize::from(bits) % (1 << PART_BITS)];
            part.write_all(&hash.to_be_bytes())?;
            part.write_all(&record.to_be_bytes())?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<Repeats> {
        if !self.parts.is_empty() {
            self.move_to_files()?;
        }
        for part in self.parts {
            let mut part = BufReader::new(part.into_inner()?);
            part.rewind()?;
            let mut inner = Self {
                limit: self.limit,
                used_bits: self.used_bits + PART_BITS,
                repeats: self.repeats,
                ..Self::new()
            };
            let (mut hash, mut record) = ([0; 16], [0; 8]);
            while !part.fill_buf()?.is_empty() {
                part.read_exact(&mut hash)?;
                part.read_exact(&mut record)?;
                inner.insert(u128::from_be_bytes(hash), u64::from_be_bytes(record))?;
            }
            self.repeats = inner.finish()?;
        }
        Ok(self.repeats)
    }
}

/// Returns the hash that stands for a key.
pub(super) fn hash_of(key: &Key) -> u128 {
    xxh3_128_with_seed(&key.partition, xxh3_64(&key.sort))
}

/// These take about 80 MB.
const MAX_KEYS: usize = 2_000_000;
/// The hashes are divided among 32 files.
const PART_BITS: u32 = 5;

#[cfg(test)]
mod tests {
    use super::{Duplicates, Key, Repeats};

    fn follow(keys: impl Iterator<Item = u64>) -> Repeats {
        let mut duplicates = Duplicates::new();
        duplicates.limit = 100;
        for (record, key) in (1..).zip(keys) {
            let key = Key::new("k", key.to_string());
            duplicates.handle_key(record, &key).unwrap();
            assert!(duplicates.seen.len() < 100);
        }
        duplicates.finish().unwrap()
    }

    #[test]
    fn a_small_file_is_counted_exactly() {
        let repeats = follow([1, 2, 1, 1, 2].into_iter());
        assert_eq!((repeats.count, repeats.first), (3, Some((3, 1))));
    }

    #[test]
    fn a_file_of_a_hundred_times_the_limit_is_counted_exactly() {
        assert_eq!(follow(0..10_000), Repeats::default());
        let one = follow((0..10_000).chain([7]));
        assert_eq!((one.count, one.first), (1, Some((10_001, 8))));
        let many = follow((0..10_000).chain([9, 9]).chain(0..5_000));
        assert_eq!((many.count, many.first), (5_002, Some((10_001, 10))));
    }
}
