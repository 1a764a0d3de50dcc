//! Why a node cannot start.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::cluster_file;
use protocol::storage::SourceError;
use store::{DirectoryError, StoreError};
use transport::{IdentityError, Principal, TransportError};

/// Why a node did not start. No part of it runs, and its data directory is ready for a later start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A certificate, a key or an authority cannot be used. Check the files and the dates.
    #[error("{0}; no data is lost")]
    Identity(IdentityError),
    /// The certificate does not belong to a node. Create one with `starling cert node`.
    #[error(
        "the certificate {file} belongs to {found}, not to a node; no data is lost: create one \
         with `starling cert node`"
    )]
    NotANode {
        /// The identity in the certificate.
        found: Principal,
        /// The certificate's file.
        file: PathBuf,
    },
    /// The data directory cannot be used: see [`DirectoryError`].
    #[error("{0}")]
    Directory(DirectoryError),
    /// The store cannot be opened or written: see [`StoreError`].
    #[error("{0}")]
    Store(StoreError),
    /// The store cannot be read. Nothing is lost. Check the disk.
    #[error(
        "{0}. Nothing was started, and nothing is lost: check the disk, then start the node again"
    )]
    Read(SourceError),
    /// This build does not contain the engine. Use one with that cargo feature.
    #[error(
        "this build has no engine `{engine}`; nothing was started: use one that was built with the \
         cargo feature `{engine}`, or set storage.engine to \"memory\" for a test"
    )]
    NoSuchEngine {
        /// Its name.
        engine: &'static str,
    },
    /// The file with the cluster's state cannot be used. No data is lost. Restore or remove the
    /// file: the node then gets the state from its peers.
    #[error(
        "{file} cannot be used ({reason}); nothing was started and no data is lost: restore it \
         from a backup, or remove it, and this node learns it from its peers"
    )]
    ClusterState {
        /// The file.
        file: PathBuf,
        /// The reason.
        reason: String,
    },
    /// The data has a retired format, and another member still runs with one. Stop all nodes.
    #[error(
        "node {name} is running with format {format}, which this version cannot work with; nothing \
         was started, and the data directory is unchanged: stop all nodes, then start them with \
         this version. There is no way back from that. For a rolling upgrade, first run 0.7.0 on \
         all nodes, and its `starling upgrade finish`"
    )]
    OlderMember {
        /// The member.
        name: String,
        /// Its format.
        format: u8,
    },
    /// The data has a retired format, and the raised state could not be stored. Check the disk.
    #[error(
        "the format of the data could not be raised ({reason}); nothing was started and no data is \
         lost: check the disk, then start the node again"
    )]
    NotRaised {
        /// The reason.
        reason: String,
    },
    /// The QUIC port cannot be opened, or TLS cannot be set up. Free the port, or choose another in
    /// `listen.quic`.
    #[error("{0}; no data is lost")]
    Transport(TransportError),
    /// The HTTP port cannot be opened. Free it, or choose another in `listen.http`.
    #[error(
        "the HTTP address {address} cannot be opened ({reason}); nothing was started: stop the \
         process that uses it, or choose another in listen.http"
    )]
    Http {
        /// Its address.
        address: SocketAddr,
        /// The error of the operating system.
        reason: String,
    },
    /// The process may open fewer files than a node needs. Raise `ulimit -n`, or `LimitNOFILE` of
    /// the systemd service.
    #[error(
        "this process may open only {allowed} files, and a node needs {needed}; nothing was \
         started: raise the limit (`ulimit -n`, or LimitNOFILE of the systemd service)"
    )]
    FewFiles {
        /// How many it may open.
        allowed: u64,
        /// How many a node needs.
        needed: u64,
    },
    /// The operating system provides no thread or no random numbers. Try again.
    #[error("a system call failed ({reason}); nothing was started: try again")]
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
