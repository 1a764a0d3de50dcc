//! Measures the space of a disk.

use std::io;
use std::path::Path;

/// The bytes that this process can still write to the disk that holds `path`, without those
/// reserved for root.
///
/// # Errors
/// When the operating system does not tell, for example because the path does not exist.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(path)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// The size in bytes of the disk that holds `path`.
pub fn total_bytes(path: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(path)?;
    Ok(disk.f_blocks.saturating_mul(disk.f_frsize))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::free_bytes;

    #[test]
    fn a_disk_has_room_and_a_missing_one_is_an_error() {
        let directory = tempfile::tempdir().expect("a directory");
        assert!(free_bytes(directory.path()).expect("a disk") > 0);
        assert!(free_bytes(Path::new("/no/such/directory")).is_err());
    }
}
