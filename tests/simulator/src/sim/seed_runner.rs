//! Runs one kind of simulation with many seeds.
//!
//! | variable | effect |
//! |---|---|
//! | [`SeedRunner::new_seeds`] | so many new seeds; without it none |
//! | `STARLING_FIRST=n` | the first new seed, which is random by default |
//! | `STARLING_MINUTES=n` | no new seed begins after that time |
//! | [`SeedRunner::replayed_seed`] | the seed to repeat, which prints a log if it fails |

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::panic::RefUnwindSafe;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use std::{panic, thread};

use super::{Coverage, Report, RunResult};
use crate::environment::number;

/// A kind of simulation, and the variables that ask for it.
#[derive(Debug)]
pub struct SeedRunner<F = fn(u64, bool) -> RunResult> {
    /// Runs one seed. Records a log if the second argument is set.
    pub run: F,
    /// The variable with the number of new seeds.
    pub new_seeds: &'static str,
    /// The variable with a seed to repeat.
    pub replayed_seed: &'static str,
    /// The rare paths that many seeds should take.
    pub paths: &'static [&'static str],
}

/// The seeds that remain, and the results of the finished seeds.
struct Results<I> {
    seeds: Mutex<I>,
    coverage: Mutex<Coverage>,
    /// The XOR of the hashes of all traces. A change that keeps the behaviour keeps this too.
    traces: Mutex<u64>,
    failures: Mutex<FailedSeeds>,
    /// The seeds that have taken each path of the runner.
    takers: Mutex<BTreeMap<&'static str, BTreeSet<u64>>>,
}

/// The seeds that have failed, by the invariant that they violate.
type FailedSeeds = BTreeMap<&'static str, BTreeSet<u64>>;

impl<I: Iterator<Item = u64>> Results<I> {
    /// Runs seeds until none is left.
    fn add_all(
        &self,
        run: &(impl Fn(u64, bool) -> RunResult + RefUnwindSafe),
        paths: &[&'static str],
    ) {
        for seed in std::iter::from_fn(|| lock(&self.seeds).next()) {
            let invariant = match panic::catch_unwind(|| run(seed, false)) {
                Ok(Ok(report)) => {
                    lock(&self.coverage).join(&report.coverage);
                    *lock(&self.traces) ^= report.trace;
                    for &path in paths.iter().filter(|path| report.coverage.of(path) > 0) {
                        lock(&self.takers).entry(path).or_default().insert(seed);
                    }
                    continue;
                }
                Ok(Err(failure)) => {
                    println!("{failure}");
                    failure.invariant
                }
                Err(_) => {
                    println!("seed {seed} has panicked");
                    "a panic"
                }
            };
            lock(&self.failures)
                .entry(invariant)
                .or_default()
                .insert(seed);
        }
    }
}

impl<F: Fn(u64, bool) -> RunResult + Sync + RefUnwindSafe> SeedRunner<F> {
    /// Runs seeds on all cores, and prints how many there were and how long they took.
    ///
    /// # Panics
    /// At the end, if an invariant was violated. The message lists the seeds by invariant.
    pub fn run_all(&self, seeds: impl IntoIterator<Item = u64, IntoIter: Send>) -> Coverage {
        let began = Instant::now();
        let results = Results {
            seeds: Mutex::new(seeds.into_iter()),
            coverage: Mutex::default(),
            traces: Mutex::default(),
            failures: Mutex::default(),
            takers: Mutex::default(),
        };
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        thread::scope(|scope| {
            for _ in 0..cores {
                scope.spawn(|| results.add_all(&self.run, self.paths));
            }
        });
        let coverage = results
            .coverage
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);
        let runs = coverage.of("a run ended");
        let took = began.elapsed().as_secs_f64();
        let traces = *lock(&results.traces);
        println!("{runs} seeds passed in {took:.0} s, traces {traces:016x}:\n{coverage}");
        // Small worlds are not meant to take every path.
        if !self.paths.is_empty() {
            let table = coverage.table_of_pairs();
            println!("the runs in which two features met:{table}");
            println!("\npairs that never met: {:?}", coverage.unmet_pairs());
            println!("paths never taken: {:?}", coverage.unreached(self.paths));
            let mut takers = lock(&results.takers);
            takers.retain(|_, seeds| seeds.len() <= FEW_SEEDS);
            println!("the seeds of paths that few have taken: {takers:?}");
        }
        let failures = lock(&results.failures);
        let lines = failures
            .iter()
            .map(|(invariant, seeds)| format!("\n  {invariant}: {seeds:?}"));
        assert!(
            failures.is_empty(),
            "failed seeds:{}",
            lines.collect::<String>()
        );
        coverage
    }

    /// Runs new seeds, if the environment asks for some. Regular tests must be repeatable.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn run_new(&self) {
        if let Some(count) = number(self.new_seeds) {
            let first = first_new_seed();
            println!("the first seed is {first}");
            let (began, minutes) = (Instant::now(), number("STARLING_MINUTES"));
            let has_time = |_: &u64| minutes.is_none_or(|it| began.elapsed().as_secs() < 60 * it);
            self.run_all((first..first.saturating_add(count)).take_while(has_time));
        }
    }

    /// Repeats a seed, if the environment names one.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn replay(&self) {
        let Some(seed) = number(self.replayed_seed) else {
            return;
        };
        match (self.run)(seed, true) {
            Ok(Report {
                trace, coverage, ..
            }) => println!("seed {seed} passes, trace {trace:016x}\n{coverage}"),
            Err(failure) => {
                failure.lines.iter().for_each(|line| println!("{line}"));
                panic!("{failure}");
            }
        }
    }
}

/// Returns the seed that the environment names as the first new one, or a random one.
#[must_use]
pub fn first_new_seed() -> u64 {
    number("STARLING_FIRST").unwrap_or_else(|| u64::from(fastrand::u32(..)) << 16)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A path is listed with its seeds if at most this many seeds have taken it.
const FEW_SEEDS: usize = 2;
