//! Tells scripts that the cluster is ready, and how to connect to it: one line on standard output,
//! and in the file of `--ready-file`.
//!
//! ```text
//!   export STARLING_URL='starling://127.0.0.1:20417,..'     for a shell: `eval`, or `. FILE`
//!   {"url":"starling://127.0.0.1:20417,..","v":1}           with --json
//! ```
//!
//! The line in the file also names the gateway, the Redis front and their token.
//!
//! The file appears complete when the cluster is ready, and is removed before the cluster stops.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

/// The file of `--ready-file`. It is removed on drop.
#[derive(Debug)]
pub(super) struct ReadyFile {
    path: PathBuf,
    /// The temporary file exists from the start, so that a directory that is not writable is
    /// reported at once.
    prepared: Option<NamedTempFile>,
    written: Option<String>,
}

/// Formats the line that tells other programs how to connect.
pub(super) fn line(url: &str, is_json: bool) -> String {
    line_with(url, &[], is_json)
}

/// The same for the file, with further variables: pairs of a name without `STARLING_`, and a value.
pub(super) fn line_with(url: &str, others: &[(&str, String)], is_json: bool) -> String {
    if is_json {
        let mut all = json!({ "v": 1, "url": url });
        for (name, value) in others {
            all[name.to_lowercase()] = json!(value);
        }
        return all.to_string();
    }
    let others = others
        .iter()
        .map(|(name, value)| format!(" STARLING_{name}='{value}'"));
    format!("{EXPORT}'{url}'{}", String::from_iter(others))
}

impl ReadyFile {
    /// Prepares the file. Removes one that an earlier demo left, because it would claim that this
    /// cluster is ready. Refuses any other existing file.
    pub(super) fn prepare(path: &Path) -> anyhow::Result<Self> {
        let shown = path.display();
        match fs::symlink_metadata(path) {
            Ok(found) if found.is_file() => {
                let text = fs::read(path).with_context(|| shown.to_string())?;
                if !is_ready_file(&text) {
                    bail!(
                        "{shown} was not written by a demo; nothing was changed or started: name \
                         another file with --ready-file"
                    );
                }
                fs::remove_file(path).with_context(|| shown.to_string())?;
            }
            Ok(_) => bail!("{shown} is not a regular file; nothing was started: name another one"),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error).with_context(|| shown.to_string()),
        }
        let directory = match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        let prepared = NamedTempFile::with_prefix_in(".starling-", directory);
        let prepared = prepared.with_context(|| {
            format!("no file can be created next to {shown}; nothing was started: name another one")
        })?;
        Ok(Self {
            path: path.to_owned(),
            prepared: Some(prepared),
            written: None,
        })
    }

    /// Writes the line, and makes the file appear.
    pub(super) fn write(&mut self, line: &str) -> anyhow::Result<()> {
        let Some(mut prepared) = self.prepared.take() else {
            return Ok(());
        };
        let text = format!("{line}\n");
        prepared
            .write_all(text.as_bytes())
            .and_then(|()| Ok(prepared.persist(&self.path)?))
            .with_context(|| format!("{} cannot be written", self.path.display()))?;
        self.written = Some(text);
        Ok(())
    }
}

impl Drop for ReadyFile {
    fn drop(&mut self) {
        // Another demo may have replaced the file.
        if let Some(text) = &self.written
            && fs::read_to_string(&self.path).is_ok_and(|found| found == *text)
        {
            // If this fails, there is nobody to tell.
            fs::remove_file(&self.path).unwrap_or_default();
        }
    }
}

/// Whether a demo wrote this file, or whether it is empty, as `mktemp` creates it.
fn is_ready_file(text: &[u8]) -> bool {
    let is_json = || {
        let found: Option<Value> = serde_json::from_slice(text).ok();
        found.is_some_and(|found| {
            found["url"]
                .as_str()
                .is_some_and(|url| url.starts_with(SCHEME))
        })
    };
    text.is_empty() || text.starts_with(format!("{EXPORT}'{SCHEME}").as_bytes()) || is_json()
}

const EXPORT: &str = "export STARLING_URL=";
const SCHEME: &str = "starling://";

#[cfg(test)]
mod tests {
    use super::{ReadyFile, fs, line};

    const URL: &str = "starling://127.0.0.1:20417/?ca=ca.pem";

    #[test]
    fn the_file_exists_while_the_cluster_runs() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("demo.env");
        for (left_behind, is_json) in [(None, false), (Some(false), true), (Some(true), false)] {
            if let Some(was_json) = left_behind {
                fs::write(&path, line(URL, was_json)).unwrap();
            }
            let mut file = ReadyFile::prepare(&path).unwrap();
            assert!(!path.exists());
            file.write(&line(URL, is_json)).unwrap();
            let text = fs::read_to_string(&path).unwrap();
            assert_eq!(text, line(URL, is_json) + "\n");
            drop(file);
            assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        }
    }

    #[test]
    fn a_file_that_no_demo_has_written_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notes.txt");
        fs::write(&path, "mine").unwrap();
        let refused = ReadyFile::prepare(&path).unwrap_err().to_string();
        assert!(refused.contains("nothing was changed"), "{refused}");
        assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
        assert!(ReadyFile::prepare(directory.path()).is_err());
        assert!(ReadyFile::prepare(&directory.path().join("none/demo.env")).is_err());
    }

    #[test]
    fn the_file_of_another_demo_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("demo.env");
        let mut first = ReadyFile::prepare(&path).unwrap();
        first.write(&line(URL, false)).unwrap();
        let mut second = ReadyFile::prepare(&path).unwrap();
        second
            .write(&line("starling://127.0.0.1:20421/", false))
            .unwrap();
        drop(first);
        assert!(path.exists());
    }
}
