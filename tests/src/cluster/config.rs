//! Writes the configuration file of a node.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;

use starling_node::authority::CertificateFiles;

/// The storage engine of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    /// RocksDB: data survives a restart of the process.
    Rocks,
    /// Memory: data is lost when the process ends.
    Memory,
}

impl Default for Engine {
    fn default() -> Self {
        if cfg!(feature = "rocksdb") {
            Self::Rocks
        } else {
            Self::Memory
        }
    }
}

/// Returns the number of shards of a node. Every other one has two, so most tests run with both.
pub(super) fn shards_of(name: &str) -> usize {
    1 + usize::from(name.ends_with(['2', '4', '6', '8', '0']))
}

/// The contents of a node's configuration file.
#[derive(Debug, Clone)]
pub struct ConfigFile {
    /// The node's name; its zone is `zone-NAME`.
    pub name: String,
    /// Its region, if it has one.
    pub region: Option<String>,
    /// The data directory.
    pub data_directory: PathBuf,
    /// The UDP address for clients and peers.
    pub quic: SocketAddr,
    /// The TCP address for health checks and metrics.
    pub http: SocketAddr,
    /// The `name:port` addresses under which others reach the node; if empty, its UDP address.
    pub advertise: Vec<String>,
    /// The authority's certificate.
    pub authority: PathBuf,
    /// The node's certificate and private key.
    pub certificate: CertificateFiles,
    /// The `name:port` addresses that the node contacts while it reaches no other node.
    pub seeds: Vec<String>,
    /// The storage engine.
    pub engine: Engine,
    /// The number of shards; with 0, the file does not name it.
    pub shards: usize,
    /// Lines to append to the `[storage]` section.
    pub extra: String,
}

impl ConfigFile {
    /// Writes the configuration to `file`.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, file: &Path) -> anyhow::Result<()> {
        let Self {
            name,
            region,
            data_directory,
            quic,
            http,
            advertise,
            authority,
            certificate,
            seeds,
            engine,
            shards,
            extra,
        } = self;
        // Earlier releases do not know this key.
        let shards = match shards {
            0 => String::new(),
            count => format!("shards = {count}\n"),
        };
        let region = region
            .as_ref()
            .map(|region| format!("region = \"{region}\"\n"));
        let region = region.unwrap_or_default();
        let engine = match engine {
            Engine::Rocks => "rocksdb",
            Engine::Memory => "memory",
        };
        let data = data_directory.display();
        let authority = authority.display();
        let cert = certificate.certificate.display();
        let key = certificate.private_key.display();
        let text = format!(
            "[node]\nname = \"{name}\"\ndata_dir = \"{data}\"\nzone = \"zone-{name}\"\n\
             seeds = {seeds:?}\n{region}{shards}\n\
             [listen]\nquic = \"{quic}\"\nhttp = \"{http}\"\nadvertise = {advertise:?}\n\n\
             [tls]\nca = \"{authority}\"\ncert = \"{cert}\"\nkey = \"{key}\"\n\n\
             [storage]\nengine = \"{engine}\"\ncache = \"4MiB\"\nwrite_buffer = \"2MiB\"\n{extra}"
        );
        fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
    }
}
