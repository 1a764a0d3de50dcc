//! The keys that need several writes and are half written.
//!
//! Such a key exists, and equals neither backup. A resumed restore would take it for somebody's
//! later work. So a local file has a line `+HASH` before its first write, and `-HASH` after the
//! last.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use crate::error::Error;
use protocol::mutant;

#[derive(Debug)]
pub(super) struct Begun {
    path: PathBuf,
    keys: BTreeSet<u128>,
    file: Option<File>,
}

impl Begun {
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let mut begun = Self {
            path: path.to_owned(),
            keys: BTreeSet::new(),
            file: None,
        };
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(begun),
            file => file.map_err(|error| begun.failed(&error))?,
        };
        for line in BufReader::new(file).lines() {
            let line = line.map_err(|error| begun.failed(&error))?;
            let parsed = line
                .split_at_checked(1)
                .map(|(sign, hash)| (sign, u128::from_str_radix(hash, 16)));
            match parsed {
                Some(("+", Ok(hash))) => begun.keys.insert(hash),
                Some(("-", Ok(hash))) => begun.keys.remove(&hash),
                _ => return Err(begun.failed(&io::Error::other("it holds something else"))),
            };
        }
        Ok(begun)
    }

    /// Most restores have no such key, and need not compute its hash.
    pub(super) fn contains(&self, key: impl FnOnce() -> u128) -> bool {
        mutant!(BegunKeySkipped => return false);
        !self.keys.is_empty() && self.keys.contains(&key())
    }

    pub(super) fn begin(&mut self, key: u128) -> Result<(), Error> {
        self.keys.insert(key);
        let synced = self.append('+', key).and_then(File::sync_data);
        synced.map_err(|error| self.failed(&error))
    }

    pub(super) fn end(&mut self, key: u128) -> Result<(), Error> {
        if !self.keys.remove(&key) {
            return Ok(());
        }
        self.append('-', key)
            .map(drop)
            .map_err(|error| self.failed(&error))
    }

    /// Deletes the file, unless it names keys of another restore, or keys that have failed.
    pub(super) fn finish(self) -> Result<(), Error> {
        if self.keys.is_empty() && self.file.is_some() {
            fs::remove_file(&self.path).map_err(|error| self.failed(&error))?;
        }
        Ok(())
    }

    fn append(&mut self, sign: char, key: u128) -> io::Result<&File> {
        let file = match self.file.take() {
            Some(file) => file,
            None => File::options().create(true).append(true).open(&self.path)?,
        };
        let file = self.file.insert(file);
        file.write_all(format!("{sign}{key:032x}\n").as_bytes())?;
        Ok(file)
    }

    fn failed(&self, error: &io::Error) -> Error {
        Error::Storage(format!(
            "the progress cannot be kept in {} ({error}): name another file with --progress",
            self.path.display()
        ))
    }
}
