//! `starling gateway`: checks its options, and serves until a signal arrives.

use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use client_commands::connect::GlobalOptions;
use client_commands::exit::{Exit, UsageError};
use client_commands::output::Output;
use gateway::{Propagation, Server, Settings, TlsFiles, new_secret, read_token};
use starling::Client;
use starling::transport::{ChainPart, Role};

/// The options of `gateway`.
#[derive(Debug, Clone, Args)]
pub(crate) struct GatewayOptions {
    /// The address to listen on. Any but a loopback address needs TLS, or --allow-plain-http.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7490")]
    listen: SocketAddr,
    /// Read the token from this file: 16 characters or more. Without it, a new token is printed to
    /// the terminal.
    #[arg(long, value_name = "FILE", env = "STARLING_TOKEN_FILE")]
    token_file: Option<PathBuf>,
    /// Serve HTTPS with this chain of certificates, PEM.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// The private key for --tls-cert, PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// A DNS name under which clients reach the gateway; repeat it for several. `localhost` and IP
    /// addresses always work.
    #[arg(long = "host", value_name = "NAME")]
    hosts: Vec<String>,
    /// Also serve below this path, such as /starling, for a proxy that does not remove it.
    #[arg(long, value_name = "PATH", value_parser = parse_base_path)]
    base_path: Option<String>,
    /// Refuse every change.
    #[arg(long)]
    read_only: bool,
    /// Listen on any address without TLS, although the token and all data can then be overheard.
    #[arg(long, conflicts_with = "tls_cert")]
    allow_plain_http: bool,
    /// Use the certificate of an admin or a node, although the token then opens all buckets.
    #[arg(long)]
    allow_admin: bool,
}

/// Serves until a signal arrives.
pub(crate) async fn run(options: GatewayOptions, global: &GlobalOptions) -> anyhow::Result<Exit> {
    let output = global.output();
    let builder = global.builder()?;
    let is_admin =
        |part: &ChainPart| matches!(part, ChainPart::Leaf(Role::Admin(_) | Role::Node(_)));
    if !options.allow_admin
        && builder
            .certificate_expiries()
            .iter()
            .any(|expiry| is_admin(&expiry.certificate))
    {
        bail!(UsageError(IS_ADMIN.to_owned()));
    }
    let tls = options.tls_cert.as_ref().zip(options.tls_key.as_ref());
    let tls = tls
        .map(|(chain, key)| TlsFiles::read(chain, key))
        .transpose()?;
    if tls.is_none() && !options.listen.ip().is_loopback() && !options.allow_plain_http {
        bail!(UsageError(IS_PLAIN.to_owned()));
    }
    let is_terminal = io::stderr().is_terminal();
    let token = match &options.token_file {
        Some(file) => read_token(file)?,
        None if is_terminal => new_secret()?,
        None => bail!(UsageError(NO_TOKEN.to_owned())),
    };
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = client_commands::sigterm::listen()?;
    let client = builder.observer(Propagation).connect().await?;
    let settings = Settings {
        is_read_only: options.read_only,
        hosts: options.hosts,
        base_path: options.base_path,
        demo: None,
    };
    let config = tls.clone().map(TlsFiles::server_config).transpose()?;
    let server = Server::bind(options.listen, config, client.clone(), &token, settings).await?;
    if output.is_json() {
        output.json(&json!({ "v": 1, "url": server.url() }))?;
    } else {
        output.line(format_args!("listening on {}", server.url()))?;
    }
    if is_terminal {
        output.note(format_args!("dashboard, once: {}", server.new_link()?));
        if options.token_file.is_none() {
            output.note(format_args!("token: {token}"));
        }
    }
    let stop = async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    tokio::select! {
        () = server.serve(stop) => {}
        () = keep_renewing(&client, tls, output) => {}
    }
    client.close().await;
    Ok(Exit::Done)
}

/// Loads renewed certificates. Never returns.
async fn keep_renewing(client: &Client, tls: Option<Arc<TlsFiles>>, output: Output) {
    let mut reported = Vec::new();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let client = client.clone();
        let tls = tls.clone();
        let reload = move || {
            let own = client.reload_certificates().map_err(anyhow::Error::from);
            Vec::from_iter([own].into_iter().chain(tls.map(|files| files.reload())))
        };
        let mut errors = Vec::new();
        for result in tokio::task::spawn_blocking(reload)
            .await
            .unwrap_or_default()
        {
            match result {
                Ok(true) => output.note("a renewed certificate is in use"),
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

fn parse_base_path(text: &str) -> Result<String, &'static str> {
    let is_name = |name: &str| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        !name.is_empty() && name.bytes().all(is_plain)
    };
    let path = text.trim_matches('/');
    let is_valid = path.split('/').all(is_name);
    is_valid
        .then(|| format!("/{path}"))
        .ok_or("expected letters, digits, `-` and `_` between slashes")
}

const LOOK_EVERY: Duration = Duration::from_secs(5);
const IS_ADMIN: &str = "this certificate is an admin's or a node's, so the token would open all \
                        buckets; the gateway was not started: give it a client's certificate, or \
                        pass --allow-admin";
const IS_PLAIN: &str = "other machines could overhear the token on this address; the gateway was \
                        not started: pass --tls-cert and --tls-key, or --allow-plain-http";
const NO_TOKEN: &str = "a new token is only printed to a terminal; the gateway was not started: \
                        pass --token-file";
