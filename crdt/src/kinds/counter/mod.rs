//! `counter`: increments, decrements and resets, with one row for each actor.
//!
//! An actor's [`Share`] holds the running total of its own increments, and the counter of the dot
//! of the latest one. The value is the sum of all shares. A reset copies the total that it has seen
//! into the share; increments that it has not seen still count. Two states of a share join by
//! keeping, for `added` and for `reset`, the one that reaches further (`upto`).
//!
//! ```text
//!   share of A    added      {upto 9, total 31}    A's increments up to dot A·9 add up to 31
//!                 reset      {upto 7, total 25}    those up to A·7 were reset
//!                 cancelled  {9: 2}                A·9 (+2) duplicates an increment elsewhere
//!   value         31 - 25 - 2 = 4
//! ```
//!
//! ## Duplicates
//!
//! A retried increment that two coordinators have applied counts once: all but the one with the
//! smallest dot are *cancelled*. A cancellation records which increment does not count; it does not
//! subtract an amount from the total. So any replica may record it, more than once, and a reset
//! that covers the increment also covers its cancellation, in whatever order the two arrive. (In
//! the published design only the actor of the duplicate subtracts the amount from its own total.
//! That needs further rules for actors that no longer exist and for resets.)
//!
//! *A cancellation is a version without totals* beside the versions that have some. Its writer may
//! know less of the share than others do, and must not bring back what they have deleted since.
//!
//! *A cancellation travels with the winner.* Otherwise this could happen: a retry is acknowledged
//! by two replicas, then cancelled in favour of a winner that only one replica has, and with that
//! replica's disk the increment is lost.
//!
//! *A reset of one application removes all.* A replica that finds one reset cancels the others.
//!
//! ## Deleting a share
//!
//! *A share whose whole total was reset may be deleted*, but only by its own actor, which knows all
//! of its increments. The actor's next increment starts a new total and marks everything before it
//! as reset, up to the counter just below its own. Whatever other replicas still have of the
//! deleted share reaches less far in both `added` and `reset`, and loses every join.
//!
//! ```text
//!   deleted       added {upto 9, total 31}    reset {upto 9, total 31}    by the actor's event 12
//!   new total     added {upto 20, total 5}    reset {upto 19, total 0}
//!   joined        added {upto 20, total 5}    reset {upto 19, total 0}    value 5
//! ```
//!
//! ## Concurrent operations
//!
//! | concurrent | result |
//! |---|---|
//! | increment a, increment b | a + b |
//! | increment a, reset | a: a reset removes only what it has seen |
//! | reset, reset | both remove what they have seen, once |
//! | increment a at two coordinators with one operation id | a, once |
//!
//! Sources: Weidner and Almeida, *An Oblivious Observed-Reset Embeddable Replicated Counter*
//! (PaPoC'22); versions in pairs as in *The problem with embedded CRDT counters and a solution*
//! (PaPoC'16).

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::actor::Actor;
use crate::codec::{DecodeError, Decoder, Encoder};
use crate::kinds::rules::{Description, Duplicates, RowLayout, Rules};
use crate::operation::OpId;
use crate::row::{Row, Version};

/// No [`Update`](super::rules::Update) increments a counter: the share must name the dot of the
/// event.
pub const RULES: Rules = Rules {
    describe_part: Some(|part| Ok(Actor::decode(&mut Decoder::new(part))?.to_string())),
    describe_row: Some(describe),
    ..Rules::new("share", RowLayout::Parts, Duplicates::Additive)
};

/// The sum of an actor's increments up to one of its events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Total {
    /// The counter of the latest increment in the sum; 0 for none.
    pub upto: u64,
    /// The sum.
    pub total: i128,
}

impl Total {
    fn join(&mut self, other: Self) {
        if other.upto > self.upto {
            *self = other;
        }
    }
}

/// One actor's contribution to a counter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Share {
    added: Total,
    reset: Total,
    cancelled: BTreeMap<u64, i64>,
}

impl Share {
    /// Decodes and joins the versions of a row.
    ///
    /// # Errors
    /// When a body cannot be decoded.
    pub fn of(row: &Row) -> Result<Self, DecodeError> {
        let mut share = Self::default();
        for version in row.versions().values() {
            share.join(&Self::decode(&version.body)?);
        }
        Ok(share)
    }

    /// Joins another state of the same share into this one (the least upper bound).
    pub fn join(&mut self, other: &Self) {
        self.added.join(other.added);
        self.reset.join(other.reset);
        self.cancelled.extend(&other.cancelled);
        self.drop_reset_cancellations();
        debug_assert!(
            self.added.upto >= other.added.upto && self.reset.upto >= other.reset.upto,
            "a join undoes neither an increment nor a reset"
        );
        debug_assert!(
            (other.cancelled.keys()).all(|&counter| self.is_settled(counter)),
            "a cancelled increment never counts again"
        );
    }

    /// Adds `amount` under the actor's event `counter`, which must be greater than all before.
    ///
    /// If everything before was reset, the new state extends the reset up to the event before this
    /// one. So it wins over whatever other replicas still have of a share that was deleted.
    pub fn add(&mut self, counter: u64, amount: i64) {
        if self.is_reset() {
            self.reset.upto = counter.saturating_sub(1);
            self.drop_reset_cancellations();
        }
        self.added = Total {
            upto: counter,
            total: self.added.total.saturating_add(i128::from(amount)),
        };
    }

    /// Resets everything that has been added so far.
    pub fn reset(&mut self) {
        self.reset = self.added;
        self.drop_reset_cancellations();
    }

