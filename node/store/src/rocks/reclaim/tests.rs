//! Space returns without further writes, whatever has made the data obsolete.

use std::fs;
use std::ops::{ControlFlow, Range};
use std::path::Path;

use super::{Worker, blob_files};
use crate::{Engine, RocksConfig, RocksEngine};
use protocol::disk_space::Room;
use protocol::storage::{KeyRange, Source, Table, WriteBatch};
use wire::Durability;

const MIB: u64 = 1 << 20;
/// Bytes that each test stores.
const FILLED: u32 = 16 << 20;
/// Rows in blob files, and rows in sorted files.
const LENGTHS: [u32; 2] = [256 << 10, 2 << 10];

fn open(path: &Path) -> RocksEngine {
    let config = RocksConfig {
        write_buffer_bytes: 2 << 20,
        reserve_bytes: 16 << 20,
        ..RocksConfig::default()
    };
    let engine = RocksEngine::open(path, config).unwrap();
    engine.wait_for_background_work();
    engine
}

/// Keys that are written one after the other lie far apart, as hashes do.
fn key(number: u32) -> [u8; 4] {
    number.reverse_bits().to_be_bytes()
}

/// Cannot be compressed.
fn value(number: u32, length: u32) -> Vec<u8> {
    let mut value = vec![0; length as usize];
    fastrand::Rng::with_seed(number.into()).fill(&mut value);
    value
}

/// Fills a table, and returns the numbers of its keys.
fn fill(engine: &RocksEngine, table: Table, length: u32) -> Range<u32> {
    for number in 0..FILLED / length {
        let mut batch = WriteBatch::default();
        batch.put(table, key(number), value(number, length));
        engine.write(&batch).unwrap();
        // A flush that is late takes several write buffers, and sorts their rows into other files.
        // A range then covers whole files, and the garbage in the rest is not worth copying.
        engine.wait_for_background_work();
    }
    // As in a store that has been running for a while.
    engine.database.flush().unwrap();
    let worker = Worker::new(&engine.database, &engine.garbage);
    worker.compact(table, None).unwrap();
    assert!(engine.statistics().disk_bytes >= FILLED.into());
    0..FILLED / length
}

/// Changes keys as a node does: it reads each of them first.
fn change(engine: &RocksEngine, table: Table, keys: impl Iterator<Item = u32>, new: Option<&[u8]>) {
    for key in keys.map(key) {
        engine.get(table, &key).unwrap();
        let mut batch = WriteBatch::default();
        match new {
            Some(new) => batch.put(table, key, new),
            None => batch.delete(table, key),
        }
        engine.write(&batch).unwrap();
    }
    engine.barrier(Durability::Wal).unwrap();
}

/// Returns the MiB on the disk after half a minute's work of the thread.
fn settle(engine: &RocksEngine, room: Room) -> u64 {
    let mut worker = Worker::new(&engine.database, &engine.garbage);
    (0..30).for_each(|_| worker.reclaim(room).unwrap());
    engine.wait_for_background_work();
    engine.statistics().disk_bytes / MIB
}

#[test]
fn deleted_and_shortened_rows_free_their_space() {
    for (length, new) in LENGTHS
        .into_iter()
        .flat_map(|length| [(length, None), (length, Some(&[1][..]))])
    {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        change(
            &engine,
            Table::Data,
            fill(&engine, Table::Data, length),
            new,
        );
        assert_eq!(settle(&engine, Room::Ample), 0, "{length} {new:?}");
    }
}

#[test]
fn files_that_are_half_garbage_shrink_and_keep_their_live_rows() {
    for length in LENGTHS {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        let keys = fill(&engine, Table::Data, length);
        change(&engine, Table::Data, keys.clone().step_by(2), None);
        assert_eq!(settle(&engine, Room::Scarce), 8, "{length}");
        for number in keys {
            let expected = (number % 2 == 1).then(|| value(number, length));
            assert!(engine.get(Table::Data, &key(number)) == Ok(expected));
        }
    }
}

#[test]
fn a_removed_range_frees_its_space_also_after_a_restart() {
    for (table, length) in [
        (Table::Data, LENGTHS[0]),
        (Table::Data, LENGTHS[1]),
        (Table::Hints, LENGTHS[0]),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        fill(&engine, table, length);
        let mut batch = WriteBatch::default();
        batch.delete_range(table, vec![0]..vec![0xc0]);
        engine.write(&batch).unwrap();
        engine.barrier(Durability::Wal).unwrap();
        drop(engine);
        let engine = open(directory.path());
        assert_eq!(settle(&engine, Room::Ample), 4, "{table} {length}");
    }
}

#[test]
fn rows_that_a_pass_removes_free_their_space() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    fill(&engine, Table::Data, LENGTHS[0]);
    let mut batch = WriteBatch::default();
    let mut remove = |key: &[u8], _: &[u8]| {
        batch.delete(Table::Data, key);
        ControlFlow::Continue(())
    };
    let scanned = engine.scan_range(Table::Data, KeyRange::ALL, &mut remove);
    assert_eq!((scanned, engine.write(&batch)), (Ok(()), Ok(())));
    assert_eq!(settle(&engine, Room::Ample), 0);
}

#[test]
fn a_removed_range_leaves_the_files_of_other_rows_alone() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    fill(&engine, Table::Data, LENGTHS[1]);
    let last_file = || {
        let files = engine.database.db.live_files().unwrap().into_iter();
        files.max_by_key(|file| file.end_key.clone()).unwrap().name
    };
    let before = last_file();
    let mut batch = WriteBatch::default();
    batch.delete_range(Table::Data, vec![0]..vec![0x40]);
    engine.write(&batch).unwrap();
    assert_eq!(settle(&engine, Room::Ample), 12);
    assert_eq!(last_file(), before);
}

#[test]
fn garbage_that_an_earlier_release_has_left_is_freed() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open(directory.path());
    let keys = fill(&engine, Table::Data, LENGTHS[0]);
    change(&engine, Table::Data, keys, None);
    engine.database.db.delete("garbage").unwrap();
    engine.barrier(Durability::Wal).unwrap();
    drop(engine);
    assert_eq!(settle(&open(directory.path()), Room::Ample), 0);
}

#[test]
fn a_store_without_garbage_is_not_rewritten_even_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    fill(&open(directory.path()), Table::Data, LENGTHS[0]);
    let engine = open(directory.path());
    let files = || {
        let files = engine.database.db.live_files().unwrap().into_iter();
        let sorted: Vec<String> = files.map(|file| file.name).collect();
        (sorted, blob_files(directory.path()))
    };
    let before = files();
    settle(&engine, Room::Ample);
    assert_eq!(files(), before);
}

#[test]
fn a_blob_file_that_a_crash_has_left_unfinished_is_deleted_and_a_damaged_one_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    fill(&open(path), Table::Data, LENGTHS[0]);
    let used = blob_files(path);
    let damaged = path.join(format!("{:06}.blob", used[0].0));
    let mut bytes = fs::read(&damaged).unwrap();
    fs::write(path.join("009000.blob"), &bytes[..bytes.len() / 2]).unwrap();
    fs::write(path.join("009001.blob"), b"").unwrap();
    let footer = bytes.len() - 32;
    bytes[footer] ^= 1;
    fs::write(damaged, bytes).unwrap();
    let _engine = open(path);
    assert_eq!(blob_files(path), used);
}
