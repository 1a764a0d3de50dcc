//! Asks the cluster for its status again and again, and keeps the figures of the last minutes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::secrets::lock;
use starling::wire::Vitals;
use starling::{Client, ErrorKind};
use views::clock::Stopwatch;
use views::status::Summary;

/// A little longer than the refresh interval while nobody views the dashboard.
const OUTDATED_AFTER: Duration = Duration::from_secs(8);
/// How far back the plots go.
pub(crate) const WINDOW: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(crate) struct Monitor {
    view: Mutex<View>,
    /// Somebody looks at a page.
    viewer: Notify,
}

/// What is known about the cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct View {
    /// The last status that arrived.
    pub(crate) summary: Option<Arc<Summary>>,
    /// Runs since it was asked for.
    asked: Option<Stopwatch>,
    /// Why there is no newer one.
    pub(crate) error: Option<String>,
    /// The oldest one first.
    pub(crate) samples: VecDeque<Arc<Sample>>,
}

/// What happened between two statuses. Rates are per second, and latencies in milliseconds.
#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) age: Stopwatch,
    pub(crate) reads: f64,
    pub(crate) writes: f64,
    pub(crate) failures: f64,
    pub(crate) median: Option<f64>,
    pub(crate) p99: Option<f64>,
    pub(crate) phi: BTreeMap<u64, f64>,
    /// For each node, in percent of one core.
    pub(crate) cpu: BTreeMap<u64, f64>,
}

impl View {
    /// Returns the age of the status, if it must not be taken for the present one.
    pub(crate) fn outdated_for(&self) -> Option<Duration> {
        let age = self.asked?.elapsed();
        (self.error.is_some() || age > OUTDATED_AFTER).then_some(age)
    }
}

impl Monitor {
    pub(crate) fn view(&self) -> View {
        self.viewer.notify_one();
        lock(&self.view).clone()
    }

    /// Never returns. It asks each second while somebody looks, and rarely otherwise.
    pub(crate) async fn run(&self, client: &Client) {
        let mut since = Stopwatch::start();
        loop {
            let mut pause = Duration::from_secs(4);
            let asked = Stopwatch::start();
            match Summary::collect(client).await {
                Ok(summary) => self.add(
                    summary,
                    asked,
                    std::mem::replace(&mut since, Stopwatch::start()).elapsed(),
                ),
                Err(error) => {
                    // Each refusal is a line in the audit log.
                    if error
                        .downcast_ref::<starling::Error>()
                        .is_some_and(|error| error.kind() == ErrorKind::Denied)
                    {
                        pause = Duration::from_secs(3_600);
                    }
                    lock(&self.view).error = Some(error.to_string());
                }
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            tokio::time::timeout(pause, self.viewer.notified())
                .await
                .ok();
        }
    }

    fn add(&self, summary: Summary, asked: Stopwatch, elapsed: Duration) {
        let mut view = lock(&self.view);
        let sample = view
            .summary
            .as_ref()
            .map(|before| Sample::between(before, &summary, elapsed));
        view.samples.retain(|sample| sample.age.elapsed() < WINDOW);
        view.samples.extend(sample.map(Arc::new));
        view.summary = Some(Arc::new(summary));
        view.asked = Some(asked);
        view.error = None;
    }
}

impl Sample {
    fn between(before: &Summary, after: &Summary, elapsed: Duration) -> Self {
        let mut counts = [0; 3];
        let mut cpu = BTreeMap::new();
        let mut latencies = [0; Vitals::BUCKETS];
        for new in after
            .members
            .iter()
            .filter(|member| member.status.reachable)
        {
            let mut old = before
                .members
                .iter()
                .filter(|member| member.status.reachable);
            let Some(old) = old.find(|member| member.status.node == new.status.node) else {
                continue;
            };
            // The counters of a node that has restarted begin again.
            counts[0] += new.status.reads.saturating_sub(old.status.reads);
            counts[1] += new.status.writes.saturating_sub(old.status.writes);
            let node = new.status.node;
            if let Some((old, new)) = old.vitals.as_ref().zip(new.vitals.as_ref()) {
                cpu.extend(cpu_percent(old, new).map(|percent| (node, percent)));
                counts[2] += new.failures.saturating_sub(old.failures);
                for (sum, (old, new)) in latencies
                    .iter_mut()
                    .zip(old.latencies.iter().zip(&new.latencies))
                {
                    *sum += new.saturating_sub(*old);
                }
            }
        }
        let [reads, writes, failures] =
            counts.map(|count| count as f64 / elapsed.as_secs_f64().max(0.001));
        let phi = after
            .members
            .iter()
            .filter_map(|member| Some((member.status.node, f64::from(member.phi?) / 100.0)));
        Self {
            age: Stopwatch::start(),
            reads,
            writes,
            failures,
            median: percentile(&latencies, 50),
            p99: percentile(&latencies, 99),
            phi: phi.collect(),
            cpu,
        }
    }
}

fn cpu_percent(old: &Vitals, new: &Vitals) -> Option<f64> {
    let (old, new) = old.process.as_ref().zip(new.process.as_ref())?;
    let elapsed = new.uptime_ms.checked_sub(old.uptime_ms)?;
    Some(100.0 * new.cpu_ms.checked_sub(old.cpu_ms)? as f64 / elapsed.max(1) as f64)
}

fn percentile(buckets: &[u64], percent: u64) -> Option<f64> {
    let all = buckets.iter().sum::<u64>();
    let mut below = 0;
    let bucket = buckets.iter().position(|count| {
        below += count;
        below > 0 && below * 100 >= all * percent
    });
    Some(Vitals::end_of(bucket?).as_secs_f64() * 1_000.0)
}
