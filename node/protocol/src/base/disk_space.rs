//! Decides from the free space of the disk which writes a node accepts.
//!
//! RocksDB accepts no more writes after it failed to write its log. So a node stops growing while
//! there is still space for deletes and compaction.
//!
//! ```text
//!   free space      0 ........ 1/4 ........ 1/2 ........ reserve ....... 5/4 ..........
//!   falling      |---- Spent ----|------------ Scarce ------|-------- Ample -----------
//!   rising       |--------- Spent ----------|-------- Scarce ---------|----- Ample ----
//! ```
//!
//! The thresholds differ by direction (hysteresis), so that a disk near a threshold does not switch
//! the node back and forth.

use std::time::Duration;

use crate::base::storage::Budget;
use crate::mutants::mutant;

/// How much free space there is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    /// Every write is accepted.
    #[default]
    Ample,
    /// Writes that grow the store are refused. Reads, deletes and pulls by other owners continue.
    Scarce,
    /// Every write is refused, even a retry of a stored write, because the node can promise
    /// nothing. Reads and pulls by other owners continue.
    Spent,
}

/// Turns measurements of the free space into a [`Room`].
#[derive(Debug, Clone)]
pub struct RoomGauge {
    reserve: u64,
    room: Room,
}

/// The number of bytes that housekeeping may write before the disk is measured again.
///
/// To remove a small row, the store first writes about as much as the row takes. So the purge of a
/// large collection could fill the disk before any of its space returns.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Allowance {
    /// `None` without a disk.
    bytes: Option<usize>,
}

impl Allowance {
    /// Returns each shard's allowance: an equal part of a sixteenth of the `free` bytes.
    pub(crate) fn of(free: u64, shards: usize) -> Self {
        let bytes = usize::try_from(free / 16).unwrap_or(usize::MAX) / shards.max(1);
        Self { bytes: Some(bytes) }
    }

    /// Caps the number of rows that a step may read. 0 means that the step must wait.
    pub(crate) fn rows(self, rows: usize) -> usize {
        self.bytes
            .map_or(rows, |bytes| rows.min(Budget::entries_in(bytes)))
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.bytes = self.bytes.map(|left| left.saturating_sub(bytes));
    }
}

impl Room {
    /// Whether writes that grow the store are accepted.
    pub fn takes_growth(self) -> bool {
        self == Self::Ample
    }

    /// Whether any write is accepted.
    pub fn takes_writes(self) -> bool {
        self != Self::Spent
    }

    /// Whether a write is accepted. `grows` is true if the write adds data.
    pub fn takes(self, grows: bool) -> bool {
        mutant!(ReserveIgnored => return self.takes_writes());
        match self {
            Self::Ample => true,
            Self::Scarce => !grows,
            Self::Spent => false,
        }
    }
}

impl RoomGauge {
    /// The smallest reserve in bytes: 16 MiB, which RocksDB needs to open the store again.
    pub const LEAST: u64 = 16 << 20;

    /// A gauge for a disk of which `reserve` bytes must stay free, and at least
    /// [`RoomGauge::LEAST`]. Before the first measurement there is ample space.
    pub fn new(reserve: u64) -> Self {
        Self {
            reserve: reserve.max(Self::LEAST),
            room: Room::Ample,
        }
    }

    /// Records that `free` bytes are free, and returns the new level.
    pub fn handle_free(&mut self, free: u64) -> Room {
        let reserve = self.reserve;
        let (ample, spent) = match self.room {
            Room::Ample => (reserve, reserve / 4),
            Room::Scarce => (reserve.saturating_add(reserve / 4), reserve / 4),
            Room::Spent => (reserve.saturating_add(reserve / 4), reserve / 2),
        };
        self.room = if free >= ample {
            Room::Ample
        } else if free >= spent {
            Room::Scarce
        } else {
            Room::Spent
        };
        self.room
    }

