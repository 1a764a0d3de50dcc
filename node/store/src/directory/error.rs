//! Errors of opening a data directory.

use std::io;
use std::path::{Path, PathBuf};

use super::identity::Identity;
use atomic_file::FileError;

/// A data directory that cannot be used, and why. Nothing in it was changed.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// Another process has it open. Stop that process, or give this node another directory.
    #[error(
        "the data directory {directory} is in use by {}. Nothing was changed. Stop that process, \
         or give this node a data directory of its own",
        match pid { Some(pid) => format!("process {pid}"), None => "another process".to_owned() }
    )]
    InUse {
        /// The directory.
        directory: PathBuf,
        /// The process that holds it, if it has written its id.
        pid: Option<u32>,
    },

    /// It was written by a newer version. Start that version.
    #[error(
        "the data directory {directory} has format {found}, and this version knows formats up to \
         {supported}. Nothing was changed. Start this node with the version that wrote it"
    )]
    NewerFormat {
        /// The directory.
        directory: PathBuf,
        /// The format it has.
        found: u64,
        /// The newest format that this version knows.
        supported: u64,
    },

    /// It belongs to another node or another cluster. Correct `node.data_dir` or the certificate.
    #[error(
        "the data directory {directory} belongs to {found}, and this is {expected}. Nothing was \
         changed. Correct the data directory in the configuration, or the node's certificate"
    )]
    OtherIdentity {
        /// The directory.
        directory: PathBuf,
        /// The node that it belongs to.
        found: Identity,
        /// The node that opens it.
        expected: Identity,
    },

    /// It holds a database, but nothing tells which node it belongs to. Copy data directories
    /// whole, or use an empty one.
    #[error(
        "the data directory {directory} holds a database but no VERSION file, so its owner is \
         unknown. Nothing was changed. Copy data directories whole, or use an empty one"
    )]
    Unnamed {
        /// The directory.
        directory: PathBuf,
    },

    /// A file in it has invalid content. Restore that file from a backup, or move the directory
    /// away: the node then starts without data and gets it from the other owners.
    #[error(
        "{file} is damaged: {detail}. Nothing was changed. Restore that file from a backup, or \
         move the data directory away: the node then gets its data from the other owners"
    )]
    Damaged {
        /// The file.
        file: PathBuf,
        /// What is wrong with it.
        detail: String,
    },

    /// The operating system refused. Check the disk and the permissions.
    #[error("could not {action} {path}: {source}. Check the disk and the permissions")]
    Io {
        /// What was being done.
        action: &'static str,
        /// To what.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl DirectoryError {
    /// Adds the action and the path to an error of the operating system.
    pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| Self::Io {
            action,
            path,
            source,
        }
    }
}

impl From<FileError> for DirectoryError {
    fn from(error: FileError) -> Self {
        Self::io(error.action, &error.path)(error.source)
    }
}
