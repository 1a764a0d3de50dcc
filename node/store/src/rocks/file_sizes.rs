//! The size of a database's files. A large store has tens of thousands of them, so a thread
//! measures those, and the more there are, the more rarely.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::{fs, thread};

#[derive(Debug)]
pub(super) struct FileSizes {
    path: PathBuf,
    last: Arc<Mutex<Measured>>,
    ticks: AtomicUsize,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Measured {
    pub(super) disk_bytes: u64,
    pub(super) log_bytes: u64,
    files: usize,
}

impl FileSizes {
    pub(super) fn new(path: &Path) -> Self {
        let sizes = Self {
            path: path.to_owned(),
            last: Arc::default(),
            ticks: AtomicUsize::new(0),
        };
        measure(path, &sizes.last);
        sizes
    }

    /// Returns the sizes. A database with few files is measured on each call, so its sizes are
    /// current.
    pub(super) fn get(&self) -> Measured {
        if self.last().files <= FILES_PER_TICK {
            measure(&self.path, &self.last);
        }
        self.last()
    }

    /// Notes that a second has passed.
    pub(super) fn tick(&self) {
        let files = self.last().files;
        let ticks = self.ticks.fetch_add(1, Ordering::Relaxed);
        // A walk that waits for the disk still holds its clone.
        if files > FILES_PER_TICK
            && ticks >= files / FILES_PER_TICK
            && Arc::strong_count(&self.last) == 1
        {
            self.ticks.store(0, Ordering::Relaxed);
            let (path, last) = (self.path.clone(), Arc::clone(&self.last));
            thread::Builder::new()
                .name("file sizes".to_owned())
                .spawn(move || measure(&path, &last))
                .ok();
        }
    }

    fn last(&self) -> Measured {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A file that disappears meanwhile counts as empty.
fn measure(database: &Path, result: &Mutex<Measured>) {
    let mut measured = Measured::default();
    for entry in fs::read_dir(database).into_iter().flatten().flatten() {
        let length = entry.metadata().map_or(0, |metadata| metadata.len());
        measured.files += 1;
        measured.disk_bytes += length;
        if entry.file_name().as_encoded_bytes().ends_with(b".log") {
            measured.log_bytes += length;
        }
    }
    *result.lock().unwrap_or_else(PoisonError::into_inner) = measured;
}

const FILES_PER_TICK: usize = 100;

#[cfg(test)]
mod tests {
    use super::FileSizes;

    #[test]
    fn many_files_are_measured_only_in_the_background() {
        let directory = tempfile::tempdir().unwrap();
        let write =
            |name: usize| std::fs::write(directory.path().join(name.to_string()), "x").unwrap();
        (0..1_000).for_each(write);
        let sizes = FileSizes::new(directory.path());
        write(1_000);
        assert_eq!(sizes.get().disk_bytes, 1_000);
        while sizes.get().disk_bytes == 1_000 {
            sizes.tick();
        }
    }
}
