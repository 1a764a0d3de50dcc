//! The options of RocksDB.
//!
//! The column families differ in their use: `data` is large and read at random. `dotlog` is
//! appended, read soon after, and trimmed from the front. `records` keeps each entry for half an
//! hour. `meta` has index entries for some rows. [`LogRecovery`] decides which damage at the end of
//! the log is accepted.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, Error,
    LogLevel, LruCacheOptions, Options, SliceTransform,
};
use rustix::process::{Resource, getrlimit};

use crate::backlog::{NONE_FROM_BYTES, NONE_FROM_FILES};
use protocol::disk_space::RoomGauge;
use protocol::storage::Table;

/// The memory and the threads of a database. Smaller values count as [`RocksConfig::LEAST_BYTES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksConfig {
    /// Bytes of blocks, indexes and filters, of all tables together; 128 MiB by default. More
    /// makes reads faster once the rows outgrow it. It is filled by use, not at the start.
    pub cache_bytes: usize,
    /// Bytes of newest rows before they are written to a file; 8 MiB by default. All tables
    /// together hold up to four times as much, and eight times in a burst of writes. More means
    /// less compaction, and a longer start after a crash.
    pub write_buffer_bytes: usize,
    /// Bytes of the disk that stay free; 256 MiB by default. One compaction has to fit into them,
    /// so less means more and smaller files.
    pub reserve_bytes: u64,
    /// The cores that the process may use; two by default.
    pub cores: usize,
    /// Which damage of the log is accepted; by default, all that a crash of the machine can cause.
    pub recovery: LogRecovery,
}

/// Which damage of the log is accepted when a database is opened. The log is then used up to the
/// damage. Other damage is [`StoreError::Corruption`](crate::StoreError).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogRecovery {
    /// None: the last process ended in order.
    Whole,
    /// An incomplete last record: the last process ended while it wrote it. Everything acknowledged
    /// lies before it.
    Interrupted,
    /// Any damage: the machine crashed. Everything before the first damage is kept.
    #[default]
    Beginning,
}

impl LogRecovery {
    fn mode(self) -> DBRecoveryMode {
        match self {
            Self::Whole => DBRecoveryMode::AbsoluteConsistency,
            Self::Interrupted => DBRecoveryMode::TolerateCorruptedTailRecords,
            Self::Beginning => DBRecoveryMode::PointInTime,
        }
    }
}

impl Default for RocksConfig {
    fn default() -> Self {
        Self {
            cache_bytes: 128 << 20,
            write_buffer_bytes: 8 << 20,
            reserve_bytes: RESERVE_OF_A_COMPACTION,
            cores: 2,
            recovery: LogRecovery::default(),
        }
    }
}

impl RocksConfig {
    /// The smallest cache and write buffer.
    pub const LEAST_BYTES: usize = 1 << 20;

    /// Returns how many write buffers are flushed at a time.
    pub fn flushes(self) -> usize {
        (self.cores / 4).clamp(1, 4)
    }

    /// Returns how many compactions run at a time. All of them must fit into the reserve.
    pub fn compactions(self) -> usize {
        let fitting = usize::try_from(self.reserve_bytes / RESERVE_OF_A_COMPACTION);
        self.background_cores()
            .min(fitting.unwrap_or(usize::MAX))
            .max(1)
    }

    fn background_cores(self) -> usize {
        (self.cores / 2).clamp(1, 16)
    }

    /// The cache that all tables share.
    pub(super) fn cache(self) -> Cache {
        let mut options = LruCacheOptions::default();
        let blocks = self.cache_bytes.saturating_sub(self.row_cache_bytes());
        options.set_capacity(blocks.max(Self::LEAST_BYTES));
        // By default the cache has so many shards that a larger block does not fit into one.
        options.set_num_shard_bits((blocks / CACHE_SHARD).clamp(4, 64).ilog2().cast_signed());
        Cache::new_lru_cache_opts(&options)
    }

    /// The part of the cache that holds single rows.
    pub(super) fn row_cache_bytes(self) -> usize {
        self.cache_bytes / 3
    }

    /// The options of the whole database.
    ///
    /// # Errors
    /// When RocksDB does not know one of the options by its name.
    pub(super) fn database(self) -> Result<Options, Error> {
        // Each open log would take the space of a full one, of which a full disk has too little.
        let by_name = format!(
            "allow_fallocate=false;max_background_flushes={};max_background_compactions={}",
            self.flushes(),
            self.compactions()
        );
        let mut options = Options::default().get_options_from_string(by_name)?;
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        self.set_durability(&mut options);
        self.set_limits(&mut options);
        Ok(options)
    }

