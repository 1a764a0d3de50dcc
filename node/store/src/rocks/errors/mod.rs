//! Translates RocksDB's error texts into the errors of the store.
//!
//! The binding gives one text per error: the kind, then where and what. The texts matched here are
//! those of RocksDB 11 (`env/io_posix.cc`, `env/fs_posix.cc`, `util/status.cc`). An unknown text
//! becomes [`StoreError::Io`], or [`StoreError::SyncFailed`] if it comes from a sync: each is the
//! safe choice.

use std::path::{Path, PathBuf};
use std::sync::{OnceLock, PoisonError, RwLock};

use crate::error::StoreError;

/// An error of RocksDB, before its translation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure<'a> {
    database: &'a Path,
    message: &'a str,
}

impl<'a> Failure<'a> {
    pub(super) fn new(database: &'a Path, error: &'a rocksdb::Error) -> Self {
        Self {
            database,
            message: error.as_ref(),
        }
    }

    /// Translates an error of opening the database.
    pub(super) fn to_open(self) -> StoreError {
        let database = self.database.to_path_buf();
        let detail = self.message.to_owned();
        if self.says("While lock file") || self.says("lock hold by current process") {
            StoreError::InUse { database, detail }
        } else {
            self.to("open")
        }
    }

    /// Translates an error of a sync. A log that could not be written is no failed sync: the kernel
    /// has refused the bytes, and has promised nothing about them. Nor is a log that RocksDB does
    /// not touch any more: see [`LogFailure`].
    pub(super) fn to_sync(self) -> StoreError {
        if self.says("While append") || self.says(SEEN_ERROR) {
            return self.to("write the log of");
        }
        let database = self.database.to_path_buf();
        let detail = self.message.to_owned();
        StoreError::SyncFailed { database, detail }
    }

    /// Translates any other error; `action` is the verb of what failed.
    pub(super) fn to(self, action: &'static str) -> StoreError {
        let database = self.database.to_path_buf();
        let detail = self.message.to_owned();
        if self.is_failed_sync() {
            StoreError::SyncFailed { database, detail }
        } else if self.is_of_newer_version() {
            StoreError::NewerFormat { database, detail }
        } else if self.message.starts_with("Corruption") {
            StoreError::Corruption {
                file: self.file(),
                database,
                detail,
            }
        } else if self.is_full() {
            StoreError::DiskFull { database, detail }
        } else {
            StoreError::Io {
                action,
                path: database,
                detail,
            }
        }
    }

    /// Whether a sync has failed, in any thread: RocksDB syncs logs and new files by itself, and
    /// gives that error to the next writer. A new file for which there is no space is just dropped.
    fn is_failed_sync(self) -> bool {
        let is_new_file = self.says(".sst") || self.says(".blob");
        SYNCS.iter().any(|text| self.says(text)) && !(is_new_file && self.is_full())
    }

    fn is_full(self) -> bool {
        FULL.iter().any(|text| self.says(text))
    }

    /// Whether the database has a column family or a file format that this version does not know.
    /// RocksDB calls an unknown file format damage.
    fn is_of_newer_version(self) -> bool {
        self.says("Column families not opened")
            || self.says("Unknown Footer version")
            || self.says("Corrupt or unsupported format_version")
            || self.message.starts_with("Not implemented")
    }

    /// The file that the message names, or else the directory of the database.
    fn file(self) -> PathBuf {
        let mut words = self.message.split([' ', ',', '\'', '"', '(', ')']);
        let named = words.find_map(|word| {
            let word = word.trim_end_matches([':', '.', ';']);
            let path = Path::new(word);
            let name = path.file_name()?.to_str()?;
            let is_file = [".sst", ".log", ".blob"]
                .iter()
                .any(|end| name.ends_with(end))
                || name.starts_with("MANIFEST-")
                || name == "CURRENT";
            is_file.then(|| self.database.join(name))
        });
        named.unwrap_or_else(|| self.database.to_path_buf())
    }

    fn says(self, text: &str) -> bool {
        self.message.contains(text)
    }
}

/// Why the log could not be written or synced first. RocksDB does not touch it after that, and does
/// not repeat the reason. But several threads use the log, and each has to know it.
#[derive(Debug, Default)]
pub(super) struct LogFailure {
    first: OnceLock<StoreError>,
    /// Locked for reading from each use of the log until its error is noted.
    users: RwLock<()>,
}

impl LogFailure {
    /// Makes a call that uses the log. If its error only refers to an earlier one, returns that:
    /// the error of another call, or the one of RocksDB's own threads, which `background` tells.
    pub(super) fn watch(
        &self,
        call: impl FnOnce() -> Result<(), StoreError>,
        background: impl FnOnce() -> Option<StoreError>,
    ) -> Result<(), StoreError> {
        let using = self.users.read().unwrap_or_else(PoisonError::into_inner);
        let Err(error) = call() else {
            return Ok(());
        };
        if !refers_back(&error) {
            self.first.get_or_init(|| error.clone());
            return Err(error);
        }
        drop(using);
        // The call that has met the cause may not have returned yet.
        drop(self.users.write());
        Err(match background().filter(|cause| !refers_back(cause)) {
            Some(cause) if cause.must_abort() => cause,
            // If no call knows a cause, a log that cannot be synced stays a failed sync.
            cause => self.first.get().cloned().or(cause).unwrap_or(error),
        })
    }
}

fn refers_back(error: &StoreError) -> bool {
    let text = error.to_string();
    text.contains(SEEN_ERROR) || text.contains(PREVIOUS_ERROR)
}

/// RocksDB says this when it shall write a file after an earlier error.
const SEEN_ERROR: &str = "Seen error";
/// RocksDB says this when asked to sync a file after an earlier write or sync has failed.
const PREVIOUS_ERROR: &str = "has previous error";
/// The system calls that sync.
const SYNCS: [&str; 3] = ["While fdatasync", "While fsync", "While sync_file_range"];
/// The disk is full, or the quota on it is used up.
const FULL: [&str; 2] = ["No space left on device", "Disk quota exceeded"];

#[cfg(test)]
mod tests;
