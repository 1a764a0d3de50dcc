//! The signals that tests send to nodes.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::ensure;

/// A signal for the process of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// `SIGTERM`: shut down cleanly.
    Terminate,
    /// `SIGHUP`: reload the certificates.
    Hangup,
    /// `SIGSTOP`: freeze.
    Stop,
    /// `SIGCONT`: resume.
    Continue,
}

impl Signal {
    /// Sends it to a process. After `Stop`, the process is frozen.
    ///
    /// # Errors
    /// If there is no such process.
    pub fn send(self, pid: u32) -> anyhow::Result<()> {
        let option = match self {
            Self::Terminate => "-TERM",
            Self::Hangup => "-HUP",
            Self::Stop => "-STOP",
            Self::Continue => "-CONT",
        };
        let status = Command::new("kill")
            .arg(option)
            .arg(pid.to_string())
            .status()?;
        ensure!(status.success(), "kill {option} {pid} failed");
        if self == Self::Stop {
            wait_until_frozen(pid)?;
        }
        Ok(())
    }
}

/// Waits until no thread of a process runs. `SIGSTOP` reaches one thread first, and on a busy
/// machine the others answer requests until that one gets a core.
fn wait_until_frozen(pid: u32) -> anyhow::Result<()> {
    let begun = Instant::now();
    loop {
        let threads = fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
        let mut states =
            threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
        let has_stopped = |stat: String| {
            let state = stat.rsplit(") ").next();
            state.is_some_and(|state| state.starts_with(['T', 't', 'Z', 'X']))
        };
        if states.all(has_stopped) {
            return Ok(());
        }
        ensure!(
            begun.elapsed().as_secs() < 60,
            "process {pid} does not stop"
        );
        std::thread::sleep(Duration::from_millis(1));
    }
}
