//! The options of a copy, its progress reports and its summary.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;

use views::clock::Stopwatch;

/// How to copy.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "its observer has none")]
pub struct CopyOptions<'a> {
    /// How to treat keys that already exist in the target.
    pub mode: Mode,
    /// The most keys to read in a second.
    pub rate: Option<NonZeroU32>,
    /// Whether to compare without an owner that may hold an unconfirmed write of a copy.
    pub accepts_missing_owners: bool,
    /// Receives progress reports.
    pub observer: &'a dyn Fn(Progress),
}

/// How a copy treats keys in the target that this move has not written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The target must have no such keys.
    Empty,
    /// All keys stay, and only missing ones are written.
    Missing,
    /// Such keys are overwritten or deleted.
    Replace,
}

/// How far a copy has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The number of keys compared so far, and the approximate total if it is known.
    Compared(u64, Option<u64>),
    /// All keys were compared.
    Following {
        /// How many keys have changed since.
        waiting: usize,
        /// The age of the oldest change that is not copied yet.
        behind: Duration,
        /// How many keys or databases cannot be copied.
        refused: usize,
    },
    /// The copy has failed, and will compare everything again.
    Interrupted(String),
    /// A `finish` is running, and this copy waits for its end.
    Waiting,
    /// The backlog is copied, so the writers can be stopped.
    Ready,
}

/// The counts of a copy.
#[derive(Debug, Default)]
pub struct Summary {
    /// The number of key writes.
    pub written: u64,
    /// The number of key deletions.
    pub deleted: u64,
    /// How often a key was found equal on both sides.
    pub unchanged: u64,
    /// How often [`Mode::Missing`] has kept one that differs from the source.
    pub kept: u64,
    /// Why each refused key could not be copied. A place without a key stands for a whole database.
    pub refused: BTreeMap<Place, String>,
}

/// A database, and a key in it.
pub type Place = (u32, Option<Bytes>);

/// Keeps a copy to its rate.
pub(super) struct Pace {
    rate: Option<NonZeroU32>,
    /// When the last batch began, and how long it has to take.
    last: Option<(Stopwatch, Duration)>,
}

impl Pace {
    pub(super) fn new(rate: Option<NonZeroU32>) -> Self {
        Self { rate, last: None }
    }

    pub(super) fn batch_size(&self) -> usize {
        self.rate
            .map_or(BATCH, |rate| BATCH.min(rate.get() as usize))
    }

    /// Waits until the rate allows a batch of `keys` keys.
    pub(super) async fn admit(&mut self, keys: usize) {
        if let Some((began, length)) = self.last {
            tokio::time::sleep(length.saturating_sub(began.elapsed())).await;
        }
        let length = |rate: NonZeroU32| Duration::from_secs(keys as u64) / rate.get();
        self.last = self.rate.map(|rate| (Stopwatch::start(), length(rate)));
    }
}

const BATCH: usize = 128;
