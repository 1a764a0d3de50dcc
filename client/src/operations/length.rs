//! The number of elements in a set, items in a list or fields in a map.

use std::future::IntoFuture;
use std::time::Duration;

use super::scan::Scan;
use crate::answers::{Found, ReadAnswer};
use crate::key_target::{KeyTarget, OperationFuture};
use wire::{Kind, MAX_PAGE};

/// Counts elements, items or field names. Await it for the result.
///
/// | | cost | error |
/// |---|---|---|
/// | `len` | that of reading all at one replica | none, except for concurrent changes |
/// | `approximate_len` | that of some thousand | none up to 4,096; then 6 %, from 16,000 3 % |
///
/// A field name in a map counts once, whatever the kind and size of its fields.
///
/// `len` counts at the nodes, page by page, and sends no elements to the client. The result is
/// exact but not a snapshot: an element that exists the whole time is counted once, and one that is
/// added or removed meanwhile may be counted or not. One replica reads the page, and r replicas
/// compare their clocks. If it lacks a write, the page is joined from all of them. With
/// [`r(1)`](Length::r) only one replica is asked, and elements that it lacks are not counted.
///
/// `approximate_len` looks at up to 1,024 elements, items or names, chosen by hash, so that all
/// replicas choose the same ones. Like a read it asks r replicas, and it skips removed and expired
/// ones. A replica looks at no more than 256 rows of a name to find one that still exists.
#[derive(Debug)]
#[must_use = "nothing is counted until this is awaited"]
pub struct Length {
    pages: Scan<u64>,
}

impl Length {
    pub(crate) fn new(target: KeyTarget, kind: Kind) -> Self {
        let pages = Scan::of_lengths(target, kind).page_size(MAX_PAGE);
        Self { pages }
    }

    /// Sets how many replicas must answer for each page.
    pub fn r(mut self, r: u8) -> Self {
        self.pages = self.pages.r(r);
        self
    }

    /// Sets the regions in which each page needs those replicas.
    pub fn scope(mut self, scope: wire::Scope) -> Self {
        self.pages = self.pages.scope(scope);
        self
    }

    /// Sets how many elements each page counts, 1 to 10,000. The default is 10,000.
    pub fn page_size(mut self, limit: u32) -> Self {
        self.pages = self.pages.page_size(limit);
        self
    }

    /// Sets how long each page may take, all attempts together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.pages = self.pages.timeout(timeout);
        self
    }
}

/// Reads the answer to [`Part::Estimate`](wire::Part::Estimate).
pub(crate) fn estimated_length(answer: ReadAnswer) -> Result<u64, crate::Error> {
    answer.estimate().map(Found::into_value)
}

impl IntoFuture for Length {
    type Output = Result<u64, crate::Error>;
    type IntoFuture = OperationFuture<u64>;

    fn into_future(self) -> Self::IntoFuture {
        let mut pages = self.pages;
        Box::pin(async move {
            let mut all = 0_u64;
            while let Some(count) = pages.try_next().await? {
                all = all.saturating_add(count);
            }
            Ok(all)
        })
    }
}
