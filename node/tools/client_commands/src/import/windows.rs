//! Decides which records of a file form loads.
//!
//! A load has one operation id, so every run of an import must give it the same members. These
//! therefore follow from the file alone, never from timing, options or the state of the cluster.
//! The file is cut into windows, and the plain values of a window are grouped by their partition of
//! the ring. The groups are sent in the order of their first lines, and the records are numbered in
//! that order, so the members of a load have consecutive numbers.
//!
//! ```text
//!   line        1  2  3  4  5  6
//!   partition   A  B  A  -  B  A       line 4 is invalid, large, expiring or a sibling
//!   groups      [1 3 6] [2 5] [4]      two loads, and a record that is written alone
//!   numbers      1 2 3   4 5   6
//! ```
//!
//! The check before the first write takes a digest of each window. The import sends a window only
//! if it still has that digest, and resumes only if all digests are the same.
//!
//! A load has up to 100 keys, and each keeps its own error, time to live and share of a quota. A
//! record above 16 KiB is written alone. A whole file is written without loads if it repeats a key,
//! with `--replace`, and into a bucket that is sloppy, strong or has a key expiry.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::Xxh3Default;

use super::duplicates::hash_of;
use super::plan::ImportPlan;
use super::source::RecordReader;
use crate::export::ExportRecord;
use starling::wire::{Edit, Mutation};
use starling::{Key, Kind};

/// The windows of a whole file.
#[derive(Debug, Default)]
pub(super) struct Windows {
    pub(super) digests: Vec<u64>,
    /// Whether a sibling does not directly follow another line of its key, as it does in an export.
    /// The key may then be in a load, which could overtake the sibling.
    pub(super) has_stray_sibling: bool,
}

/// Follows the records of a file, and finds its windows.
#[derive(Default)]
pub(super) struct WindowFinder {
    found: Windows,
    open: Gauge,
    /// The hash of the previous record's key; `None` after an invalid record.
    previous_key: Option<u128>,
}

/// The records of one window, in the order of the file.
pub(super) struct Window {
    entries: Vec<Entry>,
    gauge: Gauge,
}

/// A record as a write, or what is wrong with it.
pub(super) struct Entry {
    pub(super) line: u64,
    pub(super) record: Result<ExportRecord, String>,
}

/// Records that are sent together.
pub(super) enum Group {
    Alone(Entry),
    /// At least two records, each with its line.
    Load(Vec<(u64, ExportRecord)>),
}

/// Tells when a window is full, and computes its digest.
#[derive(Default)]
struct Gauge {
    records: usize,
    bytes: usize,
    hasher: Xxh3Default,
}

impl Windows {
    /// Identifies the members of all loads in a ring with this many partitions.
    pub(super) fn digest(&self, partitions: u32) -> u64 {
        let mut hasher = Xxh3Default::new();
        hasher.update(&partitions.to_be_bytes());
        for digest in &self.digests {
            hasher.update(&digest.to_be_bytes());
        }
        hasher.digest()
    }
}

impl WindowFinder {
    pub(super) fn handle_record(&mut self, record: Result<&ExportRecord, &String>) {
        let key = record.ok().map(|record| hash_of(&record.key));
        let is_sibling = record.is_ok_and(|record| record.is_sibling);
        self.found.has_stray_sibling |= is_sibling && key != self.previous_key;
        self.previous_key = key;
        self.open.add(record);
        if self.open.is_full() {
            let full = std::mem::take(&mut self.open);
            self.found.digests.push(full.digest());
        }
    }

    pub(super) fn finish(mut self) -> Windows {
        if self.open.records > 0 {
            self.found.digests.push(self.open.digest());
        }
        self.found
    }
}

impl Window {
    /// Reads the next window, which is empty at the end of the file.
    pub(super) fn read(records: &mut RecordReader, plan: &ImportPlan) -> anyhow::Result<Self> {
        let mut window = Self {
            entries: Vec::new(),
            gauge: Gauge::default(),
        };
        while !window.gauge.is_full()
            && let Some(next) = records.next()?
        {
            let record = next.record.and_then(|record| plan.convert(&record));
            window.push(next.line, record);
        }
        Ok(window)
    }

    fn push(&mut self, line: u64, record: Result<ExportRecord, String>) {
        self.gauge.add(record.as_ref());
        self.entries.push(Entry { line, record });
    }

