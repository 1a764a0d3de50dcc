//! The file of `watch --cursor`: one line for each partition.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use tempfile::NamedTempFile;

/// The last cursor of each partition, and the file that stores them, if there is one.
#[derive(Debug)]
pub(super) struct CursorFile {
    path: Option<PathBuf>,
    cursors: BTreeMap<u32, String>,
    /// An earlier run may have printed keys, also of partitions whose cursors it did not save.
    had_cursors: bool,
    is_saved: bool,
}

impl CursorFile {
    /// Reads the file, or creates it. Refuses one that has anything but cursors.
    pub(super) fn open(path: Option<PathBuf>) -> anyhow::Result<Self> {
        let mut file = Self {
            path,
            cursors: BTreeMap::new(),
            had_cursors: false,
            is_saved: false,
        };
        let Some(path) = &file.path else {
            return Ok(file);
        };
        let shown = path.display();
        let text = read(path).with_context(|| {
            format!("{shown} cannot be read; nothing was printed: name another file")
        })?;
        for line in text.unwrap_or_default().lines() {
            let Some(partition) = line
                .split_once(':')
                .and_then(|(number, _)| number.parse().ok())
            else {
                bail!("{shown} holds no cursors; it was not changed: name another file");
            };
            file.cursors.insert(partition, line.to_owned());
        }
        file.had_cursors = !file.cursors.is_empty();
        file.is_saved = file.had_cursors;
        file.save().map(|()| file)
    }

    pub(super) fn all(&self) -> Vec<String> {
        self.cursors.values().cloned().collect()
    }

    /// Returns whether keys of a partition may have been printed before.
    pub(super) fn has_history(&self, partition: u32) -> bool {
        self.had_cursors || self.cursors.contains_key(&partition)
    }

    /// Notes before the first event that the reader is about to have keys.
    pub(super) fn begin(&mut self, partition: u32) -> anyhow::Result<()> {
        if self.cursors.is_empty() {
            self.set(partition, &format!("{partition}:"));
            self.save()?;
        }
        Ok(())
    }

    pub(super) fn set(&mut self, partition: u32, cursor: &str) {
        self.cursors.insert(partition, cursor.to_owned());
        self.is_saved = false;
    }

    /// Replaces the file atomically, if a cursor has changed.
    pub(super) fn save(&mut self) -> anyhow::Result<()> {
        if let Some(path) = self.path.as_ref().filter(|_| !self.is_saved) {
            let text: String = self
                .cursors
                .values()
                .flat_map(|cursor| [cursor, "\n"])
                .collect();
            write(path, &text).with_context(|| {
                format!(
                    "the cursors cannot be written to {}; no change is lost: check the file and \
                     its \
                     directory",
                    path.display()
                )
            })?;
        }
        self.is_saved = true;
        Ok(())
    }
}

fn read(path: &Path) -> io::Result<Option<String>> {
    match fs::metadata(path) {
        Ok(found) if found.is_file() && found.len() <= MAX_BYTES => {
            let mut text = String::new();
            File::open(path)?.read_to_string(&mut text)?;
            Ok(Some(text))
        }
        Ok(_) => Err(io::Error::other("it is not a file with cursors")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    let directory = path.parent().filter(|parent| parent.is_dir());
    let mut temporary = NamedTempFile::new_in(directory.unwrap_or_else(|| Path::new(".")))?;
    temporary.write_all(text.as_bytes())?;
    temporary.as_file().sync_all()?;
    temporary.persist(path)?;
    Ok(())
}

const MAX_BYTES: u64 = 256 << 20;
