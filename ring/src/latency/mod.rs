//! Response times of peers: when to send a request to a second peer, and which peers to ask last.
//!
//! If a peer does not answer within the time that 95 % of all answers take, the request is also
//! sent to the next peer. This is a **hedge**; the faster answer counts. So a single slow or hung
//! peer costs little more than a normal answer. A peer that leaves a request open for three times
//! as long is **stalled**, and is asked last until it answers.
//!
//! Hedges help against one slow peer. If all peers are slow they would add load and make it worse.
//! So only one request in twenty may be hedged. Hedges from a stalled peer to one that is not
//! stalled are free.
//!
//! Of the other peers, faster ones are asked first. The expected response time is the last latency,
//! or a moving average if that is greater, times the batches of open requests. It decays while the
//! peer is not asked, so that a peer that was slow gets another chance.
//!
//! Work that should stay at one peer, and move only if that pays off, follows the average alone: a
//! peer that takes on average four times as long as another one is **slow**. One late answer makes
//! no peer slow.
//!
//! Sources: hedged requests with a budget are from *The Tail at Scale* (Dean and Barroso, CACM
//! 2013). A peak-sensitive moving average times the number of open requests is the load balancer
//! "peak EWMA" of Finagle.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::NodeId;

/// The response times of peers. Times are those of any steady clock.
#[derive(Debug)]
pub struct LatencyTracker {
    /// The longest delay before a hedge.
    max_hedge_delay: Duration,
    peers: BTreeMap<NodeId, PeerStats>,
    histogram: LatencyHistogram,
    /// The hedges that may be sent, in twentieths.
    budget: u32,
}

/// An open request: when it was sent, and a unique number.
pub type SentRequest = (Duration, u64);

#[derive(Debug, Default)]
struct PeerStats {
    /// Requests that are not answered yet.
    open: BTreeSet<SentRequest>,
    /// The decaying latency in microseconds, as it was at `updated`.
    latency: u64,
    /// The average of the last answers in microseconds, as it was at `updated`.
    mean: u64,
    updated: Duration,
}

impl LatencyTracker {
    /// Creates a tracker without measurements. While there are few, the hedge delay is
    /// `max_hedge_delay`.
    #[must_use]
    pub fn new(max_hedge_delay: Duration) -> Self {
        Self {
            max_hedge_delay,
            peers: BTreeMap::new(),
            histogram: LatencyHistogram::default(),
            budget: MAX_BUDGET,
        }
    }

    /// Records that a request was sent to a peer.
    pub fn handle_sent(&mut self, peer: NodeId, request: SentRequest) {
        self.peers.entry(peer).or_default().open.insert(request);
    }

    /// Records the answer to a request.
    pub fn handle_answer(&mut self, now: Duration, peer: NodeId, request: SentRequest) {
        if let Some(known) = self.peers.get_mut(&peer)
            && known.open.remove(&request)
        {
            let took = now.saturating_sub(request.0);
            known.add(now, took);
            self.histogram.add(took);
        }
    }

    /// Records that a request will not be answered, which says nothing about response times. A peer
    /// without open requests is forgotten.
    pub fn handle_failure(&mut self, peer: NodeId, request: SentRequest) {
        if let Some(known) = self.peers.get_mut(&peer)
            && known.open.remove(&request)
            && known.open.is_empty()
        {
            self.peers.remove(&peer);
        }
    }

    /// Records the start of an operation that may be hedged. Each one adds a twentieth of a hedge
    /// to the budget.
    pub fn handle_started(&mut self) {
        self.budget = (self.budget + 1).min(MAX_BUDGET);
    }

    /// Returns how long to wait before a hedge: the time within which 95 % of the answers arrive,
    /// but at most the limit given to [`LatencyTracker::new`].
    #[must_use]
    pub fn hedge_delay(&self) -> Duration {
        let percentile = self.histogram.percentile_95();
        percentile.map_or(self.max_hedge_delay, |delay| {
            delay.max(MIN_HEDGE_DELAY).min(self.max_hedge_delay)
        })
    }

    /// Returns how long a request can be open before its peer counts as stalled.
    #[must_use]
    pub fn stall_timeout(&self) -> Duration {
        STALL_FACTOR * self.hedge_delay()
    }

    /// Returns whether a request that was sent to the peers `asked` may also be sent to `next`. If
    /// the hedge is not free, it is taken from the budget.
    pub fn may_hedge(
        &mut self,
        now: Duration,
        mut asked: impl Iterator<Item = NodeId>,
        next: NodeId,
    ) -> bool {
        if asked.any(|peer| self.is_stalled(now, peer)) && !self.is_stalled(now, next) {
            return true;
        }
        let paid = self.budget.checked_sub(HEDGE_COST);
        self.budget = paid.unwrap_or(self.budget);
        paid.is_some()
    }

    /// Returns whether a peer has left a request open for much longer than answers usually take.
    #[must_use]
    pub fn is_stalled(&self, now: Duration, peer: NodeId) -> bool {
        let oldest = self.peers.get(&peer).and_then(|peer| peer.open.first());
        oldest.is_some_and(|(asked, _)| now.saturating_sub(*asked) >= self.stall_timeout())
    }

