//! `starling demo` in scripts: the cluster must run until the demo is told to stop, and leave no
//! files.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::process::{ExitStatus, Output, Stdio};

use anyhow::{Context, bail, ensure};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use starling_tests::cluster::{PATIENCE, starling};

/// A running demo, and the directory for its temporary files.
pub struct Demo {
    child: Child,
    output: BufReader<ChildStdout>,
    directory: TempDir,
}

impl Demo {
    /// Starts a command that runs the demo without a terminal.
    pub fn start(mut command: Command) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("demo-").tempdir()?;
        let mut child = command
            .env("TMPDIR", directory.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let output = BufReader::new(child.stdout.take().context("stdout is not piped")?);
        Ok(Self {
            child,
            output,
            directory,
        })
    }

    /// Reads the line that reports that the demo is ready.
    pub async fn ready(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        let read = self.output.read_line(&mut line);
        tokio::time::timeout(PATIENCE, read).await??;
        if line.is_empty() {
            let mut why = String::new();
            let errors = self.child.stderr.as_mut().context("stderr is not piped")?;
            errors.read_to_string(&mut why).await?;
            bail!("the demo exited before it was ready: {why}");
        }
        Ok(line)
    }

    /// Sends a signal to the demo.
    pub async fn signal(&self, name: &str) -> anyhow::Result<()> {
        let pid = self.child.id().context("the demo has exited")?.to_string();
        let sent = Command::new("kill").args(["-s", name, &pid]).status().await;
        ensure!(sent?.success(), "kill -s {name} {pid}");
        Ok(())
    }

