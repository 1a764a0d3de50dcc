//! Limits how many operations a command has in flight.
//!
//! The client already sends each node only as many requests as the node answers well, and queues
//! the rest. This limit is about their total size: many small operations run at a time, but only a
//! few large ones. More large ones would share a thin link until all of them miss their deadlines.

/// How many operations may be in flight.
#[derive(Debug, Clone)]
pub(crate) struct ConcurrencyLimit {
    requested: Option<usize>,
    /// Moving average of the bytes of an operation.
    average_size: usize,
}

impl ConcurrencyLimit {
    /// Returns the requested limit, or one that follows the size of the operations.
    pub(crate) fn new(requested: Option<u16>) -> Self {
        Self {
            requested: requested.map(usize::from),
            average_size: BYTES_IN_FLIGHT / INITIAL,
        }
    }

    /// Returns how many operations may be in flight now.
    pub(crate) fn current(&self) -> usize {
        let by_size = (BYTES_IN_FLIGHT / self.average_size.max(1)).clamp(MIN, MAX);
        self.requested.unwrap_or(by_size)
    }

    /// Records how many bytes an operation reads or writes.
    pub(crate) fn record_size(&mut self, bytes: usize) {
        self.average_size =
            (self.average_size - self.average_size / SMOOTHING).saturating_add(bytes / SMOOTHING);
    }
}

/// The bytes that all operations in flight should have together.
const BYTES_IN_FLIGHT: usize = 16 * 1024 * 1024;
/// The limit before any size is known.
const INITIAL: usize = 64;
const MIN: usize = 8;
/// Enough for a few thousand operations per second over a link to another continent.
const MAX: usize = 512;
/// The latest size has a weight of one over this in the average.
const SMOOTHING: usize = 8;

#[cfg(test)]
mod tests {
    use super::{ConcurrencyLimit, MAX, MIN};

    #[test]
    fn many_small_or_few_large_operations_are_in_flight() {
        let mut limit = ConcurrencyLimit::new(None);
        let limits = [100, 1_000_000, 8_000_000, 0].map(|bytes| {
            (0..100).for_each(|_| limit.record_size(bytes));
            limit.current()
        });
        assert!((16..20).contains(&limits[1]), "{limits:?}");
        assert_eq!([limits[0], limits[2], limits[3]], [MAX, MIN, MAX]);
    }

    #[test]
    fn a_requested_limit_does_not_change() {
        let mut limit = ConcurrencyLimit::new(Some(5));
        limit.record_size(8_000_000);
        assert_eq!(limit.current(), 5);
    }
}
