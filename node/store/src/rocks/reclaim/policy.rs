//! Decides when freeing space is worth the copying that it takes.
//!
//! To free a byte, the store copies at most a fixed number of live ones. That number is small while
//! garbage keeps coming, because waiting makes the work cheaper, and large on a full disk.

use protocol::disk_space::Room;
use protocol::storage::Table;

/// The bytes of a table.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sizes {
    /// In sorted files: keys and small rows. Each compaction of the table copies them.
    pub(super) files: u64,
    /// In blob files: large rows.
    pub(super) blobs: u64,
    /// The part of `blobs` that compactions have found to be garbage.
    pub(super) blob_garbage: u64,
    /// In write buffers, and so in the logs.
    pub(super) memory: u64,
}

/// How much copying a freed byte is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    /// More garbage is on its way.
    Busy,
    /// Hardly any has come since the last turn.
    Quiet,
    /// The node refuses writes for lack of space.
    Full,
}

/// What to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Turn {
    /// The disk has just become full. Logs mostly hold what is in other files too.
    pub(super) frees_logs: bool,
    /// By [`Table::index`].
    pub(super) urgency: [Urgency; Table::COUNT],
}

/// When the next turn is due.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// Ticks since the last turn.
    ticks: u32,
    has_failed: bool,
    was_full: bool,
    /// The garbage of each table at the last turn, less what was freed since.
    counted: [u64; Table::COUNT],
}

impl Sizes {
    pub(super) fn total(self) -> u64 {
        self.files + self.blobs + self.memory
    }
}

impl Urgency {
    /// Whether to compact a table in which writes have made `counted` bytes obsolete.
    pub(super) fn compacts(self, counted: u64, sizes: Sizes) -> bool {
        self.is_worth(counted.min(sizes.total()), sizes.files)
    }

    /// Whether to copy live rows out of blob files.
    pub(super) fn collects(self, sizes: Sizes) -> bool {
        let live = sizes.blobs.saturating_sub(sizes.blob_garbage);
        self.is_worth(sizes.blob_garbage, live + sizes.files)
    }

    fn is_worth(self, freed: u64, copied: u64) -> bool {
        let (least, copied_per_freed) = match self {
            Self::Busy => (64 << 20, 2),
            Self::Quiet => (4 << 20, 16),
            Self::Full => (256 << 10, 1_024),
        };
        freed >= least && freed.saturating_mul(copied_per_freed) >= copied
    }
}

impl Schedule {
    /// A second has passed. `counted` is the garbage of each table.
    pub(super) fn handle_tick(&mut self, room: Room, counted: [u64; Table::COUNT]) -> Option<Turn> {
        let is_full = !room.takes_growth();
        let pause = match (self.has_failed, is_full) {
            (true, _) => TICKS_AFTER_FAILURE,
            (false, true) => 1,
            (false, false) => TICKS_PER_TURN,
        };
        self.ticks += 1;
        if self.ticks < pause {
            return None;
        }
        let urgency = Table::ALL.map(|table| {
            match counted[table.index()].saturating_sub(self.counted[table.index()]) {
                _ if is_full => Urgency::Full,
                0..QUIET_BYTES => Urgency::Quiet,
                QUIET_BYTES.. => Urgency::Busy,
            }
        });
        let frees_logs = is_full && !self.was_full;
        *self = Self {
            was_full: is_full,
            counted,
            ..Self::default()
        };
        Some(Turn {
            frees_logs,
            urgency,
        })
    }

    /// Records that `bytes` of a table's garbage were freed.
    pub(super) fn handle_freed(&mut self, table: Table, bytes: u64) {
        let counted = &mut self.counted[table.index()];
        *counted = counted.saturating_sub(bytes);
    }

    /// The last turn has failed.
    pub(super) fn handle_failure(&mut self) {
        self.has_failed = true;
    }
}

/// Whether to flush write buffers before they are full. Their rows take the space twice until the
/// logs are deleted, and a flush has to come while there still is room for that.
pub(super) fn flushes_early(in_memory: u64, free: u64) -> bool {
    in_memory > (free / 16).max(1 << 20)
}

/// Returns the share of the blob files whose rows one compaction shall copy, oldest first. `None`
/// if not even one file fits. The old files are deleted only when all copies are written.
pub(super) fn share_to_copy(lengths: &[u64], sorted_files: u64, free: u64) -> Option<f64> {
    // Other compactions wait meanwhile. But each step also copies all sorted files.
    let most = (free / 2).min(STEP_BYTES.max(2 * sorted_files));
    let mut sum = 0;
    let fitting = lengths.iter().take_while(|&&length| {
        sum += length;
        sum <= most
    });
    let first_fits = *lengths.first()? <= free / 4 * 3;
    let count = fitting.count().max(first_fits.into());
    // RocksDB rounds the number of files down.
    (count > 0).then(|| ((count as f64 + 0.5) / lengths.len() as f64).min(1.0))
}

/// Seconds between two turns while the disk has room.
const TICKS_PER_TURN: u32 = 5;
const TICKS_AFTER_FAILURE: u32 = 20;
/// A table is quiet if less garbage than this has come between two turns.
const QUIET_BYTES: u64 = 1 << 20;
/// The bytes of blob files that one compaction copies from.
const STEP_BYTES: u64 = 128 << 20;

#[cfg(test)]
mod tests {
    use super::{Room, Schedule, Sizes, TICKS_PER_TURN, Table, Urgency, share_to_copy};

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_large_table_is_rewritten_for_little_garbage_only_on_a_full_disk() {
        let sizes = Sizes {
            files: 10_000 * MIB,
            ..Sizes::default()
        };
        let compacts = |mib| {
            [Urgency::Busy, Urgency::Quiet, Urgency::Full]
                .map(|urgency| urgency.compacts(mib * MIB, sizes))
        };
        assert_eq!(compacts(1), [false, false, false]);
        assert_eq!(compacts(100), [false, false, true]);
        assert_eq!(compacts(1_000), [false, true, true]);
        assert_eq!(compacts(5_000), [true, true, true]);
    }

    #[test]
    fn a_table_is_quiet_once_its_garbage_stops_growing() {
        let mut schedule = Schedule::default();
        let mut turn = |room, mib| {
            let counted = [mib * MIB; Table::COUNT];
            let turn = (0..TICKS_PER_TURN).find_map(|_| schedule.handle_tick(room, counted));
            turn.map(|turn| (turn.urgency[0], turn.frees_logs))
        };
        assert_eq!(turn(Room::Ample, 10), Some((Urgency::Busy, false)));
        assert_eq!(turn(Room::Ample, 10), Some((Urgency::Quiet, false)));
        assert_eq!(turn(Room::Scarce, 20), Some((Urgency::Full, true)));
        assert_eq!(turn(Room::Spent, 20), Some((Urgency::Full, false)));
    }

    #[test]
    fn no_more_blob_files_are_copied_than_fit_into_the_free_space() {
        let files =
            |free| share_to_copy(&[4 * MIB; 10], 0, free * MIB).map(|share| (share * 10.).floor());
        assert_eq!(
            [5, 6, 24, 1_000].map(files),
            [None, Some(1.), Some(3.), Some(10.)]
        );
    }
}
