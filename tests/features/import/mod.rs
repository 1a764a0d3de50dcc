//! `starling import` and `starling export` against real nodes: files in the formats of common
//! programs, and copies of buckets in another cluster.

mod documents;
mod exports;
mod inputs;
mod mishaps;
mod other_files;
mod runs;

use std::path::PathBuf;

use starling_tests::cluster::{Cluster, CommandOutput, Engine, Options};

/// Starts a cluster with the memory engine.
async fn cluster(nodes: usize) -> anyhow::Result<Cluster> {
    let options = Options {
        nodes,
        engine: Engine::Memory,
        ..Options::default()
    };
    Cluster::start(options).await
}

/// Runs a command that must succeed.
async fn expect(cluster: &Cluster, line: &str) -> anyhow::Result<CommandOutput> {
    let output = cluster.run_line(line).await?;
    anyhow::ensure!(output.code == 0, "{line}: {}{}", output.out, output.err);
    Ok(output)
}

/// Writes a file into the temporary directory of the cluster.
fn file(cluster: &Cluster, name: &str, content: impl AsRef<[u8]>) -> anyhow::Result<PathBuf> {
    let path = cluster.directory().join(name);
    std::fs::write(&path, content)?;
    Ok(path)
}