    /// Returns whether a peer takes on average several times as long as one of `others`. A peer
    /// without measurements counts as fast, so that it is tried.
    #[must_use]
    pub fn is_slow(
        &self,
        now: Duration,
        peer: NodeId,
        mut others: impl Iterator<Item = NodeId>,
    ) -> bool {
        let mean = |peer| {
            self.peers
                .get(&peer)
                .map_or(0, |known: &PeerStats| known.mean)
        };
        // The averages of the others do not decay: a peer that was slow too does not get faster by
        // not being asked.
        let decayed = self
            .peers
            .get(&peer)
            .map_or(0, |peer| peer.decayed_mean(now));
        others.any(|other| decayed >= SLOW_FACTOR * mean(other).max(NEGLIGIBLE))
    }

    /// Returns the rank of a peer. The peer with the smallest rank should be asked first. Peers
    /// whose expected response times differ by less than about a factor of two have the same rank.
    #[must_use]
    pub fn rank(&self, now: Duration, peer: NodeId) -> PeerRank {
        let expected = self.peers.get(&peer).map_or(0, |peer| peer.expected(now));
        PeerRank {
            is_stalled: self.is_stalled(now, peer),
            doublings: expected.max(NEGLIGIBLE).ilog2(),
        }
    }
}

/// The rank of a peer; smaller is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerRank {
    is_stalled: bool,
    doublings: u32,
}

impl PeerRank {
    /// Returns whether the peer is stalled.
    #[must_use]
    pub fn is_stalled(self) -> bool {
        self.is_stalled
    }
}

impl PeerStats {
    /// Adds an answer. If it took longer than expected, it replaces the latency; otherwise the
    /// latency moves towards it by an eighth of the difference.
    fn add(&mut self, now: Duration, took: Duration) {
        let (took, before) = (micros(took), self.decayed(now));
        self.latency = if took >= before {
            took
        } else {
            before - (before - took) / 8
        };
        let mean = self.decayed_mean(now);
        self.mean = mean - mean / 8 + took / 8;
        self.updated = now;
    }

    /// Returns the average, halved for every four seconds without an answer.
    fn decayed_mean(&self, now: Duration) -> u64 {
        let seconds = now.saturating_sub(self.updated).as_secs();
        self.mean >> (seconds / MEAN_HALF_LIFE).min(63)
    }

    /// Returns the latency, halved for every second without an answer.
    fn decayed(&self, now: Duration) -> u64 {
        let seconds = now.saturating_sub(self.updated).as_secs().min(63);
        self.latency >> seconds
    }

    fn expected(&self, now: Duration) -> u64 {
        let under_way = u64::try_from(self.open.len()).unwrap_or(u64::MAX);
        let latency = self.decayed(now).max(NEGLIGIBLE);
        latency.saturating_mul(under_way / BATCH + 1)
    }
}

/// A histogram of recent response times. The bounds of its buckets grow by a factor of about the
/// square root of two. Older answers decay.
#[derive(Debug, Default)]
struct LatencyHistogram {
    counts: [u32; BUCKETS],
    total: u32,
}

impl LatencyHistogram {
    fn add(&mut self, took: Duration) {
        let bucket = BOUNDS.partition_point(|&bound| bound < took);
        self.counts[bucket.min(BUCKETS - 1)] += 1;
        self.total += 1;
        if self.total >= DECAY_AT {
            self.counts.iter_mut().for_each(|count| *count /= 2);
            self.total = self.counts.iter().sum();
        }
    }

    /// Returns the bound below which 95 % of the answers are; `None` if there are too few answers.
    fn percentile_95(&self) -> Option<Duration> {
        if self.total < MIN_ANSWERS {
            return None;
        }
        let mut under = 0;
        let reached = self.counts.iter().position(|count| {
            under += count;
            20 * under >= 19 * self.total
        });
        reached.map(|bucket| BOUNDS[bucket])
    }
}

/// The upper bounds of the buckets: 64 µs, 90 µs, 128 µs and so on.
const BOUNDS: [Duration; BUCKETS] = {
    let mut bounds = [Duration::ZERO; BUCKETS];
    let mut at = 0;
    while at < BUCKETS {
        let power = 64_u64 << (at / 2);
        let between = if at % 2 == 1 { power * 2 / 5 } else { 0 };
        bounds[at] = Duration::from_micros(power + between);
        at += 1;
    }
    bounds
};

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// From 64 µs to about 3 s.
const BUCKETS: usize = 32;
/// The number of answers before percentiles are used.
const MIN_ANSWERS: u32 = 20;
/// All counts are halved when their sum reaches this number.
const DECAY_AT: u32 = 2_000;
/// The shortest delay before a hedge. Below it the network and the clock matter more than the peer.
const MIN_HEDGE_DELAY: Duration = Duration::from_millis(2);
/// Peers with latencies below this many microseconds are treated as equal.
const NEGLIGIBLE: u64 = 1_024;
/// So many open requests count as one. They travel in one packet and are answered together, which
/// costs less than to spread them over two peers.
const BATCH: u64 = 32;
/// A peer is slow if it takes this many times as long as another one.
const SLOW_FACTOR: u64 = 4;
/// Without answers, the average halves in this many seconds.
const MEAN_HALF_LIFE: u64 = 4;
/// A peer is stalled if a request is open for this many times the hedge delay.
const STALL_FACTOR: u32 = 3;
/// The cost of a hedge, in twentieths.
const HEDGE_COST: u32 = 20;
/// At most ten hedges at once.
const MAX_BUDGET: u32 = 10 * HEDGE_COST;
