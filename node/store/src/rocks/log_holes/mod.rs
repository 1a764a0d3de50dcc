//! Makes RocksDB's recovery stop at a hole in the logs.
//!
//! Unsynced pages reach the disk in any order. So a power failure can lose the end of one log and
//! keep the next log, or leave a page of zeros before later pages. RocksDB skips such a hole unless
//! it looks like damage, and would then hold batches without their predecessors.
//!
//! Each batch begins with its sequence number and the count of its changes, which reveals a hole
//! between two logs:
//!
//! ```text
//!   u64 sequence number | u32 count | changes       little endian, in one or more records
//! ```
//!
//! A hole is turned into damage before the database is opened, and no batch is removed. RocksDB's
//! own `track_and_verify_wals` is experimental, and checks neither zeros nor the logs of earlier
//! releases.

#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::record_headers::{BLOCK, HEADER, UNKNOWN_TYPE, headers};

/// Turns each hole in the logs of a closed database into damage.
pub(super) fn expose(database: &Path) -> io::Result<()> {
    let mut previous: Option<(PathBuf, Batches)> = None;
    for path in logs(database)? {
        let batches = Batches::read(&path)?;
        if let Some((older_path, older)) = &previous
            && batches.first.is_some_and(|first| Some(first) != older.next)
        {
            // The older log gets the damage, because only RocksDB knows whether that log is still
            // needed. An obsolete log may precede a gap too, and is never read.
            let mut older_log = File::options().append(true).open(older_path)?;
            // A whole block of garbage cannot pass for an interrupted write. A few bad bytes can,
            // because RocksDB checks a record's length before its type. So a log that ends with
            // stale bytes, or with a mark that was cut short, gets the mark too.
            older_log.write_all(&vec![UNKNOWN_TYPE; 2 * BLOCK])?;
        }
        previous = Some((path, batches));
    }
    Ok(())
}

/// Returns the paths of the logs, oldest first.
fn logs(database: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(database) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut logs = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        let number = name.and_then(|name| name.strip_suffix(".log")?.parse::<u64>().ok());
        logs.extend(number.map(|number| (number, path)));
    }
    logs.sort();
    Ok(logs.into_iter().map(|(_, path)| path).collect())
}

/// The sequence numbers of the complete batches in one log.
#[derive(Debug, Default)]
struct Batches {
    first: Option<u64>,
    /// The number that follows the last batch.
    next: Option<u64>,
    /// Something that is no record follows the last batch.
    is_damaged: bool,
    /// The beginning of the batch that is being read.
    head: Vec<u8>,
}

impl Batches {
    /// Reads a log, and turns zeros before a later record into damage. Checksums are left to
    /// RocksDB, which stops at a wrong one in any case.
    fn read(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let mut batches = Self::default();
        let mut first_zeros = None;
        let mut block = Vec::new();
        let mut offset = 0;
        while !batches.is_damaged && (&file).take(BLOCK as u64).read_to_end(&mut block)? > 0 {
            for header in headers(&block) {
                if (header.kind, header.length) == (0, 0) {
                    // RocksDB skips the rest of the block.
                    let type_offset = offset + header.type_offset() as u64;
                    first_zeros.get_or_insert(type_offset);
                    break;
                }
                if let Some(zeros) = first_zeros {
                    let file = File::options().write(true).open(path)?;
                    file.write_all_at(&[UNKNOWN_TYPE], zeros)?;
                }
                batches.is_damaged = first_zeros.is_some() || !(FULL..=LAST).contains(&header.kind);
                let payload = block[header.offset + HEADER..].get(..header.length);
                match payload.filter(|_| !batches.is_damaged) {
                    Some(payload) => batches.add_record(header.kind, payload),
                    None => break,
                }
            }
            offset += BLOCK as u64;
            block.clear();
        }
        Ok(batches)
    }

    fn add_record(&mut self, kind: u8, payload: &[u8]) {
        if matches!(kind, FULL | FIRST) {
            self.head.clear();
        }
        self.head
            .extend(payload.iter().take(BATCH_HEAD - self.head.len()));
        if matches!(kind, FULL | LAST)
            && let Some((sequence, count)) = self.head.split_first_chunk()
            && let Ok(count) = count.try_into()
        {
            let sequence = u64::from_le_bytes(*sequence);
            self.first.get_or_insert(sequence);
            self.next = sequence.checked_add(u32::from_le_bytes(count).into());
        }
    }
}

/// The type of a record that holds a whole batch.
const FULL: u8 = 1;
/// The types of the first and the last record of a batch that spans blocks.
const FIRST: u8 = 2;
const LAST: u8 = 4;
const BATCH_HEAD: usize = 12;
