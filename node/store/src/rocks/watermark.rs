//! The file `SYNCED`: how far the log is known to have reached the disk.
//!
//! ```text
//!   u64 sequence number | u64 XXH3 of those bytes       big endian
//! ```
//!
//! After a power failure, a log alone cannot tell a torn tail from damage to synced writes. The
//! watermark is written after each sync of the log, so it is never ahead of the log. A database
//! that recovers less has lost synced writes.
//!
//! The file itself is left to the kernel's writeback, because a second sync would double the
//! latency of `synced` writes. So a power failure may set it back by about half a minute.
//!
//! Damage to the writes that were synced in that time then looks like a torn tail. The node logs a
//! warning, and catches up as after any power failure.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use xxhash_rust::xxh3::xxh3_64;

#[derive(Debug)]
pub(super) struct Watermark {
    path: PathBuf,
    /// The open file, and the sequence number that this process has written last.
    written: Mutex<Option<(File, u64)>>,
}

impl Watermark {
    pub(super) fn new(database: &Path) -> Self {
        Self {
            path: database.join("SYNCED"),
            written: Mutex::default(),
        }
    }

    /// Returns `None` if the file is missing or damaged.
    pub(super) fn read(&self) -> Option<u64> {
        let stored = fs::read(&self.path).ok()?;
        let sequence = u64::from_be_bytes(*stored.first_chunk()?);
        stored.starts_with(&encode(sequence)).then_some(sequence)
    }

    /// Records a successful sync of everything up to `sequence`.
    pub(super) fn advance(&self, sequence: u64) {
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        if written.as_ref().is_none_or(|&(_, last)| last < sequence) {
            let file = written.take().map(|(file, _)| file);
            // The log is synced either way, and the next sync tries again.
            *written = self.write(file, sequence).ok().zip(Some(sequence));
        }
    }

    fn write(&self, file: Option<File>, sequence: u64) -> io::Result<File> {
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        let file = file.map_or_else(|| options.open(&self.path), Ok)?;
        file.write_all_at(&encode(sequence), 0)?;
        Ok(file)
    }
}

fn encode(sequence: u64) -> Vec<u8> {
    let bytes = sequence.to_be_bytes();
    [bytes, xxh3_64(&bytes).to_be_bytes()].concat()
}
