//! The configuration of a node, from a TOML file and the environment.
//!
//! Every key has a default. The file `starling.toml` next to this one documents keys and defaults,
//! and a test compares it with the code. An unknown key is refused, with a suggestion.

mod addresses;
mod environment;
mod error;
mod memory;
mod reload;
mod units;

use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use protocol::retries::RetryWindow;
use ring::{Address, MemberName, QBits, Region, ReplicaCount, Zone};

pub use addresses::parse_listen_address;
pub use error::ConfigError;
pub use units::{DiskShare, RowCount, ShardCount, Size, TimeSpan};

/// The configuration of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The identity of the node.
    pub node: NodeSection,
    /// The cluster to form.
    pub cluster: ClusterSection,
    /// The node's addresses.
    pub listen: ListenSection,
    /// The node's certificates.
    pub tls: TlsSection,
    /// Storage settings.
    pub storage: StorageSection,
    /// Limits of the node.
    pub limits: LimitsSection,
    /// Log settings.
    pub log: LogSection,
    /// Where spans go.
    pub traces: TracesSection,
}

/// The identity of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeSection {
    /// The name of the node, for people.
    pub name: MemberName,
    /// The data directory.
    #[serde(deserialize_with = "units::path")]
    pub data_dir: PathBuf,
    /// The failure domain.
    #[serde(deserialize_with = "units::zone")]
    pub zone: Zone,
    /// The region that the zone is in.
    pub region: Region,
    /// Its share of the data, relative to the other nodes' weights.
    pub weight: u32,
    /// Nodes to contact if none of the known members can be reached.
    #[serde(deserialize_with = "addresses::seeds")]
    pub seeds: Vec<Address>,
    /// The number of shards among which the node divides its vnodes, to use more cores.
    pub shards: ShardCount,
}

/// The cluster that empty nodes form by themselves. It means nothing once there is one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterSection {
    /// The number of nodes behind the seeds. With 0, the node waits for `starling init`.
    pub expect: u8,
    /// The default number of replicas.
    #[serde(deserialize_with = "units::checked::<_, ReplicaCount>")]
    pub n: u8,
    /// The number of partitions, as a power of two.
    #[serde(deserialize_with = "units::checked::<_, QBits>")]
    pub partition_bits: u8,
    /// Whether the access rules are enforced from the start.
    pub enforce_access: bool,
}

/// Where spans go.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TracesSection {
    /// The URL of a collector for OTLP over HTTP. If it is empty, no spans are recorded.
    #[serde(deserialize_with = "units::url")]
    pub endpoint: String,
}

/// The node's addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListenSection {
    /// Address for clients and nodes, over QUIC. Port 0 selects a free one.
    #[serde(deserialize_with = "addresses::listen")]
    pub quic: SocketAddr,
    /// Address for health checks and metrics, over HTTP. Port 0 selects a free one.
    #[serde(deserialize_with = "addresses::listen")]
    pub http: SocketAddr,
    /// Addresses under which others reach the QUIC port, best first. If empty, this is the address
    /// of `quic`, or if that is unspecified, the one under which the node was found when the
    /// cluster formed. A node that joins later uses the one from which it reaches its seed.
    pub advertise: Vec<Address>,
}

/// The node's certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TlsSection {
    /// Certificate of the cluster's authority.
    #[serde(deserialize_with = "units::path")]
    pub ca: PathBuf,
    /// The node's certificate.
    #[serde(deserialize_with = "units::path")]
    pub cert: PathBuf,
    /// The private key of the certificate.
    #[serde(deserialize_with = "units::path")]
    pub key: PathBuf,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
}

/// Whether clients must present a certificate. Nodes always must.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientAuth {
    /// Clients need a certificate of the cluster.
    #[default]
    Required,
    /// Anyone may connect.
    Optional,
}

/// Storage settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StorageSection {
    /// The storage engine.
    pub engine: EngineKind,
    /// Size of the caches of rows and blocks.
    #[serde(deserialize_with = "units::size_or_auto")]
    pub cache: Size,
    /// Size of the memtables, from which new rows are written to files.
    #[serde(deserialize_with = "units::size_or_auto")]
    pub write_buffer: Size,
    /// Disk space to keep free.
    #[serde(deserialize_with = "units::size_or_auto")]
    pub reserve: Size,
}

/// A storage engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EngineKind {
    /// RocksDB, on disk.
    #[default]
    Rocksdb,
    /// Maps in memory, for tests. All data is lost at the end.
    Memory,
}

