//! The share of a node that background work gets.
//!
//! Without live traffic there is no limit. Otherwise only a little background work is in flight, so
//! that a live operation finds a short queue. That work begins in the gaps between live operations,
//! or at a low guaranteed rate if there are no gaps.

use std::time::Duration;

use crate::base::cost::Cost;
use common::time::Time;

#[derive(Debug, Default)]
pub(super) struct BackgroundShare {
    live_in_flight: usize,
    last_live: Option<Time>,
    /// The background operations that began beside live traffic.
    in_flight: Vec<Begun>,
    /// When the next operation may begin without a gap.
    guaranteed_at: Time,
}

#[derive(Debug)]
struct Begun {
    ticket: u64,
    work: usize,
    at: Time,
}

impl BackgroundShare {
    pub(super) fn begin_live(&mut self, now: Time) {
        self.live_in_flight += 1;
        self.last_live = Some(now);
    }

    /// Returns whether another background operation may begin.
    pub(super) fn has_room(&mut self, now: Time) -> bool {
        self.in_flight
            .retain(|begun| now.since(begun.at) < BACKGROUND_COUNTS_FOR);
        let work: usize = self.in_flight.iter().map(|begun| begun.work).sum();
        // One operation can use this node while the other one waits for its copies.
        let is_short = self.in_flight.len() < 2 || work < MAX_WORK;
        let is_gap = self.live_in_flight == 0 || !self.had_live(now, LIVE_COUNTS_FOR);
        !self.had_live(now, IDLE_AFTER) || (is_short && (is_gap || self.guaranteed_at <= now))
    }

    pub(super) fn begin(&mut self, now: Time, ticket: u64, cost: Cost) {
        if self.had_live(now, IDLE_AFTER) {
            let work = cost.work();
            self.in_flight.push(Begun {
                ticket,
                work,
                at: now,
            });
            self.guaranteed_at = now.after(Duration::from_millis(work as u64).min(LONGEST_REST));
        }
    }

    pub(super) fn contains(&self, ticket: u64) -> bool {
        self.in_flight.iter().any(|begun| begun.ticket == ticket)
    }

    pub(super) fn handle_end(&mut self, ticket: u64, is_live: bool) {
        if is_live {
            self.live_in_flight -= 1;
        } else {
            self.in_flight.retain(|begun| begun.ticket != ticket);
        }
    }

    fn had_live(&self, now: Time, within: Duration) -> bool {
        self.last_live.is_some_and(|at| now.since(at) < within)
    }
}

/// The background [work](Cost::work) in flight beside live traffic.
const MAX_WORK: usize = 32;
/// Operations that take longer than this wait for a disk or another region, not for this node.
const LIVE_COUNTS_FOR: Duration = Duration::from_millis(3);
/// Older background operations no longer count as in flight. Much less would let background work
/// queue up before live operations; much more would let a slow peer stall that work.
const BACKGROUND_COUNTS_FOR: Duration = Duration::from_millis(50);
/// Background work is unlimited after this long without live traffic. Much less would lift the
/// limit between the requests of a light load; much more would throttle an idle node.
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// Caps the rest after a large background operation, so that about ten a second may begin even if
/// live traffic leaves no gaps.
const LONGEST_REST: Duration = Duration::from_millis(100);
