//! The demo's directory: certificates, configurations, logs, and the nodes' data.
//!
//! ```text
//!   DIR/certs/    ca.pem ca.key  n1.pem n1.key ..  demo.pem demo.key
//!   DIR/n1.toml   a node's configuration     DIR/n1.log   its log
//!   DIR/n1/       its data directory
//! ```

use std::fs::{self, DirBuilder};
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

use super::ports::ReservedPorts;
use crate::cli::node_commands::url::url_parameters;
use authority::{Authority, CA_CERTIFICATE, CertificateFiles, Validity};
use client_commands::text::randomness_error;
use protocol::cluster::InitMember;
use ring::{Address, MemberName, NodeId, Zone};
use runtime::config::{
    Config, EngineKind, ListenSection, NodeSection, ShardCount, Size, StorageSection, TlsSection,
};
use store::free_bytes;
use views::clock;

/// The directory of a demo. A temporary one is removed on drop.
#[derive(Debug)]
pub(super) struct DemoDirectory {
    path: PathBuf,
    is_temporary: bool,
}

/// A node that is ready to be started.
#[derive(Debug)]
pub(super) struct PreparedNode {
    /// The node's name.
    pub(super) name: String,
    /// The node's id.
    pub(super) node: NodeId,
    /// The node's configuration, equal to its file.
    pub(super) config: Config,
}

impl DemoDirectory {
    /// Creates the directory if it does not exist. Without a name it is a temporary one.
    pub(super) fn open(path: Option<PathBuf>) -> anyhow::Result<Self> {
        let is_temporary = path.is_none();
        let path = match path {
            Some(path) => path,
            None => {
                let random = getrandom::u64().map_err(randomness_error)?;
                std::env::temp_dir().join(format!("starling-demo-{random:016x}"))
            }
        };
        // Private, because it will contain keys.
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created.with_context(|| {
            format!("the demo's directory {} cannot be created", path.display())
        })?;
        let path = fs::canonicalize(&path)?;
        Ok(Self { path, is_temporary })
    }

    /// Returns the nodes of an earlier demo, or prepares `count` new ones.
    pub(super) fn nodes(&self, count: usize) -> anyhow::Result<Vec<PreparedNode>> {
        self.check_free_space()?;
        self.refuse_foreign_files()?;
        if self.numbers()?.is_empty() {
            self.prepare(count)
        } else {
            self.load()
        }
    }

    /// Returns the path of the directory.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of a node's configuration.
    pub(super) fn config_file(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}.toml"))
    }

    /// Returns the path of a node's log.
    pub(super) fn log_file(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}.log"))
    }

    /// Returns the URL parameters that authenticate the demo's own client.
    pub(super) fn url_parameters(&self) -> String {
        url_parameters(&self.certs(), CLIENT)
    }

    fn prepare(&self, count: usize) -> anyhow::Result<Vec<PreparedNode>> {
        let certs = self.certs();
        let validity = Validity::days(clock::wall(), DAYS);
        let authority = Authority::create(validity)?;
        authority.save(&certs)?;
        authority
            .issue_admin(CLIENT, validity)?
            .save(&certs, CLIENT)?;
        // All ports stay reserved until all nodes have theirs, so that no port is chosen twice.
        let mut reserved = Vec::new();
        let mut nodes = Vec::new();
        for number in 1..=count {
            let (node, ports) = self.prepare_one(&authority, format!("n{number}"), Vec::new())?;
            reserved.push(ports);
            nodes.push(node);
        }
        Ok(nodes)
    }

    fn prepare_one(
        &self,
        authority: &Authority,
        name: String,
        seeds: Vec<String>,
    ) -> anyhow::Result<(PreparedNode, ReservedPorts)> {
        let validity = Validity::days(clock::wall(), DAYS);
        let files = authority.issue_node(validity)?.save(&self.certs(), &name)?;
        let ports = ReservedPorts::choose()?;
        let mut config = self.config(&name, &files, ports.address())?;
        let seeds = seeds.into_iter().map(Address::new);
        config.node.seeds = seeds.collect::<Result<_, _>>()?;
        let file = self.config_file(&name);
        fs::write(&file, toml::to_string(&config)?)
            .with_context(|| format!("{} cannot be written", file.display()))?;
        Ok((PreparedNode::new(name, config)?, ports))
    }

    /// Prepares another node, which finds the others at `seeds`. Its number was never used.
    pub(super) fn add(&self, seeds: Vec<String>) -> anyhow::Result<(PreparedNode, ReservedPorts)> {
        let is_used = |number: &u32| self.certs().join(format!("n{number}.pem")).exists();
        let unused = (1..).find(|number| !is_used(number));
        let name = format!("n{}", unused.context("a demo has too many nodes")?);
        self.prepare_one(&Authority::load(&self.certs())?, name, seeds)
    }

    /// Forgets a node. Its data and its log stay.
    pub(super) fn forget(&self, name: &str) -> anyhow::Result<()> {
        let file = self.config_file(name);
        fs::remove_file(&file).with_context(|| format!("{} cannot be removed", file.display()))
    }

    /// Returns the numbers of the nodes that have a configuration, in ascending order.
    fn numbers(&self) -> anyhow::Result<Vec<u32>> {
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let name = entry?.file_name();
            let number = name.to_str().and_then(|name| {
                let number = name.strip_prefix('n')?.strip_suffix(".toml")?;
                number.parse::<u32>().ok()
            });
            numbers.extend(number);
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    fn load(&self) -> anyhow::Result<Vec<PreparedNode>> {
        let node = |number: u32| {
            let name = format!("n{number}");
            let config = Config::load(&self.config_file(&name))?;
            PreparedNode::new(name, config)
        };
        self.numbers()?.into_iter().map(node).collect()
    }

    fn config(
        &self,
        name: &str,
        files: &CertificateFiles,
        address: SocketAddr,
    ) -> anyhow::Result<Config> {
        Ok(Config {
            node: NodeSection {
                name: MemberName::new(name)?,
                data_dir: self.path.join(name),
                zone: Zone::new(name)?,
                shards: ShardCount::ONE,
                ..NodeSection::default()
            },
            listen: ListenSection {
                quic: address,
                http: address,
                ..ListenSection::default()
            },
            tls: TlsSection {
                ca: self.certs().join(CA_CERTIFICATE),
                cert: files.certificate.clone(),
                key: files.private_key.clone(),
                ..TlsSection::default()
            },
            storage: StorageSection {
                engine: ENGINE,
                // Its nodes share a machine, which is in use for other things.
                cache: Size::mebibytes(128),
                ..StorageSection::default()
            },
            ..Config::default()
        })
    }

    /// Fails if the demo would overwrite a file that no demo has written, or run the job on the
    /// nodes of a real cluster.
    fn refuse_foreign_files(&self) -> anyhow::Result<()> {
        let exists = |file: &PathBuf| fs::symlink_metadata(file).is_ok();
        if exists(&CertificateFiles::named(&self.certs(), CLIENT).certificate) {
            return Ok(());
        }
        let numbers = self.numbers()?.into_iter();
        let configs = numbers.map(|number| self.config_file(&format!("n{number}")));
        let mut files = configs.chain(JOB_FILES.map(|name| self.path.join(name)));
        match files.find(exists) {
            Some(file) => bail!(
                "{} was not written by a demo; nothing was changed or started: name another \
                 directory with --persist",
                file.display()
            ),
            None => Ok(()),
        }
    }

    /// Fails if the disk is nearly full. Nodes would start on such a disk, and then refuse the
    /// first write.
    fn check_free_space(&self) -> anyhow::Result<()> {
        let reserve = StorageSection::default().for_machine(&self.path).reserve;
        let free = free_bytes(&self.path)?;
        if usize::try_from(free).is_ok_and(|free| free <= reserve.bytes()) {
            bail!(
                "{} has {} MiB of free disk space, and nodes refuse writes below {reserve}; \
                 nothing was started: free some space, or choose another disk with --persist DIR \
                 or TMPDIR",
                self.path.display(),
                free >> 20
            );
        }
        Ok(())
    }

    fn certs(&self) -> PathBuf {
        self.path.join("certs")
    }
}

