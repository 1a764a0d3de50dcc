//! `make deaths`: kills, stops and restarts one node of three or five, and stalls its disk, while
//! each kind of request runs at a fixed rate. Prints the slowest request of each kind, and plots
//! the kill. Each node has a network namespace of its own.

mod plot;
mod workload;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, sleep};

use crate::cluster::{Cluster, Machines, Shape};
use workload::{ROWS, RequestKind, Row, Workload, activate_all_partitions};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    Kill,
    Hang,
    Stall,
    Restart,
}

/// One request.
struct Sample {
    kind: RequestKind,
    /// When it was due, in seconds after the fault.
    at: f64,
    /// Counted from when it was due, so that a late start hides nothing.
    took_ms: f64,
}

pub async fn run(binary: &Path, directory: &Path, plot: &Path) -> anyhow::Result<()> {
    // With 4,096 partitions, the finds and watches alone would take all the time of two cores.
    let shapes = [(3, 8, &ROWS[..]), (3, 12, &ROWS[..2]), (5, 8, &ROWS[..])];
    for (nodes, partition_bits, rows) in shapes {
        let directory = directory.join(format!("{nodes}-{partition_bits}"));
        fs::create_dir(&directory)?;
        let shape = Shape {
            nodes,
            partition_bits,
            machines: Machines::Separate,
        };
        let mut cluster = Cluster::form(binary, &directory, shape, Arc::default()).await?;
        let mut runs = Vec::new();
        // Each fault strikes another node than the last, so the victim still proposes for its keys.
        for (round, fault) in (0..).zip(FAULTS) {
            let samples = measure(&mut cluster, rows, fault, (round % nodes + 1, round)).await?;
            if (nodes, partition_bits, fault) == (3, 8, Fault::Kill) {
                fs::write(plot, plot::draw(&samples))?;
            }
            runs.push(samples);
        }
        println!("{nodes} nodes, {} partitions:\n", 1 << partition_bits);
        print_table(rows, &runs);
    }
    println!("No request failed. The plot is in {}.", plot.display());
    Ok(())
}

/// `runs` has the samples of each fault.
fn print_table(rows: &[Row], runs: &[Vec<Sample>]) {
    println!("| slowest request, ms | no fault | kill | hang | stalled disk | orderly restart |");
    println!("|---|--:|--:|--:|--:|--:|");
    for (title, kinds) in rows {
        let slowest = |samples: &Vec<Sample>| {
            let counts = |sample: &&Sample| sample.at >= -1.0 && kinds.contains(&sample.kind);
            let times = samples.iter().filter(counts).map(|sample| sample.took_ms);
            format!("{:.0}", times.fold(0.0, f64::max))
        };
        let cells = Vec::from_iter(runs.iter().map(slowest));
        println!("| {title} | {} |", cells.join(" | "));
    }
    println!();
}

/// Runs all kinds before and after a fault, and brings the node back.
async fn measure(
    cluster: &mut Cluster,
    rows: &[Row],
    fault: Fault,
    (node, round): (u8, u8),
) -> anyhow::Result<Vec<Sample>> {
    let mut workloads = Vec::new();
    for &kind in rows.iter().flat_map(|(_, kinds)| *kinds) {
        workloads.push(Arc::new(Workload::prepare(cluster, kind, round).await?));
    }
    activate_all_partitions(cluster, round).await?;
    let mut stall = Vec::new();
    let (began, count) = (Instant::now(), u32::try_from(workloads.len())?);
    let (is_over, over) = watch::channel(false);
    let loads = (0..).zip(&workloads).map(|(place, workload)| {
        let first = began + PERIOD * place / count;
        send_steadily(workload, first, began + BEFORE, over.clone())
    });
    let strike = async {
        sleep(BEFORE).await;
        match fault {
            Fault::None => {}
            Fault::Kill => cluster.stop(node, "KILL").await?,
            Fault::Hang => cluster.signal(node, "STOP").await?,
            Fault::Stall => stall = cluster.stall_disk(node)?,
            Fault::Restart => {
                cluster.stop(node, "TERM").await?;
                sleep(Duration::from_secs(1)).await;
                cluster.start(node)?;
            }
        }
        sleep(AFTER).await;
        is_over.send_replace(true);
        Ok(())
    };
    let (samples, ()) = tokio::try_join!(try_join_all(loads), strike)?;
    match fault {
        Fault::Kill => cluster.start(node)?,
        Fault::Hang => cluster.signal(node, "CONT").await?,
        Fault::Stall => drop(stall),
        Fault::None | Fault::Restart => {}
    }
    cluster.wait_until_healthy().await?;
    for (workload, samples) in workloads.iter().zip(&samples) {
        let counted = workload.finish().await?;
        ensure!(
            counted.is_none_or(|counted| counted == samples.len()),
            "{} increments were counted as {counted:?}",
            samples.len()
        );
    }
    Ok(samples.into_iter().flatten().collect())
}

/// Starts requests at a fixed rate, without waiting for earlier ones.
async fn send_steadily(
    workload: &Arc<Workload>,
    first: Instant,
    fault_at: Instant,
    over: watch::Receiver<bool>,
) -> anyhow::Result<Vec<Sample>> {
    let mut schedule = interval_at(first, PERIOD);
    let mut requests = JoinSet::new();
    for number in (0..).take_while(|_| !*over.borrow()) {
        let (due, workload) = (schedule.tick().await, Arc::clone(workload));
        requests.spawn(async move {
            let kind = workload.kind;
            let sent = workload.send(number).await;
            sent.with_context(|| format!("a request of the kind {kind:?} failed"))?;
            Ok(Sample {
                kind,
                at: (due - first).as_secs_f64() - (fault_at - first).as_secs_f64(),
                took_ms: due.elapsed().as_secs_f64() * 1e3,
            })
        });
    }
    requests.join_all().await.into_iter().collect()
}

const FAULTS: [Fault; 5] = [
    Fault::None,
    Fault::Kill,
    Fault::Hang,
    Fault::Stall,
    Fault::Restart,
];
/// The time between two requests of a kind.
const PERIOD: Duration = Duration::from_millis(100);
/// Enough for each client to connect to all nodes, and to learn the usual latencies.
const BEFORE: Duration = Duration::from_secs(4);
/// Enough for the cluster to notice a death.
const AFTER: Duration = Duration::from_secs(8);
