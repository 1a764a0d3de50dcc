//! Collects the garbage in blob files only while there is much of it.
//!
//! With its garbage collection on, RocksDB copies the large rows of the oldest quarter of the blob
//! files in every compaction, even if none was ever overwritten. So the more large rows a store
//! had, the more a write would cost.

use std::sync::atomic::{AtomicBool, Ordering};

use rocksdb::{ColumnFamily, DB, Error};

/// Whether compactions collect garbage. They do not when the database is opened.
#[derive(Debug, Default)]
pub(super) struct BlobCollection {
    is_on: AtomicBool,
}

impl BlobCollection {
    /// Switches the collection on or off. Writes wait while RocksDB stores its options, so the two
    /// limits lie apart.
    pub(super) fn adjust(&self, db: &DB, family: &ColumnFamily) -> Result<(), Error> {
        let bytes = |name| {
            db.property_int_value_cf(family, name)
                .map(Option::unwrap_or_default)
        };
        let all = bytes("rocksdb.live-blob-file-size")?;
        let garbage = bytes("rocksdb.live-blob-file-garbage-size")?;
        let was_on = self.is_on.load(Ordering::Relaxed);
        let percent = if was_on { OFF_PERCENT } else { ON_PERCENT };
        let is_on = garbage > all / 100 * percent;
        if is_on != was_on {
            db.set_options_cf(
                family,
                &[("enable_blob_garbage_collection", &is_on.to_string())],
            )?;
            self.is_on.store(is_on, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The collection begins when so much of the blob files is garbage.
const ON_PERCENT: u64 = 40;
/// It ends at so much.
const OFF_PERCENT: u64 = 30;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::ops::Range;
    use std::path::PathBuf;

    use crate::protocol::storage::{Source, Table, WriteBatch};
    use crate::store::{Engine, RocksConfig, RocksEngine};

    /// Writes large rows to one file, and compacts. Returns the blob files.
    fn write(engine: &RocksEngine, keys: Range<u8>) -> BTreeSet<PathBuf> {
        let mut batch = WriteBatch::default();
        keys.for_each(|key| batch.put(Table::Data, [key], [key; 5_000]));
        // With these two, each file overlaps all others.
        batch.put(Table::Data, [], []);
        batch.put(Table::Data, [u8::MAX], []);
        engine.write(&batch).unwrap();
        let family = engine.family(Table::Data).unwrap();
        engine
            .db
            .compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
        engine.maintain();
        let files = fs::read_dir(&engine.database)
            .unwrap()
            .map(|file| file.unwrap().path());
        files
            .filter(|file| file.extension().is_some_and(|end| end == "blob"))
            .collect()
    }

    #[test]
    fn large_rows_are_copied_only_to_free_space() {
        let directory = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(directory.path(), RocksConfig::default()).unwrap();
        let oldest = write(&engine, 0..100);
        for key in 100..108 {
            assert!(write(&engine, key..key + 1).is_superset(&oldest));
        }
        write(&engine, 1..100);
        write(&engine, 108..109);
        assert!(write(&engine, 109..110).is_disjoint(&oldest));
        assert_eq!(engine.get(Table::Data, &[0]), Ok(Some(vec![0; 5_000])));
    }
}
