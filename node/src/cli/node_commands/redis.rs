//! `starling redis`: checks its options, and serves until a signal arrives.

use std::net::SocketAddr;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use super::exposure::{ExposureOptions, start_log, stop_signal};
use client_commands::connect::GlobalOptions;
use client_commands::exit::Exit;
use redis_front::{Server, Settings};
use runtime::config::parse_listen_address;

/// The options of `redis`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RedisOptions {
    /// The address to listen on. An address other than loopback needs TLS, or --allow-plain.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:6379")]
    #[arg(value_parser = parse_listen_address)]
    listen: SocketAddr,
    #[command(flatten)]
    exposure: ExposureOptions,
    /// Keep the keys with this prefix linearizable, as locks need it; repeat it for several. All
    /// fronts of one --name need the same prefixes.
    ///
    /// To change them, stop all fronts, run `starling delete NAME-settings strong-prefixes`, and
    /// start a front with the new options. That front refuses to start if an existing key would
    /// become strong or stop being strong, because it would not find that key.
    ///
    /// Delete such keys first, or let them expire. To keep them, run `export --redis` before the
    /// change and `import --redis` after it, for each database, and start with
    /// --accept-hidden-keys.
    #[arg(long = "strong", value_name = "PREFIX", value_parser = parse_prefix)]
    strong_prefixes: Vec<String>,
    /// The same for the keys that match this pattern, as KEYS takes it: '*_LOCK'.
    #[arg(long = "strong-pattern", value_name = "PATTERN", value_parser = parse_pattern)]
    strong_patterns: Vec<String>,
    /// Store changed --strong and --strong-pattern options although existing keys are then no
    /// longer found.
    #[arg(long)]
    accept_hidden_keys: bool,
    /// Run a MULTI that writes several keys, for libraries that use it as a pipeline. It is atomic
    /// only for each key: others can see it half done, and a failure can leave it so. It is still
    /// refused if it has a condition such as NX.
    #[arg(long)]
    allow_partial_multi: bool,
    /// Confirm that the applications of this --name need no lock that is not strong, and no MULTI
    /// that writes several keys. A name that was first used before 0.7.0 needs this once, or its
    /// fronts do not start.
    ///
    /// The cluster stores the confirmation. Restoring a backup from before it takes it back.
    #[arg(long)]
    strict: bool,
    /// Refuse Lua scripts. Some rate limiters then let everything pass, without an error.
    #[arg(long)]
    no_scripts: bool,
    /// The prefix of its bucket names: database 0 is NAME-0.
    #[arg(long, default_value = "redis", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Serve /livez, /readyz and /metrics on this address, without a token.
    ///
    /// /readyz fails while no node can be reached. /readyz?quorum also fails while most keys of the
    /// databases lack a quorum, and INFO then shows `aof_last_write_status:err`.
    #[arg(long, value_name = "IP:PORT")]
    http: Option<SocketAddr>,
    /// Listen on any address without TLS, although the token and all data can then be overheard.
    #[arg(long, conflicts_with = "tls_cert")]
    allow_plain: bool,
}

/// A pattern would match no key, and the locks would silently be ordinary keys.
pub(super) fn parse_prefix(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('*') {
        return Err("give a prefix such as `lock:`; it is not a pattern, unlike --strong-pattern");
    }
    Ok(text.to_owned())
}

/// A prefix would match only one key, with the same effect.
pub(super) fn parse_pattern(text: &str) -> Result<String, &'static str> {
    if text.len() > 256 || !text.contains(['*', '?', '[']) {
        return Err("give a pattern of up to 256 bytes, such as '*_LOCK'; --strong takes a prefix");
    }
    Ok(text.to_owned())
}

/// Serves until a signal arrives.
pub(crate) fn run(options: RedisOptions, global: &GlobalOptions) -> anyhow::Result<Exit> {
    options.exposure.runtime()?.block_on(serve(options, global))
}

async fn serve(options: RedisOptions, global: &GlobalOptions) -> anyhow::Result<Exit> {
    let output = global.output();
    let plain = ("--allow-plain", options.allow_plain);
    let (builder, exposure) = options.exposure.check(global, options.listen, plain)?;
    let stop = stop_signal()?;
    start_log()?;
    let client = global.prioritised(builder.connect().await?);
    let prefixes = options
        .strong_prefixes
        .iter()
        .map(|prefix| format!("{prefix}*"));
    let locks = match &Vec::from_iter(prefixes.chain(options.strong_patterns.clone()))[..] {
        [] => "no key".to_owned(),
        patterns => format!("only keys that match {}", patterns.join(" or ")),
    };
    let settings = Settings {
        name: options.name,
        strong_prefixes: options.strong_prefixes.into_iter().collect(),
        strong_patterns: options.strong_patterns.into_iter().collect(),
        makes_strict: options.strict,
        allows_partial_multi: options.allow_partial_multi,
        accepts_hidden_keys: options.accept_hidden_keys,
        runs_scripts: !options.no_scripts,
        client_memory: options.exposure.client_memory,
    };
    let tls = exposure.tls_config()?;
    let scheme = if tls.is_some() { "rediss" } else { "redis" };
    let mut server = Server::bind(
        options.listen,
        tls,
        client.clone(),
        exposure.credentials.clone(),
        settings,
    )
    .await?;
    let http = match options.http {
        Some(address) => Some(server.bind_http(address).await?),
        None => None,
    };
    let url = format!("{scheme}://{}", server.address());
    if output.is_json() {
        output.json(&json!({ "v": 1, "url": url, "http": http }))?;
    } else {
        output.line(format_args!("listening on {url}"))?;
    }
    output.note(format_args!(
        "note: {locks} can be used as a lock; see --strong"
    ));
    if let Some(token) = &exposure.new_token {
        output.note(format_args!("token: {token}"));
    }
    let served = exposure
        .renew_during(&client, output, server.serve(stop))
        .await;
    client.close().await;
    served.map(|()| Exit::Done)
}
