//! `make drill`: takes a cluster with large partitions through the ordinary repairs of its life,
//! while a steady client checks every answer. Prints a table of the phases, and draws a plot.
//! `make deaths` measures what the death of one node costs each kind of request, and
//! `make costs` the CPU time of each feature.

mod cluster;
mod costs;
mod data;
mod deaths;
mod plot;
mod recorder;
mod steady_client;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, bail, ensure};

use cluster::{Cluster, Machines, Shape};
use data::{BUCKETS, Data};
use recorder::Recorder;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [binary, job, output] = &arguments[..] else {
        bail!("Usage: starling-drill BINARY KEYS|deaths|costs OUTPUT");
    };
    let output = std::path::absolute(output)?;
    // Beside the output, because /tmp may be in memory.
    let parent = output.parent().context("the output needs a file name")?;
    let directory = tempfile::Builder::new()
        .prefix("drill-")
        .tempdir_in(parent)?;
    let binary = Path::new(binary);
    let run = async {
        match job.as_str() {
            "deaths" => deaths::run(binary, directory.path(), &output).await,
            "costs" => costs::run(binary, directory.path(), &output).await,
            keys => drill(binary, directory.path(), keys, &output).await,
        }
    };
    let result = tokio::select! {
        result = run => result,
        _ = tokio::signal::ctrl_c() => bail!("the drill was interrupted"),
    };
    result.with_context(|| {
        format!(
            "the drill failed; see the logs in {}",
            directory.keep().display()
        )
    })
}

async fn drill(binary: &Path, directory: &Path, keys: &str, plot: &Path) -> anyhow::Result<()> {
    let keys: usize = keys.parse().context("KEYS must be a number")?;
    ensure!(
        (1_000..=1_000_000_000).contains(&keys),
        "KEYS must be from a thousand to a billion"
    );
    let recorder = Arc::new(Recorder::default());
    let result = run(binary, directory, keys, &recorder).await;
    fs::write(plot, plot::draw(&recorder.samples()))?;
    println!("\nThe plot is in {}.", plot.display());
    result
}

async fn run(
    binary: &Path,
    directory: &Path,
    keys: usize,
    recorder: &Arc<Recorder>,
) -> anyhow::Result<()> {
    let shape = Shape {
        nodes: 3,
        partition_bits: 2,
        machines: Machines::Shared,
    };
    let mut cluster = Cluster::form(binary, directory, shape, Arc::clone(recorder)).await?;
    let data = Arc::new(Data::create(cluster.client().await?, keys).await?);
    let steady = steady_client::run(
        cluster.client().await?,
        Arc::clone(&data),
        Arc::clone(recorder),
    );
    tokio::select! {
        // In a task of its own, so that the bulk writes do not delay the steady client.
        result = tokio::spawn(steady) => result?,
        () = recorder.sample_every_second() => Ok(()),
        result = phases(&mut cluster, &data, recorder) => result,
    }
}

async fn phases(cluster: &mut Cluster, data: &Data, recorder: &Recorder) -> anyhow::Result<()> {
    recorder.begin("load");
    data.write(0..data.groups()).await?;
    cluster.wait_until_healthy().await?;

    recorder.begin("rest");
    tokio::time::sleep(Duration::from_secs(20)).await;

    recorder.begin("outage");
    cluster.stop(3, "KILL").await?;
    data.write_large_batches().await?;

    recorder.begin("return");
    cluster.start(3)?;
    cluster.wait_until_healthy().await?;

    recorder.begin("lost node");
    cluster.stop(3, "KILL").await?;
    data.write(0..data.groups() / 8).await?;

    recorder.begin("replace");
    cluster.add(4).await?;
    cluster.change_ring("replace n3 n4").await?;

    recorder.begin("join");
    cluster.add(5).await?;
    cluster.change_ring("join n5").await?;

    recorder.begin("leave");
    cluster.change_ring("remove n1").await?;
    cluster.stop(1, "TERM").await?;

    recorder.begin("restarts");
    for node in [2, 4, 5] {
        cluster.stop(node, "TERM").await?;
        cluster.start(node)?;
        cluster.wait_until_healthy().await?;
    }

    recorder.begin("full disk");
    cluster.restart_with_full_disk(2).await?;
    data.write(0..data.groups() / 16).await?;
    tokio::time::sleep(Duration::from_secs(20)).await;
    cluster.stop(2, "TERM").await?;
    cluster.start(2)?;
    cluster.wait_until_healthy().await?;

    recorder.begin("delete half");
    data.remove_half().await?;

    recorder.begin("backup");
    cluster.run("backup create backups").await?;

    recorder.begin("restore");
    for (bucket, _) in BUCKETS {
        cluster
            .run(&format!(
                "restore backups --bucket {bucket} --into {bucket}-copy"
            ))
            .await?;
    }

    recorder.begin("check");
    data.check_sample("-copy").await?;
    cluster.wait_until_healthy().await?;
    recorder.end();
    Ok(())
}
