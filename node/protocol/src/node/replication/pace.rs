//! How fast this node receives the data of vnodes that it is given. The receiver sets the pace,
//! because it knows all that it receives: several owners send at a time.
//!
//! While clients use the node or one that sends, it asks for one small part at a time, and pauses
//! after each. So the transfer takes longer, and the clients notice less of it. The pauses are
//! short while copies are missing. With a limit, the operator decides instead.
//!
//! Senders and receivers also scrub less meanwhile, which makes up for the work of the transfer.

use std::time::Duration;

use crate::node::lifecycle::Need;
use crate::node::replication::ReplicaConfig;
use common::time::Time;

/// Spaces out what is received. Without clients and without a limit nothing waits.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The limit of the operator; 0 for none.
    bytes_per_second: u64,
    /// When the next part may be asked for.
    next: Time,
    /// Something waits for that.
    is_awaited: bool,
    /// When a client was served last.
    served: Option<Time>,
    /// When a page was sent or received last.
    transferred: Option<Time>,
}

impl Pace {
    /// Sets the limit; 0 for none.
    pub(crate) fn set(&mut self, bytes_per_second: u64) {
        self.bytes_per_second = bytes_per_second;
        self.next = Time::default();
    }

    /// Notes that a client uses this node, or one that sends to it.
    pub(crate) fn handle_client(&mut self, now: Time) {
        self.served = self.served.max(Some(now));
    }

    /// Notes that this node has sent or received a page of a full sync.
    pub(crate) fn handle_page(&mut self, now: Time) {
        self.transferred = Some(now);
    }

    /// Returns how many vnodes may be filled at a time.
    pub(crate) fn at_a_time(&self, now: Time, config: &ReplicaConfig) -> usize {
        let mut most = config.pulls;
        if self.bytes_per_second > 0 {
            // A part counts only when it arrives, so all that are under way must fit into a second.
            let limit = usize::try_from(self.bytes_per_second).unwrap_or(usize::MAX);
            most = most.min((limit / config.limits.message_bytes).max(1));
        }
        if self.gives_way(now) {
            most.min(AT_A_TIME)
        } else {
            most
        }
    }

    /// Returns into how many parts background work is cut. All writes of clients wait for a part.
    pub(crate) fn parts(&self, now: Time) -> u32 {
        if self.gives_way(now) { PARTS } else { 1 }
    }

    /// Returns how many of these parts a sweep or a scrub takes in the time of a whole one. While
    /// pages are transferred, they take the place of the other parts.
    pub(crate) fn parts_per_round(&self, now: Time) -> u32 {
        let is_recent = |at: Time| now.since(at) < TRANSFER_ENDS_AFTER;
        if self.transferred.is_some_and(is_recent) {
            1
        } else {
            self.parts(now)
        }
    }

    /// Do clients use this node, or one that sends to it?
    fn gives_way(&self, now: Time) -> bool {
        self.served
            .is_some_and(|served| now.since(served) < GIVES_WAY_FOR)
    }

    /// May more be asked for? If not, [`Pace::poll_timeout`] tells when.
    pub(crate) fn allows_more(&mut self, now: Time) -> bool {
        self.is_awaited = now < self.next;
        !self.is_awaited
    }

    /// Returns when more may be asked for; `None` if nothing waits for that.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.is_awaited.then_some(self.next)
    }

    /// Notes that it is looked again what may be asked for.
    pub(crate) fn begin_look(&mut self) {
        self.is_awaited = false;
    }

    /// Notes that a part was asked for. Beside clients, the next one waits for it: a quorum does
    /// not wait for one busy sender, but it does for two.
    pub(crate) fn handle_asked(&mut self, now: Time) {
        if self.bytes_per_second == 0 && self.gives_way(now) {
            self.next = now.after(LONGEST_WAIT);
        }
    }

    /// Notes bytes that were received, and asked for at `begun`.
    pub(crate) fn handle_received(&mut self, now: Time, begun: Time, bytes: usize, need: Need) {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let micros = bytes.saturating_mul(1_000_000);
        if let Some(pause) = micros.checked_div(self.bytes_per_second) {
            self.next = self.next.max(now).after(Duration::from_micros(pause));
        } else if self.gives_way(now) {
            let rest = match need {
                Need::Balance => REST,
                Need::MissingCopy => SHORT_REST,
            };
            self.next = now.after((now.since(begun) * rest).min(LONGEST_WAIT));
        }
    }

    /// Returns how much background work one batch may do.
    pub(crate) fn background(&self, config: &ReplicaConfig, now: Time) -> ReplicaConfig {
        config.in_parts(self.parts(now), self.parts_per_round(now))
    }
}

