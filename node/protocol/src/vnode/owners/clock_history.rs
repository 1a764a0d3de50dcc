//! Recent snapshots of a vnode's clock, to tell a stuck or lagging owner from an owner that is only
//! milliseconds behind.
//!
//! Under load, every owner always lacks the events that are in transit. So the measure of lag is
//! the number of missing events that are at least [`OVERDUE`] old.
//!
//! ```text
//!   recorded clocks   |--------|--------|--------|--------|--------|--- now
//!                     ^ the newest that is old enough     ^ at most one in [`SPACING`]
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use common::time::Time;
use crdt::Clock;

/// Snapshots of a vnode's clock, oldest first: at most one per [`SPACING`] within [`OVERDUE`], plus
/// two. Some older snapshots are kept while another region lacks their events.
#[derive(Debug, Clone, Default)]
pub(super) struct ClockHistory {
    recorded: VecDeque<(Time, Clock)>,
}

impl ClockHistory {
    /// Takes a snapshot, unless the last snapshot is recent or the clock is unchanged.
    pub(super) fn record(&mut self, now: Time, clock: &Clock) {
        let is_new = |(at, last): &(Time, Clock)| now.since(*at) >= SPACING && last != clock;
        if self.recorded.back().is_none_or(is_new) {
            self.recorded.push_back((now, clock.clone()));
        }
    }

    /// Thins out overdue snapshots. Keeps the newest, the first that each `lagging` clock does not
    /// cover, and later snapshots at intervals that grow with age: about forty for a day.
    pub(super) fn forget(&mut self, now: Time, lagging: &[&Clock]) {
        let old = self.recorded.partition_point(|(at, _)| is_old(now, *at));
        if old < 2 {
            return;
        }
        let firsts: Vec<usize> = lagging
            .iter()
            .map(|clock| self.first_lacked(clock))
            .collect();
        let mut place = 0;
        let mut last_kept = None;
        self.recorded.retain(|(at, _)| {
            let is_apart = last_kept.is_some_and(|last| at.since(last) >= now.since(*at) / 4);
            let is_kept = place + 1 >= old || firsts.contains(&place) || is_apart;
            place += 1;
            last_kept = if is_kept { Some(*at) } else { last_kept };
            is_kept
        });
    }

    fn first_lacked(&self, clock: &Clock) -> usize {
        self.recorded
            .partition_point(|(_, earlier)| clock.covers(earlier))
    }

    /// Returns for how long, at least, this vnode has had an event that another clock lacks.
    pub(super) fn lag_of(&self, now: Time, clock: &Clock) -> Duration {
        let first_lacked = self.recorded.get(self.first_lacked(clock));
        first_lacked.map_or(Duration::ZERO, |(at, _)| now.since(*at))
    }

    /// Counts the events that `clock` lacks and this vnode has had for [`OVERDUE`]. Always 0 until
    /// the vnode has run that long.
    pub(super) fn overdue_in(&self, now: Time, clock: &Clock) -> u64 {
        let newest = self.recorded.iter().rfind(|(at, _)| is_old(now, *at));
        newest.map_or(0, |(_, recorded)| recorded.missing_from(clock).len())
    }
}

fn is_old(now: Time, at: Time) -> bool {
    now.since(at) >= OVERDUE
}

/// An owner that lacks an event for so long does not keep up. Events take milliseconds, clocks are
/// compared every second, and a busy machine may be some seconds late with both.
const OVERDUE: Duration = Duration::from_secs(10);
/// The least time between two snapshots, and so the extra delay in noticing an overdue event.
const SPACING: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::{Clock, ClockHistory, Duration, Time};
    use crdt::{Actor, Dot};

    /// The clock of a vnode that has seen so many events.
    fn seen(events: u64) -> Clock {
        let mut clock = Clock::default();
        let actor = Actor { node: 1, nonce: 1 };
        (1..=events).for_each(|counter| clock.insert(Dot::new(actor, counter)));
        clock
    }

    fn at(ms: u64) -> Time {
        Time::at(Duration::from_millis(ms))
    }

    /// This vnode sees an event every 100 ms. Returns how many events are overdue at another owner
    /// in each second, when that owner has seen as many as `follows` says.
    fn overdue(seconds: u64, follows: impl Fn(u64) -> u64) -> Vec<u64> {
        let mut history = ClockHistory::default();
        let mut found = Vec::new();
        for second in 0..seconds {
            history.record(at(second * 1_000), &seen(second * 10));
            found.push(history.overdue_in(at(second * 1_000), &seen(follows(second * 10))));
        }
        found
    }

    #[test]
    fn an_owner_that_is_always_five_seconds_behind_has_no_overdue_events() {
        let behind = |events: u64| events.saturating_sub(50);
        assert_eq!(overdue(100, behind), [0; 100]);
    }

    #[test]
    fn an_owner_that_stalls_is_found_after_ten_seconds_and_until_it_has_caught_up() {
        let found = overdue(60, |events| {
            if events < 400 {
                events.min(100)
            } else {
                events
            }
        });
        let first = found.iter().position(|&overdue| overdue > 0).unwrap();
        // The owner stalls in the tenth second.
        assert!((20..=22).contains(&first), "{found:?}");
        assert!(found[first..40].is_sorted(), "{found:?}");
        assert_eq!(found[40..], [0; 20]);
    }

    #[test]
    fn an_overdue_event_is_found_without_further_writes_and_few_clocks_are_kept() {
        let mut history = ClockHistory::default();
        for second in 0..100 {
            history.record(at(second * 1_000), &seen(if second < 50 { 1 } else { 2 }));
            history.forget(at(second * 1_000), &[]);
            assert!(history.recorded.len() <= 7);
        }
        assert_eq!(history.recorded.len(), 1);
        assert_eq!(history.overdue_in(at(100_000), &seen(1)), 1);
        assert_eq!(history.overdue_in(at(100_000), &seen(2)), 0);
    }
}
