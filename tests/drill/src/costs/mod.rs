//! `make costs`: measures the CPU time of each feature through the Rust client, the command, the
//! gateway and the Redis front, on small and large inputs. Prints each cost against its *floor*, a
//! feature that does the least work that the job needs. The worst ratio comes first.

mod client;
mod commands;
mod data;
mod deletes;
mod documents;
mod front;
mod gateway;
mod meter;

use std::fs;
use std::path::Path;
use std::sync::Arc;

use crate::cluster::{Cluster, Machines, Shape};
use meter::Meter;

pub async fn run(binary: &Path, directory: &Path, table: &Path) -> anyhow::Result<()> {
    let shape = Shape {
        nodes: 3,
        partition_bits: 6,
        machines: Machines::Shared,
    };
    let mut cluster = Cluster::form(binary, directory, shape, Arc::default()).await?;
    let client = cluster.client().await?;
    data::create(&client, directory).await?;
    cluster.run("backup create backups").await?;
    let token = data::text(24);
    let gateway = gateway::Gateway::start(&mut cluster, &token).await?;
    let front = front::Front::start(&mut cluster, &token).await?;
    cluster.wait_until_healthy().await?;

    let mut meter = Meter::of(cluster.process_ids());
    for round in 1..=ROUNDS {
        eprintln!("round {round} of {ROUNDS}");
        client::measure(&mut meter, &client).await?;
        deletes::measure(&mut meter, &client).await?;
        documents::measure(&mut meter, &client).await?;
        gateway.measure(&mut meter).await?;
        front.measure(&mut meter).await?;
        commands::measure(&mut meter, &cluster).await?;
    }
    let text = meter.table()?;
    fs::write(table, &text)?;
    print!("{text}");
    Ok(())
}

/// All features take turns, so that a slow minute of the machine spoils no median.
const ROUNDS: usize = 3;
