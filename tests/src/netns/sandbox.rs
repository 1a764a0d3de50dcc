//! Runs a test in a sandbox: the test starts itself again as the first process of new namespaces.

use std::env;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::{fs, thread};

use anyhow::{Context, ensure};

use super::command::run;
use crate::cluster::starling;

/// Where the calling test runs.
#[derive(Debug, PartialEq, Eq)]
pub enum Sandbox {
    /// Inside a sandbox: the test may go on.
    Inside,
    /// Outside; the same test has already succeeded inside a sandbox.
    Done,
    /// Outside, and no sandbox can be created, for this reason.
    Unavailable(String),
}

/// Runs a test in a new sandbox and prints its output. `test` is the full name as `cargo test`
/// prints it, with its modules. A test must call this first, and go on only if the result is
/// [`Sandbox::Inside`].
///
/// # Errors
/// If the test fails inside the sandbox, or there is no test of this name.
pub fn enter(test: &str) -> anyhow::Result<Sandbox> {
    if env::var_os(INSIDE).is_some() {
        return inside();
    }
    let namespaces = match namespaces() {
        Ok(namespaces) => namespaces,
        Err(error) => return Ok(Sandbox::Unavailable(format!("{error:#}"))),
    };
    // Built here, because cargo cannot run inside the sandbox, without network and outer processes.
    let binary = starling()?;
    // Created here, because a sandbox that is killed cannot remove it.
    let directory = tempfile::Builder::new()
        .prefix("starling-netns-")
        .tempdir()?;
    let mut command = Command::new("unshare");
    command
        .args(namespaces)
        .arg(env::current_exe().context("the path of this test is unknown")?)
        .args([test, "--exact", "--nocapture", "--test-threads", "1"])
        .env(INSIDE, "1")
        .env("STARLING_BINARY", binary)
        .env("TMPDIR", directory.path())
        // The pipe closes when this process ends, and the sandbox then exits.
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut process = SandboxProcess(command.spawn().context("unshare")?);
    let mut has_run = false;
    if let Some(output) = process.0.stdout.take() {
        for line in BufReader::new(output).lines() {
            let line = line?;
            has_run |= line.starts_with("running 1 test");
            println!("{line}");
        }
    }
    let status = process.0.wait()?;
    ensure!(has_run, "there is no test named {test}");
    ensure!(status.success(), "the test failed in its sandbox: {status}");
    Ok(Sandbox::Done)
}

/// Prepares the sandbox from its first process.
fn inside() -> anyhow::Result<Sandbox> {
    let watch = || {
        let mut input = std::io::stdin().lock();
        // Reading ends when the outer process ends; an error means the same.
        while input.read(&mut [0; 64]).is_ok_and(|length| length > 0) {}
        std::process::exit(1);
    };
    thread::Builder::new()
        .name("parent".to_owned())
        .spawn(watch)?;
    run(&["mount", "-t", "tmpfs", "tmpfs", "/run"])?;
    fs::create_dir("/run/netns").context("cannot create /run/netns")?;
    // `libfaketime` names its files there by process id, and ids repeat in every sandbox.
    run(&["mount", "-t", "tmpfs", "tmpfs", "/dev/shm"])?;
    Ok(Sandbox::Inside)
}

/// Returns arguments of `unshare` that allow everything a sandbox needs.
fn namespaces() -> anyhow::Result<Vec<&'static str>> {
    let mut outcome = Ok(Vec::new());
    for user in [&[][..], &["--user", "--map-root-user"]] {
        let arguments = [user, NAMESPACES].concat();
        let words = [&["unshare"], &arguments[..], &["sh", "-euc", PROBE]].concat();
        match run(&words) {
            Ok(_) => return Ok(arguments),
            Err(error) => outcome = Err(error),
        }
    }
    // The summary of `make test-all` excuses a skip only if installing a program would not help.
    let has_programs = ["unshare", "mount", "ip", "nft"]
        .iter()
        .all(|program| run(&[program, "-V"]).is_ok());
    outcome.context(if has_programs {
        NO_KERNEL_FEATURE
    } else {
        NO_PROGRAMS
    })
}

/// The first process of a sandbox. Dropping it kills the process and with it the whole sandbox.
struct SandboxProcess(Child);

impl Drop for SandboxProcess {
    fn drop(&mut self) {
        // Fails only if the process has already exited.
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

const NO_KERNEL_FEATURE: &str =
    "[kernel] network namespaces with nftables need root or user namespaces";
const NO_PROGRAMS: &str = "unshare, mount, ip or nft is missing: run `deploy/setup.sh tests`";
const INSIDE: &str = "STARLING_SANDBOX";
const NAMESPACES: &[&str] = &[
    "--mount",
    "--net",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
];
/// Tries everything that tests need, because not every kernel and container allows it.
const PROBE: &str = "
    mount -t tmpfs tmpfs /run
    mount -t tmpfs -o remount,size=1m tmpfs /run
    mount -t tmpfs tmpfs /dev/shm
    mkdir /run/netns
    ip netns add probe
    ip link add bridge type bridge
    ip link add here type veth peer name there netns probe
    ip link set here master bridge
    ip netns exec probe nft -f - <<'RULES'
table inet probe {
  chain input {
    type filter hook input priority 0; policy accept;
    ip saddr 10.77.0.1 meta l4proto udp numgen random mod 100 < 30 drop
  }
}
RULES
";