    /// Waits until the demo exits, and checks that it has left no files. Returns the rest of its
    /// output.
    pub async fn ended(mut self) -> anyhow::Result<(ExitStatus, String)> {
        let status = tokio::time::timeout(PATIENCE, self.child.wait()).await??;
        let mut rest = String::new();
        self.output.read_to_string(&mut rest).await?;
        let left = fs::read_dir(self.directory.path())?.count();
        ensure!(left == 0, "the demo left files in its temporary directory");
        Ok((status, rest))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demo_without_a_terminal_runs_until_it_receives_a_signal() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("demo.env");
    for (signal, json) in [("TERM", None), ("INT", Some("--json")), ("HUP", None)] {
        // The demo ignores SIGHUP if its parent does, and `nohup` may run these tests.
        let mut command = Command::new("env");
        command.arg("--default-signal=HUP").arg(starling()?);
        command.args(["demo", "--skip-job", "--ready-file"]);
        command.arg(&file).args(json).stdin(Stdio::null());
        let mut demo = Demo::start(command)?;
        let line = demo.ready().await?;
        let written = fs::read_to_string(&file)?;
        ensure!(written.contains("http://127.0.0.1:") && written.contains("redis://default:"));
        let url = match json {
            Some(_) => {
                let ready: serde_json::Value = serde_json::from_str(&line)?;
                ready["url"].as_str().context("a URL")?.to_owned()
            }
            None => {
                let output = shell(r#"eval "$1"; printf %s "$STARLING_URL""#, &line).await?;
                String::from_utf8(output.stdout)?
            }
        };
        ensure!(written.contains(&url), "the ready file has another URL");
        let mut shell = Command::new("sh");
        let shell = shell.args(["-c", r#". "$1"; "$0" bucket list"#]);
        let errors = shell.arg(starling()?).arg(&file).output().await?.stderr;
        ensure!(!String::from_utf8(errors)?.contains("is ignored"));
        let mut list = Command::new(starling()?);
        let listed = list.args(["bucket", "list", "--seed", &url]).output();
        ensure!(
            listed.await?.status.success(),
            "the cluster does not answer at {url}"
        );
        demo.signal(signal).await?;
        let (status, rest) = demo.ended().await?;
        ensure!(status.success(), "after SIG{signal}: {status}");
        ensure!(rest.is_empty(), "more output than one line: {rest}");
        ensure!(!file.exists(), "{signal}: the ready file still exists");
        let (_, rest) = url.split_once("//").context("a URL")?;
        let (nodes, _) = rest.split_once('/').context("nodes")?;
        for node in nodes.split(',') {
            UdpSocket::bind(node).with_context(|| format!("{node} is still running"))?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demo_can_end_together_with_its_parent() -> anyhow::Result<()> {
    let mut command = Command::new(starling()?);
    command.args(["demo", "--job", "none", "--exit-with-parent"]);
    command.stdin(Stdio::piped());
    let mut demo = Demo::start(command)?;
    demo.ready().await?;
    drop(demo.child.stdin.take());
    ensure!(demo.ended().await?.0.success());
    Ok(())
}

/// The signal arrives while the nodes are still starting.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demo_that_is_stopped_during_its_start_leaves_no_files() -> anyhow::Result<()> {
    let mut command = Command::new(starling()?);
    command.args(["demo", "--skip-job"]).stdin(Stdio::null());
    let demo = Demo::start(command)?;
    // The demo creates this directory after it has installed its signal handlers.
    let directory = demo.directory.path().to_owned();
    starling_tests::cluster::until("the demo creates its directory", || {
        let is_there = fs::read_dir(&directory).is_ok_and(|mut found| found.next().is_some());
        async move { is_there.then_some(()) }
    })
    .await?;
    demo.signal("TERM").await?;
    let (status, _) = demo.ended().await?;
    // If the demo became ready just before the signal, it exits with 0.
    ensure!(matches!(status.code(), Some(0 | 1)), "{status}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demo_that_cannot_start_reports_the_reason() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let notes = directory.path().join("notes.txt");
    fs::write(&notes, "mine")?;
    let notes = notes.display().to_string();
    for (arguments, code, why) in [
        (vec!["--ready-file", &notes], 1, "nothing was changed"),
        (vec!["--ready-file", "/dev/null"], 1, "not a regular file"),
        (
            vec!["--ready-file", "x", "--no-shell"],
            64,
            "cannot be used",
        ),
        (vec!["--persist", &notes], 1, "cannot be created"),
        (vec!["--nodes", "0"], 64, "--nodes"),
    ] {
        let output = demo_that_fails(&arguments, directory.path()).await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(code), "{arguments:?}: {error}");
        ensure!(error.contains(why), "{arguments:?}: {error}");
    }
    ensure!(fs::read_to_string(&notes)? == "mine");
    Ok(())
}

/// A persistent demo needs the same ports again, because its nodes know each other by them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_persistent_demo_waits_for_its_ports_to_be_free() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let kept = directory.path().join("kept").display().to_string();
    let arguments = ["--persist", &kept, "--skip-job", "--nodes", "1"];
    let start = || {
        let mut command = Command::new(starling()?);
        command.arg("demo").args(arguments).stdin(Stdio::null());
        Demo::start(command)
    };
    let mut first = start()?;
    let line = first.ready().await?;
    let (_, rest) = line.split_once("//").context("a URL")?;
    let (node, _) = rest.split_once('/').context("a node")?;
    let output = demo_that_fails(&arguments, directory.path()).await?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1), "{error}");
    ensure!(
        error.contains(node) && error.contains("runs in this directory"),
        "{error}"
    );
    first.signal("TERM").await?;
    ensure!(first.ended().await?.0.success());

    let taken = TcpListener::bind(node)?;
    let output = demo_that_fails(&arguments, directory.path()).await?;
    ensure!(output.status.code() == Some(1) && !output.stderr.is_empty());
    drop(taken);
    let mut again = start()?;
    ensure!(again.ready().await? == line, "the addresses have changed");
    again.signal("TERM").await?;
    ensure!(again.ended().await?.0.success());
    Ok(())
}

/// Runs a demo that must exit by itself.
async fn demo_that_fails(arguments: &[&str], directory: &Path) -> anyhow::Result<Output> {
    let mut command = Command::new(starling()?);
    command.arg("demo").args(arguments).current_dir(directory);
    command.stdin(Stdio::null()).kill_on_drop(true);
    Ok(tokio::time::timeout(PATIENCE, command.output()).await??)
}

/// Runs a shell script with one argument.
async fn shell(script: &str, argument: &str) -> anyhow::Result<Output> {
    let mut command = Command::new("sh");
    Ok(command
        .args(["-ec", script, "sh", argument])
        .output()
        .await?)
}
