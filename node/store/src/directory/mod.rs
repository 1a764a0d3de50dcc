//! The data directory of a node: its owner, its lock, and how the last process ended.
//!
//! ```text
//! LOCK           locked while the process lives; holds its process id
//! VERSION        format number, cluster and node
//! UNJOINED       empty; exists until the node joins a cluster
//! boot.toml      the page cache of the last process, and whether that process ended in order
//! cluster.state  the agreed state of the cluster; written by the runtime
//! db/            the engine's own files
//! ```
//!
//! The boot record distinguishes a crash of the process from a crash of the machine. After a crash
//! of the process, everything that reached the operating system is still there. After a crash of
//! the machine, writes acknowledged at `wal` may be lost, and the vnodes must catch up before they
//! count for reads.

pub use self::error::DirectoryError;
pub use self::files::replace_file;
pub use self::identity::Identity;
pub use atomic_file::FileAccess;

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use self::boot::{BootId, BootRecord};
use self::lock::DirectoryLock;

mod boot;
mod error;
mod files;
mod identity;
mod lock;
#[cfg(test)]
mod tests;

/// The open data directory of one node. No other process can open it until this is dropped.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    identity: Identity,
    boot: BootId,
    /// Released by the kernel, even after kill -9.
    _lock: DirectoryLock,
}

/// How the last process that had the directory open ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastShutdown {
    /// There was none: the directory is new.
    Fresh,
    /// In order: everything that it wrote is on the disk.
    Clean,
    /// The process crashed or was killed: everything that reached the operating system is there.
    ProcessCrash,
    /// The machine may have crashed too: only synced data is certain to be there.
    MachineCrash,
    /// Nothing says how: the directory is a backup, so even synced data may be missing.
    Restored,
}

impl LastShutdown {
    /// Whether writes acknowledged at `wal` may be lost, so that every vnode has to catch up.
    pub const fn may_have_lost_wal(self) -> bool {
        matches!(self, Self::MachineCrash | Self::Restored)
    }
}

impl DataDirectory {
    /// Opens the directory at `path` for the node `identity`, and makes it if it is not there.
    ///
    /// # Errors
    /// Another process has it open, it belongs to another node or cluster, it was written by a
    /// newer version, its files are damaged, or the operating system refuses. In each case
    /// nothing in it was changed.
    ///
    /// After a crash of the machine, or an end in order, the next opening says so again, until
    /// [`mark_begun`](Self::mark_begun).
    pub fn open(path: &Path, identity: Identity) -> Result<(Self, LastShutdown), DirectoryError> {
        create(path)?;
        Self::open_in(path, identity, BootId::of(path))
    }

    /// Checks whether [`open`](Self::open) can succeed, and changes nothing. Returns whether a
    /// process has the directory open, which is not an error here.
    pub fn examine(path: &Path, identity: Identity) -> Result<bool, DirectoryError> {
        claim(path, identity)?;
        files::check_writable(path)?;
        DirectoryLock::is_held(path)
    }

    /// Returns the file with the agreed state of the cluster in the directory at `path`.
    pub fn cluster_state(path: &Path) -> PathBuf {
        path.join("cluster.state")
    }

