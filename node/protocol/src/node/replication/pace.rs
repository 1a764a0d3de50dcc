//! How transfers share a node with its clients.
//!
//! A node reads or stores one small page at a time, and serves its clients between two pages. If a
//! client came during a page, the node then rests for a multiple of the time that the page took. So
//! a light client hardly slows a transfer down, and busy clients keep most of the node. The
//! parts of a backlog of events have such rests of their own, so that pages cannot starve them.
//!
//! With a limit, the operator decides instead. The receiver keeps the limit, because several owners
//! send to it at a time.
//!
//! A receiver whose compactions lag asks for only a few pages a second. Otherwise the transfer
//! would fill the store's backlog, and the node would refuse its clients' writes instead.
//!
//! Senders and receivers also scrub less meanwhile, which makes up for the work of the transfer.

use std::time::Duration;

use crate::node::replication::VnodeManagerConfig;
use common::time::Time;

/// Paces transfers and background work. Without clients and without a limit, nothing waits.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The limit of the operator; 0 for none.
    bytes_per_second: u64,
    /// When the rate limit allows the next request.
    next: Time,
    /// A request is waiting for `next`.
    is_awaited: bool,
    /// When a pull was last found waiting for a rest to end.
    pull_waits_since: Option<Time>,
    /// When a client was served last.
    served: Option<Time>,
    /// When a page was sent or received last.
    transferred: Option<Time>,
    pages: Rests,
    pulls: Rests,
    /// The store is behind with its compactions.
    pub(crate) compaction_lags: bool,
    /// When pages were last asked for.
    requested: Time,
}

/// The rests between the steps of one kind of work.
#[derive(Debug, Default)]
struct Rests {
    /// A client was served since the last step.
    has_new_client: bool,
    /// If the current batch has a step: the batch's start time, and the rest to take afterwards.
    step: Option<(Time, Rest)>,
    next_step: Time,
}

impl Rests {
    fn end_batch(&mut self, now: Time) {
        if let Some((begun, rest)) = self.step.take()
            && std::mem::take(&mut self.has_new_client)
        {
            self.next_step = now.after((now.since(begun) * rest as u32).min(LONGEST_REST));
        }
    }

    fn allow_step(&self, now: Time) -> bool {
        self.step.is_none() && self.next_step <= now
    }
}

/// How long a node rests after a step, as a multiple of the time that the step took.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Rest {
    Usual = 2,
    /// While copies are missing, another failure is worse than slow requests.
    Short = 1,
}

impl Pace {
    /// Sets the limit; 0 for none.
    pub(crate) fn set(&mut self, bytes_per_second: u64) {
        self.bytes_per_second = bytes_per_second;
        self.next = Time::default();
    }

    /// Notes that a client uses this node.
    pub(crate) fn handle_client(&mut self, now: Time) {
        self.served = self.served.max(Some(now));
        self.pages.has_new_client = self.bytes_per_second == 0;
        self.pulls.has_new_client = true;
    }

    /// Notes that the current batch reads or stores a page of a full sync.
    pub(crate) fn handle_page(&mut self, now: Time, rest: Rest) {
        self.transferred = Some(now);
        self.pages.step = Some((now, rest));
    }

    /// Notes that the current batch stores a part of a backlog.
    pub(crate) fn handle_pulled(&mut self, now: Time, rest: Rest) {
        self.pulls.step = Some((now, rest));
    }

    /// Notes that the current batch has ended, and begins the rests after its steps.
    pub(crate) fn end_batch(&mut self, now: Time) {
        self.pages.end_batch(now);
        self.pulls.end_batch(now);
    }

    /// Returns when the next page may be read or stored.
    pub(crate) fn next_page(&self) -> Time {
        self.pages.next_step
    }

    /// Returns true if the current batch may read or store a page.
    pub(crate) fn allows_page(&self, now: Time) -> bool {
        self.pages.allow_step(now)
    }

