//! Why a node cannot start.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::cluster_file;
use protocol::storage::SourceError;
use store::{DirectoryError, StoreError};
use transport::{IdentityError, Principal, TransportError};

/// Why a node did not start. No part of it runs, and its data directory is ready for a later start.
#[derive(Debug)]
pub enum StartError {
    /// A certificate, a key or an authority cannot be used. Check the files and the dates.
    Identity(IdentityError),
    /// The certificate does not belong to a node. Create one with `starling cert node`.
    NotANode {
        /// The identity in the certificate.
        found: Principal,
        /// The certificate's file.
        file: PathBuf,
    },
    /// The data directory cannot be used: see [`DirectoryError`].
    Directory(DirectoryError),
    /// The store cannot be opened or written: see [`StoreError`].
    Store(StoreError),
    /// The store cannot be read. Nothing is lost. Check the disk.
    Read(SourceError),
    /// This build does not contain the engine. Use one with that cargo feature.
    NoSuchEngine {
        /// Its name.
        engine: &'static str,
    },
    /// The file with the cluster's state cannot be used. No data is lost. Restore or remove the
    /// file: the node then gets the state from its peers.
    ClusterState {
        /// The file.
        file: PathBuf,
        /// The reason.
        reason: String,
    },
    /// The data has a retired format, and another member still runs with one. Stop all nodes.
    OlderMember {
        /// The member.
        name: String,
        /// Its format.
        format: u8,
    },
    /// The data has a retired format, and the raised state could not be stored. Check the disk.
    NotRaised {
        /// The reason.
        reason: String,
    },
    /// The QUIC port cannot be opened, or TLS cannot be set up. Free the port, or choose another in
    /// `listen.quic`.
    Transport(TransportError),
    /// The HTTP port cannot be opened. Free it, or choose another in `listen.http`.
    Http {
        /// Its address.
        address: SocketAddr,
        /// The error of the operating system.
        reason: String,
    },
    /// The process may open fewer files than a node needs. Raise `ulimit -n`, or `LimitNOFILE` of
    /// the systemd service.
    FewFiles {
        /// How many it may open.
        allowed: u64,
        /// How many a node needs.
        needed: u64,
    },
    /// The operating system provides no thread or no random numbers. Try again.
    System {
        /// Its error.
        reason: String,
    },
}

impl StartError {
    /// Returns the start error for an unusable state file in a data directory.
    pub(super) fn cluster_state(directory: &Path, reason: &impl ToString) -> Self {
        Self::ClusterState {
            file: cluster_file::path(directory),
            reason: reason.to_string(),
        }
    }

    /// Returns the start error for an error of the operating system.
    #[expect(clippy::needless_pass_by_value, reason = "it is handed to `map_err`")]
    pub(super) fn system(error: std::io::Error) -> Self {
        Self::System {
            reason: error.to_string(),
        }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Identity(error) => write!(f, "{error}; no data is lost"),
            Self::NotANode { found, file } => write!(
                f,
                "the certificate {} belongs to {found}, not to a node; no data is lost: \
                 create one with `starling cert node`",
                file.display()
            ),
            Self::Directory(error) => error.fmt(f),
            Self::Store(error) => error.fmt(f),
            Self::Read(error) => write!(
                f,
                "{error}. Nothing was started, and nothing is lost: check the disk, then start the \
                 node again"
            ),
            Self::NoSuchEngine { engine } => write!(
                f,
                "this build has no engine `{engine}`; nothing was started: use one that was built \
                 with the cargo feature `{engine}`, or set storage.engine to \"memory\" for a test"
            ),
            Self::ClusterState { file, reason } => write!(
                f,
                "{} cannot be used ({reason}); nothing was started and no data is lost: restore it \
                 from a backup, or remove it, and this node learns it from its peers",
                file.display()
            ),
            Self::OlderMember { name, format } => write!(
                f,
                "node {name} is running with format {format}, which this version cannot work with; \
                 nothing was started, and the data directory is unchanged: stop all nodes, then \
                 start them with this version. For a rolling upgrade, first run 0.6.0 on all \
                 nodes, and its `starling upgrade finish`"
            ),
            Self::NotRaised { reason } => write!(
                f,
                "the format of the data could not be raised ({reason}); nothing was started and no \
                 data is lost: check the disk, then start the node again"
            ),
            Self::Transport(error) => write!(f, "{error}; no data is lost"),
            Self::Http { address, reason } => write!(
                f,
                "the HTTP address {address} cannot be opened ({reason}); nothing was started: stop \
                 the process that uses it, or choose another in listen.http"
            ),
            Self::FewFiles { allowed, needed } => write!(
                f,
                "this process may open only {allowed} files, and a node needs {needed}; nothing \
                 was started: raise the limit (`ulimit -n`, or LimitNOFILE of the systemd service)"
            ),
            Self::System { reason } => write!(
                f,
                "a system call failed ({reason}); nothing was started: try again"
            ),
        }
    }
}

// It has no source: its message contains that of the inner error, and a report would repeat it.
impl std::error::Error for StartError {}
