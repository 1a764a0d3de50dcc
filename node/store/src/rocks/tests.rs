//! What only a database on disk can meet: a second process, damaged files, a newer version.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::{
    Backlog, Durability, Engine, KeyRange, RocksConfig, RocksEngine, Source, SourceError,
    StoreError, Table, WriteBatch,
};

fn directory() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

fn open(path: &Path) -> Result<RocksEngine, StoreError> {
    RocksEngine::open(
        path,
        RocksConfig {
            cache_bytes: 0,
            write_buffer_bytes: 0,
            ..RocksConfig::default()
        },
    )
}

fn put(engine: &RocksEngine, key: u16) {
    let mut batch = WriteBatch::default();
    batch.put(Table::Data, key.to_be_bytes(), [7; 100]);
    batch.put(Table::Dotlog, key.to_be_bytes(), []);
    engine.write(&batch).expect("a write");
}

/// A closed database with a thousand rows, those of each table in a file of their own.
fn filled() -> TempDir {
    let directory = directory();
    let engine = open(directory.path()).expect("a new database");
    for key in 0..1000 {
        put(&engine, key);
    }
    for table in Table::ALL {
        let family = engine.database.family(table).expect("a family");
        engine.database.db.flush_cf(family).expect("a flush");
    }
    directory
}

fn files_that(directory: &Path, wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory").flatten();
    let mut found: Vec<PathBuf> = entries
        .filter(|entry| entry.file_name().to_str().is_some_and(&wanted))
        .map(|entry| entry.path())
        .collect();
    found.sort();
    found
}

fn flip_bits(file: &Path, at: usize) {
    let mut bytes = fs::read(file).expect("a file");
    for byte in &mut bytes[at..at + 16] {
        *byte ^= 0x55;
    }
    fs::write(file, bytes).expect("a damaged file");
}

#[test]
fn databases_open_once() {
    let directory = directory();
    let first = open(directory.path()).expect("a new database");
    let error = open(directory.path()).expect_err("a second opening");
    assert!(matches!(error, StoreError::InUse { .. }), "{error}");
    drop(first);
    open(directory.path()).expect("a database that was closed");
}

#[test]
fn closed_databases_keep_a_prefix_of_what_no_barrier_covered() {
    let directory = directory();
    let engine = open(directory.path()).expect("a new database");
    for key in 0..50 {
        put(&engine, key);
    }
    engine.barrier(Durability::Wal).expect("a barrier");
    for key in 50..100 {
        put(&engine, key);
    }
    drop(engine);
    let engine = open(directory.path()).expect("a database");
    let kept: Vec<bool> = (0..100_u16)
        .map(|key| {
            engine
                .get(Table::Data, &key.to_be_bytes())
                .expect("a read")
                .is_some()
        })
        .collect();
    let length = kept.iter().take_while(|kept| **kept).count();
    assert!(
        length >= 50 && kept[length..].iter().all(|kept| !kept),
        "{kept:?}"
    );
}

#[test]
fn damaged_rows_are_not_served_and_name_their_file() {
    let directory = filled();
    let tables = files_that(directory.path(), |name| name.ends_with(".sst"));
    for file in &tables {
        flip_bits(file, 100);
    }
    let engine = open(directory.path()).expect("only rows are damaged");
    let error = engine
        .get(Table::Data, &[0, 0])
        .expect_err("a damaged block");
    let SourceError::Corrupt { key, .. } = &error else {
        panic!("{error}")
    };
    assert!(tables.contains(&PathBuf::from(key)), "{error}");
    let mut visit = |_: &[u8], _: &[u8]| std::ops::ControlFlow::Continue(());
    let error = engine
        .scan_range(Table::Data, KeyRange::ALL, &mut visit)
        .expect_err("a damaged block");
    assert!(matches!(error, SourceError::Corrupt { .. }), "{error}");
}

#[test]
fn damaged_manifests_are_refused_with_the_command_to_run() {
    let directory = filled();
    let manifest = files_that(directory.path(), |name| name.starts_with("MANIFEST"));
    flip_bits(&manifest[0], 8);
    let error = open(directory.path()).expect_err("a damaged manifest");
    assert!(error.is_corruption(), "{error}");
    let command = format!("mv {0} {0}.damaged", directory.path().display());
    assert!(error.to_string().contains(&command), "{error}");
}

#[test]
fn missing_files_are_damage_and_never_a_new_database() {
    for victim in ["CURRENT", ".sst"] {
        let directory = filled();
        for file in files_that(directory.path(), |name| name.ends_with(victim)) {
            fs::remove_file(file).expect("a file");
        }
        let error = open(directory.path()).expect_err("a database in part");
        assert!(error.is_corruption(), "{victim}: {error}");
    }
}

