//! What fits a cluster into a platform: formation, `doctor`, Prometheus, traces and the Helm chart.

mod chart;
mod doctor;
mod formation;
mod installation;
mod prometheus;
mod separate_clusters;
mod traces;

use anyhow::ensure;
use tokio::process::Command;

use starling_tests::cluster::{Node, until};

async fn logs(node: &Node, text: &str) -> anyhow::Result<()> {
    let what = format!("{} logs {text}", node.name());
    until(&what, async || {
        node.log().ok()?.contains(text).then_some(())
    })
    .await
}

/// Returns what a command prints, if it succeeds.
async fn output_of(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().await?;
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{command:?}: {out}{err}");
    Ok(out.into_owned())
}
