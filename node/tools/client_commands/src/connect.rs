//! Connects to the cluster that the options and environment variables name.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

use super::exit::UsageError;
use super::output::{Color, Output};
use ring::NodeId;
use starling::{Client, ClientBuilder, Observation, Observer, Scope, Tls, TraceParent};
use views::clock;

/// Options of all commands.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Options of all commands")]
pub struct GlobalOptions {
    /// A node to connect to first: `host:port` (repeatable), or one URL such as
    /// `starling://h1:7401,h2:7401/?ca=FILE&cert=FILE&key=FILE`. One reachable node is enough. With
    /// `host:port`, the files of the variable still apply. --ca, --cert and --key override the
    /// files of a URL. On a node, the default is that node, with its certificate.
    #[arg(
        short,
        long = "seed",
        global = true,
        env = "STARLING_URL",
        value_name = "NODE|URL"
    )]
    pub seeds: Vec<String>,
    /// Certificate of the cluster's authority, PEM.
    #[arg(long, global = true, env = "STARLING_CA", value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// The client's certificate, PEM.
    #[arg(long, global = true, env = "STARLING_CERT", value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// Private key of the client's certificate, PEM.
    // The id is not `key`, because other commands have an argument KEY.
    #[arg(
        id = "private_key",
        long = "key",
        global = true,
        env = "STARLING_KEY",
        value_name = "FILE"
    )]
    pub key: Option<PathBuf>,
    #[command(flatten)]
    pub request: RequestOptions,
    /// The regions in which reads and writes need their quorum: the client's, or each one.
    #[arg(long, global = true, value_enum, default_value = "local")]
    pub scope: ScopeOption,
    /// Print where the time of each request for data went: in the queue of the node, in its store,
    /// and at each peer.
    #[arg(long, global = true)]
    pub explain: bool,
    /// Give way to live traffic. Imports, exports, backups and restores always do.
    #[arg(long, global = true)]
    pub background: bool,
    /// When to use colour. The variable `NO_COLOR` turns it off, too.
    #[arg(
        long,
        global = true,
        value_enum,
        default_value = "auto",
        value_name = "WHEN"
    )]
    pub color: Color,
}

/// The values of `--scope`.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum ScopeOption {
    Local,
    Each,
}

/// Options of a single request. A line of the demo's shell accepts them too.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Options of all commands")]
pub struct RequestOptions {
    /// Time limit for one operation, all attempts together; 5s if neither this nor the URL sets
    /// one. It also limits the first connection.
    #[arg(
        long,
        global = true,
        env = "STARLING_TIMEOUT",
        value_parser = starling::parse_duration,
        value_name = "DURATION"
    )]
    pub timeout: Option<Duration>,
    /// Print the result as JSON objects, one per line, with `"v": 1` as their version.
    #[arg(long, global = true)]
    pub json: bool,
    /// For operations on keys: a command that shares this file with earlier ones either sees what
    /// they have read and written, whichever node answers, or fails. An empty or missing file
    /// starts a session.
    #[arg(long, global = true, value_name = "FILE")]
    pub session: Option<PathBuf>,
}

impl GlobalOptions {
    /// Refuses `--scope each` for a watch, which shows what has arrived in its region.
    pub fn refuse_scope_of_watch(&self) -> anyhow::Result<()> {
        match self.scope {
            ScopeOption::Each => bail!(UsageError(NO_SCOPE.to_owned())),
            ScopeOption::Local => Ok(()),
        }
    }

    /// Returns how to print.
    pub fn output(&self) -> Output {
        Output::new(self.request.json, self.color)
    }

    /// Connects to the cluster.
    pub async fn connect(&self) -> anyhow::Result<Client> {
        Ok(self.prioritised(self.builder()?.connect().await?))
    }

    /// Applies `--background` to a client.
    pub fn prioritised(&self, client: Client) -> Client {
        if self.background {
            client.background()
        } else {
            client
        }
    }

