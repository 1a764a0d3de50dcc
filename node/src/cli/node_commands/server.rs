//! `starling server`: runs a node until it is told to stop.
//!
//! The first SIGTERM or SIGINT shuts the node down gracefully. The second one stops it immediately,
//! which only makes the next start slower. SIGHUP reloads what can change. With
//! `--exit-with-parent`, the node also shuts down when its standard input is closed; `starling
//! demo` starts its nodes in this way. A service manager such as systemd is told when the node
//! listens, that it still answers, and when it begins to stop.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use sd_notify::NotifyState;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::{FilterExt, Targets, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt, reload};

use super::config::ConfigPath;
use client_commands::exit::Exit;
use client_commands::terminal::{Content, EscapingWriter};
use runtime::config::{LogFormat, LogLevel, LogSection};
use runtime::http::fetch;
use runtime::{AUDIT_TARGET, LogQueue, Node, Stopper};

/// How to run a node.
#[derive(Debug, Clone, Args)]
pub(crate) struct ServerOptions {
    #[command(flatten)]
    file: ConfigPath,
    /// Stop when standard input is closed, which happens when the parent process exits.
    #[arg(long)]
    exit_with_parent: bool,
}

/// The signals that a node handles.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    /// Tools that rotate logs send this one and the next.
    user_1: Signal,
    user_2: Signal,
}

/// Runs a node.
pub(crate) fn run(options: &ServerOptions) -> anyhow::Result<Exit> {
    let log = LogQueue::start().context("the log cannot be started, so the node cannot run")?;
    let result = serve(options, log);
    LogQueue::drain();
    result
}

fn serve(options: &ServerOptions, mut log: LogQueue) -> anyhow::Result<Exit> {
    let (config, warnings) = options.file.load()?;
    let set_level = start_log(&config.log, log)?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context(NO_HANDLERS)?;
    // A start can take long, and these signals must not end it.
    let hangup = listen(&runtime, SignalKind::hangup())?;
    let user_1 = listen(&runtime, SignalKind::user_defined1())?;
    let user_2 = listen(&runtime, SignalKind::user_defined2())?;
    let node = Node::start(config)?;
    let signals = Signals {
        terminate: listen(&runtime, SignalKind::terminate())?,
        interrupt: listen(&runtime, SignalKind::interrupt())?,
        hangup,
        user_1,
        user_2,
    };
    let stopper = node.stopper();
    let reloader = node.reloader();
    let file = options.file.clone();
    let reload = move || {
        tracing::info!("SIGHUP: reloading the certificates and the configuration");
        let loaded = file
            .load()
            .inspect_err(|error| tracing::warn!(%error, "{KEEPS_CONFIGURATION}"));
        let config = loaded.ok().map(|(config, _)| config);
        reloader(config.as_ref());
        config.inspect(|config| set_level(config.log.level));
    };
    thread::Builder::new()
        .name("signals".to_owned())
        .spawn(move || runtime.block_on(signals.handle(&stopper, reload)))?;
    let listening = format!(
        "node {} is listening on {} (QUIC) and {} (HTTP)",
        node.node_id(),
        node.quic_address(),
        node.http_address()
    );
    // "Ready" means that the node listens, not that clients can use it: a new node waits for
    // `starling init`, however long that takes.
    notify(&[NotifyState::Ready, NotifyState::Status(&listening)]);
    log.write_all(format!("{listening}\n").as_bytes())?;
    if let Some(timeout) = sd_notify::watchdog_enabled() {
        let http = node.http_address();
        thread::Builder::new()
            .name("watchdog".to_owned())
            .spawn(move || feed_watchdog(http, timeout))?;
    }
    if options.exit_with_parent {
        let stopper = node.stopper();
        let watch = move || {
            wait_until_stdin_closes();
            stop(&stopper);
        };
        thread::Builder::new()
            .name("parent".to_owned())
            .spawn(watch)?;
    }
    node.wait()?;
    Ok(Exit::Done)
}

/// Returns the filter of the log. `STARLING_LOG` can set another level, also for single modules.
fn log_filter(level: LogLevel) -> anyhow::Result<EnvFilter> {
    let level = match level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    let directives = std::env::var("STARLING_LOG").unwrap_or_default();
    EnvFilter::builder()
        .with_default_directive(level.into())
        .parse(with_all_crates(&directives))
        .context("the variable STARLING_LOG is not a log filter; nothing was started")
}

