//! `starling redis`. `chaos/redis.rs` runs it in two regions, with faults.

mod commands;
mod connection;
mod histories;
mod large_keys;
mod libraries;
mod limits;
mod move_faults;
mod move_mishaps;
mod moving;
mod neighbours;
mod oracle;
mod process;
mod promises;
mod server;
mod transactions;
mod users;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, bail};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

pub(crate) use connection::{Connection, Reply};
use starling_tests::cluster::{Cluster, Options, starling, timeout_variable};

const TOKEN: &str = "the-token-of-the-tests";

/// The process of a front.
pub(crate) struct Front {
    pub(crate) address: SocketAddr,
    http: SocketAddr,
    log: PathBuf,
    certificate: PathBuf,
    pub(crate) process: Child,
}

impl Front {
    pub(crate) async fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        Self::start_with(cluster, "", "--strong lock:").await
    }

    pub(crate) async fn start_with(
        cluster: &Cluster,
        url_options: &str,
        options: &str,
    ) -> anyhow::Result<Self> {
        Self::start_binary(&starling()?, cluster, url_options, options).await
    }

    /// If it does not start, the error has its log.
    pub(crate) async fn start_binary(
        binary: &Path,
        cluster: &Cluster,
        url_options: &str,
        options: &str,
    ) -> anyhow::Result<Self> {
        fs::write(cluster.directory().join("token"), TOKEN)?;
        let name = format!("front-{}", fastrand::u32(..));
        let user = cluster.certificates().client(&name)?;
        let log = cluster.directory().join(name + ".log");
        let url = cluster.url_as(&user) + url_options;
        let mut process = Command::new(binary)
            .args("redis --json --listen 127.0.0.1:0 --http 127.0.0.1:0".split(' '))
            .args(["--token-file", "token", "--seed", &url])
            .args(options.split_whitespace())
            .envs(timeout_variable())
            .current_dir(cluster.directory())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(&log)?)
            .kill_on_drop(true)
            .spawn()?;
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let Some(line) = lines.next_line().await? else {
            bail!("the front has ended: {}", fs::read_to_string(log)?);
        };
        let started: Value = serde_json::from_str(&line)?;
        let address = |name: &str| {
            let url = started[name].as_str().with_context(|| line.clone())?;
            anyhow::Ok(url.rsplit('/').next().unwrap().parse()?)
        };
        Ok(Self {
            address: address("url")?,
            http: address("http")?,
            log,
            certificate: user.certificate,
            process,
        })
    }

    pub(crate) async fn connect(&self) -> anyhow::Result<Connection> {
        Connection::with_token(self.address).await
    }
}

async fn start(nodes: usize) -> anyhow::Result<(Cluster, Front)> {
    start_with(nodes, "--strong lock:").await
}

/// Starts a node and a front for a test that waits for a command to time out.
async fn start_impatient() -> anyhow::Result<(Cluster, Front)> {
    start_with(1, "--strong lock: --timeout 5s").await
}

async fn start_with(nodes: usize, options: &str) -> anyhow::Result<(Cluster, Front)> {
    let cluster = Cluster::start(Options {
        nodes,
        ..Options::default()
    })
    .await?;
    let front = Front::start_with(&cluster, "", options).await?;
    Ok((cluster, front))
}

#[test]
fn the_manual_has_the_list_of_commands() {
    let table = redis_front::command_table();
    let manual = include_str!("../../../docs/redis.md");
    assert!(manual.contains(&table), "docs/redis.md needs:\n{table}");
}
