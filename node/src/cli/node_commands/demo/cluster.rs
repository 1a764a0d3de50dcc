//! The demo's cluster: nodes that run as child processes.
//!
//! A node stops when its standard input closes, so no node outlives the demo, however the demo
//! ends. Only the temporary directory `starling-demo-…` stays behind after SIGKILL.

use std::fs::{self, File};
use std::future::pending;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use tokio::process::{Child, Command};

use super::directory::{DemoDirectory, PreparedNode};
use super::ports::ReservedPorts;
use super::steps::Steps;
use crate::cli::node_commands::init::initialise;
use ring::{NodeId, QBits, ReplicaCount};
use runtime::config::Config;
use runtime::http::fetch;
use views::clock::Stopwatch;

/// The demo's nodes.
#[derive(Debug)]
pub(super) struct DemoCluster {
    // Dropped before the directory, so that no process is left when a temporary directory is
    // removed.
    nodes: Vec<DemoNode>,
    directory: DemoDirectory,
}

/// A node of the demo.
#[derive(Debug)]
struct DemoNode {
    prepared: PreparedNode,
    /// Reserved until the first start.
    ports: Option<ReservedPorts>,
    child: Option<Child>,
}

impl DemoCluster {
    /// Prepares new nodes, or reuses those that an earlier demo left in the directory.
    pub(super) fn create(directory: Option<PathBuf>, count: usize) -> anyhow::Result<Self> {
        let directory = DemoDirectory::open(directory)?;
        let mut nodes = Vec::new();
        for prepared in directory.nodes(count)? {
            nodes.push(DemoNode {
                ports: Some(ReservedPorts::reserve(&prepared.config.listen)?),
                prepared,
                child: None,
            });
        }
        Ok(Self { nodes, directory })
    }

    /// Starts all nodes, and forms a cluster from them unless they are one already.
    pub(super) async fn start_all(&mut self, steps: &Steps) -> anyhow::Result<()> {
        let watch = Stopwatch::start();
        for node in 0..self.nodes.len() {
            self.start(node).await?;
        }
        let n = ReplicaCount::new(u8::try_from(self.nodes.len().min(3))?)?;
        let members = self.nodes.iter().map(|node| node.prepared.member());
        let members = members.collect::<Result<Vec<_>, _>>()?;
        let first = self.nodes.first().context("a demo has a node")?;
        initialise(&first.prepared.config, members, QBits::DEMO, n, false).await?;
        for node in &mut self.nodes {
            node.wait_for("/readyz").await?;
        }
        let addresses: Vec<String> = self.nodes.iter().map(DemoNode::title).collect();
        let majority = u8::from(n) / 2 + 1;
        steps.done(
            format_args!(
                "{}   {} partitions, n={n} r={majority} w={majority}",
                addresses.join("   "),
                QBits::DEMO.partition_count()
            ),
            watch.elapsed(),
        )
    }

    /// Kills a node as `kill -9` does.
    pub(super) async fn kill(&mut self, node: usize) -> anyhow::Result<()> {
        let node = self.node_mut(node)?;
        let Some(mut child) = node.child.take() else {
            bail!("{} is not running", node.prepared.name);
        };
        child
            .kill()
            .await
            .with_context(|| format!("killing {}", node.prepared.name))
    }

    /// Starts a node and waits until it answers.
    pub(super) async fn start(&mut self, node: usize) -> anyhow::Result<()> {
        let name = self.name(node).to_owned();
        let config = self.directory.config_file(&name);
        let log = self.directory.log_file(&name);
        let node = self.node_mut(node)?;
        if node.child.is_some() && !node.has_ended() {
            bail!("{name} is running");
        }
        drop(match node.ports.take() {
            Some(ports) => ports,
            None => ReservedPorts::reserve(&node.prepared.config.listen)?,
        });
        let output = File::options().append(true).create(true).open(&log)?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("server")
            .arg("-c")
            .arg(config)
            .arg("--exit-with-parent")
            // In its own process group, it does not receive the Ctrl-C that is meant for the demo.
            .process_group(0)
            .kill_on_drop(true)
            .stdin(Stdio::piped())
            .stdout(output.try_clone()?)
            .stderr(output);
        // They are meant for another node on this machine.
        for name in Config::variables().keys() {
            command.env_remove(name);
        }
        node.child = Some(command.spawn().context("starting a node")?);
        match node.wait_for("/livez").await {
            Err(error) => Err(error.context(log_tail(&name, &log))),
            Ok(()) => Ok(()),
        }
    }

    /// Starts a new node, which belongs to the cluster and has no data yet. Returns its index.
    pub(super) async fn add(&mut self) -> anyhow::Result<usize> {
        let seeds = self.nodes.iter();
        let seeds = seeds.map(|node| node.prepared.config.listen.quic.to_string());
        let (prepared, ports) = self.directory.add(seeds.collect())?;
        self.nodes.push(DemoNode {
            prepared,
            ports: Some(ports),
            child: None,
        });
        let new = self.nodes.len().saturating_sub(1);
        self.start(new).await?;
        Ok(new)
    }

