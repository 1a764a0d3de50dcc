//! The `starling` command: runs nodes, operates clusters, and reads and writes data.
//!
//! This module has the command line. The commands themselves are in `node_commands` if they need
//! the code of a node, and in [`client_commands`] if they only talk to a cluster.

mod examples;
mod manual;
mod node_commands;
mod variables;

use std::ffi::OsString;
use std::future::Future;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use client_commands::connect::GlobalOptions;
use client_commands::data::{DataCommand, KeyArgs, watch};
use client_commands::exit::{self, Exit};
use client_commands::output::{Color, Output, Style};
use client_commands::redis::transfer::MoveCommand;
use client_commands::{
    access, backup, bench, bucket, export, hints, import, index, inspect, lock, node, repair, ring,
    status, top, upgrade,
};
pub use examples::{GROUPS, Group};
use node_commands::{
    cert, config, demo, doctor, gateway, init, local_node, redis, server, setup, version,
};
use runtime::config::Config;
use starling::Client;
use views::text::abridge;

/// A leaderless key-value store.
#[derive(Debug, Parser)]
#[command(name = "starling", version, subcommand_required = true)]
struct Cli {
    #[command(flatten)]
    global: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a cluster on this machine, run and check a job on it, and open a shell.
    Demo(demo::DemoOptions),
    /// Write all certificates and configurations for a new cluster.
    ///
    /// The directory gets an authority, the files of each node, of a gateway and of a Redis front,
    /// an admin, and a configuration for Prometheus. No machine is contacted. The nodes form the
    /// cluster when all of them run, and enforce access rules from the start.
    Setup(setup::SetupOptions),
    /// Run a node.
    ///
    /// The first SIGTERM or SIGINT shuts it down gracefully, and a second one stops it immediately.
    /// The log goes to stderr. `STARLING_LOG=starling_node=debug` overrides its level. systemd is
    /// notified when the node is listening, while it is responsive, and when it stops
    /// (`Type=notify`, `WatchdogSec=`).
    ///
    /// With `cluster.expect`, empty nodes form a cluster once every seed has answered for eight
    /// seconds that it is empty and has found the same nodes.
    ///
    /// After a start, /readyz returns 200 once all running nodes have connected to this node, and
    /// it has fetched the writes that it missed. A script can then stop the next node. The failure
    /// of another node does not make a ready node unready.
    Server(server::ServerOptions),
    /// Serve an HTTP API and a dashboard.
    ///
    /// It is a client of the cluster. Its callers have the rights of its certificate, unless the
    /// token file names users. The API is described at /v1/openapi.json.
    ///
    /// /livez, /readyz and /metrics need no token. /readyz fails while no node can be reached, and
    /// /readyz?quorum also while most keys lack a quorum. On SIGTERM, watches and waits for leases
    /// end, and other requests get up to 45 seconds to finish.
    Gateway(gateway::GatewayOptions),
    /// Serve Redis's protocol, for sessions, rate limits, caches and locks.
    ///
    /// It is a client of the cluster. Its callers have the rights of its certificate, unless the
    /// token file names users. There are no queues or pub/sub.
    ///
    /// A key or a member may have 4 KiB, a field name 255 bytes, and a value or a list item 1 MiB.
    /// Keys and field names cannot be empty. A hash, set, sorted set or list holds 10,000 entries
    /// and about 3 MiB, and the log warns at four fifths of that. A strong key holds just under 1
    /// MiB, for up to 366 days.
    ///
    /// A command or MULTI may have 16 MiB, and change 20,000 entries of a key. A reply may have 64
    /// MiB. A front takes 10,000 connections. It closes one that needs more than 30 seconds to
    /// authenticate, to send a command, or to read its replies.
    ///
    /// Only the first word of an error matches Redis. A MULTI cannot contain SELECT, RENAME, SCAN,
    /// KEYS, DBSIZE, FLUSHDB, SCRIPT, AUTH or HELLO. After WATCH, it can use only the watched key.
    /// MSETNX takes one key, and ZADD has no INCR. DBSIZE lists all keys. FLUSHDB also releases the
    /// database's locks, and fails while a region is unreachable.
    ///
    /// Scripts are Lua 5.1, and can use only their first key. They have the libraries string,
    /// table, math, bit and cjson, but not cmsgpack, struct or os. A script may have 64 KiB of
    /// source. It is stopped after 5 million steps, 1 second or 16 MiB of memory, and then writes
    /// nothing.
    Redis(redis::RedisOptions),
    /// Check a running Redis, and move its data to Starling or back.
    #[command(subcommand)]
    RedisMove(MoveCommand),
    /// Form a cluster from running nodes.
    ///
    /// Run it on one of these nodes; the node's certificate authorises the command. With
    /// `cluster.expect` in their configuration, nodes do this by themselves. The cluster enforces
    /// access rules unless you pass --open.
    ///
    /// Leave `cluster.expect` at 0, start the nodes, and name each with --member. Their private
    /// keys are not needed. Running the command again changes nothing, as long as one of the named
    /// nodes answers that it already belongs to the cluster.
    Init(init::InitOptions),
    /// Check a node's configuration, or print an example.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Create, show and revoke certificates.
    ///
    /// Your own authority can issue the certificates instead. Each needs client authentication, and
    /// a URI among its subject alternative names: `starling://CLUSTER/node/NODE`,
    /// `starling://CLUSTER/client/NAME` or `starling://CLUSTER/admin/NAME`. CLUSTER is 32
    /// lower-case hexadecimal digits, and NODE is 16. A node's certificate also needs server
    /// authentication, and the DNS name `node.starling`.
    ///
    /// Connections are closed when their certificate or an intermediate one expires. An expired
    /// authority stays trusted.
    #[command(subcommand)]
    Cert(cert::CertCommand),
    /// Open a shell with the commands for data and for operators.
    ///
    /// It keeps one connection to the cluster. Without a terminal, it runs the lines of standard
    /// input, and exits with code 1 if one of them fails.
    Shell,
    /// Show the state of the cluster.
    ///
    /// Exit code 0: healthy, 2: degraded, 3: unavailable. A cluster is also degraded while a
    /// restore is unfinished, and after a possible loss until `node acknowledge-loss`.
    ///
    /// The table shows the view of the node in its first row. `PHI` is how overdue a node's
    /// heartbeat is: below 1 is normal, and at 8 the node is suspected. `ROWS` can be half a minute
    /// old, and above 32 MiB it is an estimate that includes overwritten and deleted rows. `LACKS`
    /// counts the writes that a node still has to fetch, and is rarely 0 under load. `HINTS` counts
    /// the writes that it keeps for unreachable owners.
    ///
    /// The line `partitions` shows how many have all their owners, miss an owner, have no quorum,
    /// or have no available owner. Each partition counts by its worst-affected bucket.
    ///
    /// In a healthy cluster, a node may still lack the last ten seconds of writes. Reads with the
    /// default quorums see those writes anyway.
    ///
    /// A region's `BEHIND` is measured only by nodes in other regions, and never exceeds their
    /// uptime.
    Status(status::StatusOptions),
    /// Show the load by node, bucket and client, and the hottest keys.
    ///
    /// The figures are estimates for the last 10 seconds. It needs the right `monitor`, and shows
    /// the names of keys only in buckets that it may read. On a terminal it refreshes until Ctrl-C.
    /// Exit code 2 if a node has not answered.
    ///
    /// Each shard takes about 200 samples per second, so small shares are imprecise. Requests count
    /// at their coordinator, even if they are refused. Batches and scans count under their
    /// partition key, and all callers of a gateway appear as one client.
    Top(top::TopOptions),
    /// Check this machine and the cluster, and print how to fix each problem.
    ///
    /// The machine is checked if it has the configuration of a node. Without --seed, that node is
    /// asked about the cluster, with its own certificate. Exit code 2 if anything was found.
    ///
    /// On the machine, it checks UDP buffers, the limit on open files, the configuration,
    /// certificates, disk space, and who can read the data directory. In the cluster, it checks
    /// health, connectivity, clocks, certificates, disk space, zones, differing versions and
    /// settings, and whether access rules are enforced.
    Doctor(doctor::DoctorOptions),
    /// Show how the cluster sees a node, or drain a node.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Show the writes that stand-ins keep for owners that were down.
    #[command(subcommand)]
    Hints(hints::HintsCommand),
    /// Compare the replicas of all keys, and show damage.
    #[command(subcommand)]
    Repair(repair::RepairCommand),
    /// Show and change what each client may do.
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Show the nodes' formats, and turn the new ones on after an upgrade.
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
    /// Create and list buckets.
    #[command(subcommand)]
    Bucket(bucket::BucketCommand),
    /// Create, list and drop the indexes that `find` uses.
    #[command(subcommand)]
    Index(index::IndexCommand),
    #[command(flatten)]
    Data(DataCommand),
    /// Run a command while holding a lease of a strong bucket.
    ///
    /// Waits for its turn, and passes the fencing token in `STARLING_FENCING_TOKEN`. The command
    /// and all processes that it has started are killed when the lease is lost, or when this
    /// process dies. That cannot reach the processes of another user, as under `sudo`, or those of
    /// a service such as Docker, and does not happen while SIGSTOP stops this process.
    ///
    /// Ctrl-C, SIGTERM and SIGHUP are passed on as SIGTERM, and the lease is kept until the command
    /// ends. Its other processes then have 30 seconds, or until the next signal. A command that has
    /// used the terminal gets Ctrl-C directly. Ctrl-C also ends a script that calls `lock`.
    ///
    /// Ctrl-Z, or a prompt from a background job, stops the command and the renewals. `fg`
    /// continues the command if the lease is still held, and kills it otherwise.
    ///
    /// If the command ends by itself, its remaining processes are terminated after 5 seconds.
    /// Daemons, which have a session of their own, then run on without the lease.
    ///
    /// The exit code is that of the command, or 137 if the lease was lost. If the command was not
    /// run, it is 3 without a majority, 4 when --wait has run out, and otherwise 1.
    Lock(lock::LockOptions),
    /// Print the keys of a bucket, and then their changes as they happen.
    ///
    /// Each line has an event, a key, and its contents, with tabs between them. `reset` means that
    /// changes of a partition are no longer known: forget its keys, which follow again. Exit code
    /// 1 if a key was `unreadable`.
    ///
    /// The events are `changed`, `removed`, `reset` and `unreadable`, and for large keys
    /// `part_changed`, `part_removed` and `cleared`. The first snapshot has no `reset`, and `caught
    /// up` follows it. With --from-now, changes are printed from some moment between the start and
    /// `caught up`.
    ///
    /// With --json, each event is one object, with `event`, `partition`, `key`, `sort` and `state`.
    /// `changed` adds `context`, and `expires_ms`, the Unix time at which the whole key is gone. An
    /// event for a part adds `field`, `kind`, and `element` or `position`. `reset` and `caught_up`
    /// have no key. `state` lists all siblings of a value. Bytes that are not UTF-8 appear as
    /// `{"hex":"ff"}`.
    ///
    /// After `kill -9`, a run with --cursor may repeat the last second of events. To change the
    /// number of workers with --share, join their cursor files with `cat`, and give each worker a
    /// copy.
    Watch(watch::WatchOptions),
    /// Show every replica of a key: its versions, its clock, and the writes that it lacks.
    ///
    /// Exit code 2 if the replicas differ.
    ///
    /// For a strong key, each owner shows every value that was proposed to it, including values
    /// that were not chosen.
    ///
    /// The last line is the verdict. An owner that lacks a version usually fetches it within two
    /// seconds; otherwise check its log and its network. If one dot stands for different versions,
    /// that is a bug: report it with the logs and the output of --json.
    Inspect {
        #[command(flatten)]
        target: KeyArgs,
    },
    /// Show and change which nodes own data.
    #[command(subcommand)]
    Ring(ring::RingCommand),
    /// Import records into a bucket: CSV, JSON, or a file that `export` wrote.
    ///
    /// The file's extension decides how it is read: `.csv` and `.tsv` as tables with a header,
    /// `.jsonl`, `.ndjson` and `.json` as JSON objects. The whole file is checked before the first
    /// write. Field names may differ in case or in surrounding spaces. If a column name has spaces
    /// around it, the column's cells are trimmed in the same way, unless they are quoted.
    ///
    /// A file that would lose data or could be misread is refused, such as one with repeated keys.
    /// The message names the option that settles it.
    ///
    /// A record that cannot be imported is reported with its line, and the others are written. The
    /// same command resumes an interrupted import and retries the failed records; its progress is
    /// in FILE.starling-progress. Each record counts once, as long as the cluster remembers its
    /// operation (`limits.retry_window`). After that, an import into counters stops instead of
    /// counting twice. Put corrected records into a new file, because a changed file is imported
    /// from the beginning.
    ///
    /// A finished import of counters, lists or values is noted in FILE.starling-done. The same
    /// command then writes nothing, unless --restart is given. An export is refused if the bucket
    /// has one of its keys. Other imports can be repeated.
    ///
    /// Only an export can be imported into lists. A map stores other records as documents, whose
    /// counters take the file's numbers. A strong key with another value keeps it, and its record
    /// fails, unless --replace is given.
    ///
    /// Registers, flags and values with `--siblings latest` take the imported contents. Other kinds
    /// add them to their contents. Documents merge by field, and a record that would change the
    /// kind of a field is refused. That check needs the right `read`, or a shape.
    Import(import::ImportOptions),
    /// Export a bucket to a file that `import` can read.
    ///
    /// Each line is a JSON object: a write that recreates a key or part of it. Keep the lines in
    /// order. Import them into a bucket that lacks these keys.
    ///
    /// An export is not a snapshot: keys that are written meanwhile have their old or their new
    /// content. It does not contain the removals that a `remove-set` remembers, and an import
    /// leaves out what has expired.
    ///
    /// In CSV and TSV, text that a spreadsheet would run as a formula gets an apostrophe, which
    /// `import` removes. --raw-cells leaves it out.
    ///
    /// A document that cannot be a plain record is left out of --records and named, and the command
    /// fails at its end. That applies to siblings, two fields of one name, and more than 4 MiB. A
    /// table of records reads the bucket twice, and may have 16,384 columns.
    ///
    /// A bucket with an unfinished restore is refused.
    Export(export::ExportOptions),
    /// Take, list, verify and prune backups.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Restore a backup, a bucket or a key, into any cluster.
    ///
    /// Buckets that do not exist are created. A bucket that has keys is refused, unless --missing,
    /// --replace, --undo or --since says which to write. The restore makes ordinary writes, so it
    /// is not atomic, and concurrent writes survive it. Exit code 1 if a key could not be restored.
    ///
    /// A restore of all buckets also revokes the private keys that the backups list as revoked.
    ///
    /// A restore needs the rights `read`, `write` and `manage` on its buckets, and revoking needs
    /// an admin. If a private key cannot be revoked, the restore writes the data and exits with
    /// code 1. It does the same if a program has written a key first, except with --missing, --undo
    /// or --since.
    ///
    /// Counters get their exact values, and values all their siblings. List items keep their order,
    /// but get new positions. A `grow-set` cannot lose elements, and a `remove-set` forgets its
    /// earlier removals. Data keeps its expiry time, and is skipped if that has passed. Leases are
    /// not restored.
    ///
    /// The defaults of a bucket are restored too, and its missing indexes are declared, except with
    /// --only-key. An index is never dropped. It is left out with a note if its name is taken, or
    /// if a limit on indexes is reached.
    ///
    /// To continue an interrupted restore, repeat its command within 30 days, while all owners
    /// answer. While it is unfinished, other restores of its buckets are refused, except with
    /// --replace or --only-key. After 30 days, finish it with --missing or --replace.
    Restore(backup::restore::Options),
    /// Benchmark a cluster: throughput, latency, and CPU time per operation.
    ///
    /// Each worker starts its next operation when the previous one has finished. Read workloads
    /// load their keys before the measurement. All keys stay in the bucket.
    ///
    /// The CPU time and the bytes to disk are reported only if all nodes run on this machine.
    /// They include other clients and the compactions of earlier runs, so measure an idle cluster.
    /// A short run does not pay for its own compactions. A high percentile is printed only if ten
    /// operations lie beyond it.
    Bench(bench::BenchOptions),
    /// Print shell completions.
    Completions(manual::CompletionsOptions),
    /// Print the manual page, or write one for every command.
    Man(manual::ManOptions),
    /// Show the version, protocols and storage engines.
    Version,
}

