//! Files that are replaced whole or not at all: those of a data directory, certificates, and the
//! progress of a command.

#![deny(clippy::expect_used)]

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// What the operating system has refused.
#[derive(Debug, thiserror::Error)]
#[error("could not {action} {path}: {source}. Check the disk and the permissions")]
pub struct FileError {
    /// What was being done.
    pub action: &'static str,
    /// To what.
    pub path: PathBuf,
    /// The error of the operating system.
    pub source: io::Error,
}

impl FileError {
    fn of(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self {
            action,
            path: path.to_path_buf(),
            source,
        }
    }
}

/// The permissions of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAccess {
    /// The owner only: keys and secrets (mode 0600).
    Owner,
    /// Everyone who can reach the directory (mode 0644).
    Everyone,
}

impl FileAccess {
    const fn mode(self) -> u32 {
        match self {
            Self::Owner => 0o600,
            Self::Everyone => 0o644,
        }
    }
}

/// Makes `bytes` the content of the file at `path`, durably: after a crash at any moment the
/// file is the old one or the new one, whole.
///
/// The bytes go to a file of their own beside it, `NAME.tmp`, which takes the name once it is
/// on the disk; two processes must not replace the same file at once. A secret is never readable
/// by others, not even for a moment.
///
/// # Errors
/// The operating system refused; the old file is untouched, unless the last step failed (telling
/// the disk about the new name), when it may be either.
pub fn replace_file(path: &Path, bytes: &[u8], access: FileAccess) -> Result<(), FileError> {
    let temporary = beside(path);
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(FileError::of("remove", &temporary)(error));
        }
        _ => {}
    }
    write_new(&temporary, bytes, access).map_err(FileError::of("write", &temporary))?;
    fs::rename(&temporary, path).map_err(FileError::of("replace", path))?;
    sync_parent(path)
}

/// Brings the name of a file or directory to the disk, which its parent directory holds.
///
/// # Errors
/// The operating system refused.
pub fn sync_parent(path: &Path) -> Result<(), FileError> {
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(FileError::of("sync", directory))
}

fn write_new(path: &Path, bytes: &[u8], access: FileAccess) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(access.mode())
        .open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn beside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::{FileAccess, replace_file};

    #[test]
    fn secrets_are_readable_by_their_owner_only() {
        let parent = tempfile::tempdir().expect("a directory");
        let path = parent.path().join("secret");
        fs::write(&path, "old").expect("an older file");
        fs::write(parent.path().join("secret.tmp"), "left by a crash").expect("an older file");
        replace_file(&path, b"new", FileAccess::Owner).expect("a replaced file");
        assert_eq!(fs::read(&path).expect("the file"), b"new");
        let mode = fs::metadata(&path)
            .expect("its metadata")
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
        assert!(!parent.path().join("secret.tmp").exists());
    }
}
