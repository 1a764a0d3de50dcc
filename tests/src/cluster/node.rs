//! One node of a test cluster: its files, and its process while it runs.

use std::fs::{self, OpenOptions};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::{Context, bail, ensure};

use super::config::shards_of;
use super::{
    Certificates, ConfigFile, Engine, LaunchOptions, Port, Signal, fetch, starling, until,
};
use ring::NodeId;

/// A node of a test cluster. Dropping it kills its process. One with a name such as `west.1` is in
/// the region before the dot.
#[derive(Debug)]
pub struct Node {
    name: String,
    id: NodeId,
    launch: LaunchOptions,
    config: ConfigFile,
    directory: PathBuf,
    /// `None` for the binary that is being tested.
    binary: Option<PathBuf>,
    child: Option<Child>,
}

impl Node {
    /// Creates a node on loopback with a new certificate, free ports, and its files below
    /// `directory`. It is not started yet.
    ///
    /// # Errors
    /// If its files cannot be written, or no port is free.
    pub fn new(
        directory: &Path,
        name: &str,
        certificates: &Certificates,
        engine: Engine,
    ) -> anyhow::Result<Self> {
        let launch = LaunchOptions::on_loopback(&directory.join(name))?;
        Self::at(launch, directory, name, certificates, engine)
    }

    /// Creates a node with a new certificate at the given addresses. Its configuration and log are
    /// below `directory`. It is not started yet.
    ///
    /// # Errors
    /// If its files cannot be written.
    pub fn at(
        launch: LaunchOptions,
        directory: &Path,
        name: &str,
        certificates: &Certificates,
        engine: Engine,
    ) -> anyhow::Result<Self> {
        let (issued, files) = certificates.node(name)?;
        let id = issued.principal.node().context("a node's certificate")?;
        let directory = directory.join(name);
        fs::create_dir_all(&directory)?;
        let config = ConfigFile {
            name: name.to_owned(),
            region: name.split_once('.').map(|(region, _)| region.to_owned()),
            data_directory: launch.data_directory.clone(),
            quic: launch.quic.address(),
            http: launch.http.address(),
            advertise: Vec::new(),
            authority: certificates.authority_file(),
            certificate: files,
            seeds: Vec::new(),
            engine,
            shards: shards_of(name),
            extra: String::new(),
        };
        let node = Self {
            name: name.to_owned(),
            id,
            launch,
            config,
            directory,
            binary: None,
            child: None,
        };
        node.config.write(&node.config_file())?;
        Ok(node)
    }

