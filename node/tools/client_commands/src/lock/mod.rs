//! `starling lock`: runs a command while it holds a lease.

mod job;
mod processes;
pub mod watchdog;

use std::ffi::OsString;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitCode, ExitStatus};
use std::time::Duration;

use clap::Args;
use futures_util::future::select_all;
use nix::sys::signal::Signal::{SIGINT, SIGTSTP, SIGTTIN, SIGTTOU};
use nix::sys::signal::killpg;
use nix::unistd::getpgrp;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;

use crate::exit::{Exit, UnavailableError};
use crate::output::Output;
use crate::sigterm;
use job::Job;
use starling::{Client, Error, Lease, parse_duration};
use views::text::escape;

/// The lease to hold, and the command to run.
#[derive(Debug, Clone, Args)]
pub struct LockOptions {
    /// A strong bucket.
    bucket: String,
    /// The name of the lease.
    name: String,
    /// How long the lease outlives a holder that has died: 1s to 1h.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "15s")]
    ttl: Duration,
    /// A note about the holder, which other clients can see.
    #[arg(long, value_name = "TEXT", default_value = "")]
    note: String,
    /// How long to wait for the lease. With 0s, the command gives up unless the lease is free.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// The command and its arguments.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Signals that are handled alike.
struct Signals(Vec<Signal>);

/// The signals that ask this process to end.
struct Termination {
    interrupts: Signal,
    others: Signals,
    /// Whether Ctrl-C was pressed.
    is_interrupted: bool,
}

/// Waits for the lease, and runs the command. Returns its exit code.
pub async fn run(
    client: &Client,
    options: LockOptions,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let mut signals = Termination::listen()?;
    let result = run_with_lease(client, &options, &mut signals, output).await;
    if !signals.is_interrupted {
        return result;
    }
    if let Err(error) = result {
        output.note(format_args!("{error:#}"));
    }
    client.clone().close().await;
    // A script continues after Ctrl-C unless its command dies of SIGINT. Only a new program gets
    // rid of the handler.
    let error = Command::new("/bin/sh")
        .args(["-c", "kill -s INT $$"])
        .exec();
    Err(anyhow::Error::new(error).context("interrupted, and /bin/sh cannot be started"))
}

async fn run_with_lease(
    client: &Client,
    options: &LockOptions,
    signals: &mut Termination,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let bucket = client.strong(&options.bucket);
    let name = &options.name;
    let request = bucket.lease(name).ttl(options.ttl).note(&options.note);
    let lease = tokio::select! {
        lease = request.wait_at_most(options.wait.unwrap_or(Duration::MAX)) => {
            lease.map_err(|error| not_acquired(name, error))?
        }
        () = signals.next() => {
            // The dropped request gives up its place in the queue. That takes a round trip, too.
            bucket.holder(name).await.unwrap_or_default();
            anyhow::bail!("interrupted while waiting for lease {name}; the command was not run");
        }
    };
    let Some(lease) = lease else {
        let holder = bucket
            .holder(name)
            .await
            .unwrap_or_default()
            .filter(|holder| !holder.note.is_empty());
        let holder = holder.map_or_else(
            || "another client".to_owned(),
            |holder| escape(holder.note.as_bytes()),
        );
        output.note(format_args!(
            "lease {name} is held by {holder}; the command was not run"
        ));
        return Ok(Exit::Conflict.into());
    };
    let Some(ended) = supervise(&options.command, &lease, signals, output)
        .await
        .transpose()
    else {
        output.note(format_args!(
            "lease {name} was lost, so the command was killed; see `starling status`, and check \
             what it has left half done"
        ));
        return Ok(ExitCode::from(KILLED));
    };
    if let Err(error) = lease.release().await {
        output.note(format_args!(
            "warning: lease {name} was not released, and will expire: {error}"
        ));
    }
    let status = ended?;
    let code = status
        .code()
        .or_else(|| status.signal().map(|number| 128 + number));
    Ok(code
        .and_then(|code| u8::try_from(code).ok())
        .map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Explains a request for a lease that has failed. The client library would say that it may still
/// take effect, but the job never runs, and a lease that nobody renews expires.
fn not_acquired(name: &str, error: Error) -> anyhow::Error {
    if Exit::of_error(&error) != Exit::Unavailable {
        return anyhow::Error::new(error).context("the command was not run");
    }
    let message = format!(
        "lease {name} was not acquired, because too few of its owners answered in time; the \
         command was not run: try again later, and see `starling status`"
    );
    UnavailableError(message).into()
}

/// Runs a command until it ends, or until the lease is lost (`None`). Either way, all processes of
/// the job are killed before this returns.
async fn supervise(
    command: &[OsString],
    lease: &Lease,
    signals: &mut Termination,
    output: Output,
) -> anyhow::Result<Option<ExitStatus>> {
    let mut children = signal(SignalKind::child())?;
    // These would stop this process, and leave its job running.
    let mut stops = Signals::of(&[SIGTSTP])?;
    let mut requests = Signals::of(&[SIGTTIN, SIGTTOU])?;
    let mut job = Job::start(command, lease.fencing_token())?;
    let mut is_terminated = false;
    let status = loop {
        tokio::select! {
            biased;
            () = lease.lost() => break None,
            status = job.wait() => break Some(status?),
            () = signals.next() => {
                job.terminate();
                is_terminated = true;
            }
            () = stops.next() => {
                job.suspend_with_this_process();
                if lease.is_held() {
                    job.resume();
                }
            }
            () = requests.next() => job.yield_terminal(),
            _ = children.recv() => job.handle_stop(),
        }
    };
    if let Some(status) = status {
        let is_interrupted = is_terminated || status.signal().is_some();
        if !is_interrupted {
            job.spare_daemons();
        }
        let end_others = async {
            // They may still be writing the command's output, as in `tee >(gzip)`.
            if !is_interrupted && timeout(LINGER, job.wait_for_all()).await.is_err() {
                output.note("the command has left processes running; they are terminated");
            }
            if !is_terminated {
                job.terminate();
            }
            // A shell script dies at once, while the programs that it has started still clean up.
            timeout(GRACE, job.wait_for_all()).await
        };
        tokio::select! {
            () = lease.lost() => {}
            () = signals.next() => {}
            _ = end_others => {}
        }
    }
    let had_terminal = job.has_terminal();
    job.kill().await?;
    if had_terminal && status.is_some_and(|status| status.signal() == Some(SIGINT as i32)) {
        // The terminal has sent Ctrl-C only to the job, and not to the script around this process.
        killpg(getpgrp(), SIGINT).unwrap_or_default();
        signals.is_interrupted = true;
    }
    Ok(status)
}

impl Termination {
    fn listen() -> io::Result<Self> {
        let mut others = vec![sigterm::listen()?];
        if !sigterm::is_hangup_ignored() {
            others.push(signal(SignalKind::hangup())?);
        }
        Ok(Self {
            interrupts: signal(SignalKind::interrupt())?,
            others: Signals(others),
            is_interrupted: false,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupts.recv() => self.is_interrupted = true,
            () = self.others.next() => {}
        }
    }
}

impl Signals {
    fn of(signals: &[nix::sys::signal::Signal]) -> io::Result<Self> {
        let signals = signals
            .iter()
            .map(|&number| signal(SignalKind::from_raw(number as i32)));
        signals.collect::<Result<_, _>>().map(Self)
    }

    async fn next(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

/// The exit code that a shell reports after SIGKILL.
const KILLED: u8 = 137;
/// How long the other processes of a terminated command may take to end.
const GRACE: Duration = Duration::from_secs(30);
/// How long those of a command that has ended by itself may go on before they are terminated.
const LINGER: Duration = Duration::from_secs(5);
