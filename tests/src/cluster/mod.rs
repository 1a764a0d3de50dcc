//! Real clusters: `starling server` as child processes on loopback, with certificates from a
//! development authority, real disks and real sockets.
//!
//! ```text
//!   Cluster ---- a temporary directory
//!      |- certificates   the authority's, one per node, an admin certificate for the test
//!      |- n1 .. n3       Node: configuration, data directory, log, and a child process or none
//!      `- init           `starling init`, once, when all nodes listen
//! ```
//!
//! Tests wait for conditions, never for fixed times, and give up after [`PATIENCE`]. A child
//! process ends when its [`Node`] is dropped. If the test process is killed, its children notice
//! that their stdin has closed and exit. Ports are reserved across processes (`ports`), so several
//! test runs can go on at the same time.

mod binary;
mod certificates;
mod command_line;
mod config;
mod launch;
mod node;
mod ports;
mod preload;
mod replicas;
mod signal;

use std::fs;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use tempfile::TempDir;
use tokio::process::Command;

pub use binary::{example, outside_program, print_notice, starling};
pub use certificates::Certificates;
pub use command_line::CommandOutput;
pub use config::{ConfigFile, Engine};
pub use launch::LaunchOptions;
pub use node::Node;
pub use ports::Port;
pub use preload::STALLING_DISK;
pub use replicas::{read_local, read_while_catching_up};
pub use runtime::http::fetch;
pub use signal::Signal;
use starling::{Client, ClientBuilder, Profile, Tls};
use starling_node::authority::CertificateFiles;

/// The processes of one cluster. [`Cluster::finish`] ends them and checks their logs for panics. If
/// a cluster is dropped without that call, because the test failed, it prints the last lines of
/// each node's log.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    certificates: Certificates,
    directory: TempDir,
    engine: Engine,
    is_finished: bool,
}

/// The size and storage of a test cluster.
#[derive(Debug, Clone)]
pub struct Options {
    /// The number of nodes, each in its own zone.
    pub nodes: usize,
    /// The storage engine of all nodes.
    pub engine: Engine,
    /// The number of partitions is 2 to this power. A small ring starts and catches up quickly.
    pub partition_bits: u8,
    /// The binary of all nodes at first, if not the one that is being tested.
    pub binary: Option<PathBuf>,
}

impl Default for Options {
    /// Three nodes and 16 partitions, on RocksDB if it is compiled in, otherwise in memory.
    fn default() -> Self {
        Self {
            nodes: 3,
            engine: Engine::default(),
            partition_bits: 4,
            binary: None,
        }
    }
}

impl Cluster {
    /// Starts the nodes, forms a cluster with `starling init`, and waits until all nodes are ready.
    ///
    /// # Errors
    /// If the binary cannot be built, or a node is not ready in time.
    pub async fn start(options: Options) -> anyhow::Result<Self> {
        let mut cluster = Self::start_uninitialised(options.clone()).await?;
        cluster.init(options.partition_bits).await?;
        cluster.wait_ready().await?;
        Ok(cluster)
    }

