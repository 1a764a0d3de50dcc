//! How many bytes of pages to ask a peer for at a time.
//!
//! A run must keep the receiver busy for a round trip, or latency would limit the transfer. A run
//! must also cross a slow link before the call times out, so runs start small and grow while they
//! arrive quickly.

use std::time::Duration;

/// The size of the runs from one peer.
#[derive(Debug, Default)]
pub(crate) struct RunSize {
    /// The shortest recent round trip.
    round_trip: Option<Duration>,
    /// The link has carried runs of half this size quickly.
    window: usize,
}

impl RunSize {
    /// Notes how long the peer took to answer a small request.
    pub(crate) fn handle_round_trip(&mut self, took: Duration) {
        // The estimate rises slowly, because a late answer usually means a busy peer.
        let known = self.round_trip.map(|known| known + known / 8 + LEAST_RISE);
        self.round_trip = Some(known.map_or(took, |known| known.min(took)));
    }

    /// Grows the window after a quick run, and shrinks the window after a slow run.
    pub(crate) fn handle_run(&mut self, bytes: usize, took: Duration) {
        self.window = match took < QUICK {
            true => self.window.max(2 * bytes),
            false => bytes / 2,
        };
    }

    /// Notes a run that has not arrived.
    pub(crate) fn handle_failure(&mut self) {
        self.window = 0;
    }

    /// Returns how many bytes to ask for.
    pub(crate) fn bytes(&self) -> usize {
        let needed = self.round_trip.unwrap_or_default().as_micros() * BYTES_PER_MICROSECOND;
        let needed = usize::try_from(needed).unwrap_or(usize::MAX);
        needed.min(self.window).max(LEAST_BYTES)
    }

    /// Returns about how many pulled events a shard can store during a round trip.
    pub(crate) fn events(&self) -> usize {
        let events = self.round_trip.unwrap_or_default().as_millis() * EVENTS_PER_MILLISECOND;
        usize::try_from(events).unwrap_or(usize::MAX)
    }
}

/// Exceeds the rate at which a shard can store small rows.
const BYTES_PER_MICROSECOND: u128 = 64;
const EVENTS_PER_MILLISECOND: u128 = 40;
/// A few pages, so that the source reads the next run while the receiver stores this one.
const LEAST_BYTES: usize = 128 << 10;
/// Lets a tiny estimate of the round trip recover, which an eighth alone would raise too slowly.
/// With a much larger step, one late answer would inflate the runs on a fast link.
const LEAST_RISE: Duration = Duration::from_micros(100);
/// A run this quick may double and still arrive well within the default call timeout of 5 s. A
/// limit below the round trip would keep the runs on a long link at their least size.
const QUICK: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::{Duration, LEAST_BYTES, RunSize};

    /// Returns the size of runs after a while on a link.
    fn settled(round_trip_ms: u64, bytes_per_ms: usize) -> usize {
        let mut size = RunSize::default();
        size.handle_round_trip(Duration::from_millis(round_trip_ms));
        for _ in 0..20 {
            let took_ms = round_trip_ms + (size.bytes() / bytes_per_ms) as u64;
            assert!(took_ms < 2_500, "the run is close to its timeout");
            size.handle_run(size.bytes(), Duration::from_millis(took_ms));
        }
        size.bytes()
    }

    #[test]
    fn runs_are_large_only_on_a_long_and_fast_link() {
        assert_eq!(settled(1, 100_000), LEAST_BYTES);
        assert_eq!(settled(50, 100_000), 3_200_000);
        assert!(settled(50, 200) < 400_000);
    }
}
