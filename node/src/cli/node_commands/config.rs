//! `starling config`: checks a node's configuration, or prints an example.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::bail;
use clap::{Args, Subcommand};

use client_commands::exit::Exit;
use client_commands::output::Output;
use ring::Address;
use runtime::check;
use runtime::config::{Config, ConfigError};

/// The option that names a node's configuration file.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigPath {
    /// The node's configuration file; `starling config example` prints one. Variables such as
    /// `STARLING_NODE_NAME` override its keys.
    #[arg(
        short,
        long,
        default_value = DEFAULT_FILE,
        value_name = "FILE"
    )]
    pub(crate) config: PathBuf,
}

impl Default for ConfigPath {
    fn default() -> Self {
        Self {
            config: DEFAULT_FILE.into(),
        }
    }
}

impl ConfigPath {
    /// Returns whether a file or a variable configures a node.
    pub(crate) fn exists(&self) -> bool {
        !self.is_absent() || !Config::variables().is_empty()
    }

    /// Reads the file and the variables. Returns warnings too.
    pub(crate) fn load(&self) -> Result<(Config, Vec<String>), ConfigError> {
        let mut variables = Config::variables();
        let config = if self.is_absent() && !variables.is_empty() {
            Config::default()
        } else {
            Config::load(&self.config)?
        };
        let config = config.with_variables(&mut variables)?;
        let mut warnings = config.storage.warnings();
        // Not an error: Kubernetes sets variables that are named after services.
        warnings.extend(
            variables
                .keys()
                .map(|name| format!("the variable {name} names no key, and is ignored")),
        );
        if config.cluster.expect > 0 && config.node.seeds.is_empty() {
            warnings
                .push("cluster.expect needs node.seeds; without them no cluster forms".to_owned());
        }
        Ok((config, warnings))
    }

    fn is_absent(&self) -> bool {
        self.config == Path::new(DEFAULT_FILE) && matches!(self.config.try_exists(), Ok(false))
    }
}

/// Check a node's configuration, or print an example.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Check whether `starling server` would start with a configuration. Opens everything that the
    /// server opens, except the database, and changes nothing. The node may be running.
    Check(ConfigPath),
    /// Print a commented example with all default values.
    Example,
}

impl ConfigCommand {
    pub(crate) fn run(self, output: Output) -> anyhow::Result<Exit> {
        match self {
            Self::Check(file) => {
                let (config, warnings) = file.load()?;
                let checked = check(&config)?;
                for warning in warnings {
                    output.note(warning);
                }
                if let Some(mismatch) = seeds_mismatch(&config).filter(|_| !checked.has_cluster) {
                    bail!(mismatch);
                }
                output.line(format_args!(
                    "{} is valid: node {} in zone {}, QUIC {}, HTTP {}, data in {}{}",
                    if file.is_absent() {
                        "the environment".into()
                    } else {
                        file.config.to_string_lossy()
                    },
                    config.node.name,
                    config.node.zone.in_region(config.node.region).full_name(),
                    config.listen.quic,
                    config.listen.http,
                    config.node.data_dir.display(),
                    if checked.is_running { IS_RUNNING } else { "" }
                ))?;
            }
            Self::Example => output.line(Config::example().trim_end())?,
        }
        Ok(Exit::Done)
    }
}

/// Says why no cluster can form, if the seeds cannot be `cluster.expect` nodes.
pub(crate) fn seeds_mismatch(config: &Config) -> Option<String> {
    let seeds: BTreeSet<&str> = config.node.seeds.iter().map(Address::as_str).collect();
    let count = seeds.len();
    let expect = usize::from(config.cluster.expect);
    // A name may stand for several nodes, and a node that joins names only some of the others.
    let has_names = seeds.iter().any(|seed| seed.parse::<SocketAddr>().is_err());
    let mut advertised = config.listen.advertise.iter();
    let is_seed = seeds.contains(config.listen.quic.to_string().as_str())
        || advertised.any(|address| seeds.contains(address.as_str()));
    let is_wrong = expect > 0 && (count > expect || (count < expect && is_seed && !has_names));
    is_wrong.then(|| {
        format!(
            "cluster.expect is {expect}, but node.seeds names {count}, so this node would never \
             form a cluster: name each of the first nodes once and expect as many, or set \
             cluster.expect to 0 if the node joins a cluster that exists"
        )
    })
}

const DEFAULT_FILE: &str = "/etc/starling/starling.toml";
const IS_RUNNING: &str = "; the node is running, so its ports were not checked";