    /// Starts the process, and returns before the node is ready.
    ///
    /// # Errors
    /// If it is already running, or cannot be started.
    pub fn start(&mut self) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} is already running", self.name);
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log_file())?;
        let mut command_line = self.launch.launcher.clone();
        let binary = self.binary.clone().map_or_else(starling, Ok)?;
        command_line.push(binary.into_os_string());
        let (program, arguments) = command_line.split_first().context("an empty command")?;
        let mut command = Command::new(program);
        command
            .args(arguments)
            .envs(self.launch.environment.iter().cloned())
            .args(["server", "--exit-with-parent", "-c"])
            .arg(self.config_file())
            .env("RUST_BACKTRACE", "1")
            // The pipe closes when this process ends, and the node then exits.
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log);
        let child = command.spawn();
        self.child = Some(child.with_context(|| format!("cannot start {}", self.name))?);
        Ok(())
    }

    /// Waits until the process answers `/livez`.
    ///
    /// # Errors
    /// If it does not answer in time, or exits.
    pub async fn wait_alive(&mut self) -> anyhow::Result<()> {
        self.wait_for("/livez").await
    }

    /// Waits until the node is ready to serve requests, or says that it has no data to serve.
    ///
    /// # Errors
    /// If it is not ready in time, or exits.
    pub async fn wait_ready(&mut self) -> anyhow::Result<()> {
        self.wait_for("/readyz").await
    }

    /// Kills the process with `SIGKILL` if it runs.
    ///
    /// # Errors
    /// If the operating system reports an error.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Sends `SIGTERM` and waits until the process has exited.
    ///
    /// # Errors
    /// If it does not exit in time.
    pub async fn stop(&mut self) -> anyhow::Result<ExitStatus> {
        self.signal(Signal::Terminate)?;
        self.wait_end().await
    }

    /// Waits until the process exits by itself.
    ///
    /// # Errors
    /// If it does not exit in time, or no process runs.
    pub async fn wait_end(&mut self) -> anyhow::Result<ExitStatus> {
        let mut child = self.child.take().context("no process is running")?;
        let what = format!("{} exits", self.name);
        let ended = until(&what, || {
            let ended = child.try_wait().ok().flatten();
            async move { ended }
        });
        let ended = ended.await;
        if ended.is_err() {
            child.kill()?;
            child.wait()?;
        }
        ended
    }

    /// Sends a signal to the process. After [`Signal::Stop`] it waits until that has taken effect.
    ///
    /// # Errors
    /// If no process runs, or the signal cannot be sent.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let child = self.child.as_ref().context("no process is running")?;
        signal.send(child.id())
    }

    /// Returns the most memory that the process has had, in bytes.
    ///
    /// # Errors
    /// If no process runs.
    pub fn peak_memory(&self) -> anyhow::Result<u64> {
        let child = self.child.as_ref().context("no process is running")?;
        let status = fs::read_to_string(format!("/proc/{}/status", child.id()))?;
        let mut words = status
            .split_whitespace()
            .skip_while(|&word| word != "VmHWM:");
        Ok(words
            .nth(1)
            .context("the process has ended")?
            .parse::<u64>()?
            << 10)
    }

    /// Sets the binary of the node from its next start on. `None` is the one that is being tested.
    /// Any other one may be too old for several shards.
    ///
    /// # Errors
    /// If its configuration cannot be written.
    pub fn set_binary(&mut self, binary: Option<PathBuf>) -> anyhow::Result<()> {
        if binary.is_some() {
            self.config.shards = 0;
        }
        self.binary = binary;
        self.config.write(&self.config_file())
    }

    /// Gives the node another QUIC port, as if it had moved to another address.
    ///
    /// # Errors
    /// If it is running, no port is free, or its configuration cannot be written.
    pub fn relocate(&mut self) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} is running", self.name);
        self.launch.quic = Port::reserve()?;
        self.config.quic = self.launch.quic.address();
        self.config.write(&self.config_file())
    }

    /// Sets the command that runs the node, from its next start on.
    pub fn set_launcher(&mut self, launcher: impl IntoIterator<Item = String>) {
        self.launch.launcher = launcher.into_iter().map(Into::into).collect();
    }

    /// Sets the addresses that the node advertises, from its next start on.
    ///
    /// # Errors
    /// If its configuration cannot be written.
    pub fn set_advertised(&mut self, advertise: Vec<String>) -> anyhow::Result<()> {
        self.config.advertise = advertise;
        self.config.write(&self.config_file())
    }

    /// Sets the seeds of the node, from its next start on.
    ///
    /// # Errors
    /// If its configuration cannot be written.
    pub fn set_seeds(&mut self, seeds: Vec<String>) -> anyhow::Result<()> {
        self.config.seeds = seeds;
        self.config.write(&self.config_file())
    }

    /// Sets additional lines of the `[storage]` section, from the next start on. They replace those
    /// of an earlier call.
    ///
    /// # Errors
    /// If its configuration cannot be written.
    pub fn configure(&mut self, storage: &str) -> anyhow::Result<()> {
        storage.clone_into(&mut self.config.extra);
        self.config.write(&self.config_file())
    }

    /// Creates a second node with the certificate of this one, as if its machine had been cloned.
    /// Its disk is empty, and it is not started yet.
    ///
    /// # Errors
    /// If its files cannot be written, or no port is free.
    pub fn twin(&self, directory: &Path) -> anyhow::Result<Self> {
        let name = format!("{}-twin", self.name);
        let directory = directory.join(&name);
        fs::create_dir_all(&directory)?;
        let launch = LaunchOptions::on_loopback(&directory)?;
        let config = ConfigFile {
            data_directory: launch.data_directory.clone(),
            quic: launch.quic.address(),
            http: launch.http.address(),
            ..self.config.clone()
        };
        let id = self.id;
        config.write(&directory.join(CONFIG))?;
        Ok(Self {
            name,
            id,
            launch,
            config,
            directory,
            binary: self.binary.clone(),
            child: None,
        })
    }

    /// Replaces the node's disk with an empty one.
    ///
    /// # Errors
    /// If the node is running, or the directory cannot be removed.
    pub fn wipe(&mut self) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} is running", self.name);
        fs::remove_dir_all(self.data_directory()).context("cannot remove the data directory")
    }

    /// Returns whether the started process has exited by itself.
    ///
    /// # Errors
    /// If the operating system reports an error.
    pub fn has_ended(&mut self) -> anyhow::Result<bool> {
        match &mut self.child {
            Some(child) => Ok(child.try_wait()?.is_some()),
            None => Ok(false),
        }
    }

    /// Returns whether the process was started and not stopped by the test.
    pub fn is_started(&self) -> bool {
        self.child.is_some()
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the node id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Returns the address for clients and peers.
    pub fn quic(&self) -> SocketAddr {
        self.launch.quic.address()
    }

    /// Returns the address for health checks and metrics.
    pub fn http(&self) -> SocketAddr {
        self.launch.http.address()
    }

    /// Returns the `--member` argument of `starling init` for this node.
    pub fn member(&self) -> String {
        let Self { name, id, .. } = self;
        let mut addresses = self.config.advertise.clone();
        if addresses.is_empty() {
            addresses.push(self.quic().to_string());
        }
        let id = id.0;
        let addresses = addresses.join(",addr=");
        let region = self
            .config
            .region
            .as_ref()
            .map(|region| format!(",region={region}"));
        let region = region.unwrap_or_default();
        format!("name={name},id={id:016x},addr={addresses},zone=zone-{name}{region}")
    }

    /// Returns the configuration.
    pub fn config(&self) -> &ConfigFile {
        &self.config
    }

    /// Returns the path of the configuration file.
    pub fn config_file(&self) -> PathBuf {
        self.directory.join(CONFIG)
    }

    /// Returns the data directory.
    pub fn data_directory(&self) -> &Path {
        &self.config.data_directory
    }

    /// Returns everything that the node has printed since its first start.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn log(&self) -> anyhow::Result<String> {
        let bytes = fs::read(self.log_file()).context("cannot read the log")?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    fn log_file(&self) -> PathBuf {
        self.directory.join("log.txt")
    }

    async fn wait_for(&mut self, path: &str) -> anyhow::Result<()> {
        let http = self.http();
        let what = format!("{} answers {path}", self.name);
        let mut child = self.child.take().context("no process is running")?;
        let mut ended = None;
        let waiting = until(&what, || {
            ended = child.try_wait().ok().flatten();
            let has_ended = ended.is_some();
            async move {
                let answer = fetch(http, path).await;
                let is_ready = answer.is_ok_and(|(status, text)| {
                    status == 200 || NO_DATA.iter().any(|reason| text.contains(reason))
                });
                (has_ended || is_ready).then_some(())
            }
        });
        let outcome = waiting.await;
        self.child = Some(child);
        if let Some(status) = ended {
            bail!("{} exited ({status}): {}", self.name, self.log()?);
        }
        if outcome.is_err() {
            let answer = fetch(http, path).await;
            return outcome.with_context(|| format!("its answer is now {answer:?}"));
        }
        outcome
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Fails only if the process has already exited.
        self.kill().ok();
    }
}

/// What a node says that has left, or has not joined yet.
const NO_DATA: [&str; 2] = ["handed over its data", "has no share of the data"];
/// The name of a node's configuration file.
const CONFIG: &str = "starling.toml";