#[test]
fn damaged_logs_lose_their_tail_only() {
    let directory = directory();
    let engine = open(directory.path()).expect("a new database");
    for key in 0..100 {
        put(&engine, key);
    }
    engine.barrier(Durability::Synced).expect("a barrier");
    let copy = tempfile::tempdir().expect("a temporary directory");
    for file in files_that(directory.path(), |name| name != "LOCK") {
        let name = file.file_name().expect("a name");
        fs::copy(&file, copy.path().join(name)).expect("a copy");
    }
    let logs = files_that(copy.path(), |name| name.ends_with(".log"));
    let log = logs.last().expect("a log");
    let length = usize::try_from(fs::metadata(log).expect("its metadata").len()).expect("small");
    flip_bits(log, length / 2);
    let engine = open(copy.path()).expect("a damaged log");
    let statistics = engine.statistics();
    assert!(
        (10..90).contains(&statistics.rows_of(Table::Data)),
        "{statistics:?}"
    );
    assert_eq!(
        statistics.rows_of(Table::Data),
        statistics.rows_of(Table::Dotlog)
    );
}

#[test]
fn databases_say_that_they_are_behind_before_they_slow_writers_down() {
    let directory = directory();
    let engine = open(directory.path()).expect("a new database");
    assert_eq!(engine.backlog(), Backlog::default());
    let family = engine.database.family(Table::Data).expect("a family");
    // Files are written and never sorted, as on a disk that is far too slow.
    let never = [("level0_file_num_compaction_trigger", "1000")];
    engine
        .database
        .db
        .set_options_cf(family, &never)
        .expect("an option");
    for files in 1..=26 {
        put(&engine, files);
        engine.database.db.flush_cf(family).expect("a flush");
        // RocksDB counts a new file a moment before it decides to slow writers down.
        engine.wait_for_background_work();
        let backlog = engine.backlog();
        assert_eq!(backlog.files, u64::from(files));
        assert_eq!(backlog.delays, files == 26, "{backlog:?}");
        match files {
            6..=14 => assert!(backlog.lag() > 0, "{backlog:?}"),
            15..=21 => assert!(backlog.pressure() > 0, "{backlog:?}"),
            22.. => assert_eq!(backlog.pressure(), 1_000, "{backlog:?}"),
            _ => {}
        }
    }
}

#[test]
fn a_file_of_a_newer_format_is_not_taken_for_damage() {
    let directory = filled();
    let files = files_that(directory.path(), |name| name.ends_with(".sst"));
    for file in &files {
        let mut bytes = fs::read(file).expect("a file");
        // A file ends with the version of its format, four bytes, and a magic number, eight bytes.
        let version = bytes.len() - 12;
        assert_eq!(
            bytes[version..version + 4],
            [7, 0, 0, 0],
            "the pinned format"
        );
        bytes[version] = 99;
        fs::write(file, bytes).expect("a newer file");
    }
    let error = match open(directory.path()) {
        Ok(engine) => engine
            .get(Table::Data, &[0, 0])
            .expect_err("an unknown format"),
        Err(error) => error.into(),
    };
    assert!(matches!(error, SourceError::Unreadable { .. }), "{error}");
    assert!(error.to_string().contains("newer version"), "{error}");
}

#[test]
fn databases_of_newer_versions_are_refused() {
    let directory = filled();
    let names = Table::ALL.map(Table::name);
    let mut db = rocksdb::DB::open_cf(&rocksdb::Options::default(), directory.path(), names)
        .expect("a database");
    db.create_cf("of the future", &rocksdb::Options::default())
        .expect("a family");
    drop(db);
    let error = open(directory.path()).expect_err("an unknown family");
    assert!(matches!(error, StoreError::NewerFormat { .. }), "{error}");
}

/// The value of a key, read without a file. `None` if a file would have been needed.
fn from_memory(engine: &RocksEngine, key: u16) -> Option<Option<Vec<u8>>> {
    let mut value = None;
    let is_complete = engine.read_memory(&mut |source| {
        value = source.get(Table::Data, &key.to_be_bytes()).ok().flatten();
    });
    is_complete.then_some(value)
}

