//! `starling demo`: starts a cluster on this machine, gives it work, and checks the result.
//!
//! The nodes are child processes of this binary, so killing one is a real SIGKILL, and starting it
//! a real recovery. The job imports the machine's package database and counts the words of the
//! licence texts that every Debian system has. Other systems use their programs and Starling's own
//! licence. The result is compared with that of standard tools. Differences are printed, and make
//! the exit code 1.
//!
//! Without a terminal, the demo provides a cluster for other programs' tests: it prints one line
//! when the cluster is ready, and runs until it is told to stop.

mod check;
mod cluster;
mod dashboard;
mod directory;
mod packages;
mod ports;
mod ready_file;
mod ring_changes;
pub(crate) mod shell;
mod steps;
mod stop;
mod word_count;

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, bail};
use clap::{Args, ValueEnum};

use client_commands::connect::GlobalOptions;
use client_commands::exit::Exit;
use client_commands::output::Output;
use cluster::DemoCluster;
use dashboard::{Dashboard, obey};
use packages::{PACKAGES, SECTIONS, SIZES};
use ready_file::ReadyFile;
use starling::Client;
use steps::Steps;
use stop::{StopRequests, is_in_foreground};
use word_count::WORDS;

/// How to run the demo.
#[derive(Debug, Clone, Args)]
pub(crate) struct DemoOptions {
    /// Number of nodes.
    #[arg(long, default_value_t = 3, value_name = "COUNT",
          value_parser = clap::value_parser!(u8).range(1..=16))]
    nodes: u8,
    /// The job to run first.
    #[arg(long, value_enum, default_value = "main")]
    job: DemoJob,
    /// Start only the cluster; the same as --job none.
    #[arg(long)]
    skip_job: bool,
    /// Keep the cluster in this directory, and continue with it in the next demo. Without this
    /// option it is temporary.
    #[arg(long, value_name = "DIR")]
    persist: Option<PathBuf>,
    /// Stop after the job. Without this option, a shell opens on a terminal; elsewhere the cluster
    /// runs until the demo receives a signal.
    #[arg(long)]
    no_shell: bool,
    /// When the cluster is ready, write a line to this file that sets `STARLING_URL`,
    /// `STARLING_GATEWAY_URL`, `STARLING_REDIS_URL` and `STARLING_TOKEN`. The file is removed when
    /// the demo ends.
    #[arg(long, value_name = "FILE", conflicts_with = "no_shell")]
    ready_file: Option<PathBuf>,
    /// Open no shell, and stop when standard input is closed, which happens when the parent process
    /// ends.
    #[arg(long, conflicts_with = "no_shell")]
    exit_with_parent: bool,
}

/// A job for the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum DemoJob {
    /// Import packages and count words. A node is killed and restarted meanwhile.
    Main,
    /// No job.
    None,
}

impl DemoOptions {
    fn after_job(&self) -> AfterJob {
        let is_terminal = || io::stdin().is_terminal() && io::stdout().is_terminal();
        if self.no_shell {
            AfterJob::Stop
        } else if !self.exit_with_parent && is_terminal() && is_in_foreground() {
            AfterJob::Shell
        } else {
            AfterJob::Serve
        }
    }
}

/// What the demo does after the job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AfterJob {
    Stop,
    Shell,
    /// Keeps the cluster running for other programs, until the demo is told to stop.
    Serve,
}

/// Runs the demo, and stops the nodes at its end.
pub(crate) fn run(options: &DemoOptions, global: &GlobalOptions) -> anyhow::Result<Exit> {
    let output = global.output();
    crate::cli::block_on(async {
        // Before anything else, so that a signal at any time finds the handlers, and nothing is
        // left behind.
        let mut stop = StopRequests::listen(options.exit_with_parent)?;
        let ready = options.ready_file.as_deref().map(ReadyFile::prepare);
        let ready = ready.transpose()?;
        let mut cluster = DemoCluster::create(options.persist.clone(), usize::from(options.nodes))?;
        let result = run_on(options, &mut cluster, ready, &mut stop, output).await;
        cluster.stop(stop.next()).await;
        result
    })?
}

