//! How far an engine lags behind with compaction, and which writes a node accepts then.
//!
//! RocksDB writes to memory and a log, and compacts files later. When it lags behind, it first
//! slows its writers down and then stops them for seconds. A node whose committer is stopped
//! acknowledges nothing. So the node first lowers the pace of its heaviest writers, step by step.
//! If that is not enough, it refuses a growing part of all writes. Writes that other nodes
//! coordinate are always stored.
//!
//! ```text
//!   files in level 0   0 ....... 6 ..................... 14 ...... 22 .. 26 ......... 42
//!   the node           | takes all | paces heavy writers | refuses | refuses all
//!   RocksDB            |                                                 | slows down | stops
//! ```

use protocol::server::MAX_COMPACTION_LAG;

/// The backlog of the table with the largest one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Files in level 0. A read may have to search each of them.
    pub files: u64,
    /// Bytes to compact, by the estimate of the engine.
    pub bytes: u64,
    /// Whether the engine currently slows down or stops its writers.
    pub delays: bool,
}

impl Backlog {
    /// Returns whether transfers should slow down, so that clients need not.
    pub fn slows_transfers(self) -> bool {
        self.delays || self.files >= SLOW_TRANSFERS_FROM_FILES || self.bytes >= FEWER_FROM_BYTES / 2
    }

    /// Returns the level by which writers are paced, from 0 to [`MAX_COMPACTION_LAG`].
    pub fn lag(self) -> u8 {
        let of_files = self.files.saturating_sub(SLOW_TRANSFERS_FROM_FILES - 1);
        let of_bytes = self.bytes.saturating_sub(FEWER_FROM_BYTES / 2) >> 30;
        u8::try_from(of_files.max(of_bytes))
            .unwrap_or(u8::MAX)
            .min(MAX_COMPACTION_LAG)
    }

    /// The share of its clients' writes that a node should refuse, in thousandths: 0 to 1,000.
    pub fn pressure(self) -> u16 {
        if self.delays {
            return MOST;
        }
        let of_files = between(self.files, FEWER_FROM_FILES, NONE_FROM_FILES);
        let of_bytes = between(self.bytes, FEWER_FROM_BYTES, NONE_FROM_BYTES);
        of_files.max(of_bytes)
    }
}

/// The position of a value between two others, in thousandths.
fn between(value: u64, none: u64, all: u64) -> u16 {
    let most = u64::from(MOST);
    let above = value.saturating_sub(none).min(all - none);
    u16::try_from(above * most / (all - none)).unwrap_or(MOST)
}

/// All writes.
const MOST: u16 = 1_000;
/// This leaves room for the pages that are already on their way.
const SLOW_TRANSFERS_FROM_FILES: u64 = 6;
/// From so many files on, the node refuses some writes. RocksDB begins to compact them at four.
const FEWER_FROM_FILES: u64 = 14;
/// From so many on, it refuses all.
pub(super) const NONE_FROM_FILES: u64 = 22;
/// From so many bytes on, the node refuses some writes.
const FEWER_FROM_BYTES: u64 = 24 << 30;
/// From so many on, it refuses all.
pub(super) const NONE_FROM_BYTES: u64 = 48 << 30;

#[cfg(test)]
mod tests {
    use super::{Backlog, FEWER_FROM_BYTES, NONE_FROM_BYTES, NONE_FROM_FILES};

    fn of_files(files: u64) -> u16 {
        let backlog = Backlog {
            files,
            ..Backlog::default()
        };
        backlog.pressure()
    }

    #[test]
    fn transfers_and_heavy_writers_slow_down_before_clients_are_refused() {
        let by_files = |files| Backlog {
            files,
            ..Backlog::default()
        };
        let by_bytes = |gibibytes: u64| Backlog {
            bytes: gibibytes << 30,
            ..Backlog::default()
        };
        for backlog in [by_files, by_bytes] {
            let first_refusal = (0..100).find(|&size| backlog(size).pressure() > 0).unwrap();
            assert!(backlog(first_refusal - 2).slows_transfers());
            assert!(!backlog(4).slows_transfers());
            assert_eq!(backlog(4).lag(), 0);
            assert_eq!(backlog(first_refusal - 1).lag(), super::MAX_COMPACTION_LAG);
        }
    }

    #[test]
    fn all_writes_are_refused_before_the_engine_slows_down() {
        assert_eq!(
            [0, 4, 8].map(of_files),
            [0; 3],
            "as it goes up and down all the time"
        );
        assert_eq!([16, 18, 20].map(of_files), [250, 500, 750]);
        assert_eq!(
            [NONE_FROM_FILES, 26, 42, u64::MAX].map(of_files),
            [1_000; 4]
        );
    }

    #[test]
    fn files_and_bytes_both_count() {
        let of_bytes = |bytes| Backlog {
            files: 16,
            bytes,
            delays: false,
        };
        assert_eq!(of_bytes(0).pressure(), 250);
        assert_eq!(
            of_bytes((FEWER_FROM_BYTES + NONE_FROM_BYTES) / 2).pressure(),
            500
        );
        assert_eq!(of_bytes(NONE_FROM_BYTES).pressure(), 1_000);
    }

    #[test]
    fn an_engine_that_delays_its_writers_gets_none() {
        let backlog = Backlog {
            delays: true,
            ..Backlog::default()
        };
        assert_eq!(backlog.pressure(), 1_000);
    }
}
