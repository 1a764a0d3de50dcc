//! What `gateway` and `redis` share: who may reach them, renewed certificates, threads and signals.

use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use rustls::ServerConfig;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use client_commands::connect::GlobalOptions;
use client_commands::exit::UsageError;
use client_commands::output::Output;
use gateway::{TlsFiles, new_secret};
use listener::Credentials;
use runtime::config::Size;
use starling::transport::{ChainPart, Role};
use starling::{Client, ClientBuilder};

/// The options that protect a server whose token carries the rights of its certificate.
#[derive(Debug, Clone, Args)]
pub(super) struct ExposureOptions {
    /// Read a token of 16 characters or more from this file, or users with their passwords and
    /// rights. Changes apply within seconds. Without it, a new token is printed to the terminal.
    ///
    /// A file of users is in TOML, with a table for each user. `passwords` lists the user's
    /// passwords. `access` is `read`, `write` or `flush`; `write` also allows creating buckets,
    /// changing indexes and running scripts on keys. `databases` at a Redis front and `buckets` at
    /// a gateway say where. `dashboard = true` allows the dashboard and /v1/status, which show the
    /// names of all buckets.
    ///
    /// A file with a mistake is logged, and the previous users stay. A wrong password is answered
    /// after a second.
    #[arg(long, value_name = "FILE", env = "STARLING_TOKEN_FILE")]
    token_file: Option<PathBuf>,
    /// Serve TLS with this chain of certificates, PEM.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// The private key for --tls-cert, PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Use the certificate of an admin or a node, although the token then opens all buckets.
    #[arg(long)]
    allow_admin: bool,
    /// The memory for the requests and replies of all connections; 256MiB by default, and at least
    /// 4MiB. Above it, the connection that holds the most is closed.
    #[arg(long, value_name = "SIZE", value_parser = parse_memory)]
    pub(super) client_memory: Option<usize>,
    /// The threads that serve connections; by default one for each core, up to 8.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..))]
    threads: Option<u8>,
}

fn parse_memory(text: &str) -> Result<usize, String> {
    let bytes = Size::try_from(text.to_owned())?.bytes();
    (bytes >= 4 << 20)
        .then_some(bytes)
        .ok_or_else(|| "give at least 4MiB, so that the largest value fits".to_owned())
}

/// What has passed the checks.
pub(super) struct Exposure {
    pub(super) credentials: Credentials,
    /// A token that was made for this run, and has to be printed.
    pub(super) new_token: Option<String>,
    tls: Option<Arc<TlsFiles>>,
}

impl ExposureOptions {
    /// Starts the threads that serve connections.
    pub(super) fn runtime(&self) -> anyhow::Result<Runtime> {
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get().min(8));
        let mut builder = Builder::new_current_thread();
        if let threads @ 2.. = self.threads.map_or(cores, usize::from) {
            builder = Builder::new_multi_thread();
            builder.worker_threads(threads);
        }
        let runtime = builder.enable_all().build();
        runtime.context("the threads that serve connections cannot be started")
    }

    /// `plain` is the flag that allows any address without TLS, and whether it was given.
    pub(super) fn check(
        &self,
        global: &GlobalOptions,
        listen: SocketAddr,
        plain: (&str, bool),
    ) -> anyhow::Result<(ClientBuilder, Exposure)> {
        let builder = global.builder()?;
        let is_admin =
            |part: &ChainPart| matches!(part, ChainPart::Leaf(Role::Admin(_) | Role::Node(_)));
        if !self.allow_admin
            && builder
                .certificate_expiries()
                .iter()
                .any(|expiry| is_admin(&expiry.certificate))
        {
            bail!(UsageError(IS_ADMIN.to_owned()));
        }
        let tls = self.tls_cert.as_ref().zip(self.tls_key.as_ref());
        let tls = tls
            .map(|(chain, key)| TlsFiles::read(chain, key))
            .transpose()?;
        let (flag, allows_plain) = plain;
        if tls.is_none() && !listen.ip().is_loopback() && !allows_plain {
            bail!(UsageError(format!("{IS_PLAIN} {flag}")));
        }
        let (credentials, new_token) = match &self.token_file {
            Some(file) => (Credentials::read(file)?, None),
            None if io::stderr().is_terminal() => {
                let token = new_secret()?;
                (token.as_str().into(), Some(token))
            }
            None => bail!(UsageError(NO_TOKEN.to_owned())),
        };
        Ok((
            builder,
            Exposure {
                credentials,
                new_token,
                tls,
            },
        ))
    }
}

impl Exposure {
    pub(super) fn tls_config(&self) -> anyhow::Result<Option<ServerConfig>> {
        self.tls.clone().map(TlsFiles::server_config).transpose()
    }

    /// Loads renewed certificates and changed passwords until `serve` completes.
    pub(super) async fn renew_during<T>(
        &self,
        client: &Client,
        output: Output,
        serve: impl Future<Output = T>,
    ) -> T {
        tokio::select! {
            served = serve => served,
            never = keep_renewing(client, self, output) => match never {},
        }
    }
}

/// Logs what the server does to its clients, on standard error.
pub(super) fn start_log() -> anyhow::Result<()> {
    let lines = tracing_subscriber::fmt::layer().with_writer(io::stderr);
    tracing_subscriber::registry()
        .with(lines.with_ansi(false).with_target(false))
        .with(Targets::from_iter(
            ["starling_listener", "starling_redis"].map(|name| (name, Level::INFO)),
        ))
        .try_init()?;
    Ok(())
}

/// Returns a future that completes at SIGINT or SIGTERM. Both are caught from now on.
pub(super) fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = client_commands::sigterm::listen()?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

async fn keep_renewing(
    client: &Client,
    exposure: &Exposure,
    output: Output,
) -> std::convert::Infallible {
    let mut reported = Vec::new();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let client = client.clone();
        let (tls, credentials) = (exposure.tls.clone(), exposure.credentials.clone());
        let reload = move || {
            let own = client.reload_certificates().map_err(anyhow::Error::from);
            let certificates = [own].into_iter().chain(tls.map(|files| files.reload()));
            let certificates = certificates.map(|it| (it, "a renewed certificate is in use"));
            let passwords = (credentials.reload(), "the changed --token-file is in use");
            Vec::from_iter(certificates.chain([passwords]))
        };
        let mut errors = Vec::new();
        for (result, change) in tokio::task::spawn_blocking(reload)
            .await
            .unwrap_or_default()
        {
            match result {
                Ok(true) => output.note(change),
                Ok(false) => {}
                Err(error) => errors.push(format!("warning: {error:#}")),
            }
        }
        errors
            .iter()
            .filter(|error| !reported.contains(*error))
            .for_each(|error| output.note(error));
        reported = errors;
    }
}

const LOOK_EVERY: Duration = Duration::from_secs(5);
const IS_ADMIN: &str = "this certificate is an admin's or a node's, so the token would open all \
                        buckets; nothing was started: use a client's certificate, or pass \
                        --allow-admin";
const IS_PLAIN: &str = "other machines could overhear the token on this address; nothing was \
                        started: pass --tls-cert and --tls-key, or";
const NO_TOKEN: &str =
    "a new token is only printed to a terminal; nothing was started: pass --token-file";
