//! One suite of tests over every engine: what the simulator relies upon in the memory engine
//! holds in RocksDB, crashes included.
//!
//! A [`Subject`] is an engine with a disk under it, which survives a killed process or a machine
//! without power. [`cases`] and [`crashes`] have one function for each claim, [`random`] compares
//! long random histories with a plain model; [`suite`] makes a test of each for one subject.

use std::ops::ControlFlow;

use super::{Engine, MemoryEngine};
use protocol::storage::{KeyRange, Source, Table, WriteBatch};
use wire::Durability;

mod cases;
mod crashes;
mod random;
#[cfg(feature = "rocksdb")]
mod rocks;

/// An engine under test.
pub(super) trait Subject: Sized {
    /// An empty store on a disk of its own.
    fn new() -> Self;

    /// The engine to be tested.
    fn engine(&self) -> &dyn Engine;

    /// A barrier of the engine; the subject notes what has reached the disk.
    fn barrier(&mut self, durability: Durability);

    /// The store after `kill -9` and a new start.
    fn crash_process(self) -> Self;

    /// The store after a power loss and a new start. Of what the operating system had and the disk
    /// had not, about `kept` of 256 parts are there.
    fn crash_machine(self, kept: u8) -> Self;
}

/// The memory engine, which brings its own disk.
struct Memory(MemoryEngine);

impl Subject for Memory {
    fn new() -> Self {
        Self(MemoryEngine::new())
    }

    fn engine(&self) -> &dyn Engine {
        &self.0
    }

    fn barrier(&mut self, durability: Durability) {
        self.0.barrier(durability).expect("a barrier");
    }

    fn crash_process(self) -> Self {
        self.0.crash_process();
        self
    }

    fn crash_machine(self, kept: u8) -> Self {
        self.0
            .crash_machine(|batches| batches * usize::from(kept) / 256);
        self
    }
}

/// A key and its value.
type Entry = (Vec<u8>, Vec<u8>);

/// Writes one key in a batch of its own.
fn put(engine: &dyn Engine, table: Table, key: &[u8], value: &[u8]) {
    let mut batch = WriteBatch::default();
    batch.put(table, key, value);
    engine.write(&batch).expect("a write");
}

/// The value of one key.
fn get(source: &dyn Source, table: Table, key: &[u8]) -> Option<Vec<u8>> {
    source.get(table, key).expect("a read")
}

/// The entries of a range, in the order of the scan.
fn entries(source: &dyn Source, table: Table, range: KeyRange<'_>) -> Vec<Entry> {
    let mut found = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        found.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    };
    source.scan_range(table, range, &mut visit).expect("a scan");
    found
}

/// The keys of a range, in the order of the scan.
fn keys(engine: &dyn Engine, table: Table, range: KeyRange<'_>) -> Vec<Vec<u8>> {
    let entries = entries(engine, table, range).into_iter();
    entries.map(|(key, _)| key).collect()
}

/// The same range, scanned from its end.
fn reversed(range: KeyRange<'_>) -> KeyRange<'_> {
    KeyRange {
        reverse: true,
        ..range
    }
}

/// A test for each claim, on one subject.
macro_rules! suite {
    ($subject:ty) => {
        suite! { $subject;
            cases: values_put_are_read, deleted_keys_are_gone, the_last_change_of_a_key_wins,
                ranges_are_removed_before_keys_are_written, scans_go_in_the_order_of_bytes,
                scans_keep_to_their_bounds, scans_stop_when_told, scans_see_one_state,
                snapshots_show_no_later_write,
                tables_are_apart, empty_and_binary_keys_are_keys, large_values_come_back_whole,
                empty_batches_change_nothing, statistics_count_rows_and_bytes;
            crashes: wal_barriers_survive_the_process, synced_barriers_survive_the_machine,
                barriers_cover_every_earlier_batch, crashes_leave_whole_batches_in_order,
                crashed_stores_can_be_written_again;
            random: random_histories_agree_with_the_model;
        }
    };
    ($subject:ty; $($group:ident: $($claim:ident),*;)*) => {
        $($(
            #[test]
            fn $claim() {
                $crate::tests::$group::$claim::<$subject>();
            }
        )*)*
    };
}
#[cfg(feature = "rocksdb")]
use suite;

mod memory {
    //! The suite on the memory engine.

    suite!(super::Memory);
}
