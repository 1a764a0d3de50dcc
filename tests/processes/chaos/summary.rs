//! Summarises all rounds of a run as a table.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::chaos::plan::RoundPlan;
use crate::chaos::strong_keys::StrongCounts;
use starling_tests::workload::{HistoryCheck, HistorySummary};

/// The totals of all rounds.
#[derive(Debug, Default)]
pub struct RunSummary {
    rounds: usize,
    ring_changes: usize,
    /// For each kind of fault: how often it happened, and for how long in total.
    faults: BTreeMap<&'static str, (usize, Duration)>,
    operations: HistorySummary,
    strong: StrongCounts,
    equal_after: Vec<Duration>,
    settled_after: Vec<Duration>,
}

impl RunSummary {
    /// Adds the result of a round.
    pub fn add(&mut self, plan: &RoundPlan, result: &HistoryCheck, strong: StrongCounts) {
        self.strong.operations += strong.operations;
        self.strong.leases += strong.leases;
        self.rounds += 1;
        self.ring_changes += usize::from(plan.changed_node.is_some());
        for episode in &plan.episodes {
            let (count, time) = self.faults.entry(episode.fault.kind()).or_default();
            *count += 1;
            *time += episode.end.saturating_sub(episode.begin);
        }
        self.operations += result.summary;
        self.equal_after.push(result.equal_after);
        self.settled_after.push(result.settled_after);
    }

    /// Returns the numbers of operations in all rounds.
    pub fn operations(&self) -> HistorySummary {
        self.operations
    }
}

impl fmt::Display for RunSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<28}{:>9}{:>12}", "fault", "count", "duration")?;
        for (kind, (count, time)) in &self.faults {
            writeln!(f, "{kind:<28}{count:>9}{:>10.0} s", time.as_secs_f64())?;
        }
        let HistorySummary {
            acknowledged,
            unknown,
            refused,
            read,
            unread,
        } = self.operations;
        writeln!(f, "\n{:<28}{:>9}", "outcome", "count")?;
        for (name, count) in [
            ("rounds", self.rounds),
            ("changes of the ring", self.ring_changes),
            ("writes acknowledged", acknowledged),
            ("writes with unknown outcome", unknown),
            ("writes refused", refused),
            ("reads answered", read),
            ("reads failed", unread),
            ("linearizable operations", self.strong.operations),
            ("leases held", self.strong.leases),
        ] {
            writeln!(f, "{name:<28}{count:>9}")?;
        }
        writeln!(
            f,
            "\n{:<28}{:>9}{:>12}",
            "after all faults were healed", "median", "longest"
        )?;
        for (name, times) in [
            ("replicas equal", &self.equal_after),
            ("history checked", &self.settled_after),
        ] {
            let (median, longest) = median_and_maximum(times);
            writeln!(f, "{name:<28}{median:>7.1} s{longest:>10.1} s")?;
        }
        Ok(())
    }
}

/// Returns the median and the maximum, in seconds.
fn median_and_maximum(times: &[Duration]) -> (f64, f64) {
    let mut times = times.to_vec();
    times.sort();
    let seconds = |time: Option<&Duration>| time.map_or(0.0, Duration::as_secs_f64);
    (seconds(times.get(times.len() / 2)), seconds(times.last()))
}
