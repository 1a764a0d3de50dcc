//! Remembers the finished imports of a file that would count twice if they were repeated.
//!
//! They are listed in a file of their own, so that the progress file stays free for an import of
//! the same file into another bucket, or of tomorrow's file with the same name.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use atomic_file::{FileAccess, replace_file};
use views::generation::Generation;

/// An import that has written all of its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FinishedImport {
    /// Identifies plan, content of the file and cluster.
    pub(super) id: (u64, u64),
    /// Identifies the time at which the file was saved, and the options that read it.
    pub(super) stamp: u64,
    /// The generation of the bucket that has the records.
    pub(super) generation: Option<Generation>,
}

/// The finished imports, oldest first.
#[derive(Debug, Serialize, Deserialize)]
struct FinishedList {
    /// Version of this format.
    v: u8,
    imports: Vec<FinishedImport>,
}

impl FinishedImport {
    /// Whether this import has finished before.
    ///
    /// # Errors
    /// If the same content was imported, but it is not certain that this is the same job.
    pub(super) fn is_listed(&self, progress: &Path, file: &Path) -> anyhow::Result<bool> {
        let path = list_path(progress);
        let imports = load(&path).with_context(|| {
            let name = path.display();
            format!("{name} cannot be read; nothing was imported: remove it or use --restart")
        })?;
        let is_same = |other: &&Self| (other.id, other.generation) == (self.id, self.generation);
        let Some(earlier) = imports.iter().find(is_same) else {
            return Ok(false);
        };
        ensure!(
            earlier.stamp == self.stamp,
            "{} was saved again or is read with other options, but the bucket has the records of \
             an import with the same content; nothing was imported: add --restart if these \
             records are to count again",
            file.display()
        );
        Ok(true)
    }

    /// Adds this import to the list.
    pub(super) fn save(self, progress: &Path) -> anyhow::Result<()> {
        let path = list_path(progress);
        // Only `--restart` gets here with a list that is damaged.
        let mut imports = load(&path).unwrap_or_default();
        imports.retain(|other| other.id != self.id);
        imports.push(self);
        imports.drain(..imports.len().saturating_sub(MAX_IMPORTS));
        let list = serde_json::to_vec(&FinishedList { v: 1, imports })?;
        replace_file(&path, &list, FileAccess::Everyone).context(
            "all records are imported, but that could not be saved: run the same command again",
        )
    }
}

fn load(path: &Path) -> anyhow::Result<Vec<FinishedImport>> {
    let list: FinishedList = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        bytes => serde_json::from_slice(&bytes?)?,
    };
    ensure!(list.v == 1, "the file has format {}", list.v);
    Ok(list.imports)
}

fn list_path(progress: &Path) -> PathBuf {
    match progress.extension() {
        Some(end) if end == "starling-progress" => progress.with_extension(EXTENSION),
        _ => progress.with_added_extension(EXTENSION),
    }
}

const EXTENSION: &str = "starling-done";
/// Beyond this many imports of one file name, the oldest are forgotten.
const MAX_IMPORTS: usize = 1_000;
