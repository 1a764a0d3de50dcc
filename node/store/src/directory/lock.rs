//! The `LOCK` file: one process per data directory.
//!
//! The kernel holds the lock on the open file and releases it when the process ends, however it
//! ends. The process id in the file is only for the error message of a second process.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::error::DirectoryError;

/// Held while the directory is open.
#[derive(Debug)]
pub(super) struct DirectoryLock {
    _file: File,
}

impl DirectoryLock {
    /// Takes the lock, or returns which process has it.
    pub(super) fn acquire(directory: &Path) -> Result<Self, DirectoryError> {
        let path = directory.join(NAME);
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)
            .map_err(DirectoryError::io("open", &path))?;
        match try_lock(&file) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let directory = directory.to_path_buf();
                return Err(DirectoryError::InUse {
                    directory,
                    pid: read_pid(&file),
                });
            }
            Err(TryLockError::Error(error)) => {
                return Err(DirectoryError::io("lock", &path)(error));
            }
        }
        file.set_len(0)
            .and_then(|()| writeln!(file, "{}", std::process::id()))
            .map_err(DirectoryError::io("write", &path))?;
        Ok(Self { _file: file })
    }

    /// Whether a process has the lock. This takes a shared lock for a moment.
    pub(super) fn is_held(directory: &Path) -> Result<bool, DirectoryError> {
        let path = directory.join(NAME);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(DirectoryError::io("open", &path)(error)),
        };
        match file.try_lock_shared() {
            Ok(()) => Ok(false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(DirectoryError::io("lock", &path)(error)),
        }
    }
}

/// Takes the lock. Waits for processes that hold it for a moment in [`DirectoryLock::is_held`].
fn try_lock(file: &File) -> Result<(), TryLockError> {
    for _ in 0..MOST_ATTEMPTS {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => thread::sleep(CHECK),
            outcome => return outcome,
        }
    }
    file.try_lock()
}

/// Reads the process id of the holder, which may not have written it yet.
fn read_pid(file: &File) -> Option<u32> {
    let mut text = String::new();
    file.take(LONGEST_PID).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

const NAME: &str = "LOCK";

/// More than [`DirectoryLock::is_held`] takes.
const CHECK: Duration = Duration::from_millis(10);
const MOST_ATTEMPTS: u32 = 10;

const LONGEST_PID: u64 = 32;
