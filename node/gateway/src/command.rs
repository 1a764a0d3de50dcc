//! The command line of the gateway.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use clap::Args;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use crate::secrets::new_secret;
use crate::server::Server;
use crate::state::Settings;
use crate::trace::Propagation;
use starling::transport::{ChainPart, Role};
use starling_cli::connect::GlobalOptions;
use starling_cli::exit::{Exit, UsageError};

/// The options of `gateway`.
#[derive(Debug, Clone, Args)]
pub struct GatewayOptions {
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
pub async fn run(options: GatewayOptions, global: &GlobalOptions) -> anyhow::Result<Exit> {
    let (output, builder) = (global.output(), global.builder()?);
    let is_admin =
        |part: &ChainPart| matches!(part, ChainPart::Leaf(Role::Admin(_) | Role::Node(_)));
    if !options.allow_admin
        && builder
            .certificate_expiries()
            .iter()
            .any(|it| is_admin(&it.certificate))
    {
        bail!(UsageError(IS_ADMIN.to_owned()));
    }
    let tls = options.tls_cert.as_ref().zip(options.tls_key.as_ref());
    let tls = tls.map(|(chain, key)| tls_config(chain, key)).transpose()?;
    if tls.is_none() && !options.listen.ip().is_loopback() && !options.allow_plain_http {
        bail!(UsageError(IS_PLAIN.to_owned()));
    }
    let is_terminal = io::stderr().is_terminal();
    let token = match &options.token_file {
        Some(file) => read_token(file)?,
        None if is_terminal => new_secret()?,
        None => bail!(UsageError(NO_TOKEN.to_owned())),
    };
    let (mut interrupt, mut terminate) = (
        signal(SignalKind::interrupt())?,
        starling_cli::sigterm::listen()?,
    );
    let client = builder.observer(Propagation).connect().await?;
    let settings = Settings {
        is_read_only: options.read_only,
        hosts: options.hosts,
        demo: None,
    };
    let server = Server::bind(options.listen, tls, client.clone(), &token, settings).await?;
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
    server.serve(stop).await;
    client.close().await;
    Ok(Exit::Done)
}

fn read_token(file: &Path) -> anyhow::Result<String> {
    let mut text = String::new();
    let read = File::open(file).and_then(|it| it.take(4_096).read_to_string(&mut text));
    read.with_context(|| format!("the token in {} cannot be read", file.display()))?;
    let token = text.trim();
    if token.len() < 16 || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        bail!(
            "{} does not hold a token of 16 or more characters without spaces; the gateway was \
             not started: make one with `head -c 24 /dev/urandom | base64`",
            file.display()
        );
    }
    Ok(token.to_owned())
}

fn tls_config(chain: &Path, key: &Path) -> anyhow::Result<ServerConfig> {
    let unreadable = |file: &Path| format!("{} cannot be read as PEM", file.display());
    let certificates = CertificateDer::pem_file_iter(chain).and_then(Iterator::collect);
    let certificates = certificates.with_context(|| unreadable(chain))?;
    let key = PrivateKeyDer::from_pem_file(key).with_context(|| unreadable(key))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let config = builder
        .with_no_client_auth()
        .with_single_cert(certificates, key);
    config.context("--tls-cert and --tls-key do not belong together")
}

const IS_ADMIN: &str = "this certificate is an admin's or a node's, so the token would open all \
                        buckets; the gateway was not started: give it a client's certificate, or \
                        pass --allow-admin";
const IS_PLAIN: &str = "other machines could overhear the token on this address; the gateway was \
                        not started: pass --tls-cert and --tls-key, or --allow-plain-http";
const NO_TOKEN: &str = "a new token is only printed to a terminal; the gateway was not started: \
                        pass --token-file";