impl Cli {
    /// Parses a command line.
    fn parse<T: Into<OsString> + Clone>(
        args: impl IntoIterator<Item = T>,
    ) -> Result<Self, clap::Error> {
        let mut command = definition();
        let matches = command.try_get_matches_from_mut(args)?;
        Self::from_arg_matches(&matches).map_err(|error| error.format(&mut command))
    }
}

/// Returns the definition of every command, with its options, help and examples.
pub fn definition() -> clap::Command {
    examples::add(Cli::command()).after_help(exit::HELP)
}

/// Runs the command that the process was started with.
pub fn run() -> ExitCode {
    if lock::watchdog::is_this_process() {
        let output = Output::new(false, Color::Never);
        lock::watchdog::run().unwrap_or_else(|error| report(&error, output));
        return Exit::Failed.into();
    }
    // Before the command line, whose error may be that a variable is missing.
    for warning in variables::warnings(Cli::command) {
        Output::new(false, Color::Never).note(warning);
    }
    let cli = match Cli::parse(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() => {
            // The message quotes arguments, which clap would print as they are.
            Output::new(false, Color::Never).note(abridge(error.to_string().trim_end()));
            return Exit::Usage.into();
        }
        Err(help) => {
            // If the help cannot be printed, nothing is left to do.
            help.print().unwrap_or_default();
            return Exit::Done.into();
        }
    };
    let output = cli.global.output();
    match execute(cli, output) {
        Ok(code) => code,
        Err(error) if exit::is_broken_pipe(&error) => Exit::Done.into(),
        Err(error) => {
            report(&error, output);
            Exit::of(&error).into()
        }
    }
}

