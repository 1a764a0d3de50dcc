//! The nodes of the drill, with the default configuration, run as an operator would run them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use tempfile::NamedTempFile;
use tokio::process::{Child, Command};

use crate::recorder::Recorder;
use starling::Client;

/// Nodes by their numbers. Dropping the cluster kills them.
pub struct Cluster {
    binary: PathBuf,
    directory: PathBuf,
    addresses: BTreeMap<u8, SocketAddr>,
    running: BTreeMap<u8, Child>,
    /// Gateways and Redis fronts.
    fronts: Vec<Child>,
    recorder: Arc<Recorder>,
    machines: Machines,
}

pub struct Shape {
    pub nodes: u8,
    pub partition_bits: u8,
    pub machines: Machines,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Machines {
    /// All nodes listen on loopback.
    Shared,
    /// Each node has one of the namespaces of `namespaces.sh`, and a disk that can stall.
    Separate,
}

impl Cluster {
    /// Starts the nodes of a new cluster.
    pub async fn form(
        binary: &Path,
        directory: &Path,
        shape: Shape,
        recorder: Arc<Recorder>,
    ) -> anyhow::Result<Self> {
        let mut cluster = Self {
            binary: fs::canonicalize(binary).with_context(|| binary.display().to_string())?,
            directory: directory.to_owned(),
            addresses: BTreeMap::new(),
            running: BTreeMap::new(),
            fronts: Vec::new(),
            recorder,
            machines: shape.machines,
        };
        if shape.machines == Machines::Separate {
            compile_stalling_disk(directory).await?;
        }
        cluster.run("cert ca -d certs").await?;
        cluster.run("cert client -d certs drill --admin").await?;
        let mut init = format!("init -c n1.toml --partition-bits {}", shape.partition_bits);
        for node in 1..=shape.nodes {
            let address = cluster.add(node).await?;
            init += &format!(
                " --member name=n{node},cert=certs/n{node}.pem,addr={address},zone=n{node}"
            );
        }
        cluster.repeat(&init, SOON).await?;
        cluster.wait_until_healthy().await?;
        Ok(cluster)
    }

    /// Starts a node with an empty disk, and returns its address.
    pub async fn add(&mut self, node: u8) -> anyhow::Result<SocketAddr> {
        self.run(&format!("cert node -d certs n{node}")).await?;
        let address = match self.machines {
            Machines::Shared => self.free_address()?,
            Machines::Separate => SocketAddr::from(([10, 77, 0, node], 7401)),
        };
        let seeds = self.seeds();
        let config = format!(
            "[node]\nname = 'n{node}'\nzone = 'n{node}'\ndata_dir = 'n{node}'\nseeds = {seeds:?}\n\
             [listen]\nquic = '{address}'\nhttp = '{address}'\n\
             [tls]\nca = 'certs/ca.pem'\ncert = 'certs/n{node}.pem'\nkey = 'certs/n{node}.key'\n"
        );
        fs::write(self.directory.join(format!("n{node}.toml")), config)?;
        self.addresses.insert(node, address);
        self.start(node)?;
        Ok(address)
    }

    pub fn start(&mut self, node: u8) -> anyhow::Result<()> {
        self.start_with(node, None)
    }

    /// Restarts a node with a reserve that exceeds the free space, so that it refuses to grow.
    pub async fn restart_with_full_disk(&mut self, node: u8) -> anyhow::Result<()> {
        let df = Command::new("df")
            .arg("-Pk")
            .arg(&self.directory)
            .output()
            .await?;
        let table = String::from_utf8(df.stdout)?;
        let free = table
            .lines()
            .nth(1)
            .and_then(|row| row.split_whitespace().nth(3));
        let free_kib: u64 = free.context("df shows no free space")?.parse()?;
        self.stop(node, "TERM").await?;
        self.start_with(node, Some(format!("{}KiB", 2 * free_kib)))
    }

    fn start_with(&mut self, node: u8, reserve: Option<String>) -> anyhow::Result<()> {
        let data = self.directory.join(format!("n{node}"));
        let log = File::options()
            .create(true)
            .append(true)
            .open(data.with_extension("log"))?;
        let line = format!("server -c n{node}.toml");
        let mut command = match self.machines {
            Machines::Shared => self.command(&line),
            Machines::Separate => self.command_on_machine(node, &line),
        };
        command.envs(reserve.map(|reserve| ("STARLING_STORAGE_RESERVE", reserve)));
        let child = command.stdout(log.try_clone()?).stderr(log).spawn()?;
        self.recorder
            .watch(child.id().context("the node has ended")?, data.join("db"));
        self.running.insert(node, child);
        Ok(())
    }

