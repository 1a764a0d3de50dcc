//! `--session FILE`: lets separate commands build on each other's reads and writes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use tempfile::NamedTempFile;

use crate::exit::Exit;
use starling::{Client, MAX_SESSION_BYTES, Session};

/// A session, and the file that stores it between commands.
#[derive(Debug)]
pub(super) struct SessionFile {
    path: PathBuf,
    pub(super) session: Session,
}

impl SessionFile {
    /// Resumes the session in a file, or starts one if the file is empty or missing. Fails before
    /// anything is sent if the file cannot be written.
    pub(super) fn open(client: &Client, path: &Path) -> anyhow::Result<Self> {
        let text = read(path).with_context(|| {
            let path = path.display();
            format!("{path} cannot be used as a session file; nothing was sent: name another file")
        })?;
        let token = text.trim();
        let session = if token.is_empty() {
            client.session()
        } else {
            let resumed = client.resume(token);
            resumed.with_context(|| format!("{} holds no session", path.display()))?
        };
        let path = path.to_owned();
        Ok(Self { path, session })
    }

    /// Stores the session, whether the command succeeded or not.
    pub(super) fn close(self, result: anyhow::Result<Exit>) -> anyhow::Result<Exit> {
        let stored = write(&self.path, &self.session.token());
        let exit = result?;
        match stored {
            Ok(()) => Ok(exit),
            Err(error) => Err(anyhow!(error).context(format!(
                "the command ran, but its session could not be written to {}: the next command \
                 with this session may not see what this one did",
                self.path.display()
            ))),
        }
    }
}

fn read(path: &Path) -> io::Result<String> {
    if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::other("it is not a regular file"));
    }
    let file = OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path);
    drop(file?);
    let mut text = String::new();
    // A longer file cannot contain a session.
    File::open(path)?.take(MAX_TEXT).read_to_string(&mut text)?;
    Ok(text)
}

/// Replaces the file atomically: half of a session would silently promise less. Concurrent commands
/// write temporary files with different names.
fn write(path: &Path, token: &str) -> io::Result<()> {
    let directory = path.parent().filter(|parent| parent.is_dir());
    let mut temporary = NamedTempFile::new_in(directory.unwrap_or_else(|| Path::new(".")))?;
    writeln!(temporary, "{token}")?;
    temporary.persist(path)?;
    Ok(())
}

/// More than the hexadecimal digits of the longest session that a client resumes.
const MAX_TEXT: u64 = 8 * MAX_SESSION_BYTES as u64;

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::thread;

    use super::{read, write};

    #[test]
    fn a_missing_file_is_created_and_an_existing_one_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("session");
        assert_eq!(read(&path).unwrap(), "");
        write(&path, "01").unwrap();
        write(&path, "0102").unwrap();
        assert_eq!(read(&path).unwrap().trim(), "0102");
        assert_eq!(directory.path().read_dir().unwrap().count(), 1);
        // Directories, devices and paths below a file are refused.
        assert!(read(directory.path()).is_err());
        assert!(read(Path::new("/dev/null")).is_err());
        assert!(read(&path.join("below")).is_err());
        assert!(write(directory.path(), "01").is_err());
    }

    #[test]
    fn concurrent_commands_leave_a_complete_session() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("session");
        let token = |of: u32| format!("{of}").repeat(5_000);
        thread::scope(|scope| {
            for of in 1..5 {
                let path = &path;
                let token = token(of);
                scope.spawn(move || (0..50).for_each(|_| write(path, &token).unwrap()));
            }
        });
        let left = read(&path).unwrap();
        assert!((1..5).any(|of| left.trim() == token(of)));
        assert_eq!(directory.path().read_dir().unwrap().count(), 1);
    }
}
