//! `starling gateway`: checks its options, and serves until a signal arrives.

use std::io::{self, IsTerminal};
use std::net::SocketAddr;

use clap::Args;
use serde_json::json;

use super::exposure::{ExposureOptions, start_log, stop_signal};
use client_commands::connect::GlobalOptions;
use client_commands::exit::Exit;
use gateway::{Propagation, Server, Settings};
use runtime::config::parse_listen_address;

/// The options of `gateway`.
#[derive(Debug, Clone, Args)]
pub(crate) struct GatewayOptions {
    /// The address to listen on. An address other than loopback needs TLS, or --allow-plain-http.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7490")]
    #[arg(value_parser = parse_listen_address)]
    listen: SocketAddr,
    #[command(flatten)]
    exposure: ExposureOptions,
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
}

/// Serves until a signal arrives.
pub(crate) fn run(options: GatewayOptions, global: &GlobalOptions) -> anyhow::Result<Exit> {
    options.exposure.runtime()?.block_on(serve(options, global))
}

async fn serve(options: GatewayOptions, global: &GlobalOptions) -> anyhow::Result<Exit> {
    let output = global.output();
    let plain = ("--allow-plain-http", options.allow_plain_http);
    let (builder, exposure) = options.exposure.check(global, options.listen, plain)?;
    let stop = stop_signal()?;
    start_log()?;
    let client = global.prioritised(builder.observer(Propagation).connect().await?);
    let settings = Settings {
        is_read_only: options.read_only,
        hosts: options.hosts,
        base_path: options.base_path,
        client_memory: options.exposure.client_memory,
        demo: None,
    };
    let config = exposure.tls_config()?;
    let server = Server::bind(
        options.listen,
        config,
        client.clone(),
        exposure.credentials.clone(),
        settings,
    )
    .await?;
    if output.is_json() {
        output.json(&json!({ "v": 1, "url": server.url() }))?;
    } else {
        output.line(format_args!("listening on {}", server.url()))?;
    }
    if io::stderr().is_terminal() {
        output.note(format_args!("dashboard, once: {}", server.new_link()?));
    }
    if let Some(token) = &exposure.new_token {
        output.note(format_args!("token: {token}"));
    }
    exposure
        .renew_during(&client, output, server.serve(stop))
        .await;
    client.close().await;
    Ok(Exit::Done)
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