    pub(super) fn digest(&self) -> u64 {
        self.gauge.digest()
    }

    /// Returns the groups in the order in which they are sent.
    pub(super) fn into_groups(self, partition_of: impl Fn(&Key) -> u32) -> Vec<Group> {
        let mut groups = Vec::new();
        // The index and the bytes of each partition's last load.
        let mut open: BTreeMap<u32, (usize, usize)> = BTreeMap::new();
        let mut entries = self.entries.into_iter().peekable();
        while let Some(Entry { line, record }) = entries.next() {
            // The lines of one key are written in order. The next window may begin with a sibling.
            let may_have_sibling = entries.peek().map_or_else(
                || self.gauge.is_full(),
                |next| next.record.as_ref().is_ok_and(|next| next.is_sibling),
            );
            let record = match record {
                Ok(record) if is_plain(&record) && !may_have_sibling => record,
                record => {
                    groups.push(Group::Alone(Entry { line, record }));
                    continue;
                }
            };
            let (partition, size) = (partition_of(&record.key), bytes_of(&record));
            if let Some((at, bytes)) = open.get_mut(&partition)
                && let Group::Load(members) = &mut groups[*at]
                && members.len() < MAX_LOAD_KEYS
                && *bytes + size <= MAX_LOAD_BYTES
            {
                members.push((line, record));
                *bytes += size;
            } else {
                open.insert(partition, (groups.len(), size));
                groups.push(Group::Load(vec![(line, record)]));
            }
        }
        groups.into_iter().map(Group::unwrap_single).collect()
    }
}

impl Group {
    /// Turns a load of one record into an ordinary write, which costs no more.
    fn unwrap_single(self) -> Self {
        let Self::Load(members) = self else {
            return self;
        };
        match <[_; 1]>::try_from(members) {
            Ok([(line, record)]) => Self::Alone(Entry {
                line,
                record: Ok(record),
            }),
            Err(members) => Self::Load(members),
        }
    }
}

impl Gauge {
    /// Invalid records enter the digest only by their effect on others. So an import that has
    /// stopped at a footer can be resumed with `--skip-footer`.
    fn add(&mut self, record: Result<&ExportRecord, &String>) {
        self.records += 1;
        match record {
            Ok(record) => {
                self.bytes += bytes_of(record);
                let hasher = &mut self.hasher;
                hasher.update(&(self.records as u64).to_be_bytes());
                hasher.update(&(self.bytes as u64).to_be_bytes());
                hasher.update(&hash_of(&record.key).to_be_bytes());
                hasher.update(&[is_plain(record).into(), record.is_sibling.into()]);
                hasher.update(value_of(record).unwrap_or_default());
            }
            // The wording of a short error may change without moving the windows.
            Err(why) if why.len() < LONG_ERROR => {}
            Err(why) => self.bytes += why.len(),
        }
    }

    fn is_full(&self) -> bool {
        self.records >= MAX_WINDOW_RECORDS || self.bytes >= MAX_WINDOW_BYTES
    }

    fn digest(&self) -> u64 {
        self.hasher.digest() ^ u64::from(self.is_full())
    }
}

/// Returns the bytes of a record's key and contents.
pub(super) fn bytes_of(record: &ExportRecord) -> usize {
    let contents: usize = record.edits.iter().map(|edit| edit.mutation.bytes()).sum();
    record.key.partition.len() + record.key.sort.len() + contents
}

/// Whether a record is a small put that is the same in every run. The time that an expiring value
/// has left is not, and a key that is too long would fail the whole load.
fn is_plain(record: &ExportRecord) -> bool {
    value_of(record).is_some()
        && !record.is_sibling
        && record.gone_at_ms().is_none()
        && bytes_of(record) <= MAX_LOAD_BYTES / 4
        && record.key.check().is_ok()
}

fn value_of(record: &ExportRecord) -> Option<&[u8]> {
    match &record.edits[..] {
        [
            Edit {
                kind: Kind::Value,
                mutation: Mutation::Put(value),
                ..
            },
        ] => Some(value),
        _ => None,
    }
}

// A change of these numbers changes the members of loads, and so the format of the progress file.

