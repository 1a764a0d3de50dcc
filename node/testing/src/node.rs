//! One node of a test cluster.

use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::Error;
use runtime::config::Config;
use runtime::{Node, Paused};
use store::MemoryEngine;

#[derive(Debug)]
pub(crate) struct TestNode {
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
        let (mut config, memory) = (Config::load(&file)?, Arc::new(MemoryEngine::new()));
        let node = Node::start_with(config.clone(), Arc::clone(&memory))?;
        config.listen.quic = node.quic_address();
        Ok(Self {
            config,
            memory,
            paused: None,
            running: Some(node),
            reserved: None,
        })
    }

    /// Tells the node with which others to form a cluster.
    pub(crate) fn form(&mut self, all: &[SocketAddr]) {
        let count = u8::try_from(all.len()).unwrap_or(u8::MAX);
        let config = &mut self.config;
        (config.cluster.expect, config.cluster.n) = (count, count.min(3));
        config.node.seeds = all
            .iter()
            .filter_map(|it| it.to_string().try_into().ok())
            .collect();
        if let Some(node) = &self.running {
            let mut started = config.clone();
            started.listen.quic.set_port(0);
            node.reloader()(Some(&started));
        }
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
        let (mut stream, mut answer) = (
            TcpStream::connect(node.http_address()).await?,
            String::new(),
        );
        stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").await?;
        stream.read_to_string(&mut answer).await?;
        Ok(answer.contains(" 200 OK") && answer.contains(", 0 of them catching up"))
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        self.kill();
    }
}

const CONFIG: &str = r#"
node = { name = "NAME", zone = "NAME", data_dir = "NAME" }
cluster = { partition_bits = 4 }
listen = { quic = "127.0.0.1:0", http = "127.0.0.1:0" }
tls = { ca = "ca.pem", cert = "NAME.pem", key = "NAME.key" }
storage = { engine = "memory" }
"#;
