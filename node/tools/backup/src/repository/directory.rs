//! File system housekeeping for a repository in a local directory.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf, absolute};

use super::BackupId;

/// The directories that were created for a repository, innermost first. Dropping this removes them
/// up to the first that has content, so that a refused backup leaves nothing behind.
#[derive(Debug, Default)]
#[must_use = "dropping this removes the new directory again"]
pub struct NewDirectories(Vec<PathBuf>);

impl Drop for NewDirectories {
    fn drop(&mut self) {
        self.0.iter().try_for_each(fs::remove_dir).ok();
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

/// Creates a repository's directory and its folders, and syncs their parents to survive a power
/// failure. Objects are created without a mode, so their folders are closed to other users.
pub(super) fn create(path: &Path) -> io::Result<NewDirectories> {
    let path = absolute(path)?;
    let folders = FOLDERS.map(|folder| path.join(folder));
    let all = folders.iter().map(PathBuf::as_path).chain(path.ancestors());
    let missing = all.filter(|directory| !directory.exists());
    let new = NewDirectories(missing.map(Path::to_owned).collect());
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o700);
    for folder in &folders {
        builder.create(folder)?;
        // Some shared file systems have no modes, and refuse to change them.
        fs::set_permissions(folder, Permissions::from_mode(0o700)).ok();
    }
    let mut parents = new.0.iter().filter_map(|directory| directory.parent());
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

/// The folders of a repository. Every repository with a backup has content in the first.
const FOLDERS: [&str; 3] = ["backups", "data", "running"];