    /// Cancels the increment with the dot counter `counter`, because a duplicate of it counts.
    pub fn cancel(&mut self, counter: u64, amount: i64) {
        if counter > self.reset.upto {
            self.cancelled.insert(counter, amount);
        }
    }

    /// Returns the share's contribution to the counter's value.
    ///
    /// A cancellation that arrives before its increment has no effect until then. The sum saturates
    /// at 128 bits, which no number of 64-bit increments can reach.
    #[must_use]
    pub fn value(&self) -> i128 {
        let here = self.cancelled.range(..=self.added.upto);
        let cancelled: i128 = here.map(|(_, &amount)| i128::from(amount)).sum();
        let left = self.added.total.saturating_sub(self.reset.total);
        left.saturating_sub(cancelled)
    }

    /// Returns the running total of what the actor added.
    #[must_use]
    pub fn added(&self) -> Total {
        self.added
    }

    /// Returns how much of the total was reset.
    #[must_use]
    pub fn reset_part(&self) -> Total {
        self.reset
    }

    /// Returns whether everything that was added is reset. That is also true of an empty share.
    #[must_use]
    pub fn is_reset(&self) -> bool {
        self.added == self.reset
    }

    /// Returns whether the share is reset, or what is left of it adds up to cancelled duplicates.
    /// A counter with only such shares does not exist.
    #[must_use]
    pub fn is_void(&self) -> bool {
        // Later increments that add up to 0 still make the counter exist.
        self.is_reset() || (self.cancelled.contains_key(&self.added.upto) && self.value() == 0)
    }

    /// Returns whether the share has no total and at most cancellations.
    #[must_use]
    pub fn has_no_total(&self) -> bool {
        self.added == Total::default()
    }

    /// Returns the number of cancelled increments.
    #[must_use]
    pub fn cancelled(&self) -> usize {
        self.cancelled.len()
    }

    /// Returns whether the increment with the dot counter `counter` is already cancelled or reset.
    #[must_use]
    pub fn is_settled(&self, counter: u64) -> bool {
        counter <= self.reset.upto || self.cancelled.contains_key(&counter)
    }

    /// Returns the canonical bytes: format 1, `added` and `reset` as varint `upto` and zigzag
    /// `total`, then the number of cancelled increments and for each the gap to the previous one
    /// and its zigzag amount.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut encoder = Encoder::with_capacity(32);
        encoder.u8(FORMAT);
        for half in [self.added, self.reset] {
            encoder.varint(half.upto);
            encoder.signed(half.total);
        }
        encoder.varint(self.cancelled.len() as u64);
        let mut before = 0;
        for (&counter, &amount) in &self.cancelled {
            encoder.varint(counter - before);
            encoder.signed(i128::from(amount));
            before = counter;
        }
        encoder.finish().into()
    }

    /// Reads a share that [`Share::encode`] wrote.
    ///
    /// # Errors
    /// When the bytes are not the canonical encoding of a share.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        decoder.format(FORMAT, "share")?;
        let added = decode_total(&mut decoder)?;
        let reset = decode_total(&mut decoder)?;
        if reset.upto > added.upto {
            return Err(DecodeError::Invalid {
                field: "share's reset",
            });
        }
        let mut cancelled = BTreeMap::new();
        let mut before = 0_u64;
        for _ in 0..decoder.count("cancelled increments of a share")? {
            let invalid = DecodeError::Invalid {
                field: "cancelled increment of a share",
            };
            let gap = decoder.varint("cancelled increment of a share")?;
            let counter = before.checked_add(gap).ok_or(invalid)?;
            let amount =
                i64::try_from(decoder.signed("cancelled amount")?).map_err(|_too_wide| invalid)?;
            if counter <= before.max(reset.upto) {
                return Err(invalid);
            }
            cancelled.insert(counter, amount);
            before = counter;
        }
        decoder.finish()?;
        Ok(Self {
            added,
            reset,
            cancelled,
        })
    }

    fn drop_reset_cancellations(&mut self) {
        self.cancelled
            .retain(|&counter, _| counter > self.reset.upto);
    }
}

fn decode_total(decoder: &mut Decoder<'_>) -> Result<Total, DecodeError> {
    let upto = decoder.varint("share's counter")?;
    let total = decoder.signed("share's total")?;
    if upto == 0 && total != 0 {
        return Err(DecodeError::Invalid {
            field: "share's total",
        });
    }
    Ok(Total { upto, total })
}

/// Returns the value of a counter from its joined rows.
///
/// # Errors
/// When a body cannot be decoded.
#[expect(
    single_use_lifetimes,
    reason = "an anonymous lifetime is not allowed here"
)]
pub fn value<'a>(shares: impl IntoIterator<Item = &'a Row>) -> Result<i128, DecodeError> {
    shares.into_iter().try_fold(0, |sum: i128, row| {
        Ok(sum.saturating_add(Share::of(row)?.value()))
    })
}

/// Returns the version that stores a share.
#[must_use]
pub fn version(share: &Share, hlc: crate::Hlc, op: Option<OpId>) -> Version {
    Version {
        hlc,
        op,
        expires_ms: None,
        body: share.encode(),
    }
}

fn describe(row: &Row) -> Description {
    let share = Share::of(row)?;
    let (added, reset) = (share.added, share.reset);
    Ok(format!(
        "{} (added {} up to {}, reset {} up to {}, {} cancelled)",
        share.value(),
        added.total,
        added.upto,
        reset.total,
        reset.upto,
        share.cancelled()
    ))
}

const FORMAT: u8 = 1;

#[cfg(test)]
mod tests;
