//! `starling redis-move`: checks a running Redis, and moves its data in or back.

use std::cell::Cell;
use std::fs;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use bytesize::ByteSize;
use clap::{Args, Subcommand};
use indicatif::ProgressBar;
use rustix::termios::{QueueSelector, tcflush};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::connect::GlobalOptions;
use crate::exit::Exit;
use crate::output::{Output, Style};
use crate::progress_bar;
use crate::restore_guard::check_restored;
use crate::text::bytes_json;
use redis_front::Keyspace;
use redis_front::transfer::{
    CopyOptions, Fit, Inbound, Mode, Progress, RedisServer, RedisTls, Summary, check, copy_back,
};
use starling::Client;
use views::clock::Stopwatch;
use views::text::{escape, group_digits, milliseconds, quantity, seconds};

/// Check a running Redis, and move its data to Starling or back.
#[derive(Debug, Clone, Subcommand)]
pub enum MoveCommand {
    /// Show which commands and keys of a running Redis would be refused, and the space it needs.
    ///
    /// It only reads, and needs no cluster. Exit code 2 if anything would be refused.
    ///
    /// The user of Redis needs +@read +info +select, and +client|tracking to follow changes.
    /// Cluster mode, the port of a Sentinel and a replica whose link is down are refused. At a
    /// replica, the check sees only the commands that reach the replica.
    Check {
        /// The server: `redis://HOST:6379`, or `rediss://` for TLS. `USER@HOST` names a user.
        #[arg(long, value_name = "URL")]
        from: String,
        /// How many keys of each database to read.
        #[arg(long, value_name = "COUNT", default_value = "1000")]
        sample: NonZeroU32,
        #[command(flatten)]
        login: RedisLogin,
    },
    /// Copy all databases from a Redis, or to one.
    ///
    /// A repeated copy writes only what differs, and deletes what Redis no longer has. It stops as
    /// soon as an application writes to Starling. Exit code 1 if a key could not be copied.
    ///
    /// The copy needs the rights of a front, and takes the --strong options from the cluster, so
    /// start a front first. It copies databases 0 to 15 with their times to live.
    ///
    /// Replies count towards the `maxmemory` of Redis, so the copy stops at a key for which there
    /// is no room. Raise `maxmemory` by 32 MB, or name a replica, which evicts nothing unless it
    /// has `replica-ignore-maxmemory no`. A replica is safer, because the size of a reply can only
    /// be estimated.
    Copy(CopyArgs),
    /// Compare both sides a last time, and end the move for good.
    ///
    /// Stop the writers of Redis first, or use --wait. It fails if keys still change.
    ///
    /// Afterwards every copy into these databases is refused. To allow a new move, run `starling
    /// delete NAME-settings move-ended`.
    Finish(FinishArgs),
}

/// The options of `redis-move copy`.
#[derive(Debug, Clone, Args)]
pub struct CopyArgs {
    /// The Redis to copy from. Nothing is written to it.
    #[arg(long, value_name = "URL", required_unless_present = "to")]
    from: Option<String>,
    /// The Redis to copy Starling's keys to. Stop the writers first, because this direction cannot
    /// follow changes. It needs rights on all 16 databases, reads every key back, and fails if
    /// Redis evicts.
    #[arg(long, value_name = "URL", conflicts_with_all = ["from", "follow"])]
    to: Option<String>,
    /// Go on copying what changes, until Ctrl-C or `finish`. This needs CLIENT TRACKING, which
    /// Redis has from version 6 on. After a flush, a SWAPDB or a lost connection, all keys are
    /// compared again.
    #[arg(long, conflicts_with = "missing")]
    follow: bool,
    /// If the target has other keys: keep them, and copy only those that it lacks.
    #[arg(long, conflicts_with = "replace")]
    missing: bool,
    /// If the target has other keys: overwrite them, and delete those that the source lacks.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    sides: Sides,
}

