//! Small files, replaced whole or not at all.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use rustix::fs::{Access, access};

use super::error::DirectoryError;
use atomic_file::FileAccess;

/// Does the same as [`atomic_file::replace_file`], with the error of a data directory.
pub fn replace_file(path: &Path, bytes: &[u8], access: FileAccess) -> Result<(), DirectoryError> {
    Ok(atomic_file::replace_file(path, bytes, access)?)
}

/// Reads a small text file; `None` if it does not exist. A file longer than [`LONGEST`] is damaged,
/// because nothing here writes one.
pub(super) fn read_text(path: &Path) -> Result<Option<String>, DirectoryError> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(DirectoryError::io("open", path)(error)),
    };
    let mut bytes = Vec::new();
    file.take(LONGEST + 1)
        .read_to_end(&mut bytes)
        .map_err(DirectoryError::io("read", path))?;
    let damaged = |detail: &str| DirectoryError::Damaged {
        file: path.to_path_buf(),
        detail: detail.to_owned(),
    };
    if u64::try_from(bytes.len()).is_ok_and(|length| length > LONGEST) {
        return Err(damaged("it is far too long"));
    }
    match String::from_utf8(bytes) {
        Ok(text) => Ok(Some(text)),
        Err(_) => Err(damaged("it is not text")),
    }
}

/// Many times what any of the small files needs.
const LONGEST: u64 = 4096;

/// Checks that files can be created in a directory, or that the directory can be created.
pub(super) fn check_writable(directory: &Path) -> Result<(), DirectoryError> {
    let is_there = |path: &&Path| path.symlink_metadata().is_ok();
    let nearest = directory.ancestors().find(is_there);
    // As a directory: a file is refused.
    let nearest = nearest.unwrap_or_else(|| Path::new("")).join(".");
    access(&nearest, Access::WRITE_OK | Access::EXEC_OK)
        .map_err(|error| DirectoryError::io("write into", directory)(error.into()))
}
