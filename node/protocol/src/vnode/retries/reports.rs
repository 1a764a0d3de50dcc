//! Clients' reports of finished operations, shared by all vnodes of a shard.
//!
//! Reports are kept only in memory. Losing a report is safe: the records are then stored, and
//! expire as usual.

use std::collections::BTreeMap;
use std::time::Duration;

use common::time::Time;
use crdt::OpId;
use wire::Finished;

/// The finished operations of the clients that have written lately.
#[derive(Debug, Default)]
pub(crate) struct FinishedReports(BTreeMap<u128, OfClient>);

#[derive(Debug)]
struct OfClient {
    /// The latest ranges of finished sequence numbers. A retried operation leaves a gap.
    runs: Vec<Finished>,
    heard: Time,
}

impl FinishedReports {
    /// Handles the report that has come with an operation.
    pub(crate) fn handle_report(&mut self, id: OpId, report: Finished, now: Time) {
        let Some(client) = self.0.get_mut(&id.client) else {
            if self.0.len() < MOST_CLIENTS {
                let runs = vec![report];
                self.0.insert(id.client, OfClient { runs, heard: now });
            }
            return;
        };
        client.heard = now;
        let mut runs = client.runs.iter_mut().rev();
        if let Some(run) = runs.find(|run| run.start == report.start) {
            run.end = run.end.max(report.end);
        } else if report.start < report.end {
            if client.runs.len() == MOST_RUNS {
                client.runs.remove(0);
            }
            debug_assert!(
                client.runs.len() < MOST_RUNS,
                "a client's ranges are bounded"
            );
            client.runs.push(report);
        }
    }

    /// Returns true if the client has reported the operation as finished.
    pub(crate) fn contains(&self, id: OpId) -> bool {
        let runs = self
            .0
            .get(&id.client)
            .map_or(&[][..], |client| &client.runs);
        runs.iter().rev().any(|run| run.contains(id.sequence))
    }

    /// Forgets the clients that have not written for a while.
    pub(crate) fn forget_silent(&mut self, now: Time) {
        self.0.retain(|_, client| now.since(client.heard) < MEMORY);
    }
}

/// Clients that a shard remembers. A client counts once for each bucket.
const MOST_CLIENTS: usize = 16_384;
/// The most ranges that are kept per client.
const MOST_RUNS: usize = 32;
/// How long a silent client is remembered. Events are trimmed much sooner, unless an owner is down.
const MEMORY: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::{Finished, FinishedReports, MEMORY, MOST_CLIENTS, MOST_RUNS, OpId, Time};

    fn id(client: u128, sequence: u64) -> OpId {
        OpId { client, sequence }
    }

    fn report(reports: &mut FinishedReports, client: u128, start: u64, end: u64) {
        reports.handle_report(id(client, end), Finished { start, end }, Time::default());
    }

    #[test]
    fn reordered_reports_never_cover_the_gaps_between_ranges() {
        let mut reports = FinishedReports::default();
        for (start, end) in [(5, 7), (1, 4), (1, 2), (5, 8)] {
            report(&mut reports, 1, start, end);
        }
        let finished = (0..10).filter(|&sequence| reports.contains(id(1, sequence)));
        assert_eq!(finished.collect::<Vec<_>>(), [1, 2, 3, 5, 6, 7]);
        assert!(!reports.contains(id(2, 1)), "another client");
    }

    #[test]
    fn clients_and_their_runs_are_limited() {
        let mut reports = FinishedReports::default();
        (0..=MOST_RUNS as u64).for_each(|run| report(&mut reports, 0, 2 * run, 2 * run + 1));
        assert!(!reports.contains(id(0, 0)) && reports.contains(id(0, 2)));
        (1..=MOST_CLIENTS as u128).for_each(|client| report(&mut reports, client, 1, 2));
        assert_eq!(reports.0.len(), MOST_CLIENTS);
        reports.forget_silent(Time::at(MEMORY));
        assert!(reports.0.is_empty());
    }
}