/// The options of `redis-move finish`.
#[derive(Debug, Clone, Args)]
pub struct FinishArgs {
    /// The Redis that was copied.
    #[arg(long, value_name = "URL")]
    from: String,
    /// Compare while the writers still run. Then follow Redis until you have stopped them and
    /// pressed Enter, so that they pause only for seconds.
    #[arg(long)]
    wait: bool,
    /// Finish although some keys could not be copied.
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    sides: Sides,
}

#[derive(Debug, Clone, Args)]
struct Sides {
    /// The --name of the fronts.
    #[arg(long, default_value = "redis")]
    name: String,
    /// Read at most this many keys a second.
    #[arg(long, value_name = "KEYS")]
    rate: Option<NonZeroU32>,
    /// Continue a move although a node is down. If that node returns with an unconfirmed write of
    /// an earlier copy, the key may get stale contents.
    #[arg(long)]
    accept_missing_owners: bool,
    #[command(flatten)]
    login: RedisLogin,
}

/// How to log in at Redis.
#[derive(Debug, Clone, Args)]
pub struct RedisLogin {
    /// Read the password of Redis from this file. One in the URL is visible to other users.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The authority of Redis's certificate, PEM; by default those of the system.
    #[arg(long, value_name = "FILE")]
    redis_ca: Option<PathBuf>,
    /// A client certificate for Redis, PEM.
    #[arg(long, value_name = "FILE", requires = "redis_key")]
    redis_cert: Option<PathBuf>,
    /// The private key for --redis-cert, PEM.
    #[arg(long, value_name = "FILE", requires = "redis_cert")]
    redis_key: Option<PathBuf>,
}

/// Shows the progress: as a bar on a terminal, and otherwise as a line now and then.
struct Display {
    bar: ProgressBar,
    output: Output,
    /// When a line was last printed, and whether it was about following.
    printed: Cell<Option<(Stopwatch, bool)>>,
}

impl MoveCommand {
    /// Runs the command.
    pub async fn run(self, global: &GlobalOptions) -> anyhow::Result<Exit> {
        let output = global.output();
        match self {
            Self::Check {
                from,
                sample,
                login,
            } => {
                let server = login.open(&from).await?;
                print_fit(&check(&server, sample.get() as usize).await?, output)
            }
            Self::Copy(args) => args.run(global, &Display::new(output)).await,
            Self::Finish(args) => args.run(global, &Display::new(output)).await,
        }
    }
}

impl CopyArgs {
    async fn run(&self, global: &GlobalOptions, display: &Display) -> anyhow::Result<Exit> {
        let url = self
            .from
            .as_ref()
            .or(self.to.as_ref())
            .context("no Redis is named")?;
        let (server, client, keyspace) = self.sides.open(url, global).await?;
        let options = CopyOptions {
            mode: match (self.missing, self.replace) {
                (true, _) => Mode::Missing,
                (_, true) => Mode::Replace,
                _ => Mode::Empty,
            },
            rate: self.sides.rate,
            // A follower must outlast failures, and `finish` compares all keys again.
            accepts_missing_owners: self.sides.accept_missing_owners || self.follow,
            observer: &|progress| display.show(progress),
        };
        if self.to.is_some() {
            let buckets = keyspace.all_buckets();
            check_restored(&client, &buckets).await?;
            let exit = display.summarise(&copy_back(&keyspace, &server, options).await?)?;
            return check_restored(&client, &buckets).await.map(|()| exit);
        }
        let mut inbound = Inbound::claim(&server, &keyspace, options).await?;
        let copied = match self.follow {
            true => follow(&mut inbound, display).await,
            false => inbound.copy().await,
        };
        let exit = display.summarise(inbound.summary())?;
        copied.map(|()| exit)
    }
}

impl FinishArgs {
    async fn run(&self, global: &GlobalOptions, display: &Display) -> anyhow::Result<Exit> {
        let (server, _, keyspace) = self.sides.open(&self.from, global).await?;
        let options = CopyOptions {
            mode: Mode::Empty,
            accepts_missing_owners: self.sides.accept_missing_owners,
            rate: self.sides.rate,
            observer: &|progress| display.show(progress),
        };
        let finish = async |mut inbound: Inbound<'_>| {
            let verified = inbound
                .verify(self.wait.then(enter), self.accept_data_loss)
                .await;
            display.summarise(inbound.summary())?;
            verified?;
            inbound.finish().await
        };
        Box::pin(Inbound::claim_to_finish(
            &server, &keyspace, options, finish,
        ))
        .await?;
        display
            .output
            .note("the move is finished: start the application with the URL of a front");
        Ok(Exit::Done)
    }
}

