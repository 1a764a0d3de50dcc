//! `starling status`: the state of the cluster, and the next command to type.

use std::time::Duration;

use crate::exit::Exit;
use crate::output::Output;
use crate::report::ClusterReport;
use crate::ring::under_way;
use protocol::health::Verdict;
use starling::Client;

/// Prints the state of the cluster. The exit code tells its health.
pub async fn run(client: &Client, output: Output) -> anyhow::Result<Exit> {
    let mut cluster = ClusterReport::collect(client).await?;
    if cluster.may_be_outdated() {
        tokio::time::sleep(STATISTICS_AGE).await;
        cluster = ClusterReport::collect(client).await?;
    }
    let change = under_way(&cluster);
    if output.is_json() {
        output.json(&cluster.to_json(change.as_deref()))?;
    } else {
        cluster.print(change.as_deref(), output)?;
    }
    Ok(match cluster.health.verdict {
        Verdict::Healthy => Exit::Done,
        Verdict::Degraded => Exit::Degraded,
        Verdict::Unavailable => Exit::Unavailable,
    })
}

/// Longer than a node keeps its statistics while vnodes catch up.
const STATISTICS_AGE: Duration = Duration::from_millis(250);
