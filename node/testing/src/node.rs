//! One node of a test cluster.

use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use crate::Error;
use protocol::cluster::{InitGate, InitMember, InitPlan, Secret};
use ring::{Address, ClusterId, NodeId, QBits, ReplicaCount};
use runtime::config::Config;
use runtime::http::fetch;
use runtime::{Node, Paused, send_init};
use store::MemoryEngine;

#[derive(Debug)]
pub(crate) struct TestNode {
    id: NodeId,
    config: Config,
    memory: Arc<MemoryEngine>,
    paused: Option<Paused>,
    running: Option<Node>,
    /// Keeps other tests from taking the port while the node is down.
    reserved: Option<UdpSocket>,
}

impl TestNode {
    /// Starts a node on free ports. Its certificate is in the directory.
    pub(crate) fn start(directory: &Path, name: &str) -> Result<Self, Error> {
        let file = directory.join(format!("{name}.toml"));
        fs::write(&file, CONFIG.replace("NAME", name))?;
        let mut config = Config::load(&file)?;
        let memory = Arc::new(MemoryEngine::new());
        let node = Node::start_with(config.clone(), Arc::clone(&memory))?;
        config.listen.quic = node.quic_address();
        Ok(Self {
            id: node.node_id(),
            config,
            memory,
            paused: None,
            running: Some(node),
            reserved: None,
        })
    }

    /// Creates a cluster of these nodes. That is quicker than letting them form one.
    pub(crate) async fn init(
        cluster: ClusterId,
        nodes: &[Self],
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let mut members = Vec::new();
        for Self { config, id, .. } in nodes {
            members.push(InitMember {
                node: *id,
                name: config.node.name.clone(),
                addresses: vec![Address::new(config.listen.quic.to_string())?],
                zone: config.node.zone.clone(),
                weight: config.node.weight,
            });
        }
        let plan = InitPlan {
            cluster,
            // It protects tokens from being forged, which no test needs.
            secret: Secret::new(cluster.0.to_be_bytes()),
            members,
            q_bits: QBits::new(4)?,
            n: ReplicaCount::new(nodes.len().min(3).try_into()?)?,
            gate: InitGate::newest(false),
        };
        send_init(&nodes[0].config, plan).await?;
        Ok(())
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.config.listen.quic
    }

    pub(crate) fn kill(&mut self) {
        self.resume();
        if let Some(node) = self.running.take() {
            node.kill();
            self.reserved = UdpSocket::bind(self.address()).ok();
        }
    }

    pub(crate) fn restart(&mut self) -> Result<(), Error> {
        self.kill();
        self.reserved = None;
        self.running = Some(Node::start_with(
            self.config.clone(),
            Arc::clone(&self.memory),
        )?);
        Ok(())
    }

    pub(crate) fn pause(&mut self) {
        if self.paused.is_none() {
            self.paused = self.running.as_ref().map(Node::pause);
        }
    }

    pub(crate) fn resume(&mut self) {
        self.paused = None;
    }

    pub(crate) async fn is_ready(&self) -> io::Result<bool> {
        let Some(node) = &self.running else {
            return Ok(false);
        };
        let (status, _) = fetch(node.http_address(), "/readyz").await?;
        let (_, metrics) = fetch(node.http_address(), "/metrics").await?;
        Ok(status == 200
            && metrics
                .lines()
                .any(|line| line == "starling_vnodes_catching_up 0"))
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        self.kill();
    }
}

const CONFIG: &str = r#"
node = { name = "NAME", zone = "NAME", data_dir = "NAME", shards = 1 }
listen = { quic = "127.0.0.1:0", http = "127.0.0.1:0" }
tls = { ca = "ca.pem", cert = "NAME.pem", key = "NAME.key" }
storage = { engine = "memory" }
"#;
