//! The signals that stop the demo: SIGINT, SIGTERM and SIGHUP, and optionally the end of its
//! standard input.

use std::thread;

use anyhow::Context;
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{self, UnboundedReceiver};

use crate::cli::node_commands::server::wait_until_stdin_closes;
use client_commands::sigterm;

/// The requests to stop. None is missed after this was created.
#[derive(Debug)]
pub(super) struct StopRequests(UnboundedReceiver<()>);

impl StopRequests {
    /// Installs the signal handlers. With `watch_input`, the end of standard input also counts.
    pub(super) fn listen(watch_input: bool) -> anyhow::Result<Self> {
        let (sender, requests) = mpsc::unbounded_channel();
        let hangup = (!sigterm::is_hangup_ignored()).then(|| signal(SignalKind::hangup()));
        let always = [signal(SignalKind::interrupt()), sigterm::listen()];
        for signal in always.into_iter().chain(hangup) {
            let mut signal =
                signal.context("signal handlers cannot be installed; nothing was started")?;
            let sender = sender.clone();
            tokio::spawn(async move {
                while signal.recv().await.is_some() && sender.send(()).is_ok() {}
            });
        }
        if watch_input {
            thread::spawn(move || {
                wait_until_stdin_closes();
                sender.send(()).ok();
            });
        }
        Ok(Self(requests))
    }

    /// Waits for the next request to stop.
    pub(super) async fn next(&mut self) {
        self.0.recv().await;
    }
}

/// Whether this process may read from its terminal, which it may not if it was started with `&`.
pub(super) fn is_in_foreground() -> bool {
    let foreground = tcgetpgrp(std::io::stdin()).ok();
    foreground.is_none_or(|group| group == getpgrp())
}