    /// Starts nodes that are not initialised as a cluster, and waits until they listen.
    ///
    /// # Errors
    /// As for [`Cluster::start`].
    pub async fn start_uninitialised(options: Options) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("starling-test-")
            .tempdir()?;
        let certificates = Certificates::make(directory.path())?;
        let mut nodes = Vec::new();
        for at in 1..=options.nodes {
            let name = format!("n{at}");
            let mut node = Node::new(directory.path(), &name, &certificates, options.engine)?;
            node.set_binary(options.binary.clone())?;
            nodes.push(node);
        }
        Self::from_nodes(directory, certificates, nodes).await
    }

    /// Starts the given nodes, which are not initialised as a cluster, and waits until they listen.
    ///
    /// # Errors
    /// If a node does not listen in time.
    pub async fn from_nodes(
        directory: TempDir,
        certificates: Certificates,
        nodes: Vec<Node>,
    ) -> anyhow::Result<Self> {
        let engine = nodes
            .first()
            .map_or_else(Engine::default, |node| node.config().engine);
        let mut cluster = Self {
            nodes,
            certificates,
            directory,
            engine,
            is_finished: false,
        };
        for node in &mut cluster.nodes {
            node.start()?;
        }
        for node in &mut cluster.nodes {
            node.wait_alive().await?;
        }
        Ok(cluster)
    }

    /// Forms an open cluster of the nodes with `starling init`, so that the clients of a test need
    /// no grants.
    ///
    /// # Errors
    /// If `starling init` fails; the error contains its output.
    pub async fn init(&self, partition_bits: u8) -> anyhow::Result<()> {
        self.init_with(partition_bits, &["--open"]).await
    }

    /// Does the same with other options. Without any, the cluster enforces its access rules.
    ///
    /// # Errors
    /// As for [`Cluster::init`].
    pub async fn init_with(&self, partition_bits: u8, options: &[&str]) -> anyhow::Result<()> {
        let first = self.nodes.first().context("a cluster has nodes")?;
        let mut arguments = vec!["init".to_owned(), "-c".to_owned()];
        arguments.push(first.config_file().display().to_string());
        arguments.push("--partition-bits".to_owned());
        arguments.push(partition_bits.to_string());
        arguments.push("--n".to_owned());
        arguments.push(self.nodes.len().min(3).to_string());
        for node in &self.nodes {
            arguments.push("--member".to_owned());
            arguments.push(node.member());
        }
        arguments.extend(options.iter().map(|&option| option.to_owned()));
        let output = self.run(&arguments).await?;
        ensure!(
            output.status.success(),
            "starling init failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }

    /// Starts another node, which knows the others as its seeds. It gets no data before `ring
    /// join`.
    ///
    /// # Errors
    /// If it does not listen in time.
    pub async fn add(&mut self, name: &str) -> anyhow::Result<()> {
        let node = self.new_node(name).await?;
        self.nodes.push(node);
        Ok(())
    }

    /// Drops a node whose process was killed, and starts a new machine with its name.
    ///
    /// # Errors
    /// If it does not listen in time.
    pub async fn replace(&mut self, at: usize) -> anyhow::Result<()> {
        let lost = self.nodes[at].config();
        let name = lost.name.clone();
        fs::remove_file(&lost.certificate.certificate)?;
        fs::remove_file(&lost.certificate.private_key)?;
        self.nodes[at] = self.new_node(&name).await?;
        Ok(())
    }

    async fn new_node(&self, name: &str) -> anyhow::Result<Node> {
        let directory = tempfile::Builder::new()
            .prefix("new-")
            .tempdir_in(&self.directory)?
            .keep();
        let mut node = Node::new(&directory, name, &self.certificates, self.engine)?;
        node.set_seeds(
            self.nodes
                .iter()
                .map(|node| node.quic().to_string())
                .collect(),
        )?;
        node.start()?;
        node.wait_alive().await?;
        Ok(node)
    }

    /// Runs the `starling` command with these arguments and waits until it ends.
    ///
    /// # Errors
    /// If it cannot be started or does not end in time.
    pub async fn run<S: AsRef<str>>(&self, arguments: &[S]) -> anyhow::Result<Output> {
        let mut command = Command::new(starling()?);
        command.args(arguments.iter().map(AsRef::as_ref));
        command.current_dir(self.directory.path());
        command.envs(timeout_variable()).kill_on_drop(true);
        let output = tokio::time::timeout(PATIENCE, command.output()).await;
        Ok(output.with_context(|| format!("the command did not end within {PATIENCE:?}"))??)
    }

    /// Waits until every running node reports that it is ready.
    ///
    /// # Errors
    /// If a node is not ready in time.
    pub async fn wait_ready(&mut self) -> anyhow::Result<()> {
        for node in self.nodes.iter_mut().filter(|node| node.is_started()) {
            node.wait_ready().await?;
        }
        Ok(())
    }

    /// Returns the nodes, ordered by name.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the node with this index, counted from 0.
    ///
    /// # Panics
    /// If there is no such node.
    pub fn node(&mut self, at: usize) -> &mut Node {
        &mut self.nodes[at]
    }

    /// Returns the certificates of the cluster.
    pub fn certificates(&self) -> &Certificates {
        &self.certificates
    }

    /// Returns the temporary directory of the cluster.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the URL with which `Client::connect_url` and the command line reach the cluster.
    pub fn url(&self) -> String {
        self.url_as(self.certificates.user())
    }

    /// Returns the same URL with another certificate.
    pub fn url_as(&self, user: &CertificateFiles) -> String {
        let seeds: Vec<String> = self.nodes.iter().map(|n| n.quic().to_string()).collect();
        let text = |path: &PathBuf| path.display().to_string();
        format!(
            "starling://{}/?ca={}&cert={}&key={}",
            seeds.join(","),
            text(&self.certificates.authority_file()),
            text(&user.certificate),
            text(&user.private_key)
        )
    }

    /// Returns a builder for a client with the test's certificate.
    pub fn client_builder(&self) -> ClientBuilder {
        self.client_builder_in(None)
    }

    /// Returns the same with the seeds of one region, or with all.
    pub fn client_builder_in(&self, region: Option<&str>) -> ClientBuilder {
        let user = self.certificates.user();
        let tls = Tls::ca_file(self.certificates.authority_file())
            .identity_files(&user.certificate, &user.private_key);
        let is_seed = |node: &&Node| region.is_none() || node.config().region.as_deref() == region;
        let seeds = self
            .nodes
            .iter()
            .filter(is_seed)
            .map(|node| node.quic().to_string());
        Client::builder().seeds(seeds).tls(tls).timeout(TIMEOUT)
    }

    /// Connects a client with the default retries.
    ///
    /// # Errors
    /// If no node answers.
    pub async fn client(&self) -> anyhow::Result<Client> {
        Ok(self.client_builder().connect().await?)
    }

    /// Connects a client that sends every operation once.
    ///
    /// # Errors
    /// If no node answers.
    pub async fn client_without_retries(&self) -> anyhow::Result<Client> {
        let profile = Profile::new().max_retries(0).timeout(TIMEOUT);
        let builder = self.client_builder().default_profile(profile);
        Ok(builder.connect().await?)
    }

    /// Kills all nodes, and fails if a log contains a panic.
    ///
    /// # Errors
    /// If a node panicked, or a log cannot be read.
    pub fn finish(mut self) -> anyhow::Result<()> {
        for node in &mut self.nodes {
            node.kill()?;
        }
        for node in &self.nodes {
            let log = node.log()?;
            if let Some(at) = log.find(PANIC) {
                let end = log.len().min(at + 2_000);
                let start = log[..at].rfind('\n').unwrap_or(0);
                let message = String::from_utf8_lossy(&log.as_bytes()[start..end]).into_owned();
                bail!("{} panicked: {message}", node.name());
            }
        }
        self.is_finished = true;
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        for node in &self.nodes {
            let log = node.log().unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let tail = &lines[lines.len().saturating_sub(LOG_LINES)..];
            eprintln!("--- last log lines of {}\n{}", node.name(), tail.join("\n"));
        }
    }
}

/// Repeats a check until it returns a value.
///
/// # Errors
/// If it returns none within [`PATIENCE`]; the error contains `what`.
pub async fn until<T, F>(what: &str, mut ask: impl FnMut() -> F) -> anyhow::Result<T>
where
    F: Future<Output = Option<T>>,
{
    let polling = async {
        loop {
            if let Some(answer) = ask().await {
                return answer;
            }
            tokio::time::sleep(POLL).await;
        }
    };
    let answer = tokio::time::timeout(PATIENCE, polling).await;
    answer.with_context(|| format!("not within {PATIENCE:?}: {what}"))
}

/// Runs an operation from inside a closure that the client has called, so between that client's
/// read and its write. Needs a runtime with several threads.
pub fn block_on<F: IntoFuture>(operation: F) -> F::Output {
    let runtime = tokio::runtime::Handle::current();
    tokio::task::block_in_place(|| runtime.block_on(operation.into_future()))
}

/// Returns the environment variable that gives a command the timeout [`TIMEOUT`].
pub fn timeout_variable() -> [(&'static str, String); 1] {
    [("STARLING_TIMEOUT", format!("{}s", TIMEOUT.as_secs()))]
}

/// The timeout of every request, so that a busy machine fails none. Tests of timeouts override
/// it.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of every wait. It is long because the machine may be busy; a passing test never
/// waits this long.
pub const PATIENCE: Duration = Duration::from_secs(300);
/// The interval at which conditions are checked.
pub const POLL: Duration = Duration::from_millis(20);

/// The text that Rust prints when a thread panics.
const PANIC: &str = "panicked at";
/// How many lines of each log are shown when a test fails.
const LOG_LINES: usize = 25;
