//! Scans of the keys with one partition key, for each kind of bucket.

use bytes::Bytes;

use super::handle::Bucket;
use crate::answers::{Count, Found, Items, MapState, Members, Read, ReadAnswer};
use crate::error::Error;
use crate::operations::{Entry, Scan};
use wire::{Key, Kind};

/// Scans of the keys with one partition key, in order of their sort keys.
impl Bucket {
    /// Reads the values with this partition key.
    pub fn scan(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Read>> {
        self.scan_of(partition_key, Kind::Value, Read::new)
    }

    /// Reads the counters with this partition key.
    ///
    /// ```no_run
    /// # async fn run(visits: starling::Bucket) -> Result<(), starling::Error> {
    /// let mut days = visits.scan_counters("/home").prefix("2026-11-");
    /// while let Some(day) = days.try_next().await? {
    ///     println!("{}: {}", day.key, day.read.value());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn scan_counters(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Count>> {
        self.scan_of(partition_key, Kind::Counter, Count::new)
    }

    /// Reads the bounded counters with this partition key.
    pub fn scan_bounded_counters(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Count>> {
        self.scan_of(partition_key, Kind::BoundedCounter, Count::new)
    }

    /// Reads the registers with this partition key.
    pub fn scan_registers(
        &self,
        partition_key: impl AsRef<[u8]>,
    ) -> Scan<Entry<Found<Option<Bytes>>>> {
        self.scan_of(partition_key, Kind::Register, ReadAnswer::register)
    }

    /// Reads the sets with this partition key, each with all its elements.
    pub fn scan_sets(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Members>> {
        self.scan_of(partition_key, Kind::Set, Members::new)
    }

    /// Reads the remove-wins sets with this partition key.
    pub fn scan_remove_sets(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Members>> {
        self.scan_of(partition_key, Kind::RemoveSet, Members::new)
    }

    /// Reads the grow-only sets with this partition key.
    pub fn scan_grow_sets(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Members>> {
        self.scan_of(partition_key, Kind::GrowSet, Members::new)
    }

    /// Reads the maxima with this partition key.
    pub fn scan_max(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Found<Option<i64>>>> {
        self.scan_of(partition_key, Kind::Max, ReadAnswer::number)
    }

    /// Reads the minima with this partition key.
    pub fn scan_min(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Found<Option<i64>>>> {
        self.scan_of(partition_key, Kind::Min, ReadAnswer::number)
    }

    /// Reads the flags with this partition key in which enabling wins.
    pub fn scan_flags(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Found<bool>>> {
        self.scan_of(partition_key, Kind::Flag, ReadAnswer::flag)
    }

    /// Reads the flags with this partition key in which disabling wins.
    pub fn scan_disable_flags(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Found<bool>>> {
        self.scan_of(partition_key, Kind::DisableFlag, ReadAnswer::flag)
    }

    /// Reads the estimates of the sketches with this partition key.
    pub fn scan_hlls(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Found<u64>>> {
        self.scan_of(partition_key, Kind::Sketch, ReadAnswer::estimate)
    }

    /// Reads the lists with this partition key, each with all its items.
    pub fn scan_lists(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Items>> {
        self.scan_of(partition_key, Kind::List, Items::new)
    }

    /// Reads the maps with this partition key, each with all its fields.
    pub fn scan_maps(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Found<MapState>>> {
        self.scan_of(partition_key, Kind::Map, ReadAnswer::map)
    }

    pub(crate) fn scan_of<T: 'static>(
        &self,
        partition_key: impl AsRef<[u8]>,
        kind: Kind,
        finish: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Scan<Entry<T>> {
        let target = self.target(Key::new(partition_key, ""));
        Scan::of_keys(target, kind, finish)
    }
}
