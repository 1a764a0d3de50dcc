//! The metrics of watches.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::register::{register, set};
use crate::http::statistics::Statistics;

/// What watches cost a node.
#[derive(Debug, Default)]
pub(super) struct WatchMetrics {
    waiting: Gauge,
    journals: Gauge,
    journal_bytes: Gauge,
    journal_cuts: Gauge,
    gaps: Gauge,
}

impl WatchMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let waiting = "Polls of watches that wait for a change";
        let gaps = "Polls since the start whose cursors were older than the journal";
        let journals = "Journals: one for each watched bucket in each vnode";
        let bytes = "Approximate bytes of all journals";
        let cuts = "Times since the start that a journal lost entries early, for lack of space";
        register(
            registry,
            [
                ("watch_polls_waiting", waiting, &self.waiting),
                ("watch_gaps", gaps, &self.gaps),
                ("journals", journals, &self.journals),
                ("journal_bytes", bytes, &self.journal_bytes),
                ("journal_cuts", cuts, &self.journal_cuts),
            ],
        );
    }

    /// Shows the latest statistics.
    pub(super) fn show(&self, statistics: &Statistics) {
        let counts = statistics.watches;
        set([
            (&self.waiting, counts.waiting),
            (&self.gaps, counts.gaps),
            (&self.journals, counts.journals),
            (&self.journal_bytes, counts.journal_bytes),
            (&self.journal_cuts, counts.journal_cuts),
        ]);
    }
}
