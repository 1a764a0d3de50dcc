//! Gives nodes wrong wall clocks with `libfaketime`. The library intercepts the node's calls to the
//! kernel and reads the offset from a file. The monotonic clock, which measures durations, stays
//! right.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

/// The wall clocks of the nodes, with one offset file for each.
#[derive(Debug)]
pub struct WallClocks {
    library: PathBuf,
    directory: PathBuf,
}

impl WallClocks {
    /// Finds the library and prepares clocks that are right. Returns `None` if it is not installed.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn find(directory: &Path) -> anyhow::Result<Option<Self>> {
        let directories = fs::read_dir("/usr/lib").into_iter().flatten().flatten();
        let mut places = directories.map(|entry| entry.path().join(LIBRARY));
        let found = places.find(|library| library.exists());
        let Some(library) = found else {
            return Ok(None);
        };
        fs::create_dir_all(directory).context("cannot create the directory of clock files")?;
        let directory = directory.to_owned();
        Ok(Some(Self { library, directory }))
    }

    /// Returns the environment variables that make a node's clock adjustable.
    pub fn environment(&self, node: &str) -> Vec<(OsString, OsString)> {
        let variable = |name: &str, value: &str| (name.into(), value.into());
        vec![
            variable("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
            // The timed waits of this thread of jemalloc end at once under a clock that is behind,
            // because the kernel goes by the true time. It would keep a core busy.
            variable("_RJEM_MALLOC_CONF", "background_thread:false"),
            // The library reads the file at most once in this number of seconds.
            variable("FAKETIME_CACHE_DURATION", "1"),
            ("LD_PRELOAD".into(), self.library.clone().into_os_string()),
            (
                "FAKETIME_TIMESTAMP_FILE".into(),
                self.file(node).into_os_string(),
            ),
        ]
    }

    /// Sets a node's clock ahead of the true time by `ahead` seconds, or behind it if negative.
    ///
    /// # Errors
    /// If its file cannot be written.
    pub fn set(&self, node: &str, ahead: i64) -> anyhow::Result<()> {
        // The rename is atomic, so a node never reads a partly written file.
        let file = self.file(node);
        let new = self.directory.join("new");
        fs::write(&new, format!("{ahead:+}\n"))?;
        fs::rename(new, file).context("cannot set a clock")
    }

    /// Removes the shared memory objects of processes that have ended. The library names them by
    /// process id, and fails to start a process whose id was used before. Call it while no node is
    /// starting.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn remove_stale_files(&self) -> anyhow::Result<()> {
        for entry in fs::read_dir(SHARED_MEMORY)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().contains("faketime_") {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    fn file(&self, node: &str) -> PathBuf {
        self.directory.join(node)
    }
}

/// The path below `/usr/lib/ARCHITECTURE` in Debian's package `libfaketime`. `MT` is the variant
/// for multi-threaded programs.
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";
/// A tmpfs that belongs to the sandbox.
const SHARED_MEMORY: &str = "/dev/shm";
