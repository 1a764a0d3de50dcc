//! Tracks how long a vnode has known each event, by the steady clock.
//!
//! An event's timestamp is no measure of its age, because any or all wall clocks may be wrong. So
//! the vnode keeps a few timed snapshots of its dots. The snapshots are not stored, since a steady
//! clock restarts with the process. A restart resets all ages to zero, which only keeps records
//! longer.

use std::collections::VecDeque;
use std::time::Duration;

use common::time::Time;
use crdt::Dot;
use crdt::dots::DotSet;

/// Snapshots of a growing set of dots, oldest first.
#[derive(Debug, Default)]
pub(super) struct Ages(VecDeque<Snapshot>);

#[derive(Debug)]
struct Snapshot {
    dots: DotSet,
    /// When the snapshot was created. For a while afterwards, newer dots update it in place.
    begun: Time,
    taken: Time,
}

impl Ages {
    /// Takes a snapshot of `dots`, and drops the snapshots that are no longer needed to tell
    /// whether a dot is older than `life`.
    pub(super) fn note(&mut self, dots: &DotSet, now: Time, life: Duration) {
        while self
            .0
            .get(1)
            .is_some_and(|snapshot| now.since(snapshot.taken) > life)
        {
            self.0.pop_front();
        }
        match self.0.back_mut() {
            Some(last) if last.dots == *dots => {}
            Some(last) if now.since(last.begun) < life / SNAPSHOTS => {
                last.dots.clone_from(dots);
                last.taken = now;
            }
            Some(_) | None => self.0.push_back(Snapshot {
                dots: dots.clone(),
                begun: now,
                taken: now,
            }),
        }
    }

    /// Returns true if `dot` has been known for longer than `life`.
    pub(super) fn is_old(&self, dot: Dot, now: Time, life: Duration) -> bool {
        let mut old = self
            .0
            .iter()
            .take_while(|snapshot| now.since(snapshot.taken) > life);
        old.any(|snapshot| snapshot.dots.contains(dot))
    }
}

/// Snapshots per record life in a busy vnode. Ages may be too low by that fraction of the life.
const SNAPSHOTS: u32 = 8;

#[cfg(test)]
mod tests {
    use super::{Ages, Dot, DotSet, Duration, SNAPSHOTS, Time};
    use crdt::Actor;

    #[test]
    fn a_dot_becomes_old_shortly_after_the_record_life() {
        let life = Duration::from_secs(80);
        let at = |seconds| Time::at(Duration::from_secs(seconds));
        let dot = |counter| Dot::new(Actor { node: 1, nonce: 1 }, counter);
        let mut ages = Ages::default();
        let mut dots = DotSet::default();
        for now in 1..500 {
            dots.insert(dot(now));
            ages.note(&dots, at(now), life);
            for made in 1..=now {
                let is_old = ages.is_old(dot(made), at(now), life);
                assert!(if is_old {
                    now - made > 80
                } else {
                    now - made <= 90
                });
            }
            assert!(ages.0.len() <= SNAPSHOTS as usize + 3);
        }
    }
}
