//! `starling setup`: writes all certificates and configurations of a new cluster.
//!
//! The directory appears whole or not at all, and never replaces one that has files.

mod files;
mod machines;

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, bail};
use clap::Args;
use serde_json::json;
use tempfile::TempDir;

use crate::cli::node_commands::cert::parse_days;
use client_commands::exit::{Exit, UsageError};
use client_commands::output::Output;
use files::{ADMIN, CERTS, ClusterFiles, GATEWAY, NODES, PROMETHEUS};
use machines::{Machine, PlannedNode};
use ring::{QBits, Zone};
use runtime::config::parse_listen_address;

/// Which cluster to set up.
#[derive(Debug, Clone, Args)]
pub(crate) struct SetupOptions {
    /// The DNS name or IP address of each machine, with :PORT unless its port is 7401. Name the
    /// machines before the options.
    #[arg(required = true, value_name = "HOST", num_args = 1..=255)]
    machines: Vec<Machine>,
    /// The directory to create.
    #[arg(short, long, default_value = "cluster", value_name = "DIR")]
    directory: PathBuf,
    /// Programs that need a certificate, separated by commas or spaces.
    #[arg(long = "client", value_name = "NAME", value_delimiter = ',', num_args = 1..)]
    clients: Vec<String>,
    /// The zones of the machines, in their order; a shorter list is repeated. By default, each
    /// machine is a zone of its own.
    #[arg(long, value_name = "ZONE", value_delimiter = ',', num_args = 1..)]
    #[arg(value_parser = parse_zone)]
    zones: Vec<Zone>,
    /// Where the nodes serve health checks and metrics, without authentication. Prometheus on
    /// another machine needs :7480, which means all interfaces.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7480")]
    #[arg(value_parser = parse_listen_address)]
    http: SocketAddr,
    /// The ring has 2^BITS partitions. 8 bits are enough for 64 nodes.
    #[arg(long, default_value_t = 8, value_name = "BITS")]
    partition_bits: u8,
    /// How long the certificates of nodes and clients are valid: a number of days, or a period such
    /// as 90d or 1y.
    #[arg(long, default_value_t = 825, value_parser = parse_days)]
    days: u32,
}

/// Writes the directory, and says what is in it.
pub(crate) fn run(options: &SetupOptions, output: Output) -> anyhow::Result<Exit> {
    QBits::new(options.partition_bits)?;
    let nodes = machines::plan(&options.machines, &options.zones)?;
    check_names(&nodes, &options.clients)?;
    let shown = options.directory.display();
    if fs::read_dir(&options.directory).is_ok_and(|mut entries| entries.next().is_some()) {
        bail!(
            "{shown} is not empty, and may hold the keys of a cluster; nothing was written: name \
             another directory with --directory. `starling cert` adds certificates to a cluster \
             that exists"
        );
    }
    create(options, &nodes).with_context(|| format!("{shown} was not created"))?;
    print(&options.directory, &nodes, output)?;
    if options.http.ip().is_loopback() {
        output.note(format_args!(
            "note: the nodes serve their metrics on loopback only, so {PROMETHEUS} does not work \
             until you change listen.http in their configurations"
        ));
    }
    Ok(Exit::Done)
}

fn parse_zone(text: &str) -> Result<Zone, ring::InvalidZone> {
    Zone::new(text)
}

/// Refuses names whose certificates would have the same file.
fn check_names(nodes: &[PlannedNode], clients: &[String]) -> Result<(), UsageError> {
    let mut taken = BTreeSet::from(["ca", ADMIN, GATEWAY]);
    let mut names = nodes.iter().map(|node| &node.name).chain(clients);
    match names.find(|name| !taken.insert(name)) {
        None => Ok(()),
        Some(name) => Err(UsageError(format!(
            "two certificates would be named {name}; nothing was written: choose another name. The \
             certificates ca, {ADMIN} and {GATEWAY} are always created"
        ))),
    }
}

fn create(options: &SetupOptions, nodes: &[PlannedNode]) -> anyhow::Result<()> {
    let directory = absolute(&options.directory)?;
    let parent = directory.parent().context("it is the root directory")?;
    fs::create_dir_all(parent)?;
    let staging = TempDir::with_prefix_in(".starling-", parent)?;
    fs::set_permissions(staging.path(), Permissions::from_mode(0o700))?;
    let files = ClusterFiles {
        options,
        nodes,
        staging: staging.path(),
        directory: &directory,
    };
    files.write()?;
    // This replaces an empty directory, and fails if one has got files meanwhile.
    Ok(fs::rename(staging.path(), &directory)?)
}

fn print(directory: &Path, nodes: &[PlannedNode], output: Output) -> anyhow::Result<()> {
    let of_node = |node: &PlannedNode| directory.join(NODES).join(&node.machine.given);
    if output.is_json() {
        let describe = |node: &PlannedNode| {
            json!({
                "name": node.name,
                "zone": node.zone,
                "address": node.machine.address.as_str(),
                "directory": of_node(node).display().to_string(),
            })
        };
        let nodes: Vec<_> = nodes.iter().map(describe).collect();
        let directory = directory.display().to_string();
        return Ok(output.json(&json!({ "v": 1, "directory": directory, "nodes": nodes }))?);
    }
    let nodes = nodes.iter().map(|node| {
        let PlannedNode { name, zone, .. } = node;
        let text = format!("node {name} in zone {zone}: copy its files to /etc/starling");
        (of_node(node), text)
    });
    let others = [
        (GATEWAY, "copy its files to /etc/starling-gateway"),
        ("admin.env", "source this file to connect as the admin"),
        (PROMETHEUS, "the nodes as targets of Prometheus"),
        (
            CERTS,
            "all keys: keep this directory secret, and back it up",
        ),
    ];
    let others = others.map(|(name, text)| (directory.join(name), text.to_owned()));
    let rows = nodes.chain(others);
    let rows: Vec<_> = rows
        .map(|(path, text)| (path.display().to_string(), text))
        .collect();
    let width = rows.iter().map(|(path, _)| path.len()).max().unwrap_or(0);
    for (path, text) in rows {
        output.line(format_args!("{path:width$}   {text}"))?;
    }
    Ok(())
}
