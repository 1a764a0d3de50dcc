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
    while (&file).take(BLOCK).read_to_end(&mut block)? > 0 {
        if let Some(at) = first_recycled_type(&block) {
            let file = File::options().write(true).open(path)?;
            file.write_all_at(&[UNKNOWN_TYPE], offset + at as u64)?;
        }
        offset += BLOCK;
        block.clear();
    }
    Ok(())
}

/// RocksDB drops the rest of a block after a bad checksum, so only the first match matters.
fn first_recycled_type(block: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        let &[.., low, high, kind] = block.get(at..)?.first_chunk::<HEADER>()?;
        if matches!(kind, 5..=8 | 11 | 131) {
            return Some(at + HEADER - 1);
        }
        at += HEADER + usize::from(u16::from_le_bytes([low, high]));
    }
}

const BLOCK: u64 = 32 << 10;
const HEADER: usize = 7;
const UNKNOWN_TYPE: u8 = 0x7f;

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
