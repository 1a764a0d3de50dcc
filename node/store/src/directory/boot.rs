//! The `boot.toml` file: which page cache the last process wrote to, and whether that process ended
//! in order.
//!
//! ```text
//! boot = "7a1c8ed0-5a0e-4f4c-9d54-3f1c9e2a7b10/4294967345/21873"
//! clean = false
//! ```
//!
//! `boot` has the kernel's boot id, the id of the mount that holds the directory, and the id of the
//! file system's superblock. If the kernel and the superblock are the same, the page cache has
//! outlived the process, and with it everything that was written but not synced. A file system that
//! was unmounted in between may have lost some of that, with the same kernel.
//!
//! The mount decides only where the superblock is unknown. That errs on the safe side: under
//! systemd or in a container, each start has new mounts of the same superblock. The superblock is
//! known only on ext4, XFS and F2FS, and only if the node can read `/sys`.
//!
//! After a failed sync nobody knows what the page cache is worth: the kernel marks the pages as
//! clean although they are not on the disk. The record then names no boot, which equals none.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::LastShutdown;
use super::error::DirectoryError;
use super::files::{read_text, replace_file};
use atomic_file::FileAccess;

/// The kernel's boot id, the mount and the superblock. An empty id equals no other.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(transparent)]
pub(super) struct BootId(String);

impl BootId {
    /// The page cache that holds what is written to `directory` now.
    pub(super) fn of(directory: &Path) -> Self {
        let Ok(boot) = fs::read_to_string(BOOT_ID) else {
            return Self::unknown();
        };
        let ids = [mount_of(directory), superblock_of(directory)];
        let mut parts = vec![boot.trim().to_owned()];
        parts.extend(ids.into_iter().map_while(|id| Some(id?.to_string())));
        Self(parts.join("/"))
    }

    /// Equals no page cache, not even itself.
    pub(super) fn unknown() -> Self {
        Self(String::new())
    }

    #[cfg(test)]
    pub(super) fn named(id: &str) -> Self {
        Self(id.to_owned())
    }

    /// Whether what was written under `self` is still there under `other`. Records of earlier
    /// releases have fewer parts.
    fn survives_in(&self, other: &Self) -> bool {
        let [before, now] = [self, other].map(|id| Vec::from_iter(id.0.split('/')));
        match (&before[..], &now[..]) {
            ([boot, _, superblock], [boot_now, _, superblock_now]) => {
                boot == boot_now && superblock == superblock_now
            }
            _ => !self.0.is_empty() && now.starts_with(&before),
        }
    }
}

/// What the file says.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BootRecord {
    /// The kernel of the last start.
    pub(super) boot: BootId,
    /// Whether that start ended in order.
    pub(super) clean: bool,
}

/// How the last process ended, as seen from a process with the page cache `now`.
///
/// A record that is damaged counts as a crash of the machine: that errs on the safe side, and costs
/// one round of catching up. An operator deletes the record in a backup.
pub(super) fn last_shutdown(
    directory: &Path,
    now: &BootId,
) -> Result<LastShutdown, DirectoryError> {
    let text = match read_text(&directory.join(NAME)) {
        Ok(None) => return Ok(LastShutdown::Restored),
        Ok(text) => text,
        Err(DirectoryError::Damaged { .. }) => None,
        Err(error) => return Err(error),
    };
    let record = text.and_then(|text| toml::from_str::<BootRecord>(&text).ok());
    Ok(match record {
        Some(BootRecord { clean: true, .. }) => LastShutdown::Clean,
        Some(record) if record.boot.survives_in(now) => LastShutdown::ProcessCrash,
        Some(_) | None => LastShutdown::MachineCrash,
    })
}

/// The id of the mount that holds a directory. A kernel before 6.8 may give the id of an unmounted
/// file system to another one.
#[cfg(target_os = "linux")]
fn mount_of(directory: &Path) -> Option<u64> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

    /// `STATX_MNT_ID_UNIQUE` of Linux 6.8.
    const MNT_ID_UNIQUE: u32 = 0x4000;

    let unique = StatxFlags::from_bits_retain(MNT_ID_UNIQUE);
    let wanted = unique | StatxFlags::MNT_ID;
    let found = statx(CWD, directory, AtFlags::empty(), wanted).ok()?;
    (found.stx_mask & wanted.bits() != 0).then_some(found.stx_mnt_id)
}

/// Other systems have no boot id either, so every crash there counts as a crash of the machine.
#[cfg(not(target_os = "linux"))]
fn mount_of(_directory: &Path) -> Option<u64> {
    None
}

/// Identifies the superblock by its directory in sysfs. The kernel creates that directory when the
/// device is first mounted, and does not reuse its inode number.
fn superblock_of(directory: &Path) -> Option<u64> {
    let device = rustix::fs::stat(directory).ok()?.st_dev;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let name = link.file_name()?;
    ["/sys/fs/ext4", "/sys/fs/xfs", "/sys/fs/f2fs"]
        .into_iter()
        .find_map(|driver| Some(fs::metadata(Path::new(driver).join(name)).ok()?.ino()))
}

/// Replaces the record.
pub(super) fn write(directory: &Path, record: &BootRecord) -> Result<(), DirectoryError> {
    let file = directory.join(NAME);
    let text = toml::to_string(record).map_err(|error| DirectoryError::Damaged {
        file: file.clone(),
        detail: error.to_string(),
    })?;
    replace_file(&file, text.as_bytes(), FileAccess::Owner)
}

/// Removes the record, so that the directory counts as an old copy.
pub(super) fn remove(directory: &Path) -> Result<(), DirectoryError> {
    let file = directory.join(NAME);
    fs::remove_file(&file).map_err(DirectoryError::io("remove", &file))?;
    Ok(atomic_file::sync_parent(&file)?)
}

const NAME: &str = "boot.toml";

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
