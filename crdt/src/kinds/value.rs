//! `value`: bytes with siblings (a multi-value register).
//!
//! A write replaces the versions that its client had read. Two writes that had not seen each other
//! both stay, and the reader gets both values as *siblings*.
//!
//! ```text
//!   A puts "x"              {A·1 -> "x"}
//!   B puts "y"              {B·1 -> "y"}
//!   joined                  {A·1 -> "x", B·1 -> "y"}      a reader sees "x" and "y"
//!   its next write "xy"     {A·2 -> "xy"}                 replaces both
//! ```
//!
//! | concurrent | result |
//! |---|---|
//! | put a, put b | both, as siblings |
//! | put a, delete | a: a delete removes only what its client had read |
//! | put a, put a with one operation id (a retry) | one a: the version with the smaller dot |

use bytes::Bytes;

use crate::context::Context;
use crate::dot::Dot;
use crate::dots::DotSet;
use crate::hlc::Hlc;
use crate::kinds::register::{is_default, written_ms};
use crate::kinds::rules::{Duplicates, RowLayout, Rules};
use crate::row::{Row, Version};

/// No [`Update`](super::rules::Update) writes a value, because the bucket's sibling policy also
/// decides which versions a put overwrites.
pub const RULES: Rules = Rules::new("value", RowLayout::One, Duplicates::Aliases);

/// One of the concurrent values of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sibling {
    /// The event that wrote it.
    pub dot: Dot,
    /// The coordinator's timestamp of the write.
    pub hlc: Hlc,
    /// The bytes.
    pub value: Bytes,
}

/// Returns the values that a reader sees, in the order of their dots.
///
/// Versions with the same operation id are one write that was retried at another coordinator. Only
/// the one with the smallest dot is shown. The choice is made here and not in the join, so that the
/// other version stays in the row until a write covers it.
#[must_use]
pub fn siblings(row: &Row) -> Vec<Sibling> {
    let mut operations = Vec::new();
    let mut siblings = Vec::with_capacity(row.versions().len());
    for (&dot, version) in row.versions() {
        if let Some(op) = version.op {
            if operations.contains(&op) {
                continue;
            }
            operations.push(op);
        }
        siblings.push(Sibling {
            dot,
            hlc: version.hlc,
            value: version.body.clone(),
        });
    }
    siblings
}

/// Returns the sibling with the greatest timestamp, and of equal timestamps the one with the
/// greatest dot. Registers and buckets with the policy "last writer wins" show only this one.
///
/// A retried write counts with the timestamp of its smallest dot, as in [`siblings`]. So a late
/// retry does not win over a value that was written in between.
///
/// A [default](super::register) wins only if the row has no assignment. A retried default counts
/// with its best timestamp, so that a late attempt does not change the winner.
#[must_use]
pub fn latest(row: &Row) -> Option<Sibling> {
    let rank = |sibling: &Sibling| (!is_default(sibling.hlc), sibling.hlc, sibling.dot);
    if row.versions().len() > 1
        && let Some(best) = siblings(row).into_iter().max_by_key(rank)
        && !is_default(best.hlc)
    {
        return Some(best);
    }
    let attempts = row.versions().iter().map(|(&dot, version)| Sibling {
        dot,
        hlc: version.hlc,
        value: version.body.clone(),
    });
    attempts.max_by_key(rank)
}

/// Returns the versions that were written before an assignment that `seen` covers, and have lost
/// against it. No reader sees them, so they must go when that assignment is removed.
///
/// A retried assignment counts with its earliest attempt, so a late one outdoes no later write.
#[must_use]
pub fn outdone(row: &Row, seen: &Context) -> DotSet {
    let versions = || row.versions().iter();
    let earliest = |(&dot, version): (&Dot, &Version)| {
        let attempts = versions().filter(|(_, other)| other.op.is_some() && other.op == version.op);
        let ranks = attempts.map(|(&dot, attempt)| (attempt.hlc, dot));
        ranks.fold((version.hlc, dot), Ord::min)
    };
    let assigned = versions().filter(|(dot, it)| seen.contains(**dot) && !is_default(it.hlc));
    let Some((hlc, winner)) = assigned.map(earliest).max() else {
        return DotSet::default();
    };
    let losers = versions().filter(|&(&dot, version)| match is_default(version.hlc) {
        true => written_ms(version.hlc) <= hlc.milliseconds(),
        false => (version.hlc, dot) < (hlc, winner),
    });
    let dots = losers.map(|(&dot, _)| dot);
    dots.filter(|&dot| !seen.contains(dot)).collect()
}

#[cfg(test)]
mod tests {
    use super::{latest, siblings};
    use crate::{Actor, Context, Dot, Hlc, OpId, Row, Version};

    fn put(row: &mut Row, node: u64, sequence: Option<u64>, body: &'static str) {
        let op = sequence.map(|sequence| OpId {
            client: 1,
            sequence,
        });
        let version = Version {
            hlc: Hlc::at(100 - node),
            op,
            expires_ms: None,
            body: body.into(),
        };
        let dot = Dot::new(Actor { node, nonce: 0 }, 1);
        row.join(&Row::write(dot, version, Context::default()));
    }

    fn bodies(row: &Row) -> Vec<&str> {
        let bodies = row.versions().values().map(|version| &version.body[..]);
        bodies.map(|body| str::from_utf8(body).unwrap()).collect()
    }

    #[test]
    fn siblings_are_sorted_by_dot_not_by_timestamp() {
        let mut row = Row::default();
        put(&mut row, 2, None, "b");
        put(&mut row, 1, Some(1), "a");
        let seen = siblings(&row);
        assert_eq!(seen.len(), 2);
        assert!(seen[0].dot < seen[1].dot && seen[0].hlc > seen[1].hlc);
        assert_eq!(
            (&seen[0].value[..], &seen[1].value[..]),
            (&b"a"[..], &b"b"[..])
        );
    }

    #[test]
    fn the_latest_value_ignores_the_later_timestamp_of_a_retry() {
        let mut row = Row::default();
        assert_eq!(latest(&row), None);
        put(&mut row, 2, Some(7), "first");
        put(&mut row, 3, Some(8), "early");
        assert_eq!(&latest(&row).unwrap().value[..], b"first");
        put(&mut row, 1, Some(7), "again");
        assert_eq!(&latest(&row).unwrap().value[..], b"again");
    }

    #[test]
    fn a_retried_write_is_shown_once_and_the_join_keeps_both_versions() {
        let mut row = Row::default();
        put(&mut row, 3, Some(7), "late");
        put(&mut row, 1, Some(7), "first");
        put(&mut row, 2, Some(8), "other");
        let seen = siblings(&row);
        let shown: Vec<&[u8]> = seen.iter().map(|sibling| &sibling.value[..]).collect();
        assert_eq!(shown, [&b"first"[..], b"other"]);
        assert_eq!(bodies(&row), ["first", "other", "late"]);
    }

    #[test]
    fn versions_without_operation_ids_are_never_duplicates() {
        let mut row = Row::default();
        put(&mut row, 1, None, "same");
        put(&mut row, 2, None, "same");
        assert_eq!(siblings(&row).len(), 2);
        assert_eq!(siblings(&Row::default()), []);
    }
}
