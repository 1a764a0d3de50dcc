//! Power failures that keep later parts of the logs and lose earlier ones.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::{BLOCK, UNKNOWN_TYPE};
use crate::{Engine, LogRecovery, RocksConfig, RocksEngine, StoreError};
use protocol::storage::{Source, Table};
use wire::Durability;

/// A running database with several logs, none of which is synced.
struct Unsynced {
    _engine: RocksEngine,
    directory: TempDir,
    /// For each batch, the name of its log and the offset of its end.
    batches: Vec<(PathBuf, u64)>,
}

impl Unsynced {
    fn with_values_of(bytes: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path(), LogRecovery::Whole).unwrap();
        // A full write buffer still begins a new log, but no flush syncs the older one.
        engine.stop_background_work();
        let mut batches = Vec::new();
        for number in 0..(900_000 / bytes) {
            write(&engine, number, bytes);
            let newest = logs(directory.path()).pop().unwrap();
            let end = fs::metadata(directory.path().join(&newest)).unwrap().len();
            batches.push((newest, end));
        }
        assert!(logs(directory.path()).len() >= 3);
        Self {
            _engine: engine,
            directory,
            batches,
        }
    }

    /// Returns the numbers of the batches in a log.
    fn batches_in(&self, log: &Path) -> Vec<usize> {
        let numbers = 0..self.batches.len();
        numbers.filter(|&at| self.batches[at].0 == log).collect()
    }

    /// Checks that exactly the first `kept` batches survive the `damage` to a copy of `log`.
    fn assert_keeps(&self, kept: usize, log: &Path, damage: impl Fn(&Path)) {
        let copy = tempfile::tempdir().unwrap();
        for entry in fs::read_dir(self.directory.path()).unwrap() {
            let entry = entry.unwrap();
            fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
        }
        damage(&copy.path().join(log));
        // As at the start of a node, the lenient recovery follows a failed strict one.
        let recovered = open(copy.path(), LogRecovery::Interrupted).or_else(|error| {
            assert!(error.is_corruption(), "{error}");
            open(copy.path(), LogRecovery::Beginning)
        });
        let recovered = recovered.unwrap();
        let found = (0..self.batches.len()).filter(|&number| has(&recovered, number));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(0..kept), "{log:?}");
    }
}

fn open(path: &Path, recovery: LogRecovery) -> Result<RocksEngine, StoreError> {
    let config = RocksConfig {
        write_buffer_bytes: 0,
        recovery,
        ..RocksConfig::default()
    };
    RocksEngine::open(path, config)
}

fn key(number: usize) -> [u8; 2] {
    u16::try_from(number).unwrap().to_be_bytes()
}

fn write(engine: &RocksEngine, number: usize, bytes: usize) {
    // The engine would add entries of its own to some batches.
    let mut batch = rocksdb::WriteBatch::default();
    let family = engine.database.family(Table::Hints).unwrap();
    batch.put_cf(family, key(number), vec![7; bytes]);
    engine.database.write(batch).unwrap();
    engine.barrier(Durability::Wal).unwrap();
}

fn has(engine: &RocksEngine, number: usize) -> bool {
    engine.get(Table::Hints, &key(number)).unwrap().is_some()
}

/// Returns the names of the logs, oldest first.
fn logs(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap();
    let names = entries.map(|entry| PathBuf::from(entry.unwrap().file_name()));
    let mut logs = Vec::from_iter(names.filter(|name| name.extension() == Some("log".as_ref())));
    logs.sort();
    logs
}

fn writable(log: &Path) -> File {
    File::options().write(true).open(log).unwrap()
}

/// With such values each record fills a page, so that every block begins with a new record.
const VALUE_OF_A_PAGE: usize = 4_070;

#[test]
fn a_cut_in_any_log_loses_all_later_batches() {
    for bytes in [VALUE_OF_A_PAGE, 40_000] {
        let database = Unsynced::with_values_of(bytes);
        for log in logs(database.directory.path()) {
            let batches = database.batches_in(&log);
            let (first, end) = (batches[0], database.batches[batches[0]].1);
            let cut_to = |length| move |log: &Path| writable(log).set_len(length).unwrap();
            database.assert_keeps(first, &log, cut_to(0));
            database.assert_keeps(first, &log, cut_to(end - 1));
            database.assert_keeps(first + 1, &log, cut_to(end));
            if batches.len() > 1 {
                database.assert_keeps(first + 1, &log, cut_to(end + 3));
                database.assert_keeps(first + 1, &log, cut_to(end + 2_000));
            }
        }
    }
}

/// Such bytes are a mark that was cut short, or older contents of the disk.
#[test]
fn a_few_bad_bytes_after_a_cut_do_not_hide_the_hole() {
    let database = Unsynced::with_values_of(VALUE_OF_A_PAGE);
    let log = &logs(database.directory.path())[0];
    let end = database.batches[0].1;
    for byte in [UNKNOWN_TYPE, b'x'] {
        for length in [7, 3_000, BLOCK - 4_096, BLOCK] {
            database.assert_keeps(1, log, |log| {
                let log = writable(log);
                log.set_len(end).unwrap();
                log.write_all_at(&vec![byte; length], end).unwrap();
            });
        }
    }
}

#[test]
fn a_missing_log_loses_all_later_batches() {
    let database = Unsynced::with_values_of(40_000);
    // The first log is older than the last sync of the directory.
    for log in &logs(database.directory.path())[1..] {
        let kept = database.batches_in(log)[0];
        database.assert_keeps(kept, log, |log| fs::remove_file(log).unwrap());
    }
}

#[test]
fn an_unwritten_page_loses_all_later_batches() {
    let database = Unsynced::with_values_of(VALUE_OF_A_PAGE);
    assert_eq!(database.batches[0].1, 4_096);
    for log in logs(database.directory.path()) {
        let batches = database.batches_in(&log);
        for page in [0, batches.len() / 3, batches.len() - 1] {
            let erase = |log: &Path| {
                let offset = 4_096 * page as u64;
                writable(log).write_all_at(&[0; 4_096], offset).unwrap();
            };
            database.assert_keeps(batches[page], &log, erase);
        }
    }
}

#[test]
fn a_gap_after_an_obsolete_log_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path(), LogRecovery::Whole).unwrap();
    write(&engine, 0, 100);
    let obsolete = directory.path().join(&logs(directory.path())[0]);
    let contents = fs::read(&obsolete).unwrap();
    for number in [1, 2] {
        engine.database.flush().unwrap();
        write(&engine, number, 100);
    }
    drop(engine);
    // The deletion of a file may be lost, although that of a later file is not.
    fs::write(&obsolete, contents).unwrap();
    let engine = open(directory.path(), LogRecovery::Whole).unwrap();
    assert!((0..3).all(|number| has(&engine, number)));
}
