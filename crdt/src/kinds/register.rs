//! `register`: bytes, last writer wins.
//!
//! An assignment replaces the versions that its coordinator has. Concurrent assignments stay in the
//! row until the next one replaces them. A reader sees the [latest](super::value::latest) by
//! timestamp, and of equal timestamps the one with the greater dot.
//!
//! ```text
//!   A assigns "x" at 10:01     {A·1 -> "x"}
//!   B assigns "y" at 10:02     {B·1 -> "y"}
//!   joined                     {A·1 -> "x", B·1 -> "y"}      a reader sees "y"
//! ```
//!
//! | concurrent | result |
//! |---|---|
//! | assign a, assign b | the one with the greater (timestamp, dot); the other is lost, by design |
//! | assign a, remove | a, unless it has lost against a value that the removal has seen |
//! | assign a, assign a with one operation id (a retry) | one a, with the smaller dot's timestamp |
//!
//! Timestamps come from coordinators and never from clients, so a client with a wrong clock cannot
//! win forever.
//!
//! A *default write* gives the register a value that every assignment beats. Its version has a
//! timestamp from a reserved range, so rows keep their format. That timestamp falls as time rises,
//! so the earlier of two defaults wins, and a generated id stays.
//!
//! Source: Johnson and Thomas, *Maintenance of Duplicate Databases* (RFC 677, 1975).

use std::ops::Range;

use crate::hlc::Hlc;
use crate::kinds::Edit;
use crate::kinds::rules::{Duplicates, RowLayout, Rules, Update, UpdateError};
use crate::row::Row;

/// The row of a register is assigned to.
pub const RULES: Rules = Rules {
    apply: |row, update| match update {
        Update::Assign(value) => Ok(Some(Edit::put(row, value.clone()))),
        _ => Err(UpdateError::NotOfKind),
    },
    ..Rules::new("register", RowLayout::One, Duplicates::Aliases)
};

/// Returns whether a version with this timestamp comes from a default write.
#[must_use]
pub fn is_default(timestamp: Hlc) -> bool {
    DEFAULTS.contains(&timestamp.to_bits())
}

/// Returns the timestamp for a default write. It loses against every version in `row`, even if the
/// clock has stood still or gone back.
#[must_use]
pub fn default_timestamp(row: &Row, now_ms: u64) -> Hlc {
    let timestamps = row.versions().values().map(|version| version.hlc);
    let defaults = timestamps.filter(|&hlc| is_default(hlc)).map(Hlc::to_bits);
    let lowest = defaults.fold(DEFAULTS.end.saturating_sub(now_ms), u64::min);
    Hlc::from_bits(lowest.saturating_sub(1).max(DEFAULTS.start))
}

/// Returns the timestamp for any other write. It is `now`, unless a wrong clock shows a time that
/// is reserved for defaults.
#[must_use]
pub fn ordinary_timestamp(now: Hlc) -> Hlc {
    if is_default(now) {
        Hlc::from_bits(DEFAULTS.end)
    } else {
        now
    }
}

/// Returns when a version of any kind was written, in milliseconds since the Unix epoch. Defaults
/// that were written to one row in quick succession appear a millisecond apart.
#[must_use]
pub fn written_ms(timestamp: Hlc) -> u64 {
    if is_default(timestamp) {
        DEFAULTS.end - 1 - timestamp.to_bits()
    } else {
        timestamp.milliseconds()
    }
}

/// The timestamps of defaults: one for each millisecond until the year 2248. As ordinary timestamps
/// they would stand for 37 hours in February 1970.
const DEFAULTS: Range<u64> = (1 << 48) - (1 << 43)..1 << 48;

#[cfg(test)]
mod tests {
    use super::{DEFAULTS, default_timestamp, ordinary_timestamp, written_ms};
    use crate::kinds::value::latest;
    use crate::{Actor, Context, Dot, Hlc, OpId, Row, Version};

    /// Node, timestamp, operation and value.
    type Assigned = (u64, u64, Option<u64>, &'static str);

    fn assigned(versions: &[Assigned]) -> Row {
        let mut row = Row::default();
        for &(node, stamp, sequence, body) in versions {
            let op = sequence.map(|sequence| OpId {
                client: 1,
                sequence,
            });
            let dot = Dot::new(Actor { node, nonce: 0 }, 1);
            let version = Version::new(Hlc::at(stamp), op, body.into());
            row.join(&Row::write(dot, version, Context::default()));
        }
        row
    }

    fn shown(versions: &[Assigned]) -> Vec<u8> {
        latest(&assigned(versions)).unwrap().value.to_vec()
    }

    #[test]
    fn an_assignment_beats_a_default_whatever_the_clocks_say() {
        for (default_ms, assigned_bits) in [(0, 0), (1 << 40, DEFAULTS.start), (u64::MAX, 1 << 60)]
        {
            let mut row = Row::default();
            let default = default_timestamp(&row, default_ms);
            let assigned = ordinary_timestamp(Hlc::from_bits(assigned_bits));
            for (node, hlc, body) in [(2, default, "default"), (1, assigned, "assigned")] {
                let dot = Dot::new(Actor { node, nonce: 0 }, 1);
                row.join(&Row::write(
                    dot,
                    Version::new(hlc, None, body.into()),
                    Context::default(),
                ));
            }
            assert_eq!(latest(&row).unwrap().value, "assigned");
        }
        assert_eq!(
            written_ms(default_timestamp(&Row::default(), 1 << 40)),
            1 << 40
        );
    }

    #[test]
    fn the_greater_timestamp_wins_and_then_the_greater_dot() {
        assert_eq!(shown(&[(1, 9, None, "a"), (2, 8, None, "b")]), b"a");
        assert_eq!(shown(&[(1, 8, None, "a"), (2, 8, None, "b")]), b"b");
        assert_eq!(latest(&Row::default()), None);
    }

    #[test]
    fn a_late_retry_does_not_win_over_a_value_in_between() {
        let versions = [
            (1, 1, Some(7), "a"),
            (2, 2, None, "b"),
            (3, 3, Some(7), "a"),
        ];
        assert_eq!(shown(&versions), b"b");
    }
}