    /// Starts `starling gateway` or `starling redis`, and returns its address once it listens.
    pub async fn serve(&mut self, front: &str, token: &str) -> anyhow::Result<SocketAddr> {
        let (address, file) = (self.free_address()?, format!("{front}.token"));
        let mut options = File::options();
        options.write(true).create_new(true).mode(0o600);
        write!(options.open(self.directory.join(&file))?, "{token}")?;
        let log = File::create(self.directory.join(format!("{front}.log")))?;
        let line = format!("{front} --listen {address} --token-file {file} --allow-admin");
        let mut command = self.command(&line);
        command.env("STARLING_URL", self.url());
        self.fronts
            .push(command.stdout(log.try_clone()?).stderr(log).spawn()?);
        for _ in 0..SOON {
            if TcpStream::connect(address).is_ok() {
                return Ok(address);
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        bail!("starling {front} does not listen")
    }

    pub fn process_ids(&self) -> Vec<u32> {
        let servers = self.running.values().chain(&self.fronts);
        servers.filter_map(Child::id).collect()
    }

    /// Sends a signal to a node, and waits until the node has ended.
    pub async fn stop(&mut self, node: u8, signal: &str) -> anyhow::Result<()> {
        self.signal(node, signal).await?;
        if let Some(mut child) = self.running.remove(&node) {
            child.wait().await?;
        }
        Ok(())
    }

    pub async fn signal(&self, node: u8, signal: &str) -> anyhow::Result<()> {
        let process = self.running.get(&node).and_then(Child::id);
        let kill = format!(
            "kill -{signal} {}",
            process.context("the node does not run")?
        );
        Command::new("sh").args(["-c", &kill]).status().await?;
        Ok(())
    }

    /// Lets the writes and syncs of a node on a separate machine wait, until the files that this
    /// returns are dropped.
    pub fn stall_disk(&self, node: u8) -> anyhow::Result<Vec<NamedTempFile>> {
        let flag = |calls| {
            let mut file = tempfile::Builder::new();
            let name = format!("n{node}.{calls}-stall");
            Ok(file
                .prefix(&name)
                .rand_bytes(0)
                .tempfile_in(&self.directory)?)
        };
        ["syncs", "writes"].into_iter().map(flag).collect()
    }

    /// Applies a change of the ring, and waits until all data has moved.
    pub async fn change_ring(&self, change: &str) -> anyhow::Result<()> {
        // The change is refused until the cluster has heard of a new node.
        self.repeat(&format!("ring {change} --apply"), SOON).await?;
        self.run("ring transfers --wait 1h").await?;
        self.wait_until_healthy().await
    }

    pub async fn wait_until_healthy(&self) -> anyhow::Result<()> {
        self.repeat("status", 20 * SOON).await
    }

    pub async fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::connect_url(&self.url()).await?)
    }

    /// Runs a command of `starling` that must succeed.
    pub async fn run(&self, line: &str) -> anyhow::Result<()> {
        let mut command = self.command(line);
        if !self.running.is_empty() {
            command.env("STARLING_URL", self.url());
        }
        let output = command.output().await?;
        let text = [output.stdout, output.stderr].concat();
        ensure!(
            output.status.success(),
            "starling {line}: {}",
            String::from_utf8_lossy(&text)
        );
        Ok(())
    }

    /// Runs a command once a second until it succeeds.
    async fn repeat(&self, line: &str, attempts: u32) -> anyhow::Result<()> {
        for _ in 1..attempts {
            if self.run(line).await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.run(line).await
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.binary);
        command
            .args(line.split(' '))
            .current_dir(&self.directory)
            .kill_on_drop(true);
        command
    }

    fn command_on_machine(&self, node: u8, line: &str) -> Command {
        let launcher = format!("netns exec n{node} env NODE=n{node} LD_PRELOAD=./disk.so");
        let mut command = Command::new("ip");
        command
            .args(launcher.split(' '))
            .arg(&self.binary)
            .args(line.split(' '))
            .current_dir(&self.directory)
            .kill_on_drop(true);
        command
    }

    fn url(&self) -> String {
        let (seeds, certs) = (self.seeds().join(","), self.directory.join("certs"));
        let certs = certs.display();
        format!(
            "starling://{seeds}/?ca={certs}/ca.pem&cert={certs}/drill.pem&key={certs}/drill.key"
        )
    }

    fn seeds(&self) -> Vec<String> {
        self.running
            .keys()
            .map(|node| self.addresses[node].to_string())
            .collect()
    }

    /// Returns a port below the ephemeral range, so that no client takes it during a restart.
    fn free_address(&self) -> anyhow::Result<SocketAddr> {
        let random = || SocketAddr::from(([127, 0, 0, 1], fastrand::u16(20_000..32_000)));
        let is_free = |address: &SocketAddr| {
            self.addresses.values().all(|taken| taken != address)
                && UdpSocket::bind(address).is_ok()
                && TcpListener::bind(address).is_ok()
        };
        std::iter::repeat_with(random)
            .take(100)
            .find(is_free)
            .context("no port is free")
    }
}

async fn compile_stalling_disk(directory: &Path) -> anyhow::Result<()> {
    let source = include_str!("../../src/cluster/stalling_disk.c");
    fs::write(directory.join("disk.c"), source)?;
    let mut compile = Command::new("cc");
    compile.args([
        "-shared",
        "-fPIC",
        "-DDIRECTORY=\".\"",
        "-o",
        "disk.so",
        "disk.c",
    ]);
    let status = compile.current_dir(directory).status().await?;
    ensure!(status.success(), "cc has failed");
    Ok(())
}

/// The attempts of a command that should succeed within seconds.
const SOON: u32 = 30;