    /// Returns true if the next part of a backlog may be asked for. Otherwise arms
    /// [`Pace::poll_timeout`].
    pub(crate) fn allows_pull(&mut self, now: Time) -> bool {
        let is_allowed = self.pulls.allow_step(now);
        if !is_allowed {
            self.pull_waits_since = Some(now);
        }
        is_allowed
    }

    /// Returns true if the next page request must wait for compactions. The wait is bounded,
    /// because client writes alone can keep compactions behind.
    pub(crate) fn awaits_compaction(&self, now: Time) -> bool {
        self.compaction_lags && now.since(self.requested) < WAIT_FOR_COMPACTION
    }

    /// Notes a request for pages.
    pub(crate) fn handle_request(&mut self, now: Time) {
        self.requested = now;
    }

    /// Returns the maximum number of rate-limited calls in flight.
    pub(crate) fn at_a_time(&self, config: &VnodeManagerConfig) -> usize {
        // A reply is charged on arrival, so all calls in flight must fit into one second's budget.
        (self.limit() / config.limits.message_bytes)
            .max(1)
            .min(config.pulls)
    }

    /// Returns the operator's limit in bytes per second; `usize::MAX` if there is none.
    pub(crate) fn limit(&self) -> usize {
        let limit = usize::try_from(self.bytes_per_second).ok();
        limit.filter(|&limit| limit > 0).unwrap_or(usize::MAX)
    }

    /// Returns into how many parts background work is cut. All writes of clients wait for a part.
    pub(crate) fn parts(&self, now: Time) -> u32 {
        if self.gives_way(now) { PARTS } else { 1 }
    }

    /// Returns how many parts a sweep or scrub runs per interval. During a transfer only one part
    /// runs, and pages use the time of the other parts.
    pub(crate) fn parts_per_round(&self, now: Time) -> u32 {
        let is_recent = |at: Time| now.since(at) < TRANSFER_ENDS_AFTER;
        if self.transferred.is_some_and(is_recent) {
            1
        } else {
            self.parts(now)
        }
    }

    /// Returns true if a client was served recently, so background work should yield.
    pub(crate) fn gives_way(&self, now: Time) -> bool {
        self.served
            .is_some_and(|served| now.since(served) < GIVES_WAY_FOR)
    }

    /// Returns true if the rate limit allows another request. Otherwise arms
    /// [`Pace::poll_timeout`].
    pub(crate) fn allows_more(&mut self, now: Time) -> bool {
        self.is_awaited = now < self.next;
        !self.is_awaited
    }

    /// Returns when a waiting request may go; `None` if no request is waiting.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let rested = (self.pull_waits_since).map(|since| since.max(self.pulls.next_step));
        let allowed = self.is_awaited.then_some(self.next);
        allowed.into_iter().chain(rested).min()
    }

    /// Disarms the timer before a new pass over the pulls that are due.
    pub(crate) fn begin_look(&mut self) {
        self.is_awaited = false;
        self.pull_waits_since = None;
    }

    /// Notes received bytes that count towards the limit.
    pub(crate) fn handle_received(&mut self, now: Time, bytes: usize) {
        let micros = (bytes as u64).saturating_mul(1_000_000);
        if let Some(pause) = micros.checked_div(self.bytes_per_second) {
            self.next = self.next.max(now).after(Duration::from_micros(pause));
        }
    }

    /// Returns how much background work one batch may do.
    pub(crate) fn background(&self, config: &VnodeManagerConfig, now: Time) -> VnodeManagerConfig {
        config.in_parts(self.parts(now), self.parts_per_round(now))
    }
}

