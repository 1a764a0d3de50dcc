//! Waits until the replicas are equal after the last fault, and checks the history.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::ensure;

use super::{HistorySummary, QUORUMS, QUORUMS_ACROSS_REGIONS, Shared, kind_of};
use crate::cluster::{Cluster, POLL};
use crate::history::{History, Quorums, Subject, Violation, check};
use starling::{Client, Kind};

/// The result of the check of a history.
#[derive(Debug)]
pub struct HistoryCheck {
    /// The violations; none if the history is correct.
    pub violations: Vec<Violation>,
    /// The history.
    pub history: History,
    /// The numbers of operations.
    pub summary: HistorySummary,
    /// How long after the last fault all owners held equal contents.
    pub equal_after: Duration,
    /// How long after the last fault each increment counted exactly once.
    pub settled_after: Duration,
}

impl HistoryCheck {
    /// Fails if there are violations. The error shows the first ones, and the first events of their
    /// keys.
    ///
    /// # Errors
    /// If there are violations.
    pub fn ensure_correct(&self, seed: u64) -> anyhow::Result<()> {
        let mut shown = String::new();
        for violation in self.violations.iter().take(SHOWN) {
            write!(shown, "\n{violation}")?;
        }
        let first = self.violations.iter().take(SHOWN);
        let broken: BTreeSet<&Subject> = first.map(Violation::subject).collect();
        for subject in broken {
            let events = self.history.events.iter().enumerate();
            let of_key = events.filter(|(_, event)| event.subject == *subject);
            for (at, event) in of_key.take(SHOWN) {
                write!(shown, "\n{at}: {event:?}")?;
            }
        }
        let count = self.violations.len();
        ensure!(
            count == 0,
            "{count} violations (seed {seed}), the first ones:{shown}"
        );
        Ok(())
    }
}

/// Waits until the replicas are equal, reads every key of the history from each of its owners, and
/// checks the history. Call it when all sessions have stopped and all faults are healed.
///
/// # Errors
/// If the replicas do not become equal in time, or an owner does not answer.
pub async fn check_history(
    cluster: &Cluster,
    client: &Client,
    shared: &Shared,
) -> anyhow::Result<HistoryCheck> {
    let history = shared.recorder.history();
    let subjects = subjects(&history);
    let keys: Vec<Subject> = subjects.keys().cloned().collect();
    let quorums = if shared.spans_regions {
        QUORUMS_ACROSS_REGIONS
    } else {
        QUORUMS
    };
    let healed = Instant::now();
    cluster.wait_equal(client, &keys).await?;
    let equal_after = healed.elapsed();
    let mut violations = violations(cluster, client, &subjects, &history, quorums).await?;
    // An increment that two coordinators applied counts twice until every owner holds it durably.
    while are_all_counters(&violations) && healed.elapsed() < COUNTERS_SETTLED {
        tokio::time::sleep(POLL).await;
        let counters = subjects.iter().filter(|(_, kind)| **kind == Kind::Counter);
        let keys: Vec<Subject> = counters.map(|(subject, _)| subject.clone()).collect();
        cluster.wait_equal(client, &keys).await?;
        violations = self::violations(cluster, client, &subjects, &history, quorums).await?;
    }
    Ok(HistoryCheck {
        violations,
        summary: HistorySummary::of(&history),
        history,
        equal_after,
        settled_after: healed.elapsed(),
    })
}

/// Checks the history against what every owner holds now.
async fn violations(
    cluster: &Cluster,
    client: &Client,
    subjects: &BTreeMap<Subject, Kind>,
    history: &History,
    quorums: Quorums,
) -> anyhow::Result<Vec<Violation>> {
    let last = cluster.read_everywhere(client, subjects).await?;
    Ok(check(history, &last, quorums))
}

/// Returns whether only counters are wrong. Those may still become right. One replica shows earlier
/// than another that a duplicate was cancelled.
fn are_all_counters(violations: &[Violation]) -> bool {
    let is_count = |violation: &Violation| match violation {
        Violation::Miscounted { .. } => true,
        Violation::Diverged { subject, .. } => kind_of(&subject.bucket) == Kind::Counter,
        _ => false,
    };
    !violations.is_empty() && violations.iter().all(is_count)
}

/// Returns every key of a history, with the kind of its bucket.
fn subjects(history: &History) -> BTreeMap<Subject, Kind> {
    let subjects = history.events.iter().map(|event| event.subject.clone());
    subjects
        .map(|subject| {
            let kind = kind_of(&subject.bucket);
            (subject, kind)
        })
        .collect()
}

/// When every increment must count exactly once. Cancelling a duplicate takes several rounds of
/// comparing and syncing, one second each.
const COUNTERS_SETTLED: Duration = Duration::from_secs(30);
/// How many violations an error shows, and how many events of each of their keys.
const SHOWN: usize = 20;