    /// The options of one table.
    ///
    /// # Errors
    /// When RocksDB does not know one of the options by its name.
    pub(super) fn family(self, table: Table, cache: &Cache) -> Result<Options, Error> {
        let mut options = Options::default().get_options_from_string(by_name(table))?;
        let write_buffer = match table {
            // Events are trimmed within seconds. The longer they stay in memory, the fewer of them
            // are ever written to a file.
            Table::Dotlog => self.small_buffer().saturating_mul(3),
            Table::Data => self.write_buffer(),
            // Every file of new records is merged with most of the old ones. Few large files cost
            // 10 % less than many small ones.
            Table::Records | Table::Meta => self.small_buffer(),
            Table::Hints => self.small_buffer() / 4,
        };
        options.set_write_buffer_size(write_buffer);
        // RocksDB slows its writers down while all but one are full, and the node refuses writes
        // then. With four of them, that would happen to large values several times a second.
        options.set_max_write_buffer_number(WRITE_BUFFERS);
        // The first row of a table allocates one such block. Five of the default size would be a
        // large part of the memory of an idle node.
        options.set_arena_block_size(128 << 10);
        self.set_file_sizes(&mut options);
        // The node accepts fewer writes before this limit, so the limit must be known.
        options.set_level_zero_slowdown_writes_trigger(SLOWED_DOWN_FILES);
        options.set_level_zero_stop_writes_trigger(STOPPED_FILES);
        options.set_soft_pending_compaction_bytes_limit(SLOWED_DOWN_BYTES);
        options.set_level_compaction_dynamic_level_bytes(true);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_block_based_table_factory(&blocks(table, cache));
        if is_read_by_key(table) {
            // A read of a key that is not in the memtable costs a look at a filter, not a search of
            // the skip list.
            options.set_memtable_whole_key_filtering(true);
            options.set_memtable_prefix_bloom_ratio(0.02);
        }
        if is_scanned_by_users(table) {
            // A file with many deleted rows in a row is compacted soon.
            options.add_compact_on_deletion_collector_factory(
                2 * DELETED_IN_A_ROW,
                DELETED_IN_A_ROW,
                0.0,
            );
        }
        if table == Table::Data {
            // Each compaction copies the rows in its files. Large ones are in files of their own,
            // and are copied only to free space (`reclaim`).
            options.set_enable_blob_files(true);
            options.set_min_blob_size(size(LARGE_ROW));
            options.set_blob_compression_type(DBCompressionType::Lz4);
            // The scan of one key then skips the files whose filters do not have that key.
            options.set_prefix_extractor(SliceTransform::create_fixed_prefix(KEY_PREFIX));
        }
        Ok(options)
    }

    /// Lets compactions read about half of the reserve at most. They need as much for their output,
    /// and only a compaction can free a full disk.
    fn set_file_sizes(self, options: &mut Options) {
        let half = self.reserve_bytes.max(RoomGauge::LEAST) / 2 / size(self.compactions());
        let file = (half / 4).min(64 << 20);
        options.set_target_file_size_base(file);
        options.set_blob_file_size(file);
        options.set_max_compaction_bytes(half.min(25 * file));
        // Four flushed buffers are merged with the whole of this level, whatever the limit above.
        let room = (self.reserve_bytes / 4 * 3).saturating_sub(4 * size(self.write_buffer()));
        options.set_max_bytes_for_level_base(room.clamp(half / 2, half).min(256 << 20));
    }

    fn write_buffer(self) -> usize {
        self.write_buffer_bytes.max(Self::LEAST_BYTES)
    }

    /// The unit of the other tables' buffers, and of the logs. Only rows gain from a larger buffer,
    /// because only they stay in the store.
    fn small_buffer(self) -> usize {
        let buffer = self.write_buffer();
        buffer.min((buffer / 4).max(8 << 20))
    }

    fn set_durability(self, options: &mut Options) {
        options.set_manual_wal_flush(true);
        options.set_wal_recovery_mode(self.recovery.mode());
        options.set_track_and_verify_wals_in_manifest(true);
        options.set_paranoid_checks(true);
        // Bounds the log, and with it the time of a start after a crash.
        options.set_max_total_wal_size(8 * size(self.small_buffer()));
        // Spreads the writing of large files, so that a sync of the log does not wait for them.
        options.set_bytes_per_sync(1 << 20);
    }

    fn set_limits(self, options: &mut Options) {
        let buffers = self.write_buffer().saturating_add(self.small_buffer());
        options.set_db_write_buffer_size(buffers.saturating_mul(2));
        options.set_max_open_files(open_files());
        options.set_max_file_opening_threads(2);
        // The threads of one compaction share its files, so they need no more of the reserve.
        let threads = self.background_cores() / self.compactions();
        options.set_max_subcompactions(u32::try_from(threads).unwrap_or(1));
        options.set_max_manifest_file_size(4 << 20);
        options.set_log_level(LogLevel::Warn);
        options.set_max_log_file_size(1 << 20);
        options.set_keep_log_file_num(2);
        // Nothing reads these statistics, and they would wake an idle node.
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
    }
}