impl Sides {
    async fn open(
        &self,
        url: &str,
        global: &GlobalOptions,
    ) -> anyhow::Result<(RedisServer, Client, Keyspace)> {
        let server = self.login.open(url).await?;
        let client = global.connect().await?;
        let keyspace = Keyspace::open(&client, &self.name).await?;
        Ok((server, client, keyspace))
    }
}

impl RedisLogin {
    async fn open(&self, url: &str) -> anyhow::Result<RedisServer> {
        let read = |file: &Option<PathBuf>| {
            let read = |file: &PathBuf| {
                fs::read(file).with_context(|| format!("{} cannot be read", file.display()))
            };
            file.as_ref().map(read).transpose()
        };
        let password = read(&self.password_file)?
            .map(|bytes| {
                views::text::of_file(&bytes).context("the password is neither UTF-8 nor UTF-16")
            })
            .transpose()?;
        let password = password.map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
        let tls = RedisTls {
            authority: read(&self.redis_ca)?,
            identity: read(&self.redis_cert)?
                .zip(read(&self.redis_key)?)
                .map(Into::into),
        };
        RedisServer::open(url, password, tls).await
    }
}

impl Display {
    fn new(output: Output) -> Self {
        Self {
            bar: progress_bar::draw(None, "{bar:30} {msg}"),
            output,
            printed: Cell::new(None),
        }
    }

    fn show(&self, progress: Progress) {
        let is_following = matches!(progress, Progress::Following { .. });
        let (text, line) = match progress {
            Progress::Compared(done, all) => {
                self.bar.set_length(all.unwrap_or(done));
                self.bar.set_position(done);
                let of = all.map(|all| format!(" of {}", group_digits(all)));
                let text = format!(
                    "compared {}{} keys",
                    group_digits(done),
                    of.unwrap_or_default()
                );
                (
                    text,
                    json!({ "v": 1, "event": "comparing", "done": done, "all": all }),
                )
            }
            Progress::Following {
                waiting,
                behind,
                refused,
            } => (
                format!(
                    "following: {} behind, {} waiting, {} not copied",
                    seconds(behind),
                    quantity(waiting as u64, "key"),
                    group_digits(refused as u64)
                ),
                json!({
                    "v": 1,
                    "event": "following",
                    "keys": waiting,
                    "refused": refused,
                    "behind_ms": milliseconds(behind),
                }),
            ),
            Progress::Waiting => {
                return self.note("`finish` is running, so this copy waits for its end");
            }
            Progress::Ready => {
                // An Enter from before the prompt is no answer. Only a terminal has such input to
                // discard.
                tcflush(std::io::stdin(), QueueSelector::IFlush).ok();
                if self.output.is_json() {
                    self.output.json(&json!({ "v": 1, "event": "ready" })).ok();
                }
                return self.note(PROMPT);
            }
            Progress::Interrupted(why) => {
                self.printed.set(None);
                return self.note(&format!(
                    "warning: {why}; everything will be compared again"
                ));
            }
        };
        let is_due = |(at, was_following): (Stopwatch, _)| {
            was_following != is_following || at.elapsed() > LINE_EVERY
        };
        if self.printed.get().is_none_or(is_due) {
            self.printed.set(Some((Stopwatch::start(), is_following)));
            if self.output.is_json() {
                // A closed output must not interrupt the copy. The summary reports it.
                self.bar.suspend(|| self.output.json(&line)).ok();
            } else if self.bar.is_hidden() {
                self.output.note(&text);
            }
        }
        self.bar.set_message(text);
    }

    fn is_following(&self) -> bool {
        self.printed
            .get()
            .is_some_and(|(_, is_following)| is_following)
    }