/// Starts the log on stderr. Returns a function that changes its level.
fn start_log(section: &LogSection, queue: LogQueue) -> anyhow::Result<impl Fn(LogLevel) + use<>> {
    let (filter, handle) = reload::Layer::new(log_filter(section.level)?);
    // Errors can quote text that a client has sent.
    let stderr = |content| fmt::layer().with_writer(move || EscapingWriter(queue, content));
    let log = match section.format {
        LogFormat::Text => stderr(Content::Lines).with_ansi(false).boxed(),
        LogFormat::Json => stderr(Content::Json).json().boxed(),
    };
    // Without a hint, every debug event would reach the filter only to be dropped.
    let others = filter_fn(|metadata| metadata.target() != AUDIT_TARGET)
        .with_max_level_hint(LevelFilter::TRACE);
    let log = log.with_filter(filter.and(others));
    // No level and no filter turns the audit log off, and it is always JSON.
    let audit = stderr(Content::Json).json().flatten_event(true);
    let audit = audit.with_filter(Targets::new().with_target(AUDIT_TARGET, LevelFilter::INFO));
    // With `and_then`, the level of the audit log would limit the other one too.
    let started = tracing_subscriber::registry()
        .with(vec![log.boxed(), audit.boxed()])
        .try_init();
    started.map_err(|error| anyhow::anyhow!("logging cannot be set up: {error}"))?;
    Ok(move |level| {
        // The variable was valid at the start, and the log lasts as long as the process.
        if let Ok(filter) = log_filter(level) {
            handle.reload(filter).ok();
        }
    })
}

impl Signals {
    /// Shuts the node down at the first request to stop, and ends the process at the second.
    async fn handle(mut self, stopper: &Stopper, reload: impl Fn()) {
        self.wait_for_stop(&reload).await;
        tracing::info!("shutting down; a second signal stops the node immediately");
        stop(stopper);
        self.wait_for_stop(&reload).await;
        LogQueue::drain();
        std::process::exit(1);
    }

    async fn wait_for_stop(&mut self, reload: &impl Fn()) {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return,
                _ = self.interrupt.recv() => return,
                _ = self.hangup.recv() => reload(),
                _ = self.user_1.recv() => tracing::info!("SIGUSR1 is ignored"),
                _ = self.user_2.recv() => tracing::info!("SIGUSR2 is ignored"),
            }
        }
    }
}

/// Installs the handler of a signal. From now on none is missed.
fn listen(runtime: &Runtime, kind: SignalKind) -> anyhow::Result<Signal> {
    let _entered = runtime.enter();
    signal(kind).context(NO_HANDLERS)
}

fn stop(stopper: &Stopper) {
    notify(&[NotifyState::Stopping]);
    stopper.stop();
}

/// Rewrites the directives of a log filter so that `starling_node` means all crates of a node, and
/// `starling_node::store` means `starling_store`.
fn with_all_crates(directives: &str) -> String {
    let mut all = Vec::new();
    for directive in directives.split(',') {
        all.push(directive.to_owned());
        let Some(rest) = directive.strip_prefix("starling_node") else {
            continue;
        };
        for name in ["protocol", "store", "runtime"] {
            let rest = match rest.strip_prefix("::") {
                Some(path) => path.strip_prefix(name),
                None => Some(rest),
            };
            all.extend(rest.map(|rest| format!("starling_{name}{rest}")));
        }
    }
    all.join(",")
}

/// Reports the state of the node to the service manager, if `NOTIFY_SOCKET` names one.
fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "the state of the node could not be reported to the service \
                                manager");
    }
}

/// Tells the service manager that the node is alive, for as long as the node answers over HTTP. The
/// service manager restarts the node if it hears nothing for `timeout`.
fn feed_watchdog(http: SocketAddr, timeout: Duration) {
    loop {
        if let Ok(Ok((200, _))) = crate::cli::block_on(fetch(http, "/livez")) {
            notify(&[NotifyState::Watchdog]);
        }
        thread::sleep(timeout / 4);
    }
}

/// Blocks until standard input is closed.
pub(crate) fn wait_until_stdin_closes() {
    let mut buffer = [0; 256];
    let mut input = std::io::stdin().lock();
    // The content is ignored. An error also means that the input is gone.
    while input.read(&mut buffer).is_ok_and(|length| length > 0) {}
}

const KEEPS_CONFIGURATION: &str =
    "the node keeps its configuration; correct the file before the next start";
const NO_HANDLERS: &str = "signal handlers cannot be installed, so the node cannot run";

#[cfg(test)]
mod tests {
    use super::with_all_crates;

    #[test]
    fn a_log_filter_for_the_node_covers_its_crates() {
        assert_eq!(
            with_all_crates("warn,starling_node=debug"),
            "warn,starling_node=debug,starling_protocol=debug,starling_store=debug,\
             starling_runtime=debug"
        );
        assert_eq!(
            with_all_crates("starling_node::store::rocks=trace"),
            "starling_node::store::rocks=trace,starling_store::rocks=trace"
        );
        assert_eq!(with_all_crates(""), "");
    }
}
