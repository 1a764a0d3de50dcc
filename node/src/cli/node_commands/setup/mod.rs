//! `starling setup`: writes all certificates and configurations of a new cluster.
//!
//! The directory appears whole or not at all, and never replaces one that has files.

mod files;
mod machines;

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{IsTerminal, stdin, stdout};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, bail};
use clap::Args;
use serde_json::json;
use tempfile::TempDir;

use crate::cli::node_commands::cert::parse_days;
use crate::cli::node_commands::redis::{parse_pattern, parse_prefix};
use client_commands::exit::{Exit, UsageError};
use client_commands::output::Output;
use files::{ADMIN, CERTS, ClusterFiles, FRONT, GATEWAY, NODES, PROMETHEUS, REDIS};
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
    /// The prefix of the locks that programs take through the Redis front; repeat it for several.
    /// Without this option or the next, a terminal is asked.
    #[arg(long = "strong", value_name = "PREFIX", value_parser = parse_prefix)]
    strong_prefixes: Vec<String>,
    /// The same as a pattern, such as '*_LOCK'.
    #[arg(long = "strong-pattern", value_name = "PATTERN", value_parser = parse_pattern)]
    strong_patterns: Vec<String>,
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
            "{shown} is not empty, and may hold the keys of a cluster; nothing was written. To \
             rebuild that cluster, install the files in {shown}/{NODES} again: a new setup creates \
             a new authority, which accepts none of the old certificates. To add certificates, use \
             `starling cert`. For a different cluster, name another directory with --directory"
        );
    }
    let strong = strong_options(options, output)?;
    create(options, &nodes, &strong).with_context(|| format!("{shown} was not created"))?;
    print(&options.directory, &nodes, output)?;
    if strong.is_empty() {
        output.note(format_args!(
            "note: if programs take locks through the Redis front, add --strong PREFIX to \
             {REDIS}/environment before its first start. The front refuses other locks"
        ));
    }
    if options.http.ip().is_loopback() {
        output.note(format_args!(
            "note: the nodes serve their metrics on loopback only, so {PROMETHEUS} does not work \
             until you change listen.http in their configurations"
        ));
    }
    Ok(Exit::Done)
}

/// Returns the options that tell the front which keys are locks, each after a space.
fn strong_options(options: &SetupOptions, output: Output) -> anyhow::Result<String> {
    let mut words = [&options.strong_prefixes[..], &options.strong_patterns].concat();
    if words.is_empty() && !output.is_json() && stdin().is_terminal() && stdout().is_terminal() {
        output.note(QUESTION);
        let answer = stdin().lines().next().transpose()?.unwrap_or_default();
        words.extend(answer.split_whitespace().map(str::to_owned));
    }
    let option = |word: &String| {
        let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\"'`$\\".contains(&byte);
        let is_pattern = word.contains('*') || options.strong_patterns.contains(word);
        let name = if is_pattern {
            "strong-pattern"
        } else {
            "strong"
        };
        (word
            .bytes()
            .all(is_plain)
            .then(|| format!(" --{name}={word}")))
        .ok_or_else(|| {
            UsageError(format!(
                "{word} needs quoting; nothing was written: leave it out, and add it to \
                 {REDIS}/environment yourself"
            ))
        })
    };
    Ok(words.iter().map(option).collect::<Result<_, _>>()?)
}

fn parse_zone(text: &str) -> Result<Zone, ring::InvalidZone> {
    Zone::new(text)
}

/// Refuses names whose certificates would have the same file.
fn check_names(nodes: &[PlannedNode], clients: &[String]) -> Result<(), UsageError> {
    let mut taken = BTreeSet::from(["ca", ADMIN, GATEWAY, FRONT]);
    let mut names = nodes.iter().map(|node| &node.name).chain(clients);
    match names.find(|name| !taken.insert(name)) {
        None => Ok(()),
        Some(name) => Err(UsageError(format!(
            "two certificates would be named {name}; nothing was written: choose another name. The \
             certificates ca, {ADMIN}, {GATEWAY} and {FRONT} are always created"
        ))),
    }
}

fn create(options: &SetupOptions, nodes: &[PlannedNode], strong: &str) -> anyhow::Result<()> {
    let directory = absolute(&options.directory)?;
    let parent = directory.parent().context("it is the root directory")?;
    fs::create_dir_all(parent)?;
    let staging = TempDir::with_prefix_in(".starling-", parent)?;
    fs::set_permissions(staging.path(), Permissions::from_mode(0o700))?;
    let files = ClusterFiles {
        options,
        nodes,
        strong,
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
        (REDIS, "copy its files to /etc/starling-redis"),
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

const QUESTION: &str = "Will programs take locks through the Redis front? Then enter the prefixes \
    of their keys, such as `lock:`,\nor patterns such as `*_LOCK`, with spaces between them. \
    Otherwise just press Enter.";
