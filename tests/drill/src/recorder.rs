//! Records the latencies of the steady client, and the memory and disk space of the nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

#[derive(Default)]
pub struct Recorder(Mutex<State>);

#[derive(Default)]
struct State {
    /// The process id and the database directory of each node that was started.
    nodes: Vec<(u32, PathBuf)>,
    phase: Option<(&'static str, Instant)>,
    /// The latencies in this phase, and how many of them earlier samples have covered.
    latencies: Vec<Duration>,
    sampled: usize,
    errors: usize,
    samples: Vec<Sample>,
}

/// One second of the drill. Memory and disk space are those of the node that has the most.
#[derive(Clone, Copy)]
pub struct Sample {
    pub phase: &'static str,
    pub p99_ms: f64,
    pub memory_mb: f64,
    pub disk_mb: f64,
}

impl Recorder {
    pub fn watch(&self, pid: u32, database: PathBuf) {
        self.state().nodes.push((pid, database));
    }

    /// Counts a request, and prints the first error of each phase.
    pub fn count_request(&self, latency: Duration, error: Option<starling::Error>) {
        let mut state = self.state();
        state.latencies.push(latency);
        if let Some(error) = error {
            state.errors += 1;
            if state.errors == 1 {
                eprintln!("the steady client got an error: {error}");
            }
        }
    }

    /// Ends the phase before, and begins the next.
    pub fn begin(&self, phase: &'static str) {
        if self.state().phase.is_none() {
            println!("| phase | seconds | p99, ms | errors | peak memory, MB | peak disk, MB |");
            println!("|---|--:|--:|--:|--:|--:|");
        }
        self.end();
        self.state().phase = Some((phase, Instant::now()));
    }

    /// Ends a phase, and prints its row of the table.
    pub fn end(&self) {
        self.sample();
        let mut state = self.state();
        let Some((phase, began)) = state.phase.take() else {
            return;
        };
        let p99 = p99_ms(&mut std::mem::take(&mut state.latencies));
        let errors = std::mem::take(&mut state.errors);
        state.sampled = 0;
        let peak = |figure: fn(&Sample) -> f64| {
            let samples = state.samples.iter().filter(|sample| sample.phase == phase);
            samples.map(figure).fold(0.0, f64::max)
        };
        let (memory, disk) = (
            peak(|sample| sample.memory_mb),
            peak(|sample| sample.disk_mb),
        );
        let seconds = began.elapsed().as_secs_f64();
        println!("| {phase} | {seconds:.0} | {p99:.1} | {errors} | {memory:.0} | {disk:.0} |");
    }

    pub async fn sample_every_second(&self) {
        let mut seconds = tokio::time::interval(Duration::from_secs(1));
        loop {
            seconds.tick().await;
            self.sample();
        }
    }

    pub fn samples(&self) -> Vec<Sample> {
        self.state().samples.clone()
    }

    fn sample(&self) {
        let state = &mut *self.state();
        let Some((phase, _)) = state.phase else {
            return;
        };
        state
            .nodes
            .retain(|(pid, _)| resident_bytes(*pid).is_some());
        let memory = state
            .nodes
            .iter()
            .filter_map(|(pid, _)| resident_bytes(*pid))
            .max();
        let disk = state
            .nodes
            .iter()
            .map(|(_, database)| bytes_in(database))
            .max();
        state.samples.push(Sample {
            phase,
            p99_ms: p99_ms(&mut state.latencies[state.sampled..]),
            memory_mb: memory.unwrap_or(0) as f64 / 1e6,
            disk_mb: disk.unwrap_or(0) as f64 / 1e6,
        });
        state.sampled = state.latencies.len();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn p99_ms(latencies: &mut [Duration]) -> f64 {
    latencies.sort_unstable();
    let p99 = latencies.get(latencies.len() * 99 / 100);
    p99.map_or(0.0, |latency| latency.as_secs_f64() * 1e3)
}

/// Returns `None` if the process has ended.
fn resident_bytes(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let (_, rest) = status.split_once("VmRSS:")?;
    let kib: u64 = rest.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1_024)
}

fn bytes_in(directory: &Path) -> u64 {
    // A compaction may delete a file at any moment.
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    files
        .filter_map(|file| Some(file.metadata().ok()?.len()))
        .sum()
}
