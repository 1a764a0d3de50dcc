//! What a caller does after a write, and when.
//!
//! An abandoned attempt does harm only if a later write contradicts it, and the harm shows only
//! until the write after that. So a write with several attempts is mostly contradicted at once, and
//! its key is then read while the abandoned attempt spreads.

use super::Current;
use super::requests::Wish;
use crate::sim::queue::{Instant, MS, SECOND};
use crate::sim::simulation::Simulation;

/// The kind of the next turn.
#[derive(Debug)]
pub(super) enum NextTurn {
    Any,
    /// Contradicts this write, which had several attempts.
    Undo(Wish),
    /// The same, but with the context of a read that may not have met the abandoned attempt.
    ReadAndUndo(Wish),
    /// Reads until this time, by which the abandoned attempt has spread.
    ReadUntil(Instant),
}

impl Simulation {
    /// Chooses the turn that follows an acknowledged write.
    pub(super) fn choose_next_turn(&mut self, index: usize, written: &Current) {
        let key = &self.turns.keys[index];
        let (was_undo, expires) = (matches!(key.next, NextTurn::Undo(_)), key.bucket.expires);
        // The expiry of a key contradicts its writes too.
        let is_undone = was_undo || (expires && written.may_be_applied && self.chance(0.3));
        // A caller that moves to a new key can repeat all this while the same fault lasts.
        let retires = is_undone && self.chance(self.plan.tuning.retired_keys);
        let next = match self.random.u32(u32::from(retires)..8) {
            0 => NextTurn::Any,
            1..5 if is_undone => NextTurn::ReadUntil(self.end_of_aimed_faults() + 100 * MS),
            _ if is_undone => NextTurn::ReadUntil(self.end_of_aimed_faults() + SECOND),
            _ if written.may_be_applied && self.chance(0.25) => {
                NextTurn::ReadAndUndo(written.wish.clone())
            }
            _ if written.may_be_applied => NextTurn::Undo(written.wish.clone()),
            _ => NextTurn::Any,
        };
        let key = &mut self.turns.keys[index];
        key.next = next;
        if retires {
            key.is_retired = true;
            let bucket = key.bucket;
            self.add_turn_key(bucket, 2 * MS);
        }
    }

    /// Returns the pause between a read and the write that uses its context to contradict an
    /// earlier one. Meanwhile the owners may learn of the abandoned attempt.
    pub(super) fn pause_before_undo(&mut self, index: usize) -> Option<Instant> {
        let next = &mut self.turns.keys[index].next;
        let NextTurn::ReadAndUndo(last) = next else {
            return None;
        };
        *next = NextTurn::Undo(last.clone());
        Some(self.end_of_aimed_faults() - self.queue.now() + self.up_to(400 * MS))
    }

    /// Mostly keeps a request away from the struck node, unless that node can apply it alone and
    /// a later write is to contradict it. Any other would only wait for the end of the fault.
    pub(super) fn spare_struck_node(&mut self, index: usize, owners: &mut [usize]) {
        let key = &self.turns.keys[index];
        let adds = key.current.as_ref().is_some_and(|it| it.wish.adds());
        let is_wanted = adds && !matches!(key.next, NextTurn::Undo(_));
        if self.plan.is_small() && !is_wanted && self.chance(0.9) {
            owners.sort_by_key(|&owner| Some(owner) == self.struck_node());
        }
    }

    /// Returns the pause of a caller that waits for an abandoned attempt. Most reads come just
    /// after the fault has ended, when only some owners have that attempt.
    pub(super) fn pause_before_read(&mut self, index: usize) -> Option<Instant> {
        let key = &self.turns.keys[index];
        let (NextTurn::ReadUntil(until), None) = (&key.next, &key.current) else {
            return None;
        };
        let now = self.queue.now();
        let left = until.checked_sub(now)?;
        let of_fault = left.min(self.end_of_aimed_faults() - now);
        Some(match self.random.u32(..3) {
            0 | 1 if of_fault > 0 => of_fault + self.up_to(10 * MS),
            0 => 2 * MS,
            _ => 2 * MS + self.up_to(400 * MS).min(left),
        })
    }
}