    /// Binds the directory at `path` to its node for good. Call it before the first state of a
    /// cluster is written there, which also syncs this change.
    pub fn mark_joined(path: &Path) -> Result<(), DirectoryError> {
        let marker = path.join(UNJOINED);
        match fs::remove_file(&marker) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(DirectoryError::io("remove", &marker)),
        }
    }

    /// Records this start. Call it when the store is open, before anything is acknowledged. After a
    /// crash of the machine, call it when the store has a synced marker that its vnodes must catch
    /// up. It erases how the last process ended: if the store does not open, the next start must
    /// still know that.
    ///
    /// # Errors
    /// The note could not be written. The next start then takes this for a crash of the machine.
    pub fn mark_begun(&self) -> Result<(), DirectoryError> {
        boot::write(
            &self.path,
            &BootRecord {
                boot: self.boot.clone(),
                clean: false,
            },
        )
    }

    /// Records that synced data is missing. Each opening says [`LastShutdown::Restored`] from now
    /// on, until [`mark_begun`](Self::mark_begun).
    pub fn mark_data_lost(&self) -> Result<(), DirectoryError> {
        boot::remove(&self.path)
    }

    /// Records that everything is on the disk, and closes the directory.
    ///
    /// Call it after the last sync of the store, when nothing writes to it any more.
    ///
    /// # Errors
    /// The note could not be written. The next start then takes this for a crash, and is slower
    /// but right.
    pub fn mark_clean(self) -> Result<(), DirectoryError> {
        boot::write(
            &self.path,
            &BootRecord {
                boot: self.boot.clone(),
                clean: true,
            },
        )
    }

    /// Records failed syncs, for the thread that syncs the store.
    pub fn failed_sync_note(&self) -> FailedSyncNote {
        FailedSyncNote {
            directory: self.path.clone(),
        }
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory of the engine's files.
    pub fn database(&self) -> PathBuf {
        self.path.join(DATABASE)
    }

    /// The node that the directory belongs to.
    pub const fn identity(&self) -> Identity {
        self.identity
    }

    fn open_in(
        path: &Path,
        identity: Identity,
        boot: BootId,
    ) -> Result<(Self, LastShutdown), DirectoryError> {
        let lock = DirectoryLock::acquire(path)?;
        let last = match claim(path, identity)? {
            Claim::Own => boot::last_shutdown(path, &boot)?,
            Claim::Unjoined => {
                let last = boot::last_shutdown(path, &boot)?;
                identity::write(path, identity)?;
                last
            }
            Claim::New => {
                replace_file(&path.join(UNJOINED), &[], FileAccess::Owner)?;
                identity::write(path, identity)?;
                LastShutdown::Fresh
            }
        };
        let directory = Self {
            path: path.to_path_buf(),
            identity,
            boot,
            _lock: lock,
        };
        if last == LastShutdown::Fresh {
            directory.mark_begun()?;
        }
        Ok((directory, last))
    }
}

/// Notes a failed sync, after which the process has to abort.
#[derive(Clone, Debug)]
pub struct FailedSyncNote {
    directory: PathBuf,
}

impl FailedSyncNote {
    /// Lets the next start take this end for a crash of the machine: what was written may not be on
    /// the disk, and the page cache no longer tells.
    pub fn write(&self) -> Result<(), DirectoryError> {
        let record = BootRecord {
            boot: BootId::unknown(),
            clean: false,
        };
        boot::write(&self.directory, &record)
    }
}

/// Makes the directory, readable by its owner only, since keys and secrets will lie in it. A new
/// directory is on the disk only when its parent is synced.
fn create(path: &Path) -> Result<(), DirectoryError> {
    let missing: Vec<&Path> = path.ancestors().take_while(|path| !path.exists()).collect();
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(DirectoryError::io("create", path))?;
    Ok(missing.into_iter().try_for_each(atomic_file::sync_parent)?)
}

/// Why a node may use a directory.
enum Claim {
    /// The directory belongs to this node.
    Own,
    /// The directory was used with another certificate, but never in a cluster, so it holds no
    /// data.
    Unjoined,
    /// The directory belongs to no node.
    New,
}

fn claim(path: &Path, identity: Identity) -> Result<Claim, DirectoryError> {
    // The state alone does not tell, since it may have been deleted. Nor does the marker, which
    // earlier releases leave in place.
    let is_unjoined = || {
        let has_no_state = matches!(DataDirectory::cluster_state(path).try_exists(), Ok(false));
        has_no_state && path.join(UNJOINED).exists()
    };
    match identity::read(path)? {
        Some(found) if found == identity => Ok(Claim::Own),
        Some(_) if is_unjoined() => Ok(Claim::Unjoined),
        Some(found) => Err(DirectoryError::OtherIdentity {
            directory: path.to_path_buf(),
            found,
            expected: identity,
        }),
        None => refuse_unnamed_database(path).map(|()| Claim::New),
    }
}

/// Refuses a database without a `VERSION` file: it was copied here, and two nodes would have the
/// same rows and dots.
fn refuse_unnamed_database(path: &Path) -> Result<(), DirectoryError> {
    let database = path.join(DATABASE);
    match fs::symlink_metadata(&database) {
        Ok(_) => Err(DirectoryError::Unnamed {
            directory: path.to_path_buf(),
        }),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(DirectoryError::io("look at", &database)(error)),
    }
}

const DATABASE: &str = "db";
const UNJOINED: &str = "UNJOINED";