/// The options for which the binding has no function.
const fn by_name(table: Table) -> &'static str {
    match table {
        // A queue deletes its first rows all the time, and a read of its first page passes them.
        // After so many in one scan, or so many beside each row, the memtable is flushed, and
        // compaction removes them.
        Table::Data | Table::Meta => {
            "memtable_op_scan_flush_trigger=1000;memtable_avg_op_scan_flush_trigger=20"
        }
        // A new event follows the last one of the same vnode and actor, and a new record is near
        // the last one of its vnode. So the search of the skip list begins there.
        Table::Dotlog => "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.21",
        Table::Records => "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.5",
        Table::Hints => "",
    }
}

/// Returns half of the files that the process may open. The others are left for sockets.
fn open_files() -> i32 {
    let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    i32::try_from(allowed / 2)
        .unwrap_or(i32::MAX)
        .clamp(512, 1 << 20)
}

/// The blocks, indexes and filters of one table.
fn blocks(table: Table, cache: &Cache) -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    blocks.set_format_version(FILE_FORMAT);
    // A read of one row copies, checks and decompresses its whole block. With 8 KiB, that read
    // costs an eighth more, and files are only 2 % smaller.
    let block_kib = if table == Table::Data { 4 } else { 8 };
    blocks.set_block_size(block_kib << 10);
    // Indexes and filters are in the cache, so that memory does not grow with the rows.
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // Without partitions, the filter of a file with small rows is one block of a megabyte, and
    // reading a single row would load it whenever it has left the cache.
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_metadata_block_size(8 << 10);
    blocks.set_pin_top_level_index_and_filter(true);
    if is_read_by_key(table) {
        blocks.set_bloom_filter(10.0, false);
        blocks.set_whole_key_filtering(true);
    }
    blocks
}

/// Whether rows are read by exact key, often one that does not exist: a first write, a new
/// operation. Filters save time there. The other tables are scanned, or small.
fn is_read_by_key(table: Table) -> bool {
    match table {
        Table::Data | Table::Records => true,
        Table::Dotlog | Table::Hints | Table::Meta => false,
    }
}

/// Whether users decide which ranges are scanned, and how many deleted rows are in them.
fn is_scanned_by_users(table: Table) -> bool {
    match table {
        Table::Data | Table::Meta => true,
        Table::Dotlog | Table::Records | Table::Hints => false,
    }
}

/// Sizes in memory always fit the 64 bits that sizes on disk have.
pub(super) fn size(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// The format of RocksDB's files. Left out, it rises with the library, and an older Starling could
/// not open the database any more. Raise it only when every release that people may go back to can
/// read the new one.
const FILE_FORMAT: i32 = 7;
/// Write buffers of one table, the one that is being filled included.
const WRITE_BUFFERS: i32 = 8;
/// The n, the token and the bucket, with which all rows of a partition key begin.
pub(super) const KEY_PREFIX: usize = 17;
/// With so many files in level 0, RocksDB slows writers down.
const SLOWED_DOWN_FILES: i32 = 26;
/// With so many it stops writers.
const STOPPED_FILES: i32 = 42;
/// With so many bytes to compact it slows writers down.
const SLOWED_DOWN_BYTES: usize = 64 << 30;
const _: () = assert!(
    NONE_FROM_FILES < SLOWED_DOWN_FILES as u64 && NONE_FROM_BYTES < SLOWED_DOWN_BYTES as u64,
    "a node accepts no more writes before RocksDB slows it down"
);
/// This many consecutive deleted rows delay a scan by a quarter of a millisecond.
const DELETED_IN_A_ROW: usize = 1_000;
/// From this size on a row is stored in a blob file.
pub(super) const LARGE_ROW: usize = 4 << 10;
/// A larger cache has more shards, each with a lock of its own.
const CACHE_SHARD: usize = 32 << 20;
const RESERVE_OF_A_COMPACTION: u64 = 256 << 20;

#[cfg(test)]
mod tests {
    use super::RocksConfig;
    use crate::RocksEngine;

    #[test]
    fn a_larger_buffer_for_rows_needs_no_longer_logs_up_to_four_times_the_default() {
        let small = [2, 8, 32, 128].map(|mebibytes| {
            let config = RocksConfig {
                write_buffer_bytes: mebibytes << 20,
                ..RocksConfig::default()
            };
            config.small_buffer() >> 20
        });
        assert_eq!(small, [2, 8, 8, 32]);
    }

    #[test]
    fn jobs_follow_the_cores_as_far_as_the_reserve_has_room() {
        let config = |cores, mebibytes: u64| RocksConfig {
            cores,
            reserve_bytes: mebibytes << 20,
            ..RocksConfig::default()
        };
        let jobs = |config: RocksConfig| (config.flushes(), config.compactions());
        assert_eq!(jobs(config(1, 16)), (1, 1));
        assert_eq!(jobs(config(2, 4_096)), (1, 1));
        assert_eq!(jobs(config(64, 256)), (4, 1));
        assert_eq!(jobs(config(64, 2_048)), (4, 8));
        let directory = tempfile::tempdir().expect("a directory");
        RocksEngine::open(directory.path(), config(64, 2_048)).expect("RocksDB takes the options");
    }
}