impl Drop for DemoDirectory {
    fn drop(&mut self) {
        if self.is_temporary {
            // Files that cannot be removed remain in the system's temporary directory.
            fs::remove_dir_all(&self.path).unwrap_or_default();
        }
    }
}

impl PreparedNode {
    /// Returns the node as a member for the plan of the cluster.
    pub(super) fn member(&self) -> anyhow::Result<InitMember> {
        Ok(InitMember {
            node: self.node,
            name: self.config.node.name.clone(),
            addresses: vec![Address::new(self.config.listen.quic.to_string())?],
            zone: self.config.node.zone.clone(),
            weight: self.config.node.weight,
        })
    }

    fn new(name: String, config: Config) -> anyhow::Result<Self> {
        let certificate = config.tls.cert.clone();
        let files = CertificateFiles {
            certificate,
            private_key: config.tls.key.clone(),
        };
        let node = files
            .principal()?
            .node()
            .context("the certificate is not that of a node")?;
        Ok(Self { name, node, config })
    }
}

const CLIENT: &str = "demo";
/// The files that the job writes.
const JOB_FILES: [&str; 2] = ["packages.jsonl", "words.txt"];
const DAYS: u32 = 90;

#[cfg(feature = "rocksdb")]
const ENGINE: EngineKind = EngineKind::Rocksdb;
/// Without RocksDB, a killed node restarts empty and fetches everything from the others.
#[cfg(not(feature = "rocksdb"))]
const ENGINE: EngineKind = EngineKind::Memory;

#[cfg(test)]
mod tests {
    use super::DemoDirectory;

    #[test]
    fn a_kept_demo_continues_with_the_same_nodes() {
        let directory = tempfile::tempdir().unwrap();
        let open = || DemoDirectory::open(Some(directory.path().to_owned())).unwrap();
        let first = open();
        let nodes = first.nodes(2).unwrap();
        assert_eq!(nodes.len(), 2);
        let second = open();
        let same = second.nodes(3).unwrap();
        assert_eq!(same.len(), 2);
        for (old, new) in nodes.iter().zip(&same) {
            assert_eq!((old.node, &old.config), (new.node, &new.config));
        }
    }

    #[test]
    fn a_directory_with_files_that_the_demo_would_use_is_refused() {
        for name in ["words.txt", "packages.jsonl", "n1.toml"] {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join(name), "mine").unwrap();
            let demo = DemoDirectory::open(Some(directory.path().to_owned())).unwrap();
            let error = demo.nodes(1).unwrap_err().to_string();
            assert!(error.contains("not written by a demo"), "{error}");
            assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
        }
    }

    #[test]
    fn a_temporary_demo_leaves_nothing_behind() {
        let directory = DemoDirectory::open(None).unwrap();
        directory.nodes(1).unwrap();
        let path = directory.path().to_owned();
        drop(directory);
        assert!(!path.exists());
    }
}