    fn note(&self, text: &str) {
        self.bar.suspend(|| self.output.note(text));
    }

    fn summarise(&self, summary: &Summary) -> anyhow::Result<Exit> {
        let Summary {
            written,
            deleted,
            unchanged,
            kept,
            refused,
        } = summary;
        self.bar.finish_and_clear();
        for ((database, key), why) in refused {
            if self.output.is_json() {
                let key = key.as_deref().map(bytes_json);
                self.output.json(&json!({
                    "v": 1,
                    "event": "refused",
                    "database": database,
                    "key": key,
                    "reason": why,
                }))?;
            } else {
                let key = key.as_ref().map(|key| format!(", key {}", escape(key)));
                let key = key.unwrap_or_default();
                self.output
                    .line(format_args!("not copied: database {database}{key}: {why}"))?;
            }
        }
        if self.output.is_json() {
            self.output.json(&json!({
                "v": 1,
                "event": "summary",
                "written": written,
                "deleted": deleted,
                "unchanged": unchanged,
                "kept": kept,
                "refused": refused.len(),
            }))?;
        } else {
            let written = quantity(*written, "key");
            let [deleted, unchanged, refused] =
                [*deleted, *unchanged, refused.len() as u64].map(group_digits);
            self.output.line(format_args!(
                "{written} written, {deleted} deleted, {unchanged} unchanged, {refused} not copied"
            ))?;
        }
        if *kept > 0 {
            self.output.note(format_args!(
                "warning: --missing has kept {} whose value or expiry differs from the source. \
                 If the source is newer, use --replace",
                quantity(*kept, "key")
            ));
        }
        Ok(if refused.is_empty() {
            Exit::Done
        } else {
            Exit::Failed
        })
    }
}

async fn follow(inbound: &mut Inbound<'_>, display: &Display) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = crate::sigterm::listen()?;
    tokio::select! {
        ended = inbound.follow() => match ended? {},
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    anyhow::ensure!(
        display.is_following(),
        "it was stopped before all keys were compared: run it again"
    );
    Ok(())
}

/// Completes when a line is read.
async fn enter() -> anyhow::Result<()> {
    let (pressed, wait) = oneshot::channel();
    // A read of standard input cannot be cancelled, so it must not keep the runtime alive.
    std::thread::spawn(move || pressed.send(std::io::stdin().lines().next()));
    wait.await?
        .context("the input has ended before Enter, so the move is not finished")??;
    Ok(())
}

fn print_fit(fit: &Fit, output: Output) -> anyhow::Result<Exit> {
    let fits = fit.commands.is_empty() && fit.keys.is_empty();
    let exit = if fits { Exit::Done } else { Exit::Degraded };
    if output.is_json() {
        let mut all = json!(fit);
        (all["v"], all["fits"]) = (json!(1), json!(fits));
        return Ok(output.json(&all).map(|()| exit)?);
    }
    let refused = output.styled(Style::Warning, "refused");
    for command in &fit.commands {
        let calls = quantity(command.count, "call");
        output.line(format_args!(
            "{refused}  {}, {calls}: {}",
            command.name, command.reason
        ))?;
    }
    for key in &fit.keys {
        let count = group_digits(key.count);
        output.line(format_args!(
            "{refused}  {count} of the keys read, such as {}: {}",
            key.name, key.reason
        ))?;
    }
    if fits {
        let ok = output.styled(Style::Good, "ok");
        output.line(format_args!(
            "{ok}       nothing that was seen would be refused"
        ))?;
    }
    output.line(format_args!(
        "space    about {} for three copies of {}, before compression",
        ByteSize(fit.bytes.saturating_mul(3)),
        quantity(fit.all_keys, "key")
    ))?;
    for text in &fit.unseen {
        output.line(format_args!(
            "{}     {text}",
            output.styled(Style::Dim, "note")
        ))?;
    }
    Ok(exit)
}

const LINE_EVERY: Duration = Duration::from_secs(5);
const PROMPT: &str = "all keys are compared: now stop the writers of Redis, and then press Enter";
