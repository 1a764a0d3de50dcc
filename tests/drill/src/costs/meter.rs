//! Measures the CPU time of the servers, this process and its commands together, and ranks the
//! results. Wall time would mostly show how they share the cores.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::Context;
use futures_util::future::{LocalBoxFuture, try_join_all};
use tokio::time::{Instant, sleep};

pub struct Meter {
    servers: Vec<u32>,
    /// Numbers the steps of all cases, so that each can write a key of its own.
    steps: Cell<usize>,
    results: BTreeMap<&'static str, Costs>,
}

/// One feature on one size of input.
#[derive(Clone, Copy)]
pub struct Case {
    name: &'static str,
    floor: Option<&'static str>,
    units: usize,
    under_way: usize,
}

struct Costs {
    floor: Option<&'static str>,
    /// The CPU-µs of a unit, in each round.
    micros: Vec<f64>,
}

type Step<'a> = LocalBoxFuture<'a, anyhow::Result<()>>;

impl Case {
    /// A case that only serves as the floor of others.
    pub fn floor(name: &'static str) -> Self {
        Self {
            name,
            floor: None,
            units: 1,
            under_way: 64,
        }
    }

    pub fn new(name: &'static str, floor: &'static str) -> Self {
        let floor = Some(floor);
        Self {
            floor,
            ..Self::floor(name)
        }
    }

    /// Divides the cost of a step among its keys or elements. Few such steps run at a time.
    pub fn each_of(self, units: usize) -> Self {
        let under_way = (256 / units).clamp(1, 8);
        Self {
            units,
            under_way,
            ..self
        }
    }

    /// Runs few steps at a time, so that an expensive one cannot overload the nodes.
    pub fn few(self) -> Self {
        Self {
            under_way: 4,
            ..self
        }
    }
}

impl Meter {
    pub fn of(servers: Vec<u32>) -> Self {
        Self {
            servers,
            steps: Cell::new(0),
            results: BTreeMap::new(),
        }
    }

    /// Repeats a step for a while. Its argument is a number that no other step gets.
    pub async fn measure<T, E: Into<anyhow::Error>, F: IntoFuture<Output = Result<T, E>>>(
        &mut self,
        case: Case,
        step: impl Fn(usize) -> F,
    ) -> anyhow::Result<()> {
        let step = &step;
        let boxed = |number| -> Step<'_> {
            Box::pin(async move { step(number).await.map(drop).map_err(Into::into) })
        };
        self.repeat(case, &boxed).await.context(case.name)
    }

    async fn repeat<'a>(
        &mut self,
        case: Case,
        step: &dyn Fn(usize) -> Step<'a>,
    ) -> anyhow::Result<()> {
        let (first, before, began) = (self.steps.get(), self.cpu_micros()?, Instant::now());
        let worker = async |_| {
            while began.elapsed() < DURATION {
                step(self.steps.replace(self.steps.get() + 1)).await?;
            }
            anyhow::Ok(())
        };
        try_join_all((0..case.under_way).map(worker)).await?;
        let units = (self.steps.get() - first) * case.units;
        self.record(case, units, before).await
    }

    /// Runs a single long step, for work that uses up its input.
    pub async fn measure_once(
        &mut self,
        case: Case,
        step: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        // The writes of the input must not count.
        sleep(DURATION).await;
        let before = self.cpu_micros()?;
        step.await.context(case.name)?;
        self.record(case, case.units, before).await
    }

    async fn record(&mut self, case: Case, units: usize, before: u64) -> anyhow::Result<()> {
        sleep(LATE_WORK).await;
        let micros = (self.cpu_micros()? - before) as f64 / units as f64;
        let costs = self.results.entry(case.name).or_insert(Costs {
            floor: case.floor,
            micros: Vec::new(),
        });
        costs.micros.push(micros);
        Ok(())
    }

    /// Returns the medians of all rounds as Markdown, with the worst ratio first.
    pub fn table(&self) -> anyhow::Result<String> {
        let mut rows = Vec::new();
        for (name, costs) in &self.results {
            let Some(floor) = costs.floor else { continue };
            let least = &self.results.get(floor).context(floor)?.micros;
            let ratios = costs.micros.iter().zip(least);
            let ratio = median(ratios.map(|(cost, least)| cost / least).collect());
            let (cost, least) = (median(costs.micros.clone()), median(least.clone()));
            let row = format!("| {name} | {cost:.0} | {floor} | {least:.0} | {ratio:.2} |\n");
            rows.push((ratio, row));
        }
        rows.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        let head = "| feature | CPU-µs | floor | CPU-µs | ratio |\n|---|--:|---|--:|--:|\n";
        Ok(head.to_owned() + &String::from_iter(rows.into_iter().map(|(_, row)| row)))
    }

    fn cpu_micros(&self) -> anyhow::Result<u64> {
        let mut ticks = 0;
        for id in self.servers.iter().copied().chain([std::process::id()]) {
            let stat = fs::read_to_string(format!("/proc/{id}/stat"))?;
            let (_, fields) = stat.rsplit_once(')').context("a process has no name")?;
            // The user and system time of the process, and of its children that have ended.
            for field in fields.split_whitespace().skip(11).take(4) {
                ticks += field.parse::<u64>()?;
            }
        }
        Ok(ticks * MICROS_PER_TICK)
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Long enough that the kernel's ticks cause an error of a few per cent.
const DURATION: Duration = Duration::from_millis(400);
/// The last replica stores a write after the answer.
const LATE_WORK: Duration = Duration::from_millis(60);
const MICROS_PER_TICK: u64 = 10_000;
