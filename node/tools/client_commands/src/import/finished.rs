//! Remembers the finished imports of a file that would count twice if they were repeated.
//!
//! They are listed in a file of their own, so that the progress file stays free for an import of
//! the same file into another bucket, or of tomorrow's file with the same name.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use futures_util::StreamExt;
use serde::{Deserialize, Serialize};

use atomic_file::{FileAccess, replace_file};
use starling::Bucket;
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
    /// Whether this import has finished before. Fails if the same content was imported, but it is
    /// not certain that this is the same job, or that `bucket` has its records.
    pub(super) async fn is_listed(
        &self,
        progress: &Path,
        file: &Path,
        bucket: Bucket,
    ) -> anyhow::Result<bool> {
        let mut imports = Vec::new();
        for path in list_paths(progress, file) {
            imports.extend(load(&path).with_context(|| {
                let name = path.display();
                format!("{name} cannot be read; nothing was imported: remove it or use --restart")
            })?);
        }
        imports.retain(|other| other.id == self.id);
        let Some(earlier) = imports.iter().find(|it| it.generation == self.generation) else {
            // A restore brings the records back in another generation.
            let is_empty = async || bucket.keys().stream().next().await.is_none();
            ensure!(
                imports.is_empty() || is_empty().await,
                "{} was imported before its bucket was emptied, dropped or restored, and the \
                 bucket may have these records again; nothing was imported: add --restart if it \
                 lacks them",
                file.display()
            );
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
    pub(super) fn save(self, progress: &Path, file: &Path) -> anyhow::Result<()> {
        let [beside_file, beside_progress] = list_paths(progress, file);
        let saved = self.add_to(&beside_file);
        saved.or_else(|_| self.add_to(&beside_progress)).context(
            "all records are imported, but that could not be saved: run the same command again",
        )
    }

    fn add_to(self, path: &Path) -> anyhow::Result<()> {
        // Only `--restart` gets here with a list that is damaged.
        let mut imports = load(path).unwrap_or_default();
        imports.retain(|other| other.id != self.id);
        imports.push(self);
        imports.drain(..imports.len().saturating_sub(MAX_IMPORTS));
        let list = serde_json::to_vec(&FinishedList { v: 1, imports })?;
        Ok(replace_file(path, &list, FileAccess::Owner)?)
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

/// Returns the places of the list. It stands beside the file, so that no `--progress-file` hides
/// it, unless that directory is read-only.
fn list_paths(progress: &Path, file: &Path) -> [PathBuf; 2] {
    [file, progress].map(|path| path.with_added_extension(EXTENSION))
}

const EXTENSION: &str = "starling-done";
/// Beyond this many imports of one file name, the oldest are forgotten.
const MAX_IMPORTS: usize = 1_000;