/// Limits of the node, and what happens above them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsSection {
    /// Connections of clients at a time; 0 to follow the memory. Nodes and admins do not count.
    pub connections: u32,
    /// Client requests in flight at a time. Further ones are refused as `Overloaded`.
    pub requests: NonZeroU32,
    /// Concurrent values of a key. A write that would add more is refused.
    pub siblings: NonZeroU32,
    /// Rows that one operation may change. A larger operation is refused.
    pub rows_per_operation: RowCount,
    /// How long an operation may be retried after its first attempt. Later retries are refused.
    pub retry_window: TimeSpan,
    /// Hints to store, as a stand-in, for owners that are down. Further ones are refused; 0 refuses
    /// all.
    pub hints: u32,
    /// Space for the events that another owner lacks. Beyond it that owner copies whole vnodes. The
    /// journals of watches may take what is left. A share of the disk from 1% to 100%, or a size of
    /// at least 1MiB.
    pub event_log: DiskShare,
    /// How long a node that shuts down waits for requests in flight.
    pub drain: TimeSpan,
}

/// Log settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogSection {
    /// The least severe level to log.
    #[serde(deserialize_with = "units::any_case")]
    pub level: LogLevel,
    /// The format of the log.
    #[serde(deserialize_with = "units::any_case")]
    pub format: LogFormat,
    /// Client requests that take at least this long are logged, with the time spent in each step; 0
    /// logs none.
    pub slow_request: TimeSpan,
    /// Whether a slow request is logged with the name of its key.
    pub key_names: bool,
}

/// The severity of a log entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Someone must act.
    Error,
    /// Someone should look into it.
    #[serde(alias = "warning")]
    Warn,
    /// Changes of state.
    #[default]
    Info,
    /// Single events, for debugging.
    Debug,
    /// Everything.
    Trace,
}

/// The format of log entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// For programs: a JSON object on each line.
    Json,
}

impl Config {
    /// Loads a file. Relative paths in it are resolved against the file's directory.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text = std::fs::read_to_string(path).map_err(|error| ConfigError::Unreadable {
            file: path.to_owned(),
            reason: error.to_string(),
        })?;
        let mut config = Self::from_toml(&text).map_err(|error| error.in_file(path.to_owned()))?;
        let base = path.parent().unwrap_or_else(|| Path::new(""));
        let tls = &mut config.tls;
        for path in [
            &mut config.node.data_dir,
            &mut tls.ca,
            &mut tls.cert,
            &mut tls.key,
        ] {
            *path = base.join(&*path);
        }
        Ok(config)
    }

    /// Parses the text of a configuration file.
    ///
    /// # Errors
    /// If the text is not TOML, or has unknown keys or invalid values.
    pub fn from_toml(text: &str) -> Result<Self, ConfigError> {
        toml::from_str(text).map_err(|error| ConfigError::of_toml(text, &error))
    }

    /// Returns an example with comments and all default values.
    pub const fn example() -> &'static str {
        EXAMPLE
    }
}

impl Default for NodeSection {
    fn default() -> Self {
        Self {
            name: MemberName::default(),
            data_dir: PathBuf::from("/var/lib/starling"),
            zone: Zone::default(),
            region: Region::default(),
            weight: 100,
            seeds: Vec::new(),
            shards: ShardCount::AUTO,
        }
    }
}

impl Default for ClusterSection {
    fn default() -> Self {
        Self {
            expect: 0,
            n: 3,
            partition_bits: 8,
            enforce_access: true,
        }
    }
}

impl Default for ListenSection {
    fn default() -> Self {
        Self {
            quic: SocketAddr::from((Ipv4Addr::UNSPECIFIED, ring::DEFAULT_PORT)),
            http: SocketAddr::from((Ipv4Addr::LOCALHOST, 7480)),
            advertise: Vec::new(),
        }
    }
}

impl Default for TlsSection {
    fn default() -> Self {
        Self {
            ca: PathBuf::from("/etc/starling/ca.pem"),
            cert: PathBuf::from("/etc/starling/node.pem"),
            key: PathBuf::from("/etc/starling/node.key"),
            client_auth: ClientAuth::default(),
        }
    }
}

impl Default for StorageSection {
    fn default() -> Self {
        Self {
            engine: EngineKind::default(),
            cache: Size::AUTO,
            write_buffer: Size::AUTO,
            reserve: Size::AUTO,
        }
    }
}

impl Default for LimitsSection {
    fn default() -> Self {
        let count = |count: u32| NonZeroU32::MIN.saturating_add(count - 1);
        Self {
            connections: 0,
            requests: count(16_384),
            siblings: count(64),
            rows_per_operation: RowCount::DEFAULT,
            retry_window: TimeSpan::of_milliseconds(RetryWindow::DEFAULT.milliseconds()),
            hints: 100_000,
            event_log: DiskShare::Percent(10),
            drain: TimeSpan::seconds(20),
        }
    }
}

impl Default for LogSection {
    fn default() -> Self {
        Self {
            level: LogLevel::default(),
            format: LogFormat::default(),
            slow_request: TimeSpan::of_milliseconds(500),
            key_names: false,
        }
    }
}

