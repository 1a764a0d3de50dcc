//! A Starling cluster inside a test.
//!
//! ```
//! use starling_testing::TestCluster;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut cluster = TestCluster::start(3).await?;
//! let client = cluster.client().await?;
//! client.create_bucket("users").await?;
//!
//! cluster.kill(0);
//! client.bucket("users").put("ada", "Ada").await?;
//! cluster.restart(0).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The nodes are the real ones, and speak QUIC on loopback. They run on threads of the test and
//! keep their data in memory, so nothing has to be installed, and none outlives the test. Each
//! cluster has its own ports and certificates, so tests can run at the same time.
//!
//! The crate has fallbacks for macOS, but is untested there.

#![deny(missing_docs)]
#![deny(clippy::expect_used)]

mod node;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::time::Duration;

use tempfile::TempDir;

use authority::{Authority, AuthorityError, CertificateFiles, Validity};
use node::TestNode;
use starling::Client;

/// Running nodes. They stop, and their files are removed, when this is dropped, also in a panic.
///
/// Nodes are numbered from 0. The methods panic if there is no node with that number.
#[derive(Debug)]
pub struct TestCluster {
    nodes: Vec<TestNode>,
    admin: CertificateFiles,
    directory: TempDir,
}

/// Why a cluster or a node did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The number of nodes is not supported.
    #[error("a test cluster has 1 to 16 nodes, not {0}")]
    Size(usize),
    /// No temporary directory or port is available.
    #[error("a test cluster needs a temporary directory and ports on 127.0.0.1: {0}")]
    Io(#[from] std::io::Error),
    /// The certificates cannot be created.
    #[error(transparent)]
    Certificates(#[from] AuthorityError),
    /// A node refuses its configuration.
    #[error(transparent)]
    Config(#[from] runtime::config::ConfigError),
    /// A node cannot start.
    #[error(transparent)]
    Start(#[from] runtime::StartError),
    /// The nodes run, and did not accept the plan of the cluster.
    #[error(transparent)]
    Init(Box<dyn std::error::Error + Send + Sync>),
    /// The node with this number has started, and does not become ready.
    #[error("node {0} was not ready within a minute; a `tracing` subscriber shows its log")]
    NotReady(usize),
}

impl TestCluster {
    /// Starts a cluster, and waits until all nodes are ready. Buckets have three replicas by
    /// default, or one on each node if there are fewer.
    ///
    /// # Errors
    /// If that fails. Nothing is left running then.
    pub async fn start(nodes: usize) -> Result<Self, Error> {
        if !(1..=16).contains(&nodes) {
            return Err(Error::Size(nodes));
        }
        let directory = tempfile::Builder::new()
            .prefix("starling-testing-")
            .tempdir()?;
        // From 1970 to 2243, so that no clock matters.
        let validity = Validity::days(Duration::from_hours(48), 100_000);
        let authority = Authority::create(validity)?;
        authority.save(directory.path())?;
        let admin = authority
            .issue_admin("test", validity)?
            .save(directory.path(), "test")?;
        let mut cluster = Self {
            nodes: Vec::new(),
            admin,
            directory,
        };
        for number in 0..nodes {
            let name = format!("n{number}");
            let path = cluster.directory.path();
            authority.issue_node(validity)?.save(path, &name)?;
            cluster.nodes.push(TestNode::start(path, &name)?);
        }
        TestNode::init(authority.cluster(), &cluster.nodes)
            .await
            .map_err(Error::Init)?;
        for number in 0..nodes {
            cluster.wait_until_ready(number).await?;
        }
        Ok(cluster)
    }

    /// Connects a client with all rights.
    ///
    /// # Errors
    /// If no node answers.
    pub async fn client(&self) -> Result<Client, starling::Error> {
        Client::connect_url(&self.url()).await
    }

    /// Returns the URL of the cluster for `Client::connect_url` or `STARLING_URL`, with all rights.
    #[must_use]
    pub fn url(&self) -> String {
        let seeds: Vec<_> = self.addresses().iter().map(ToString::to_string).collect();
        let ca = self.directory.path().join(authority::CA_CERTIFICATE);
        let [ca, cert, key] =
            [&ca, &self.admin.certificate, &self.admin.private_key].map(|path| path.display());
        format!(
            "starling://{}/?ca={ca}&cert={cert}&key={key}",
            seeds.join(",")
        )
    }

    /// Stops a node at once. Its requests in progress get no answer, and it keeps its data.
    pub fn kill(&mut self, node: usize) {
        self.nodes[node].kill();
    }

    /// Starts a node again, and waits until it is ready. One that runs is killed first.
    ///
    /// # Errors
    /// If it does not start, or does not become ready.
    pub async fn restart(&mut self, node: usize) -> Result<(), Error> {
        self.nodes[node].restart()?;
        self.wait_until_ready(node).await
    }

    /// Freezes a node, as SIGSTOP or a cut cable would: it answers nothing, and closes nothing.
    pub fn pause(&mut self, node: usize) {
        self.nodes[node].pause();
    }

    /// Lets a paused node go on.
    pub fn resume(&mut self, node: usize) {
        self.nodes[node].resume();
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(TestNode::address).collect()
    }

    async fn wait_until_ready(&self, node: usize) -> Result<(), Error> {
        let waiting = async {
            while !self.nodes[node].is_ready().await.unwrap_or(false) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let waited = tokio::time::timeout(Duration::from_secs(60), waiting).await;
        waited.ok().ok_or(Error::NotReady(node))
    }
}
