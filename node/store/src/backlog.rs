//! How far an engine lags behind with compaction, and which writes a node accepts then.
//!
//! RocksDB writes to memory and a log, and compacts files later. When it lags behind, it first
//! slows its writers down and then stops them for seconds. A node whose committer is stopped
//! acknowledges nothing. So the node refuses a part of its clients' writes before that. The larger
//! the backlog, the larger the part, so the backlog settles below the limit. Writes that other
//! nodes coordinate are always stored. Transfers slow down before any client is refused.
//!
//! ```text
//!   files of the first level   0 ....... 8 ......... 16 ......... 20 ............. 36
//!   the node                   | takes all | fewer    | refuses writes of its clients
//!   RocksDB                    |                                  | slows down      | stops
//! ```

/// The backlog of the table with the largest one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Files in level 0. A read may have to search each of them.
    pub files: u64,
    /// Bytes to compact, by the estimate of the engine.
    pub bytes: u64,
    /// It slows its writers down now, or stops them.
    pub delays: bool,
}

impl Backlog {
    /// Returns whether transfers should slow down, so that clients need not.
    #[must_use]
    pub fn slows_transfers(self) -> bool {
        self.delays || self.files >= SLOW_TRANSFERS_FROM_FILES || self.bytes >= FEWER_FROM_BYTES / 2
    }

    /// The share of its clients' writes that a node should refuse, in thousandths: 0 to 1,000.
    #[must_use]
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
const FEWER_FROM_FILES: u64 = 8;
/// From so many on, it refuses all.
pub(super) const NONE_FROM_FILES: u64 = 16;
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
    fn transfers_slow_down_before_clients_are_refused() {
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
        }
    }

    #[test]
    fn all_writes_are_refused_before_the_engine_slows_down() {
        assert_eq!(
            [0, 4, 8].map(of_files),
            [0; 3],
            "as it goes up and down all the time"
        );
        assert_eq!([10, 12, 14].map(of_files), [250, 500, 750]);
        assert_eq!(
            [NONE_FROM_FILES, 20, 36, u64::MAX].map(of_files),
            [1_000; 4]
        );
    }

    #[test]
    fn files_and_bytes_both_count() {
        let of_bytes = |bytes| Backlog {
            files: 10,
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