/// The parts of background work while clients are served.
const PARTS: u32 = 8;
/// Background work yields for this long after a client request. Most clients send intermittently,
/// and each request would otherwise wait behind a full-sized step.
const GIVES_WAY_FOR: Duration = Duration::from_secs(1);
/// A node counts as transferring for this long after a page, since a vnode's owners send in turn.
const TRANSFER_ENDS_AFTER: Duration = Duration::from_secs(5);
/// The time between two pages while compactions lag.
const WAIT_FOR_COMPACTION: Duration = Duration::from_millis(250);
/// A disk that has hung for a moment is no reason for a long rest.
const LONGEST_REST: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::{Duration, Pace, Rest, Time, VnodeManagerConfig};

    const PART: usize = 10_100;

    fn at(ms: u64) -> Time {
        Time::at(Duration::from_millis(ms))
    }

    #[test]
    fn a_node_that_clients_use_works_in_small_parts() {
        let mut pace = Pace::default();
        pace.handle_client(at(0));
        assert_eq!(pace.parts(at(999)), 8);
        assert_eq!(pace.parts(at(1_000)), 1);
    }

    #[test]
    fn no_more_parts_are_under_way_than_the_limit_allows_in_a_second() {
        let mut pace = Pace::default();
        let config = VnodeManagerConfig::default();
        for (limit, parts) in [(100_000, 1), (20_000_000, 4), (u64::MAX, 8)] {
            pace.set(limit);
            assert_eq!(pace.at_a_time(&config), parts);
        }
    }

    /// Returns when the next page is due, if a client comes during a page that ends at `end_ms`.
    fn after_page(pace: &mut Pace, end_ms: u64, rest: Rest) -> Time {
        pace.handle_client(at(0));
        pace.handle_page(at(0), rest);
        assert!(!pace.allows_page(at(end_ms)), "a batch has one page");
        pace.end_batch(at(end_ms));
        pace.next_page()
    }

    #[test]
    fn the_rest_after_a_page_is_longer_if_the_page_took_long() {
        for (end_ms, next_ms) in [(3, 9), (10, 30), (1_000, 1_050)] {
            let next = after_page(&mut Pace::default(), end_ms, Rest::Usual);
            assert_eq!(next, at(next_ms));
        }
    }

    #[test]
    fn missing_copies_are_made_sooner() {
        assert_eq!(after_page(&mut Pace::default(), 3, Rest::Short), at(6));
    }

    #[test]
    fn one_request_causes_one_rest() {
        let mut pace = Pace::default();
        after_page(&mut pace, 3, Rest::Usual);
        assert!(!pace.allows_page(at(8)) && pace.allows_page(at(9)));
        pace.handle_page(at(9), Rest::Usual);
        pace.end_batch(at(12));
        assert!(pace.allows_page(at(12)));
    }

    #[test]
    fn a_pull_waits_for_the_rest_after_the_last_part_but_not_for_pages() {
        let mut pace = Pace::default();
        after_page(&mut pace, 10, Rest::Usual);
        assert!(pace.allows_pull(at(10)));
        pace.handle_pulled(at(10), Rest::Usual);
        assert!(!pace.allows_pull(at(10)));
        pace.end_batch(at(14));
        assert_eq!(pace.poll_timeout(), Some(at(22)));
        pace.begin_look();
        assert!(pace.allows_pull(at(22)) && pace.poll_timeout().is_none());
    }

    #[test]
    fn pages_take_the_place_of_most_parts_of_a_scrub() {
        let mut pace = Pace::default();
        pace.handle_client(at(0));
        assert_eq!(pace.parts_per_round(at(0)), 8);
        pace.handle_page(at(0), Rest::Usual);
        pace.handle_client(at(4_999));
        assert_eq!(pace.parts_per_round(at(4_999)), 1);
        assert_eq!(pace.parts_per_round(at(5_000)), 8);
    }

    #[test]
    fn exceeding_the_rate_limit_delays_the_next_request() {
        let receive = |pace: &mut Pace, at| pace.handle_received(at, PART);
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
        after_page(&mut pace, 50, Rest::Usual);
        assert!(pace.allows_page(at(50)));
    }
}