/// Runs the job, and then the shell or the wait. The ready file is removed when this returns,
/// before the nodes stop.
async fn run_on(
    options: &DemoOptions,
    cluster: &mut DemoCluster,
    mut ready: Option<ReadyFile>,
    stop: &mut StopRequests,
    output: Output,
) -> anyhow::Result<Exit> {
    let after_job = options.after_job();
    let steps = Steps::new(output, after_job == AfterJob::Serve);
    let (client, mut dashboard, exit) = tokio::select! {
        started = start(options, cluster, &steps) => started?,
        () = stop.next() => {
            output.note("interrupted; stopping the nodes");
            return Ok(Exit::Failed);
        }
    };
    // If the check failed, the cluster is still useful for a person at the shell, but not for a
    // program.
    if after_job != AfterJob::Stop && (exit == Exit::Done || after_job == AfterJob::Shell) {
        let line = ready_file::line(&cluster.url(), output.is_json());
        if let Some(file) = &mut ready {
            file.write(&ready_file::line_with(
                &cluster.url(),
                &dashboard.variables,
                output.is_json(),
            ))?;
        }
        if after_job == AfterJob::Shell {
            let demo = shell::Demo {
                cluster,
                dashboard: &mut dashboard,
            };
            tokio::select! {
                result = shell::run(&client, Some(demo), output) => result.map(drop)?,
                // The prompt has no line feed.
                () = stop.next() => output.note("\nstopping the nodes"),
            }
        } else {
            output.line(line)?;
            let serve = async {
                loop {
                    obey(dashboard.next().await, &client, cluster).await;
                }
            };
            tokio::select! {
                () = serve => {}
                () = stop.next() => {}
            }
        }
    }
    drop(dashboard);
    client.close().await;
    Ok(exit)
}

/// Starts the nodes and runs the job.
async fn start(
    options: &DemoOptions,
    cluster: &mut DemoCluster,
    steps: &Steps,
) -> anyhow::Result<(Client, Dashboard, Exit)> {
    steps.title("A cluster of child processes")?;
    cluster.start_all(steps).await?;
    let client = Client::connect_url(&cluster.url()).await?;
    steps.plain(format_args!(
        "  files     {}",
        cluster.directory().display()
    ))?;
    // Before the job, so that its plots show the node that is killed.
    let dashboard = Dashboard::start(&client, cluster).await?;
    let mut exit = Exit::Done;
    if options.job == DemoJob::Main && !options.skip_job {
        if was_job_started(&client) {
            steps.plain("  the job is skipped, because the data of an earlier demo exists")?;
        } else {
            exit = main_job(&client, cluster, steps).await?;
        }
    }
    // The job has changed the nodes. If the cluster serves other programs, the line is printed when
    // everything is ready.
    if options.after_job() == AfterJob::Shell {
        let line = ready_file::line(&cluster.url(), false);
        steps.plain(format_args!("  connect   {line}"))?;
    }
    if options.after_job() != AfterJob::Stop {
        dashboard.announce(steps)?;
    }
    Ok((client, dashboard, exit))
}

/// Whether an earlier demo has started the job. Running it again would count every word twice.
fn was_job_started(client: &Client) -> bool {
    let buckets = [PACKAGES, SECTIONS, SIZES, WORDS];
    let map = client.topology();
    map.buckets()
        .any(|bucket| buckets.contains(&bucket.name.as_str()))
}

/// Runs the job, and checks the result.
async fn main_job(
    client: &Client,
    cluster: &mut DemoCluster,
    steps: &Steps,
) -> anyhow::Result<Exit> {
    if IS_UNOPTIMISED {
        steps.plain(
            "  this build is not optimised: the job is smaller, and its rates are no benchmark",
        )?;
    }
    steps.title("The machine's package database")?;
    let packages = packages::import(client, cluster.directory(), steps).await?;
    steps.title("The words of the licence texts")?;
    let words = word_count::run(client, cluster, steps).await?;
    steps.title("Checking")?;
    check::wait_until_equal(client, steps).await?;
    let differences = check::compare(client, &packages, &words, steps).await?;
    steps.verdict(&differences)?;
    Ok(if differences.is_empty() {
        Exit::Done
    } else {
        Exit::Failed
    })
}

/// Runs a program of this machine, and returns what it prints.
fn run_tool(command: &mut Command) -> anyhow::Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let result = command
        .output()
        .with_context(|| format!("{name} cannot be run"))?;
    if !result.status.success() {
        let error = String::from_utf8_lossy(&result.stderr);
        bail!("{name} failed: {}", error.trim());
    }
    String::from_utf8(result.stdout).with_context(|| format!("the output of {name} is not UTF-8"))
}

/// An unoptimised build is about eight times slower, so it runs a smaller job.
const IS_UNOPTIMISED: bool = cfg!(debug_assertions);
