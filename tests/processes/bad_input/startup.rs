//! Nodes that must refuse to start. They must exit with code 1 and one paragraph that says what to
//! do, and change no file.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use tempfile::TempDir;

use starling_node::authority::{CertificateFiles, Validity};
use starling_tests::cluster::{Certificates, ConfigFile, Engine, LaunchOptions, Node, starling};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_configuration_keys_are_refused_with_a_suggestion() -> anyhow::Result<()> {
    let mut setup = TestSetup::new()?;
    let mut node = setup.node("n1")?;
    let mut config = node.config().clone();
    config.extra = "cahce = \"1GiB\"\n".to_owned();
    let message = setup.refusal(&mut node, &config).await?;
    contains(
        &message,
        &[
            "`cahce`",
            "did you mean `cache`?",
            "starling config example",
        ],
    )?;
    config.extra = "\n[lsiten]\nquic = \"127.0.0.1:1\"\n".to_owned();
    let message = setup.refusal(&mut node, &config).await?;
    contains(&message, &["`lsiten`", "did you mean `listen`?"])?;
    config.extra = "\n[limits]\nsiblings = 0\n".to_owned();
    let message = setup.refusal(&mut node, &config).await?;
    contains(&message, &["starling.toml:", "nothing was started"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_for_a_port_in_use_names_the_port() -> anyhow::Result<()> {
    let mut setup = TestSetup::new()?;
    let mut node = setup.node("n1")?;
    let config = node.config().clone();
    let udp = UdpSocket::bind(node.quic())?;
    let message = setup.refusal(&mut node, &config).await?;
    contains(&message, &[&node.quic().to_string(), "in use"])?;
    drop(udp);
    let _tcp = TcpListener::bind(node.http())?;
    let message = setup.refusal(&mut node, &config).await?;
    contains(
        &message,
        &[&node.http().to_string(), "in use", "listen.http"],
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_directory_of_another_node_is_refused() -> anyhow::Result<()> {
    let mut setup = TestSetup::new()?;
    let mut owner = setup.node("n1")?;
    let mut intruder = setup.node("n2")?;
    owner.start()?;
    owner.wait_alive().await?;
    // First another process of the same node uses the directory, then none does.
    let mut config = intruder.config().clone();
    config.data_directory = owner.data_directory().to_owned();
    config.certificate = owner.config().certificate.clone();
    let message = refusal(&mut intruder, &config).await?;
    contains(&message, &["is in use by process", "Nothing was changed"])?;
    owner.stop().await?;
    // A node removes this file when it joins a cluster.
    fs::remove_file(owner.data_directory().join("UNJOINED"))?;
    let before = fs::read(owner.data_directory().join("VERSION"))?;
    config.certificate = intruder.config().certificate.clone();
    let message = setup.refusal(&mut intruder, &config).await?;
    let theirs = format!("{:016x}", owner.id().0);
    let ours = format!("{:016x}", intruder.id().0);
    contains(
        &message,
        &["belongs to", &theirs, &ours, "Nothing was changed"],
    )?;
    ensure!(fs::read(owner.data_directory().join("VERSION"))? == before);
    owner.start()?;
    owner.wait_alive().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_directory_of_a_newer_version_is_refused() -> anyhow::Result<()> {
    let mut setup = TestSetup::new()?;
    let mut node = setup.node("n1")?;
    node.start()?;
    node.wait_alive().await?;
    node.stop().await?;
    let version = node.data_directory().join("VERSION");
    let text = fs::read_to_string(&version)?;
    let newer = text.replace("format = 1", "format = 99");
    ensure!(
        newer != text,
        "VERSION has another format than expected: {text}"
    );
    fs::write(&version, newer)?;
    let config = node.config().clone();
    let message = setup.refusal(&mut node, &config).await?;
    contains(
        &message,
        &[
            "has format 99",
            "Start this node with the version that wrote it",
        ],
    )?;
    fs::write(&version, "not a version file")?;
    let message = setup.refusal(&mut node, &config).await?;
    contains(&message, &["VERSION is damaged"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_of_clients_are_refused_for_nodes() -> anyhow::Result<()> {
    let mut setup = TestSetup::new()?;
    let mut node = setup.node("n1")?;
    let mut config = node.config().clone();
    config.certificate = setup.certificates.user().clone();
    let message = setup.refusal(&mut node, &config).await?;
    contains(
        &message,
        &["admin/test", "not to a node", "starling cert node"],
    )?;
    config.certificate.private_key = setup.directory.path().join("no-such.key");
    let message = setup.refusal(&mut node, &config).await?;
    contains(&message, &["no-such.key", "could not be read"])?;
    fs::write(&config.certificate.private_key, "not a key")?;
    let message = setup.refusal(&mut node, &config).await?;
    contains(&message, &["no-such.key", "private key is unusable"])?;
    ensure!(
        !node.data_directory().exists(),
        "a data directory was created"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_that_do_not_match_are_refused() -> anyhow::Result<()> {
    let mut setup = TestSetup::new()?;
    let mut node = setup.node("n1")?;
    let other = setup.node("n2")?;
    let valid = node.config().clone();
    let files = valid.certificate.clone();
    let stranger = Certificates::make(&setup.directory.path().join("another"))?;
    let expired = setup
        .certificates
        .authority()
        .issue_node(Validity::days(YEAR_2020, 30))?;
    let expired = expired.save(setup.directory.path(), "expired")?;
    let with_key = |private_key: &PathBuf| CertificateFiles {
        private_key: private_key.clone(),
        ..files.clone()
    };
    let swapped = CertificateFiles {
        certificate: files.private_key.clone(),
        private_key: files.certificate.clone(),
    };
    for (certificate, parts) in [
        (swapped, ["n1.key", "are the two files swapped?"]),
        (
            with_key(&other.config().certificate.private_key),
            ["n2.key", "another certificate"],
        ),
        (
            stranger.node("n1")?.1,
            ["n1.pem", "no authority that this node trusts"],
        ),
        (expired, ["expired.pem", "it was valid until Jan 31"]),
    ] {
        let config = ConfigFile {
            certificate,
            ..valid.clone()
        };
        contains(&setup.refusal(&mut node, &config).await?, &parts)?;
    }
    for (authority, parts) in [
        ("/nowhere/ca.pem", ["/nowhere/ca.pem", "could not be read"]),
        ("~/ca.pem", ["starling.toml:", "only a shell expands"]),
    ] {
        let config = ConfigFile {
            authority: authority.into(),
            ..valid.clone()
        };
        contains(&setup.refusal(&mut node, &config).await?, &parts)?;
    }
    ensure!(
        !node.data_directory().exists(),
        "a data directory was created"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checking_a_valid_configuration_changes_nothing() -> anyhow::Result<()> {
    let mut setup = TestSetup::new()?;
    let mut node = setup.node("n1")?;
    let (status, message) = check(&node)?;
    ensure!(
        status == Some(0) && message.contains("is valid"),
        "{message}"
    );
    ensure!(
        !node.data_directory().exists(),
        "a data directory was created"
    );
    node.start()?;
    node.wait_alive().await?;
    let (status, message) = check(&node)?;
    ensure!(
        status == Some(0) && message.contains("the node is running"),
        "{message}"
    );
    node.wait_alive().await?;
    ensure!(node.stop().await?.success());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_may_open_too_few_files_does_not_start() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let certificates = Certificates::make(directory.path())?;
    for (limit, is_enough) in [("-n 300", false), ("-S -n 300", true)] {
        let name = if is_enough { "n1" } else { "n2" };
        let launch = LaunchOptions::on_loopback(&directory.path().join(name))?;
        let limited = format!("ulimit {limit} && exec \"$@\"");
        let launch = launch.launcher(["sh", "-c", &limited, "sh"]);
        let engine = Engine::default();
        let mut node = Node::at(launch, directory.path(), name, &certificates, engine)?;
        if is_enough {
            node.start()?;
            node.wait_alive().await?;
        } else {
            let config = node.config().clone();
            let message = refusal(&mut node, &config).await?;
            contains(&message, &["only 300 files", "`ulimit -n`"])?;
        }
    }
    Ok(())
}

#[cfg(not(feature = "rocksdb"))]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_for_an_engine_that_is_not_compiled_in_names_it() -> anyhow::Result<()> {
    let mut setup = TestSetup::new()?;
    let mut node = setup.node("n1")?;
    let mut config = node.config().clone();
    config.engine = Engine::Rocks;
    let message = setup.refusal(&mut node, &config).await?;
    contains(&message, &["no engine `rocksdb`", "cargo feature"])
}

const YEAR_2020: Duration = Duration::from_secs(1_577_836_800);

/// A directory with certificates for nodes that belong to no cluster.
struct TestSetup {
    directory: TempDir,
    certificates: Certificates,
}

impl TestSetup {
    fn new() -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let certificates = Certificates::make(directory.path())?;
        Ok(Self {
            directory,
            certificates,
        })
    }

    fn node(&mut self, name: &str) -> anyhow::Result<Node> {
        let directory: &Path = self.directory.path();
        Node::new(directory, name, &self.certificates, Engine::default())
    }

    /// Starts a node with this configuration, which it must refuse, and returns its message.
    /// `starling config check` must print the same message.
    async fn refusal(&self, node: &mut Node, config: &ConfigFile) -> anyhow::Result<String> {
        let message = refusal(node, config).await?;
        let (status, checked) = check(node)?;
        ensure!(status == Some(1), "{status:?}: {checked}");
        ensure!(
            message.contains(checked.trim_end()),
            "{checked}\nis missing from: {message}"
        );
        Ok(message)
    }
}

/// Runs `starling config check` for a node and returns its exit code and its output.
pub fn check(node: &Node) -> anyhow::Result<(Option<i32>, String)> {
    let mut command = Command::new(starling()?);
    let command = command
        .args(["config", "check", "-c"])
        .arg(node.config_file());
    let output = command.output()?;
    let message = [output.stdout, output.stderr].concat();
    Ok((output.status.code(), String::from_utf8(message)?))
}

/// Starts a node with this configuration, which it must refuse, and returns its message.
pub async fn refusal(node: &mut Node, config: &ConfigFile) -> anyhow::Result<String> {
    config.write(&node.config_file())?;
    let before = node.log().unwrap_or_default().len();
    node.start()?;
    let status = node.wait_end().await?;
    let message = node.log()?.split_off(before);
    ensure!(status.code() == Some(1), "{status}: {message}");
    ensure!(!message.contains("panicked"), "{message}");
    Ok(message)
}

/// Checks that a message contains all of these parts.
pub fn contains(message: &str, parts: &[&str]) -> anyhow::Result<()> {
    for part in parts {
        ensure!(
            message.contains(part),
            "{part:?} is missing from: {message}"
        );
    }
    Ok(())
}
