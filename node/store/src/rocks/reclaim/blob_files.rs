//! The blob files of a database, and those that a crash has left unfinished.
//!
//! RocksDB deletes every other file that it does not use. But it takes a blob file without a footer
//! for one that is still being written, and keeps it for ever.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rocksdb::properties::SSTABLES;

use crate::rocks::database::Database;
use protocol::storage::Table;

/// The blob files that had no footer before the database was opened.
#[derive(Debug)]
pub(in crate::rocks) struct UnfinishedBlobs(Vec<(u64, PathBuf)>);

impl UnfinishedBlobs {
    /// Looks at a database that is not open yet, so that no flush is under way.
    pub(in crate::rocks) fn find(database: &Path) -> Self {
        let files = blob_files(database)
            .into_iter()
            .map(|(number, length)| (number, length, database.join(format!("{number:06}.blob"))));
        let files = files.filter(|(_, length, path)| lacks_footer(path, *length).unwrap_or(false));
        Self(files.map(|(number, _, path)| (number, path)).collect())
    }

    /// Deletes the unfinished blob files. Keeps any that the open database uses: such a file is
    /// damaged rather than left over.
    pub(in crate::rocks) fn delete(self, database: &Database) {
        let (false, Ok(family)) = (self.0.is_empty(), database.family(Table::Data)) else {
            return;
        };
        let Ok(Some(used)) = database.db.property_value_cf(family, SSTABLES) else {
            return;
        };
        for (number, path) in self.0 {
            if !used.contains(&format!("blob_file_number: {number} "))
                && let Err(error) = fs::remove_file(&path)
            {
                tracing::warn!(%error, path = %path.display(), "an unused file cannot be deleted");
            }
        }
    }
}

/// Returns the numbers and lengths of the blob files, the oldest first.
pub(super) fn blob_files(database: &Path) -> Vec<(u64, u64)> {
    let entries = fs::read_dir(database).into_iter().flatten().flatten();
    let files = entries.filter_map(|entry| {
        let name = entry.file_name();
        let number = name.to_str()?.strip_suffix(".blob")?.parse().ok()?;
        Some((number, entry.metadata().ok()?.len()))
    });
    let mut files: Vec<(u64, u64)> = files.collect();
    files.sort_unstable();
    files
}

fn lacks_footer(path: &Path, length: u64) -> io::Result<bool> {
    let Some(start) = length.checked_sub(FOOTER_BYTES) else {
        return Ok(true);
    };
    let mut found = [0; MAGIC.len()];
    File::open(path)?.read_exact_at(&mut found, start)?;
    Ok(found != MAGIC)
}

const FOOTER_BYTES: u64 = 32;
/// How a footer begins.
const MAGIC: [u8; 4] = 0x0024_8f37_u32.to_le_bytes();
