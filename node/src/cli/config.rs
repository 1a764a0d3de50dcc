//! `starling config`: checks a node's configuration, or prints an example.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use runtime::check;
use runtime::config::Config;
use starling_cli::exit::Exit;
use starling_cli::output::Output;

/// The option that names a node's configuration file.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigPath {
    /// The node's configuration file; `starling config example` prints one.
    #[arg(
        short,
        long,
        default_value = "/etc/starling/starling.toml",
        value_name = "FILE"
    )]
    pub(crate) config: PathBuf,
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
            Self::Check(ConfigPath { config: path }) => {
                let config = Config::load(&path)?;
                let checked = check(&config)?;
                for warning in config.storage.warnings() {
                    output.note(warning);
                }
                output.line(format_args!(
                    "{} is valid: node {} in zone {}, QUIC {}, HTTP {}, data in {}{}",
                    path.display(),
                    config.node.name,
                    config.node.zone,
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

const IS_RUNNING: &str = "; the node is running, so its ports were not checked";
