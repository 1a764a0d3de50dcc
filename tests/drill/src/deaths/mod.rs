//! `make deaths`: kills, stops and restarts one node of three or five, while each kind of request
//! runs at a fixed rate. Prints the slowest request of each kind, and plots the kill.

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

use crate::cluster::{Cluster, Shape};
use workload::{ROWS, RequestKind, Workload};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    Kill,
    Hang,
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
    let mut runs = Vec::new();
    for nodes in [3, 5] {
        let directory = directory.join(nodes.to_string());
        fs::create_dir(&directory)?;
        let shape = Shape {
            nodes,
            partition_bits: 6,
        };
        let mut cluster = Cluster::form(binary, &directory, shape, Arc::default()).await?;
        // Each fault strikes another node, which still proposes for its strong keys.
        for (fault, node) in FAULTS.into_iter().zip([0, 1, 2, 3]) {
            let samples = measure(&mut cluster, fault, node).await?;
            if (nodes, fault) == (3, Fault::Kill) {
                fs::write(plot, plot::draw(&samples))?;
            }
            runs.push(samples);
        }
    }
    println!(
        "| slowest request in ms, on 3 / 5 nodes | no fault | kill | hang | orderly restart |"
    );
    println!("|---|--:|--:|--:|--:|");
    for (title, kinds) in ROWS {
        let slowest = |samples: &[Sample]| {
            let samples = samples
                .iter()
                .filter(|it| it.at >= -1.0 && kinds.contains(&it.kind));
            samples.map(|sample| sample.took_ms).fold(0.0, f64::max)
        };
        let (three, five) = runs.split_at(FAULTS.len());
        let cells = three.iter().zip(five);
        let cells =
            cells.map(|(three, five)| format!("{:.0} / {:.0}", slowest(three), slowest(five)));
        println!("| {title} | {} |", Vec::from_iter(cells).join(" | "));
    }
    println!("\nNo request failed. The plot is in {}.", plot.display());
    Ok(())
}

/// Runs all kinds before and after a fault, and brings the node back.
async fn measure(cluster: &mut Cluster, fault: Fault, node: u8) -> anyhow::Result<Vec<Sample>> {
    let mut workloads = Vec::new();
    for &kind in ROWS.iter().flat_map(|(_, kinds)| *kinds) {
        workloads.push(Arc::new(Workload::prepare(cluster, kind, node).await?));
    }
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

const FAULTS: [Fault; 4] = [Fault::None, Fault::Kill, Fault::Hang, Fault::Restart];
/// The time between two requests of a kind.
const PERIOD: Duration = Duration::from_millis(100);
/// Enough for each client to connect to all nodes, and to learn the usual latencies.
const BEFORE: Duration = Duration::from_secs(4);
/// Enough for the cluster to notice a death.
const AFTER: Duration = Duration::from_secs(8);