/// Vnodes that are filled at a time while clients are served. With a single one, a source that
/// hangs would delay all others.
const AT_A_TIME: usize = 2;
/// The parts of background work while clients are served.
const PARTS: u32 = 8;
/// A node counts as used for so long after it has served a client. Most clients do not send all the
/// time, and each of their requests would meet a transfer at full speed.
const GIVES_WAY_FOR: Duration = Duration::from_secs(1);
/// A node counts as transferring for so long after a page. The owners of a vnode send in turn.
const TRANSFER_ENDS_AFTER: Duration = Duration::from_secs(5);
/// How long the pause after a part is, compared to the time that the part took. Busy nodes need
/// longer for a part, so they get longer pauses.
const REST: u32 = 8;
/// The same while copies are missing: then another failure is worse than slow requests.
const SHORT_REST: u32 = 1;
/// The longest pause, and the longest wait for a part. A source that hangs is no reason to wait.
const LONGEST_WAIT: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::{Duration, Need, Pace, ReplicaConfig, Time};

    const PART: usize = 10_100;

    fn at(ms: u64) -> Time {
        Time::at(Duration::from_millis(ms))
    }

    #[test]
    fn a_node_that_clients_use_receives_little_at_a_time() {
        let mut pace = Pace::default();
        let config = ReplicaConfig::default();
        assert_eq!(pace.at_a_time(at(0), &config), 8);
        pace.handle_client(at(0));
        assert_eq!(pace.at_a_time(at(999), &config), 2);
        assert_eq!(pace.parts(at(999)), 8);
        assert_eq!(pace.at_a_time(at(1_000), &config), 8);
        assert_eq!(pace.parts(at(1_000)), 1);
    }

    #[test]
    fn no_more_parts_are_under_way_than_the_limit_allows_in_a_second() {
        let mut pace = Pace::default();
        let config = ReplicaConfig::default();
        for (limit, parts) in [(100_000, 1), (20_000_000, 4), (u64::MAX, 8)] {
            pace.set(limit);
            assert_eq!(pace.at_a_time(at(0), &config), parts);
        }
    }

    #[test]
    fn the_pause_after_a_part_is_longer_if_the_part_took_long() {
        let mut pace = Pace::default();
        pace.handle_client(at(0));
        pace.handle_received(at(10), at(7), PART, Need::Balance);
        assert!(!pace.allows_more(at(33)));
        assert_eq!(pace.poll_timeout(), Some(at(34)));
        pace.begin_look();
        assert!(pace.allows_more(at(34)));
        assert_eq!(pace.poll_timeout(), None);
        // A source that hung is no reason to wait forever.
        pace.handle_received(at(90), at(10), PART, Need::Balance);
        assert!(!pace.allows_more(at(289)) && pace.allows_more(at(290)));
        pace.handle_received(at(1_100), at(1_000), PART, Need::Balance);
        assert!(pace.allows_more(at(1_100)), "no client is served any more");
    }

    #[test]
    fn missing_copies_are_made_sooner() {
        let mut pace = Pace::default();
        pace.handle_client(at(0));
        pace.handle_received(at(10), at(7), PART, Need::MissingCopy);
        assert!(!pace.allows_more(at(12)) && pace.allows_more(at(13)));
    }

    #[test]
    fn beside_clients_a_part_waits_for_the_last_one_but_not_for_ever() {
        let mut pace = Pace::default();
        pace.handle_asked(at(0));
        assert!(pace.allows_more(at(0)), "no client is served");
        pace.handle_client(at(0));
        pace.handle_asked(at(0));
        assert!(!pace.allows_more(at(199)) && pace.allows_more(at(200)));
        pace.handle_asked(at(200));
        pace.handle_received(at(201), at(200), PART, Need::Balance);
        assert!(pace.allows_more(at(210)));
        pace.set(10_000_000);
        pace.handle_asked(at(210));
        assert!(pace.allows_more(at(210)), "the operator decides");
    }

    #[test]
    fn pages_take_the_place_of_most_parts_of_a_scrub() {
        let mut pace = Pace::default();
        pace.handle_client(at(0));
        assert_eq!(pace.parts_per_round(at(0)), 8);
        pace.handle_page(at(0));
        pace.handle_client(at(4_999));
        assert_eq!(pace.parts_per_round(at(4_999)), 1);
        assert_eq!(pace.parts_per_round(at(5_000)), 8);
    }

    #[test]
    fn what_was_received_too_fast_delays_the_next_part() {
        let receive = |pace: &mut Pace, at| pace.handle_received(at, at, PART, Need::Balance);
        let mut pace = Pace::default();
        receive(&mut pace, at(0));
        assert!(pace.allows_more(at(0)), "there is no limit");
        pace.set(100_000);
        receive(&mut pace, at(0));
        assert!(!pace.allows_more(at(100)) && pace.allows_more(at(110)));
        receive(&mut pace, at(1_000));
        assert!(!pace.allows_more(at(1_100)) && pace.allows_more(at(1_110)));
        pace.set(0);
        assert!(pace.allows_more(at(1_000)));
    }

    #[test]
    fn with_a_limit_clients_cause_no_other_pause() {
        let mut pace = Pace::default();
        pace.set(10_000_000);
        pace.handle_client(at(0));
        pace.handle_received(at(50), at(0), PART, Need::Balance);
        assert!(pace.allows_more(at(52)));
    }
}
