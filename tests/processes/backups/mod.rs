//! Backups and restores of real clusters.

mod bugs;
mod contents;
mod continued;
mod disaster;
mod guards;
mod modes;
mod moves;
mod parts;
mod repository;
mod revocations;
mod s3;
mod unfinished;

use anyhow::ensure;

use starling_tests::cluster::{Cluster, Options};

/// Starts a cluster that costs little: one node with 2^`bits` partitions.
async fn single_node(partition_bits: u8) -> anyhow::Result<Cluster> {
    Cluster::start(Options {
        nodes: 1,
        partition_bits,
        ..Options::default()
    })
    .await
}

/// Runs command lines that must succeed.
async fn run(cluster: &Cluster, lines: &[&str]) -> anyhow::Result<()> {
    for line in lines {
        cluster.run_line(line).await?.expect(0, &[])?;
    }
    Ok(())
}

/// Runs a command line that must end with `code`, and print all `texts`.
async fn says(cluster: &Cluster, line: &str, code: i32, texts: &[&str]) -> anyhow::Result<()> {
    cluster.run_line(line).await?.expect(code, texts)
}

/// Takes a backup, and returns its name and the number of its changes.
async fn back_up(cluster: &Cluster, repository: &str) -> anyhow::Result<(String, u64)> {
    let output = cluster
        .run_line(&format!("--json backup create {repository}"))
        .await?;
    ensure!(output.code == 0, "{output:?}");
    let json: serde_json::Value = serde_json::from_str(&output.out)?;
    Ok((
        json["backup"].as_str().unwrap().to_owned(),
        json["changes"].as_u64().unwrap(),
    ))
}
