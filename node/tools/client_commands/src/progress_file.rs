//! The name of a progress file, and the lock that keeps a second import or export from it.
//!
//! A progress file is replaced at every save, so the lock is on a file beside it. The kernel
//! releases the lock when the process ends, and a file that is left behind means nothing.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

/// The exclusive use of a progress file, and of the file that it describes.
#[derive(Debug)]
pub(crate) struct JobLock {
    path: PathBuf,
    _file: File,
}

impl JobLock {
    /// Fails if a running command has locked the same progress file.
    pub(crate) fn acquire(progress: &Path) -> anyhow::Result<Self> {
        let path = match progress.extension() {
            Some(end) if end == "starling-progress" => progress.with_extension(EXTENSION),
            _ => progress.with_added_extension(EXTENSION),
        };
        let name = path.display();
        loop {
            let file = File::options()
                .append(true)
                .create(true)
                .mode(0o600)
                .open(&path);
            let file = file.with_context(|| format!("{name} cannot be created"))?;
            match file.try_lock() {
                Ok(()) => {}
                Err(TryLockError::WouldBlock) => bail!(
                    "another import or export is running, and has locked {name}: wait for its end, \
                     or stop it"
                ),
                Err(TryLockError::Error(error)) => {
                    return Err(error).with_context(|| format!("{name} cannot be locked"));
                }
            }
            // The last holder may have removed the file after it was opened here.
            let locked = file.metadata()?.ino();
            if fs::metadata(&path).is_ok_and(|named| named.ino() == locked) {
                return Ok(Self { path, _file: file });
            }
        }
    }
}

impl Drop for JobLock {
    fn drop(&mut self) {
        fs::remove_file(&self.path).ok();
    }
}

/// Returns the path of the progress file of an import or export.
pub(crate) fn progress_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".starling-progress");
    name.into()
}

const EXTENSION: &str = "starling-lock";