#[test]
fn only_what_is_in_memory_is_read_without_a_file() {
    let directory = filled();
    let engine = RocksEngine::open(directory.path(), RocksConfig::default()).expect("a database");
    let stored = Some(vec![7; 100]);
    put(&engine, 5_000);
    assert_eq!(
        from_memory(&engine, 5_000),
        Some(stored.clone()),
        "in the write buffer"
    );
    assert_eq!(from_memory(&engine, 500), None, "in a file");
    let range = KeyRange {
        from: &[],
        to: &[0xff],
        reverse: false,
    };
    let mut seen = 0;
    let is_complete = engine.read_memory(&mut |source| {
        let scanned = source.scan_range(Table::Data, range, &mut |_, _| {
            seen += 1;
            std::ops::ControlFlow::Continue(())
        });
        assert!(scanned.is_err(), "a scan does not leave out rows");
    });
    assert!(!is_complete);
    let read = engine.get(Table::Data, &500_u16.to_be_bytes());
    assert_eq!(read, Ok(stored.clone()));
    assert_eq!(from_memory(&engine, 500), Some(stored), "in the cache");
}

/// Writes the keys up to `count`, and deletes all but the last ten of them, as a queue does.
fn work_off(engine: &RocksEngine, count: u16) {
    (0..count).for_each(|key| put(engine, key));
    let mut batch = WriteBatch::default();
    (0..count - 10).for_each(|key| batch.delete(Table::Data, key.to_be_bytes()));
    engine.write(&batch).expect("a write");
}

#[test]
fn a_scan_over_many_deleted_rows_has_them_removed() {
    let directory = directory();
    let engine = RocksEngine::open(directory.path(), RocksConfig::default()).expect("a database");
    let family = engine.database.family(Table::Data).expect("a family");
    let deleted = || {
        let property = "rocksdb.num-deletes-active-mem-table";
        let deleted = engine.database.db.property_int_value_cf(family, property);
        deleted.expect("a property")
    };
    work_off(&engine, 3_000);
    assert_eq!(deleted(), Some(2_990));
    let mut first = None;
    let mut visit = |key: &[u8], _: &[u8]| {
        first = Some(key.to_vec());
        std::ops::ControlFlow::Break(())
    };
    let scanned = engine.scan_range(Table::Data, KeyRange::ALL, &mut visit);
    assert_eq!(scanned, Ok(()));
    assert_eq!(first, Some(2_990_u16.to_be_bytes().to_vec()));
    // The next write asks for a new memtable, and the one after that begins it.
    put(&engine, 3_000);
    put(&engine, 3_001);
    assert_eq!(deleted(), Some(0));
}

#[test]
fn large_rows_have_files_of_their_own() {
    let directory = directory();
    let engine = open(directory.path()).expect("a new database");
    let mut batch = WriteBatch::default();
    batch.put(Table::Data, *b"large", [7; 10 << 10]);
    batch.put(Table::Data, *b"small", [7; 100]);
    engine.write(&batch).expect("a write");
    engine
        .database
        .db
        .flush_cf(engine.database.family(Table::Data).expect("a family"))
        .expect("a flush");
    assert_eq!(
        files_that(directory.path(), |name| name.ends_with(".blob")).len(),
        1
    );
    drop(engine);
    let engine = open(directory.path()).expect("a database");
    assert_eq!(
        engine.get(Table::Data, b"large"),
        Ok(Some(vec![7; 10 << 10]))
    );
    assert_eq!(engine.get(Table::Data, b"small"), Ok(Some(vec![7; 100])));
}

#[test]
fn short_lived_rows_do_not_lower_the_count_of_the_others_after_a_restart() {
    let directory = filled();
    let engine = open(directory.path()).unwrap();
    for key in 1_000..3_000_u16 {
        put(&engine, key);
        let mut batch = WriteBatch::default();
        batch.delete(Table::Data, key.to_be_bytes());
        engine.write(&batch).unwrap();
    }
    engine.barrier(Durability::Synced).unwrap();
    drop(engine);
    let engine = open(directory.path()).unwrap();
    let of_rocksdb = engine.statistics().rows_of(Table::Data);
    assert_eq!(of_rocksdb, 0, "the test no longer shows the fault");
    let estimate = super::row_count::count(&engine.database, 1).unwrap();
    assert!((900..3_000).contains(&estimate.rows), "{}", estimate.rows);
    engine.maintain(super::Room::Ample).unwrap();
    while engine.row_counter.rows().is_none() {
        std::thread::yield_now();
    }
    assert_eq!(engine.statistics().rows_of(Table::Data), 1_000);
}

#[test]
fn only_reads_that_miss_the_row_cache_count_as_lookups() {
    let directory = filled();
    let engine = RocksEngine::open(directory.path(), RocksConfig::default()).expect("the database");
    let before = engine.statistics().lookups;
    for key in [1_u16, 2, 1, 1] {
        let row = engine.get(Table::Data, &key.to_be_bytes());
        assert!(row.expect("a read").is_some());
    }
    assert_eq!(engine.statistics().lookups - before, 2);
}