    /// Returns the settings of the client, and warns of certificates that expire soon.
    pub fn builder(&self) -> anyhow::Result<ClientBuilder> {
        let seeds: Vec<String> = self
            .seeds
            .iter()
            .map(|seed| seed.trim().to_owned())
            .filter(|seed| !seed.is_empty())
            .collect();
        let [first, others @ ..] = seeds.as_slice() else {
            bail!(UsageError(NO_SEED.to_owned()));
        };
        let Some(url) = first.strip_prefix(SCHEME) else {
            // Parsing it as a URL explains what is wrong with another scheme, or with quotes.
            if let Some(not_a_node) = seeds.iter().find(|seed| seed.contains(NEVER_IN_ADDRESS)) {
                return Ok(self.adjust(Client::builder_of_url(not_a_node)?));
            }
            return self.builder_for(seeds);
        };
        if !others.is_empty() {
            bail!(UsageError(
                "a URL must list all seeds; nothing was sent: pass one URL, and no other --seed"
                    .to_owned()
            ));
        }
        match url.split_once('?') {
            Some((nodes, query)) if !query.is_empty() => self.builder_with(nodes, query),
            _ => {
                let seeds = url.trim_end_matches(['/', '?']).split(',');
                self.builder_for(seeds.map(str::to_owned).collect())
            }
        }
    }

    /// Returns whether an option or a variable names a certificate.
    pub fn names_certificates(&self) -> bool {
        self.ca.is_some()
            || self.cert.is_some()
            || self.key.is_some()
            || parameters_of_variable().is_some()
    }

    /// An option overrides the URL's file, and that overrides a variable such as `STARLING_CERT`.
    fn builder_with(&self, nodes: &str, query: &str) -> anyhow::Result<ClientBuilder> {
        let option = |file: &Option<PathBuf>, variable| {
            let variable = std::env::var_os(variable).map(PathBuf::from);
            file.clone().filter(|_| *file != variable)
        };
        let ca = option(&self.ca, "STARLING_CA");
        let cert = option(&self.cert, "STARLING_CERT");
        let key = option(&self.key, "STARLING_KEY");
        if cert.is_some() != key.is_some() {
            bail!(UsageError(UNPAIRED_KEY.to_owned()));
        }
        let mut parameters = Vec::from_iter(query.split('&').map(str::to_owned));
        for (name, file) in [("ca=", ca), ("cert=", cert), ("key=", key)] {
            let Some(file) = file else { continue };
            let path = percent_encode(file.as_os_str().as_encoded_bytes(), NON_ALPHANUMERIC);
            parameters.retain(|parameter| !parameter.starts_with(name));
            parameters.push(format!("{name}{path}"));
        }
        let url = format!("{SCHEME}{nodes}?{}", parameters.join("&"));
        Ok(self.adjust(Client::builder_of_url(&url)?))
    }

    fn builder_for(&self, seeds: Vec<String>) -> anyhow::Result<ClientBuilder> {
        if let Some(parameters) = parameters_of_variable().filter(|_| self.ca.is_none()) {
            return self.builder_with(&seeds.join(","), &parameters);
        }
        let Some(ca) = &self.ca else {
            bail!(UsageError(NO_CA.to_owned()))
        };
        let tls = match (&self.cert, &self.key) {
            (Some(cert), Some(key)) => Tls::ca_file(ca).identity_files(cert, key),
            (None, None) => Tls::ca_file(ca),
            _ => bail!(UsageError(UNPAIRED_KEY.to_owned())),
        };
        let builder = Client::builder()
            .seeds(seeds)
            .tls(tls)
            .app_name("starling command");
        Ok(self.adjust(builder))
    }