const EXAMPLE: &str = include_str!("starling.toml");

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::{Config, ConfigError, EngineKind, ShardCount, Size};

    #[test]
    fn shards_follow_the_cores_unless_they_are_set() {
        let chosen = [1, 2, 4, 64].map(|cores| Config::default().node.shards.with_cores(cores));
        assert_eq!(chosen, [1, 1, 2, 4]);
        assert_eq!(ShardCount::ONE.with_cores(64), 1);
    }

    #[test]
    fn the_example_contains_exactly_the_default_values() {
        assert_eq!(Config::from_toml(Config::example()), Ok(Config::default()));
        let keys = |text: &str| -> BTreeSet<String> {
            let file: toml::Table = text.parse().expect("TOML");
            let keys = |(section, keys): (&String, &toml::Value)| -> Vec<String> {
                let keys = keys.as_table().expect("a section");
                keys.keys().map(|key| format!("{section}.{key}")).collect()
            };
            file.iter().flat_map(keys).collect()
        };
        let defaults = toml::to_string(&Config::default()).expect("every value has a form");
        assert_eq!(keys(Config::example()), keys(&defaults));
    }

    #[test]
    fn addresses_and_levels_are_read_as_people_write_them() {
        let config = |seeds: &str, quic: &str, http: &str, level: &str| {
            let listen = format!("[listen]\nquic = '{quic}'\nhttp = '{http}'");
            Config::from_toml(&format!(
                "[node]\nseeds = [{seeds}]\n{listen}\n[log]\nlevel = '{level}'"
            ))
            .expect("a configuration")
        };
        assert_eq!(
            config("'kv-1', '::1'", ":7", "localhost:8", "WARNING"),
            config(
                "'kv-1:7401', '[::1]:7401'",
                "0.0.0.0:7",
                "127.0.0.1:8",
                "warn"
            ),
        );
    }

    #[test]
    fn every_key_is_optional() {
        assert_eq!(Config::from_toml(""), Ok(Config::default()));
        let config = Config::from_toml("[storage]\nengine = \"memory\"\ncache = \"1GiB\"\n");
        let storage = config.expect("a configuration").storage;
        assert_eq!(storage.engine, EngineKind::Memory);
        assert_eq!(storage.cache, Size::mebibytes(1024));
    }

    #[test]
    fn an_unknown_key_is_refused_with_its_line_and_a_suggestion() {
        let error = Config::from_toml("[node]\nname = \"a\"\ndatadir = \"/x\"\n");
        let error = error.expect_err("the key is unknown");
        let text = error.to_string();
        assert!(text.contains("line 3"), "{text}");
        assert!(
            text.contains("`datadir`") && text.contains("did you mean `data_dir`?"),
            "{text}"
        );
        let error = Config::from_toml("[listne]\n").expect_err("the section is unknown");
        assert!(
            error.to_string().contains("did you mean `listen`?"),
            "{error}"
        );
    }

    #[test]
    fn invalid_values_are_refused_with_their_line() {
        for text in [
            "[limits]\nconnections = -1\n",
            "[limits]\nrows_per_operation = 100001\n",
            "[limits]\nevent_log = \"0%\"\n",
            "[limits]\nevent_log = \"10\"\n",
            "[node]\nshards = -1\n",
            "[cluster]\nn = 0\n",
            "[cluster]\npartition_bits = 40\n",
            "[traces]\nendpoint = \"collector:4318\"\n",
            "[node]\nshards = 65\n",
            "[storage]\ncache = \"much\"\n",
            "[listen]\nquic = \"here\"\n",
            "[listen]\nhttp = \"kv-1:7480\"\n",
            "[node]\nseeds = [\"kv-1:port\"]\n",
            "[listen]\nadvertise = [\"no-port\"]\n",
            "[node]\nzone = \"Zone A\"\n",
            "[node]\ndata_dir = \"~/data\"\n",
            "[limits]\ndrain = \"1M\"\n",
            "[tls]\nclient_auth = \"maybe\"\n",
            "[log]\nlevel = \n",
        ] {
            let error = Config::from_toml(text).expect_err(text);
            assert!(
                matches!(error, ConfigError::Invalid { line: 2, .. }),
                "{error}"
            );
        }
    }

    #[test]
    fn relative_paths_are_relative_to_the_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("starling.toml");
        fs::write(&path, "[node]\ndata_dir = \"data\"\n").expect("a file");
        let config = Config::load(&path).expect("a configuration");
        assert_eq!(config.node.data_dir, directory.path().join("data"));
        assert_eq!(config.tls.ca, Path::new("/etc/starling/ca.pem"));
        let missing = Config::load(&directory.path().join("no.toml"));
        assert!(matches!(missing, Err(ConfigError::Unreadable { .. })));
    }
}
