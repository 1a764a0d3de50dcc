//! For how long a vnode has known its events, by the steady clock.
//!
//! The stamp of an event cannot tell: the clock that made it, or all clocks, may be wrong. So the
//! vnode keeps a few copies of its dots, each with the time at which it was taken. They are not
//! stored, because a steady clock restarts with the process. All ages are zero then.

use std::collections::VecDeque;
use std::time::Duration;

use common::time::Time;
use crdt::Dot;
use crdt::dots::DotSet;

/// Copies of a growing set of dots, oldest first.
#[derive(Debug, Default)]
pub(super) struct Ages(VecDeque<Snapshot>);

#[derive(Debug)]
struct Snapshot {
    dots: DotSet,
    /// When it was taken first. It is replaced by later ones for a while.
    begun: Time,
    taken: Time,
}

impl Ages {
    /// Notes which dots are known now. Only whether they are older than `life` will be asked.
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

    /// Has this dot been known for longer than `life`?
    pub(super) fn is_old(&self, dot: Dot, now: Time, life: Duration) -> bool {
        let mut old = self
            .0
            .iter()
            .take_while(|snapshot| now.since(snapshot.taken) > life);
        old.any(|snapshot| snapshot.dots.contains(dot))
    }
}

/// How many are kept of a busy vnode. A dot may seem younger by this part of the life.
const SNAPSHOTS: u32 = 8;

#[cfg(test)]
mod tests {
    use super::{Ages, Dot, DotSet, Duration, SNAPSHOTS, Time};
    use crdt::Actor;

    #[test]
    fn a_dot_is_old_after_its_life_and_soon_after() {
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
