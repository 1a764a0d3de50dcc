//! `starling import` and `starling export` against real nodes: files in the formats of common
//! programs, and copies of buckets in another cluster.

mod ambiguous_files;
mod documents;
mod exports;
mod formulas;
mod inputs;
mod loads;
mod losses;
mod mishaps;
mod other_files;
mod real_files;
mod records;
mod runs;
mod shapes;
mod sort_keys;

use std::path::PathBuf;

use serde_json::Value;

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

/// Runs a command that prints plain records, and returns them in a fixed order.
async fn records(cluster: &Cluster, line: &str) -> anyhow::Result<Vec<Value>> {
    let output = expect(cluster, line).await?;
    let records = output.out.lines().map(serde_json::from_str);
    let mut records = records.collect::<Result<Vec<Value>, _>>()?;
    records.sort_by_key(Value::to_string);
    Ok(records)
}
