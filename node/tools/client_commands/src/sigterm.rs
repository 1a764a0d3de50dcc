//! SIGTERM for the commands that handle it themselves.
//!
//! A command waits for the reader of its output, and drops nothing. While it waits, it cannot get
//! to its handler. So a thread listens too, and ends the process if it stays stuck.

use std::time::Duration;
use std::{io, thread};

use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::output;

/// Installs the handler of SIGTERM.
pub fn listen() -> io::Result<Signal> {
    let thread = thread::Builder::new().name("sigterm".to_owned());
    thread.spawn(|| {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(exit_if_stuck())
    })?;
    signal(SignalKind::terminate())
}

async fn exit_if_stuck() -> io::Result<()> {
    signal(SignalKind::terminate())?.recv().await;
    let mut was_printing = output::is_printing();
    loop {
        tokio::time::sleep(PATIENCE).await;
        let is_printing = output::is_printing();
        if was_printing && is_printing {
            std::process::exit(TERMINATED);
        }
        was_printing = is_printing;
    }
}

const PATIENCE: Duration = Duration::from_secs(1);
/// The exit code that a shell reports after SIGTERM.
const TERMINATED: i32 = 143;

/// Whether SIGHUP is ignored, as under `nohup`. Always false outside Linux.
pub fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // SIGHUP is signal 1, the lowest bit.
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 == 1)
}