/// Gives each of 256 partitions 64 keys.
const MAX_WINDOW_RECORDS: usize = 16_384;
const MAX_WINDOW_BYTES: usize = 8 << 20;
/// A load is atomic, so live writes to its partition wait for all of it.
const MAX_LOAD_KEYS: usize = 100;
const MAX_LOAD_BYTES: usize = 64 << 10;
const LONG_ERROR: usize = 1_024;

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::{
        Edit, ExportRecord, Gauge, Group, Key, Kind, MAX_LOAD_KEYS, MAX_WINDOW_RECORDS, Mutation,
        Window, WindowFinder, Windows,
    };

    type Line = Result<ExportRecord, String>;

    fn put(key: &str, size: usize) -> ExportRecord {
        let value = Mutation::Put(ByteBuf::from(vec![b'x'; size]));
        ExportRecord {
            key: Key::from(key),
            kind: Kind::Value,
            edits: vec![Edit::of_key(Kind::Value, value)],
            expires_ms: None,
            key_expires_ms: None,
            is_sibling: false,
        }
    }

    fn sibling(key: &str) -> ExportRecord {
        ExportRecord {
            is_sibling: true,
            ..put(key, 1)
        }
    }

    /// Returns the lines of each group. The first letter of a key is its partition.
    fn groups(lines: impl IntoIterator<Item = Line>) -> Vec<Vec<u64>> {
        let mut window = Window {
            entries: Vec::new(),
            gauge: Gauge::default(),
        };
        for (line, record) in (1..).zip(lines) {
            window.push(line, record);
        }
        let groups = window.into_groups(|key| key.partition[0].into());
        Vec::from_iter(groups.into_iter().map(|group| match group {
            Group::Alone(entry) => vec![entry.line],
            Group::Load(members) => members.iter().map(|(line, _)| *line).collect(),
        }))
    }

    fn windows(lines: &[Line]) -> Windows {
        let mut finder = WindowFinder::default();
        for line in lines {
            finder.handle_record(line.as_ref());
        }
        finder.finish()
    }

    #[test]
    fn only_plain_values_of_one_partition_share_a_load() {
        let expiring = ExportRecord {
            expires_ms: Some(1),
            ..put("a3", 1)
        };
        let lines = [
            Ok(put("a1", 1)),
            Ok(put("b1", 1)),
            Err("invalid".to_owned()),
            Ok(put("a2", 1)),
            Ok(expiring),
            Ok(put("a4", 20_000)),
            Ok(put("a5", 1)),
            Ok(sibling("a5")),
            Ok(put(&"a".repeat(5_000), 1)),
            Ok(put("a6", 1)),
        ];
        let found = groups(lines);
        assert_eq!(found[0], [1, 4, 10]);
        assert_eq!(found[1..], [[2], [3], [5], [6], [7], [8], [9]]);
    }

    #[test]
    fn loads_and_windows_are_limited_by_keys_and_bytes() {
        let lines = |count, size| (0..count).map(move |key| Ok(put(&format!("a{key}"), size)));
        let sizes = |groups: Vec<Vec<u64>>| Vec::from_iter(groups.iter().map(Vec::len));
        assert_eq!(sizes(groups(lines(150, 1))), [MAX_LOAD_KEYS, 50]);
        assert_eq!(sizes(groups(lines(8, 10_000))), [6, 2]);
        let full = sizes(groups(lines(MAX_WINDOW_RECORDS, 1)));
        assert_eq!(full.last(), Some(&1), "a sibling may follow the last line");
        let large = Vec::from_iter(lines(17, 1 << 20));
        assert_eq!(windows(&large).digests.len(), 3);
    }

    #[test]
    fn the_digest_follows_the_valid_records_and_the_ring() {
        let [a, b, bad] = [Ok(put("a", 1)), Ok(put("b", 1)), Err("invalid".to_owned())];
        let digest = |lines: &[&Line], partitions| {
            windows(&Vec::from_iter(lines.iter().copied().cloned())).digest(partitions)
        };
        let first = digest(&[&a, &b], 8);
        assert_eq!(first, digest(&[&a, &b, &bad], 8));
        for other in [&[&a][..], &[&b, &a], &[&a, &bad, &b]] {
            assert_ne!(first, digest(other, 8));
        }
        assert_ne!(first, digest(&[&a, &b], 16));
    }

    #[test]
    fn a_sibling_away_from_its_key_is_noticed() {
        let lines = [put("a", 1), sibling("a"), put("b", 1), sibling("a")].map(Ok);
        assert!(!windows(&lines[..3]).has_stray_sibling);
        assert!(windows(&lines).has_stray_sibling);
    }
}
