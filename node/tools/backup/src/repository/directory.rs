//! File system housekeeping for a repository in a local directory.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf, absolute};

use super::BackupId;

/// The directories that were created for a repository, innermost first. Dropping this removes those
/// that are still empty, so that a refused backup leaves nothing behind.
#[derive(Debug, Default)]
#[must_use = "dropping this removes the new directory again"]
pub struct NewDirectories(Vec<PathBuf>);

impl Drop for NewDirectories {
    fn drop(&mut self) {
        for directory in &self.0 {
            fs::remove_dir(directory).ok();
        }
    }
}

/// Returns the advice to append to the message of an error, which is empty for most errors.
pub(super) fn advice(kind: io::ErrorKind) -> &'static str {
    if kind == io::ErrorKind::PermissionDenied {
        "; the directory and its contents must belong to the user who runs this command, which is \
         starling-backup for the package's timer: run it as their owner, or use `chown -R`"
    } else {
        ""
    }
}

/// Creates a directory with mode 0700, and syncs its parents to survive a power failure.
pub(super) fn create(path: &Path) -> io::Result<NewDirectories> {
    let path = absolute(path)?;
    let missing = path.ancestors().take_while(|ancestor| !ancestor.exists());
    let new = NewDirectories(missing.map(Path::to_owned).collect());
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&path)?;
    let mut parents = path.ancestors().skip(1).take(new.0.len());
    parents.try_for_each(|parent| File::open(parent)?.sync_all())?;
    Ok(new)
}

/// Removes the half-written files and empty directories of ended runs, which object listings do not
/// show. Errors are ignored, since the next prune tries again.
pub(super) fn tidy(root: &Path, is_over: impl Fn(BackupId) -> bool) {
    let entries = |folder: &Path| {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())))
    };
    let is_over = |run: &str| run.parse().is_ok_and(&is_over);
    for (name, path) in entries(&root.join("backups")).chain(entries(&root.join("running"))) {
        if staged_for(&name).is_some_and(is_over) {
            fs::remove_file(path).ok();
        }
    }
    for (_, folder) in entries(&root.join("data")).filter(|(run, _)| is_over(run)) {
        for (_, path) in entries(&folder).filter(|(name, _)| staged_for(name).is_some()) {
            fs::remove_file(path).ok();
        }
        fs::remove_dir(folder).ok();
    }
}

/// Returns the object name for a temporary file `NAME#NUMBER`.
fn staged_for(file: &str) -> Option<&str> {
    let (name, number) = file.split_once('#')?;
    number.parse::<u64>().is_ok().then_some(name)
}
