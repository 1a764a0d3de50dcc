//! The command of `starling lock`, and the processes that it starts.
//!
//! They form a process group of their own, so that all can be signalled and nothing else is. A
//! **watchdog** leads the group. It kills the group when this process dies, and it is stopped with
//! the group, which tells this process about Ctrl-Z and about a job that needs the terminal.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::Signal::{
    self, SIGCONT, SIGKILL, SIGSTOP, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU,
};
use nix::sys::signal::{SigSet, SigmaskHow, kill, killpg, raise};
use nix::unistd::{Pid, getpgrp, getsid, tcgetpgrp, tcsetpgrp};
use rustix::process::{WaitId, WaitIdOptions, waitid};
use tokio::process::{Child, Command};

/// A command that runs.
pub(super) struct Job {
    command: Child,
    /// It is reaped last, so the id of the group cannot be given to another one before.
    watchdog: Child,
    group: Pid,
    /// The terminal, while the job has it.
    terminal: Option<File>,
}

impl Job {
    pub(super) fn start(command: &[OsString], fencing_token: u64) -> anyhow::Result<Self> {
        let (program, arguments) = command.split_first().context("no command was given")?;
        let watchdog = Command::new("/bin/sh")
            .args(["-c", WATCHDOG])
            .stdin(Stdio::piped())
            .process_group(0)
            .spawn()
            .context("/bin/sh cannot be started; the command was not run")?;
        let group = watchdog.id().and_then(|id| i32::try_from(id).ok());
        let group = group.context("the watchdog has ended")?;
        let command = Command::new(program)
            .args(arguments)
            .process_group(group)
            .env("STARLING_FENCING_TOKEN", fencing_token.to_string())
            .spawn()
            .with_context(|| format!("{} cannot be started", program.display()))?;
        Ok(Self {
            command,
            watchdog,
            group: Pid::from_raw(group),
            terminal: None,
        })
    }

    /// Waits for the end of the command itself.
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.command.wait().await
    }

    /// Waits until only the watchdog is left of the group.
    pub(super) async fn wait_for_group(&self) {
        while has_followers(self.group) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Asks all processes to end, also those that are stopped.
    pub(super) fn terminate(&self) {
        self.signal(SIGTERM);
        self.resume();
    }

    pub(super) fn resume(&self) {
        self.signal(SIGCONT);
    }

    /// Stops the job, and then this process, which renews no lease meanwhile. Returns when this
    /// process is continued; the job is still stopped then.
    pub(super) fn suspend_with_this_process(&mut self) {
        self.take_terminal_back();
        // Without a shell above it, nobody would continue this process.
        if getsid(None) == Ok(getpgrp()) {
            return;
        }
        self.signal(SIGSTOP);
        kill(self.group, SIGCONT).unwrap_or_default();
        raise(SIGSTOP).unwrap_or_default();
    }

    /// Reacts if the terminal has stopped the job.
    pub(super) fn handle_stop(&mut self) {
        match self.stop_signal() {
            Some(SIGTTIN | SIGTTOU) if self.lend_terminal() => self.resume(),
            Some(SIGTTIN | SIGTTOU | SIGTSTP) => {
                // The shell waits for all of this process's group, as in a pipeline.
                self.take_terminal_back();
                killpg(getpgrp(), SIGTSTP).unwrap_or_default();
            }
            Some(_) | None => {}
        }
    }

    /// Reacts if the terminal has stopped another command of this process's pipeline.
    pub(super) fn yield_terminal(&mut self) {
        let signal = if self.terminal.is_some() {
            SIGCONT
        } else {
            SIGTSTP
        };
        self.take_terminal_back();
        killpg(getpgrp(), signal).unwrap_or_default();
    }

    /// Kills all processes that are left.
    pub(super) async fn kill(mut self) -> io::Result<()> {
        self.signal(SIGKILL);
        // The command may have left the group.
        self.command.kill().await.unwrap_or_default();
        self.take_terminal_back();
        self.watchdog.wait().await.map(drop)
    }

    fn signal(&self, signal: Signal) {
        killpg(self.group, signal).unwrap_or_default();
    }

    /// Returns the signal that has stopped the watchdog since the last call.
    fn stop_signal(&self) -> Option<Signal> {
        let watchdog = rustix::process::Pid::from_raw(self.group.as_raw())?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG;
        let status = waitid(WaitId::Pid(watchdog), options).ok()??;
        Signal::try_from(status.stopping_signal()?).ok()
    }

    /// Gives the job the terminal, if this process has it. That is not done at the start, since it
    /// takes the terminal from the other commands of a pipeline.
    fn lend_terminal(&mut self) -> bool {
        let terminal = File::open("/dev/tty").ok();
        let own = terminal.filter(|terminal| tcgetpgrp(terminal) == Ok(getpgrp()));
        self.terminal = own.filter(|terminal| tcsetpgrp(terminal, self.group).is_ok());
        self.terminal.is_some()
    }

    fn take_terminal_back(&mut self) {
        // A process in the background may do this only while it blocks SIGTTOU.
        if let Some(terminal) = self.terminal.take()
            && let Ok(mask) = SigSet::from(SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK)
        {
            tcsetpgrp(terminal, getpgrp()).unwrap_or_default();
            mask.thread_set_mask().unwrap_or_default();
        }
    }
}

/// Does a process run in the group, other than its leader?
fn has_followers(group: Pid) -> bool {
    let group = group.to_string();
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut others = processes.filter(|process| process.file_name() != *group);
    others.any(|process| {
        let stat = fs::read_to_string(process.path().join("stat")).unwrap_or_default();
        // The state, the parent and the group follow the name, which may hold anything.
        let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields);
        !fields.starts_with('Z') && fields.split(' ').nth(2) == Some(&group)
    })
}

/// Kills its process group when its pipe closes.
const WATCHDOG: &str = "trap '' TERM INT HUP QUIT; read -r it; kill -s KILL 0";