    fn adjust(&self, builder: ClientBuilder) -> ClientBuilder {
        let builder = match self.request.timeout {
            Some(timeout) => builder.timeout(timeout).connect_timeout(timeout),
            None => builder,
        };
        let builder = builder.scope(match self.scope {
            ScopeOption::Local => Scope::Local,
            ScopeOption::Each => Scope::Each,
        });
        let notes = self.output();
        let builder =
            builder.on_notice(move |notice| notes.note(format_args!("warning: {notice}")));
        let header = std::env::var("TRACEPARENT").unwrap_or_default();
        let parent = TraceParent::parse(&header);
        let output = self.explain.then(|| self.output());
        let builder = match (parent, output) {
            (None, None) => builder,
            _ => builder.observer(Tracing { parent, output }),
        };
        let expiries = builder.certificate_expiries();
        let now = clock::wall();
        for expiry in expiries.iter().filter(|expiry| expiry.is_near(now)) {
            let what = expiry.describe(now);
            let next = expiry.advice();
            self.output()
                .note(format_args!("warning: {what}. Next: {next}"));
        }
        builder
    }
}

/// Passes the trace of the calling program on, and prints explanations.
struct Tracing {
    parent: Option<TraceParent>,
    output: Option<Output>,
}

impl Observer for Tracing {
    fn operation_ended(&self, _: &Observation<'_>) {}

    fn trace_parent(&self) -> Option<TraceParent> {
        self.parent
    }

    fn wants_explanations(&self) -> bool {
        self.output.is_some()
    }

    fn explained(&self, explanation: &str) {
        self.output.inspect(|output| output.note(explanation));
    }
}

impl RequestOptions {
    /// Refuses `--session`, for commands that are not about keys.
    pub fn refuse_session(&self) -> anyhow::Result<()> {
        match self.session {
            Some(_) => bail!(UsageError(NO_SESSION.to_owned())),
            None => Ok(()),
        }
    }
}

/// Returns what follows the `?` in `STARLING_URL`.
fn parameters_of_variable() -> Option<String> {
    let url = std::env::var("STARLING_URL").ok()?;
    let (_, parameters) = url.trim().strip_prefix(SCHEME)?.split_once('?')?;
    (!parameters.is_empty()).then(|| parameters.to_owned())
}

/// Finds a node by its name, or by the first digits of its id.
pub(crate) fn find_node(client: &Client, text: &str) -> anyhow::Result<NodeId> {
    let map = client.topology();
    if let Some(node) = map.nodes().find(|node| node.name == text) {
        return Ok(node.node);
    }
    let has_prefix = |node: &NodeId| !text.is_empty() && node.to_string().starts_with(text);
    let mut found = map.nodes().map(|node| node.node).filter(has_prefix);
    match (found.next(), found.next()) {
        (Some(node), None) => Ok(node),
        (Some(_), Some(_)) => {
            bail!(UsageError(format!(
                "the ids of several nodes start with {text}; nothing was sent: give more digits"
            )))
        }
        (None, _) => {
            let names: Vec<&str> = map.nodes().map(|node| node.name.as_str()).collect();
            let known = names.join(", ");
            bail!(UsageError(format!(
                "there is no node {text}; nothing was sent: the nodes are {known}"
            )))
        }
    }
}

const SCHEME: &str = "starling://";
const NEVER_IN_ADDRESS: [char; 4] = ['/', '"', '\'', '`'];
const NO_SEED: &str = "no node was specified, so nothing was sent: use --seed host:port, or set \
                       STARLING_URL (`starling demo` prints one to copy)";
const NO_SESSION: &str =
    "--session is only for operations on keys; nothing was done: omit the option";
const NO_CA: &str = "no certificate authority was specified, so nothing was sent: use --ca FILE, \
                     or set STARLING_CA (connections always use TLS)";
const UNPAIRED_KEY: &str = "--cert and --key must be used together; nothing was sent: pass both or \
                            neither. The key that encrypts backups is --key-file";
const NO_SCOPE: &str =
    "a watch shows the writes of other regions as they arrive; nothing was done: omit --scope";
