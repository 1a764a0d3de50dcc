//! Keeps a damaged record header from hanging RocksDB's recovery.
//!
//! ```text
//!   u32 checksum | u16 length | u8 type | payload       little endian, in blocks of 32 KiB
//! ```
//!
//! Starling never recycles logs. If damage gives a record one of the types of a recycled log,
//! RocksDB 11.8 reads that header again and again, and the node never starts. Any other wrong type
//! fails the checksum, and is reported like all damage.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Replaces those types with an unknown type, in all logs and manifests of a closed database.
pub(super) fn invalidate_recycled_types(database: &Path) -> io::Result<()> {
    for entry in fs::read_dir(database)? {
        let entry = entry?;
        let path = entry.path();
        if path.extension().is_some_and(|extension| extension == "log")
            || entry.file_name().to_string_lossy().starts_with("MANIFEST")
        {
            invalidate_in(&path)?;
        }
    }
    Ok(())
}

fn invalidate_in(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    let mut block = Vec::new();
    let mut offset = 0;
    while (&file).take(BLOCK as u64).read_to_end(&mut block)? > 0 {
        // RocksDB drops the rest of a block after a bad checksum, so only the first match matters.
        if let Some(header) = headers(&block).find(Header::is_recycled) {
            let file = File::options().write(true).open(path)?;
            file.write_all_at(&[UNKNOWN_TYPE], offset + header.type_offset() as u64)?;
        }
        offset += BLOCK as u64;
        block.clear();
    }
    Ok(())
}

/// The header of a record in a block.
#[derive(Debug)]
pub(super) struct Header {
    /// Where in the block the header begins.
    pub(super) offset: usize,
    /// The bytes of the payload.
    pub(super) length: usize,
    pub(super) kind: u8,
}

impl Header {
    pub(super) fn type_offset(&self) -> usize {
        self.offset + HEADER - 1
    }

    fn is_recycled(&self) -> bool {
        matches!(self.kind, 5..=8 | 11 | 131)
    }
}

/// Returns the headers in a block, without verifying them.
pub(super) fn headers(block: &[u8]) -> impl Iterator<Item = Header> {
    let header_at = |offset: usize| {
        let &[.., low, high, kind] = block.get(offset..)?.first_chunk::<HEADER>()?;
        Some(Header {
            offset,
            length: u16::from_le_bytes([low, high]).into(),
            kind,
        })
    };
    std::iter::successors(header_at(0), move |last| {
        header_at(last.offset + HEADER + last.length)
    })
}

pub(super) const BLOCK: usize = 32 << 10;
pub(super) const HEADER: usize = 7;
pub(super) const UNKNOWN_TYPE: u8 = 0x7f;

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::{Engine, LogRecovery, RocksConfig, RocksEngine, StoreError};
    use protocol::storage::{Source, Table, WriteBatch};
    use wire::Durability;

    #[test]
    fn a_header_of_a_recycled_log_counts_as_ordinary_damage() {
        for kind in [5, 6, 7, 8, 11, 131] {
            let directory = tempfile::tempdir().unwrap();
            let open = |recovery| {
                let config = RocksConfig {
                    recovery,
                    ..RocksConfig::default()
                };
                RocksEngine::open(directory.path(), config)
            };
            let engine = open(LogRecovery::Whole).unwrap();
            let mut batch = WriteBatch::default();
            batch.put(Table::Meta, b"key".to_vec(), vec![kind; 40_000]);
            engine.write(&batch).unwrap();
            engine.barrier(Durability::Synced).unwrap();
            drop(engine);

            let paths = fs::read_dir(directory.path())
                .unwrap()
                .map(|entry| entry.unwrap().path());
            let logs = paths.filter(|path| path.extension().is_some_and(|end| end == "log"));
            let log = logs.max().unwrap();
            let garbage = vec![1, 2, 3, 4, 2, 0, kind, 9, 9];
            fs::write(&log, [fs::read(&log).unwrap(), garbage].concat()).unwrap();

            assert!(matches!(
                open(LogRecovery::Whole),
                Err(StoreError::Corruption { .. })
            ));
            let engine = open(LogRecovery::Beginning).unwrap();
            assert_eq!(
                engine.get(Table::Meta, b"key").unwrap(),
                Some(vec![kind; 40_000])
            );
        }
    }
}
