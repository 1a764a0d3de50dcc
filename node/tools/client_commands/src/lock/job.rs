//! The command of `starling lock`, and the processes that it starts.
//!
//! They form a process group of their own, so that all can be signalled and nothing else is. The
//! [`Watchdog`] leads the group, and is the command's parent. It is stopped with the group, which
//! tells this process about Ctrl-Z and about a job that needs the terminal.
//!
//! Some processes leave the group, as `timeout` does. This process finds them among its
//! descendants, where they stay even if the watchdog is killed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::Signal::{
    self, SIGCONT, SIGKILL, SIGSTOP, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU,
};
use nix::sys::signal::{SigSet, SigmaskHow, kill, killpg, raise};
use nix::unistd::{Pid, getpgrp, getsid, tcgetpgrp, tcsetpgrp};
use rustix::process::{WaitId, WaitIdOptions, waitid};

use super::processes::{Process, adopt_orphans, descendants, halt};
use super::watchdog::Watchdog;

/// A command that runs.
pub(super) struct Job {
    /// It is reaped last, so the id of the group cannot be given to another one before.
    watchdog: Watchdog,
    group: Pid,
    /// The terminal, while the job has it.
    terminal: Option<File>,
    /// The descendants that are no part of the job: those that the caller's shell has started, as
    /// for `> >(gzip)`.
    unrelated: BTreeSet<Pid>,
    /// Whether the processes in other sessions have ceased to be a part of the job.
    spares_daemons: bool,
}

impl Job {
    pub(super) fn start(command: &[OsString], fencing_token: u64) -> anyhow::Result<Self> {
        let unrelated = descendants(&BTreeSet::new());
        adopt_orphans();
        let watchdog = Watchdog::start(command, fencing_token)
            .context("the watchdog cannot be started; the command was not run")?;
        let group = watchdog.process.id().and_then(|id| i32::try_from(id).ok());
        let group = group.context("the watchdog has ended")?;
        Ok(Self {
            watchdog,
            group: Pid::from_raw(group),
            terminal: None,
            unrelated: unrelated.iter().map(|process| process.id).collect(),
            spares_daemons: false,
        })
    }

    /// Waits for the end of the command itself.
    pub(super) async fn wait(&mut self) -> anyhow::Result<ExitStatus> {
        self.watchdog.wait_for_command().await
    }

    /// Lets the processes run on that have started a session of their own, such as `ssh-agent`.
    pub(super) fn spare_daemons(&mut self) {
        self.spares_daemons = true;
    }

    pub(super) fn has_terminal(&self) -> bool {
        self.terminal.is_some()
    }

    /// Waits until no process of the job runs.
    pub(super) async fn wait_for_all(&self) {
        while !self.running().is_empty() {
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
        self.halt(SIGSTOP);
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
        self.halt(SIGKILL);
        self.take_terminal_back();
        self.watchdog.process.wait().await.map(drop)
    }

    /// Sends a signal to each process once.
    fn signal(&self, signal: Signal) {
        let running = self.running();
        killpg(self.group, signal).unwrap_or_default();
        for process in running.iter().filter(|process| process.group != self.group) {
            kill(process.id, signal).unwrap_or_default();
        }
    }

    /// Stops or kills each process, also those that are started meanwhile.
    fn halt(&self, signal: Signal) {
        killpg(self.group, signal).unwrap_or_default();
        halt(signal, || self.running());
    }

    fn running(&self) -> Vec<Process> {
        let may_stay =
            |process: &Process| self.spares_daemons && getsid(None) != Ok(process.session);
        let mut all = descendants(&self.unrelated);
        all.retain(|process| process.id != self.group && !may_stay(process));
        all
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