    /// Stops a node that has no data any more, and forgets it.
    pub(super) async fn retire(&mut self, node: usize) -> anyhow::Result<()> {
        stop(std::slice::from_mut(self.node_mut(node)?), pending()).await;
        self.forget(node)
    }

    /// Forgets a node that does not run. The next demo in this directory does not start it.
    pub(super) fn forget(&mut self, node: usize) -> anyhow::Result<()> {
        self.directory.forget(self.name(node))?;
        self.nodes.remove(node);
        Ok(())
    }

    /// Stops all nodes. They are killed when `hurry` completes.
    pub(super) async fn stop(&mut self, hurry: impl Future<Output = ()>) {
        stop(&mut self.nodes, hurry).await;
    }

    /// Returns the URL that clients connect to.
    pub(super) fn url(&self) -> String {
        let address = |node: &DemoNode| node.prepared.config.listen.quic.to_string();
        let seeds: Vec<String> = self.nodes.iter().map(address).collect();
        format!(
            "starling://{}/?{}",
            seeds.join(","),
            self.directory.url_parameters()
        )
    }

    /// Returns the directory of the demo's files.
    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the name of a node.
    pub(super) fn name(&self, node: usize) -> &str {
        self.nodes
            .get(node)
            .map_or("", |node| node.prepared.name.as_str())
    }

    /// Returns the id of a node.
    pub(super) fn id(&self, node: usize) -> anyhow::Result<NodeId> {
        let node = self.nodes.get(node).context("there is no such node")?;
        Ok(node.prepared.node)
    }

    /// Returns whether a node was started and not killed.
    pub(super) fn is_running(&self, node: usize) -> bool {
        self.nodes
            .get(node)
            .is_some_and(|node| node.child.is_some())
    }

    /// Finds a node by its name, or by the number in it.
    pub(super) fn find(&self, text: &str) -> anyhow::Result<usize> {
        let is_meant = |index: &usize| {
            let name = self.name(*index);
            name == text || name.strip_prefix('n') == Some(text)
        };
        match (0..self.nodes.len()).find(is_meant) {
            Some(index) => Ok(index),
            None => {
                let names = self.nodes.iter().map(|node| node.prepared.name.as_str());
                let names: Vec<&str> = names.collect();
                bail!(
                    "there is no node {text}; the nodes are {}",
                    names.join(", ")
                )
            }
        }
    }

    /// Returns the number of nodes.
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    fn node_mut(&mut self, node: usize) -> anyhow::Result<&mut DemoNode> {
        self.nodes.get_mut(node).context("there is no such node")
    }
}

impl DemoNode {
    fn title(&self) -> String {
        format!(
            "{} {}",
            self.prepared.name, self.prepared.config.listen.quic
        )
    }

    /// Waits until an HTTP path of the node answers with success. Fails at once if the process has
    /// ended.
    async fn wait_for(&mut self, path: &str) -> anyhow::Result<()> {
        let watch = Stopwatch::start();
        let mut last = String::new();
        while watch.elapsed() < START_TIMEOUT {
            match fetch(self.prepared.config.listen.http, path).await {
                Ok((200, _)) => return Ok(()),
                Ok((_, body)) => last = body,
                Err(error) => last = format!("{:#}", anyhow::Error::new(error)),
            }
            if self.has_ended() {
                bail!("{} ended before it was ready", self.prepared.name);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        bail!(
            "{} was not ready in time; {path} says: {}",
            self.prepared.name,
            last.trim()
        )
    }

    fn has_ended(&mut self) -> bool {
        // If the state of the process is unknown, it counts as ended.
        self.child
            .as_mut()
            .is_none_or(|child| !matches!(child.try_wait(), Ok(None)))
    }
}

/// Stops nodes cleanly. Kills those that take too long, or all of them when `hurry` completes.
async fn stop(nodes: &mut [DemoNode], hurry: impl Future<Output = ()>) {
    let children = nodes.iter_mut().filter_map(|node| node.child.as_mut());
    let mut children: Vec<&mut Child> = children.collect();
    for child in &mut children {
        // A node stops when its standard input closes.
        drop(child.stdin.take());
    }
    let all_stopped = async {
        for child in &mut children {
            // If waiting fails, the node is killed below.
            child.wait().await.map(drop).unwrap_or_default();
        }
    };
    tokio::select! {
        () = all_stopped => {}
        () = tokio::time::sleep(STOP_TIMEOUT) => {}
        () = hurry => {}
    }
    for child in children {
        // Fails if the process has already ended.
        child.kill().await.unwrap_or_default();
    }
}

/// Returns the last lines of a node's log, which say why the node does not run.
fn log_tail(name: &str, log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let last = lines
        .get(lines.len().saturating_sub(5)..)
        .unwrap_or_default();
    format!("the log of {name} ends with:\n{}\n", last.join("\n"))
}

const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const START_TIMEOUT: Duration = Duration::from_secs(60);