fn execute(cli: Cli, output: Output) -> anyhow::Result<ExitCode> {
    let Cli { global, command } = cli;
    if !matches!(command, Command::Data(_)) {
        global.request.refuse_session()?;
    }
    if matches!(command, Command::Watch(_)) {
        global.refuse_scope_of_watch()?;
    }
    let exit = match command {
        Command::Lock(options) => {
            return with_client(&global, async |client| {
                lock::run(&client, options, output).await
            });
        }
        Command::Demo(options) => demo::run(&options, &global),
        Command::Setup(options) => setup::run(&options, output),
        Command::Server(options) => server::run(&options),
        Command::Gateway(options) => gateway::run(options, &global),
        Command::Redis(options) => redis::run(options, &global),
        Command::RedisMove(command @ MoveCommand::Check { .. }) => block_on(command.run(&global))?,
        Command::RedisMove(command) => block_on(command.run(&local_node::complete(&global)?))?,
        Command::Init(options) => block_on(init::run(options, output))?,
        Command::Doctor(options) => doctor::run(&options, &global),
        Command::Config(command) => command.run(output),
        Command::Cert(command) => command.run(&global, output),
        Command::Backup(backup::BackupCommand::Repository(command)) => {
            block_on(command.run(output))?
        }
        Command::Completions(options) => manual::complete(&options, definition(), output),
        Command::Man(options) => manual::run(&options, definition(), output),
        Command::Version => version::run(output).map(|()| Exit::Done),
        command => with_client(&global, async |client| {
            run_as_client(command, &client, &global, output).await
        }),
    };
    exit.map(ExitCode::from)
}

