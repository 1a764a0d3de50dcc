//! `starling lock`: runs a command while it holds a lease.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use futures_util::future::select_all;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit::{Exit, UnavailableError};
use crate::output::Output;
use crate::sigterm;
use crate::text::escape;
use starling::{Client, Error, Lease, parse_duration};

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
    /// What others see of the holder.
    #[arg(long, value_name = "TEXT", default_value = "")]
    note: String,
    /// Give up if it is not this command's turn within this time; with 0s, unless the lease is
    /// free.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// The command and its arguments.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// The signals that ask this process to end.
struct Signals(Vec<Signal>);

/// Waits for the lease, and runs the command. Returns its exit code.
pub async fn run(
    client: &Client,
    options: LockOptions,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let (bucket, name) = (client.strong(&options.bucket), &options.name);
    let mut signals = Signals::new()?;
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
            .filter(|it| !it.note.is_empty());
        let holder = holder.map_or_else(
            || "another client".to_owned(),
            |it| escape(it.note.as_bytes()),
        );
        output.note(format_args!(
            "lease {name} is held by {holder}; the command was not run"
        ));
        return Ok(Exit::Conflict.into());
    };
    let Some(ended) = supervise(&options.command, &lease, &mut signals)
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
/// its group are killed before this returns.
async fn supervise(
    command: &[OsString],
    lease: &Lease,
    signals: &mut Signals,
) -> anyhow::Result<Option<ExitStatus>> {
    let mut watchdog = Command::new("/bin/sh")
        .args(["-c", WATCHDOG])
        .stdin(Stdio::piped())
        .process_group(0)
        .spawn()
        .context("/bin/sh cannot be started; the command was not run")?;
    let mut orders = watchdog.stdin.take().context("the watchdog has no pipe")?;
    let mut child = start(command, lease, &watchdog)?;
    let status = loop {
        tokio::select! {
            biased;
            () = lease.lost() => break None,
            status = child.wait() => break Some(status?),
            () = signals.next() => orders.write_all(b"TERM\n").await?,
        }
    };
    drop(orders);
    // The command may have left the group.
    child.kill().await.unwrap_or_default();
    watchdog.wait().await?;
    Ok(status)
}

fn start(command: &[OsString], lease: &Lease, watchdog: &Child) -> anyhow::Result<Child> {
    let (program, arguments) = command.split_first().context("no command was given")?;
    let group = watchdog.id().and_then(|id| i32::try_from(id).ok());
    let mut command = Command::new(program);
    command
        .args(arguments)
        .process_group(group.context("the watchdog has ended")?);
    command.env("STARLING_FENCING_TOKEN", lease.fencing_token().to_string());
    if io::stdin().is_terminal() {
        // A process outside the terminal's foreground group is stopped when it reads from it.
        command.stdin(Stdio::null());
    }
    command
        .spawn()
        .with_context(|| format!("{} cannot be started", program.display()))
}

impl Signals {
    fn new() -> io::Result<Self> {
        let mut signals = vec![signal(SignalKind::interrupt())?, sigterm::listen()?];
        if !ignores_hangup() {
            signals.push(signal(SignalKind::hangup())?);
        }
        Ok(Self(signals))
    }

    async fn next(&mut self) {
        select_all(self.0.iter_mut().map(|it| Box::pin(it.recv()))).await;
    }
}

/// Was this process started by `nohup`?
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 != 0)
}

/// The exit code that a shell reports after SIGKILL.
const KILLED: u8 = 137;
/// Leads the command's process group, sends it the signals that it reads, and kills it when its
/// pipe closes. So the command also ends if this process is killed.
const WATCHDOG: &str =
    "trap '' TERM INT HUP; while read -r it; do kill -s $it 0; done; kill -s KILL 0";