    /// Whether a store that ran out of space may be reopened, which copies its logs to files.
    /// Reopening must not wait for ample space, because only an open store can run the deletes and
    /// compactions that free space.
    pub fn allows_reopening(&self, free: u64, log_bytes: u64) -> bool {
        self.room.takes_writes() && free >= log_bytes.saturating_add(Self::LEAST / 4)
    }

    /// Whether reads may still pull rows from peers. The last eighth of the reserve above the point
    /// where all writes stop is kept for deletes.
    pub fn has_room_for_reads(&self, free: u64) -> bool {
        free >= self.reserve / 8 * 3
    }

    /// The result of the last measurement.
    pub fn room(&self) -> Room {
        self.room
    }
}

/// How long a coordinator believes the report of a full disk. Reports come with the comparisons of
/// clocks, about once a second. They expire, because the report of new space can be lost, and a
/// node stops comparing with a former owner.
pub(crate) const REPORT_LASTS: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::{Allowance, Room, RoomGauge};

    const RESERVE: u64 = 100 << 20;

    /// Returns the gauge's level after each measurement, given in percent of the reserve.
    fn said(free: &[u64]) -> Vec<Room> {
        let mut gauge = RoomGauge::new(RESERVE);
        let percent = |&free: &u64| gauge.handle_free(free << 20);
        free.iter().map(percent).collect()
    }

    #[test]
    fn growth_ends_below_the_reserve_and_all_writes_below_a_quarter_of_it() {
        use Room::{Ample, Scarce, Spent};

        assert_eq!(RoomGauge::new(RESERVE).room(), Ample);
        assert_eq!(
            said(&[1_000, 100, 99, 25, 24, 0]),
            [Ample, Ample, Scarce, Scarce, Spent, Spent]
        );
        assert_eq!(said(&[0]), [Spent], "from one measurement to the next");
    }

    #[test]
    fn a_disk_at_the_edge_does_not_turn_the_node_on_and_off() {
        use Room::{Ample, Scarce, Spent};

        assert_eq!(said(&[99, 100, 101, 124]), [Scarce; 4]);
        assert_eq!(said(&[99, 125, 100, 124]), [Scarce, Ample, Ample, Ample]);
        assert_eq!(
            said(&[24, 25, 49, 50, 25]),
            [Spent, Spent, Spent, Scarce, Scarce]
        );
        assert_eq!(said(&[0, 200]), [Spent, Ample]);
    }

    #[test]
    fn a_store_is_opened_again_as_soon_as_it_can_take_deletes() {
        let allows = |free: u64, logs: u64| {
            let mut gauge = RoomGauge::new(RESERVE);
            gauge.handle_free(free << 20);
            gauge.allows_reopening(free << 20, logs << 20)
        };
        assert!(allows(30, 20));
        assert!(!allows(30, 30), "its logs do not fit");
        assert!(!allows(20, 0), "it would refuse all writes");
    }

    #[test]
    fn housekeeping_writes_only_a_small_part_of_the_free_space_at_a_time() {
        assert_eq!(Allowance::default().rows(4_096), 4_096);
        assert_eq!(Allowance::of(1 << 30, 2).rows(4_096), 4_096);
        let mut allowance = Allowance::of(16 << 20, 1);
        assert_eq!(allowance.rows(4_096), 512);
        allowance.spend(1 << 20);
        assert_eq!(allowance.rows(4_096), 0);
    }

    #[test]
    fn deletes_are_accepted_until_all_writes_stop() {
        let taken = |room: Room| (room.takes(true), room.takes(false));
        assert_eq!(taken(Room::Ample), (true, true));
        assert_eq!(taken(Room::Scarce), (false, true));
        assert_eq!(taken(Room::Spent), (false, false));
    }

    #[test]
    fn the_reserve_is_never_so_small_that_a_store_cannot_be_opened_again() {
        let mut gauge = RoomGauge::new(0);
        assert_eq!(gauge.handle_free(RoomGauge::LEAST - 1), Room::Scarce);
        assert_eq!(
            RoomGauge::new(u64::MAX).handle_free(u64::MAX - 1),
            Room::Scarce
        );
    }
}