/// Runs a command that needs a connection to the cluster.
async fn run_as_client(
    command: Command,
    client: &Client,
    global: &GlobalOptions,
    output: Output,
) -> anyhow::Result<Exit> {
    // A copy of a bucket relies on no earlier write of this client, so any region will do.
    let copier = || client.background().in_any_region();
    match command {
        Command::Watch(options) => watch::run(client, options, output).await,
        Command::Shell => demo::shell::run(client, None, output).await,
        Command::Status(options) => status::run(client, options, output).await,
        Command::Top(options) => top::run(client, options, output).await,
        Command::Node(command) => command.run(client, output).await,
        Command::Hints(command) => command.run(client, output).await,
        Command::Repair(command) => command.run(client, output).await,
        Command::Access(command) => command.run(client, output).await,
        Command::Upgrade(command) => command.run(client, output).await,
        Command::Bucket(command) => command.run(client, output).await,
        Command::Index(command) => command.run(client, output).await,
        Command::Data(command) => command.run(client, &global.request, output).await,
        Command::Inspect { target } => inspect::run(client, &target, output).await,
        Command::Ring(command) => command.run(client, output).await,
        Command::Import(options) => import::run(&client.background(), options, output).await,
        Command::Export(options) => export::run(&copier(), options, output).await,
        Command::Backup(backup::BackupCommand::Create(options)) => {
            backup::create::run(&copier(), &options, output).await
        }
        Command::Backup(backup::BackupCommand::AbandonRestore { bucket }) => {
            backup::unfinished::abandon(client, &bucket, output).await
        }
        Command::Restore(options) => backup::restore::run(&copier(), &options, output).await,
        Command::Bench(options) => bench::run(client, options, configured_port, output).await,
        _ => bail!("this command needs no cluster, so connecting to one is a bug"),
    }
}

/// Returns the port in the configuration file of a node.
fn configured_port(file: &Path) -> Option<u16> {
    Some(Config::load(file).ok()?.listen.quic.port())
}

/// Connects to the cluster, runs `work`, and closes the connections.
fn with_client<T>(
    global: &GlobalOptions,
    work: impl AsyncFnOnce(Client) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    block_on(async {
        let client = local_node::complete(global)?.connect().await?;
        let result = work(client.clone()).await;
        client.close().await;
        result
    })?
}

/// Runs a future on this thread. One thread is enough, because the nodes do the work.
fn block_on<F: Future>(future: F) -> anyhow::Result<F::Output> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("the event loop cannot be started")?;
    Ok(runtime.block_on(future))
}

/// Prints an error and its causes as one paragraph.
fn report(error: &anyhow::Error, output: Output) {
    let name = output.styled(Style::Error, "starling:");
    let mut messages = Vec::new();
    for cause in error.chain() {
        messages.push(abridge(&cause.to_string()));
        // The message of a client's error contains that of its causes.
        if cause.is::<starling::Error>() {
            break;
        }
    }
    output.note(format_args!("{name} {}", messages.join(": ")));
}

#[cfg(test)]
mod tests;
