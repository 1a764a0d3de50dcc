//! The watchdog of `starling lock`: a second process of this program, which starts the command and
//! kills all its descendants when `lock` dies.
//!
//! It adopts the processes whose parent ends. So whatever they do to their group, their session or
//! their environment, they remain its descendants.
//!
//! ```text
//!   lock ──▶ watchdog   the command; this pipe closes when `lock` dies
//!   lock ◀── watchdog   how the command has ended, or why it did not start
//! ```
//!
//! The command is not among the watchdog's arguments, so that `pkill -f` does not kill both.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, PipeWriter, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::{env, thread};

use anyhow::Context;
use nix::sys::signal::Signal::{SIGKILL, SIGTSTP, SIGTTIN, SIGTTOU};
use nix::sys::signal::{SigSet, killpg};
use nix::unistd::{close, getpid};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, WaitOptions, wait};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, Command};
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

use super::processes::{adopt_orphans, descendants, halt};

/// The watchdog as `lock` sees it. Dropping this kills the job.
pub(super) struct Watchdog {
    /// It leads a new process group.
    pub(super) process: Child,
    _lifeline: PipeWriter,
    reports: Receiver,
    /// The part of the [`Report`] that has arrived.
    received: Vec<u8>,
}

/// The command's status as `wait` returns it, or why the command did not start.
type Report = Result<i32, String>;

impl Watchdog {
    pub(super) fn start(command: &[OsString], fencing_token: u64) -> anyhow::Result<Self> {
        let (orders, mut lifeline) = io::pipe()?;
        let (reports, reporter) = io::pipe()?;
        fcntl_setfd(&orders, FdFlags::empty())?;
        fcntl_setfd(&reporter, FdFlags::empty())?;
        // An upgrade may have replaced the program's file while `lock` was waiting.
        let program = match cfg!(target_os = "linux") {
            true => "/proc/self/exe".into(),
            false => env::current_exe()?,
        };
        let process = Command::new(program)
            .arg0(NAME)
            .args([orders.as_raw_fd(), reporter.as_raw_fd()].map(|end| end.to_string()))
            .env("STARLING_FENCING_TOKEN", fencing_token.to_string())
            .process_group(0)
            .spawn()?;
        drop((orders, reporter));
        let reports = Receiver::from_owned_fd(reports.into())?;
        lifeline.write_all(&rmp_serde::to_vec(command)?)?;
        Ok(Self {
            process,
            _lifeline: lifeline,
            reports,
            received: Vec::new(),
        })
    }

    /// Waits for the end of the command. It counts as killed if the watchdog ends first.
    pub(super) async fn wait_for_command(&mut self) -> anyhow::Result<ExitStatus> {
        while self.reports.read_buf(&mut self.received).await? > 0 {}
        let report: Report = rmp_serde::from_slice(&self.received).unwrap_or(Ok(SIGKILL as i32));
        report.map(ExitStatus::from_raw).map_err(anyhow::Error::msg)
    }
}

/// Returns whether `lock` has started this process as its watchdog.
pub fn is_this_process() -> bool {
    env::args_os().next().is_some_and(|name| name == NAME)
}

/// Starts the command, and kills the job and this process when `lock` dies.
pub fn run() -> anyhow::Result<()> {
    let mut orders = inherited(1, |path| File::open(path))?;
    let reporter = inherited(2, |path| File::options().write(true).open(path))?;
    let command: Vec<OsString> = rmp_serde::from_read(&mut orders)?;
    adopt_orphans();
    let started = start_command(&command);
    // Signals to the group are meant for the job. Only a stop is wanted, which `lock` observes.
    let mut blocked = SigSet::all();
    for stop in [SIGTSTP, SIGTTIN, SIGTTOU] {
        blocked.remove(stop);
    }
    blocked.thread_block()?;
    match started {
        Ok(command) => drop(thread::Builder::new().spawn(move || reap(command, reporter))?),
        Err(error) => send(reporter, &Err(format!("{error:#}"))),
    }
    io::copy(&mut orders, &mut io::sink()).ok();
    halt(SIGKILL, || descendants(&BTreeSet::new()));
    Ok(killpg(getpid(), SIGKILL)?)
}

/// Opens the pipe whose descriptor an argument names, so that the command does not inherit it.
fn inherited(argument: usize, open: fn(&str) -> io::Result<File>) -> anyhow::Result<File> {
    let descriptor: RawFd = env::args().nth(argument).unwrap_or_default().parse()?;
    let path = format!("/dev/fd/{descriptor}");
    let pipe = open(&path).with_context(|| format!("{path} cannot be opened"))?;
    close(descriptor)?;
    Ok(pipe)
}

fn start_command(command: &[OsString]) -> anyhow::Result<Pid> {
    // The command may signal its group at once. It would inherit a mask, but inherits no handlers.
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let _entered = runtime.enter();
    for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
        drop(signal(kind)?);
    }
    let (program, arguments) = command.split_first().context("no command was given")?;
    let child = std::process::Command::new(program).args(arguments).spawn();
    let child = child.with_context(|| format!("{} cannot be started", program.display()))?;
    Ok(Pid::from_child(&child))
}

/// Reaps children until none is left, and reports the end of the command.
fn reap(command: Pid, reporter: File) {
    let mut reporter = Some(reporter);
    while let Ok(Some((child, status))) = wait(WaitOptions::empty()) {
        if let Some(reporter) = reporter.take_if(|_| child == command) {
            send(reporter, &Ok(status.as_raw()));
        }
    }
}

fn send(mut reporter: File, report: &Report) {
    // This fails only if `lock` has died.
    rmp_serde::encode::write(&mut reporter, report).ok();
}

const NAME: &str = "lock-watchdog";
