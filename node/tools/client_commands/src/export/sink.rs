//! The output of an export: standard output, or a file that a later run can continue.
//!
//! A progress file next to the output records a cursor in the list of keys, and how long the output
//! was when it had all keys up to the cursor. To continue, everything after that length is cut off.
//! Another file may have taken the name meanwhile, so the bytes before that length are checked.
//! The progress also names the generation of the bucket, so that no file mixes the keys of two.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::table::{COLUMNS, Lines};
use crate::compression::{Writer, decompress};
use crate::output::Output;
use crate::progress_file::{JobLock, progress_path};
use crate::terminal::Content;
use atomic_file::{FileAccess, replace_file};
use starling::Kind;
use starling::wire::KEY_MEMBER;
use views::clock::Stopwatch;
use views::generation::Generation;

/// Writes the lines of an export.
pub(super) struct Sink {
    writer: Writer,
    /// The output file and its progress; `None` for standard output.
    output: Option<OutputFile>,
    /// How to print to standard output; `None` for a file.
    stdout: Option<(Output, Content)>,
    /// Cells in the output that a spreadsheet would run as formulas.
    formulas: u64,
    /// Whether the table has escapes because the export has found a formula.
    has_formula: bool,
}

/// What to do with an output file that exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Existing {
    /// Continue it if the same export was interrupted.
    Continue,
    /// Overwrite it if it is an export.
    OverwriteExport,
    /// Overwrite it.
    OverwriteAny,
}

struct OutputFile {
    file: File,
    path: PathBuf,
    progress: ExportProgress,
    watch: Stopwatch,
    /// When to save the progress next; `None` once a key is missing from the output.
    save_at: Option<Duration>,
    _lock: JobLock,
}

/// The progress of an export, as stored in the progress file.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportProgress {
    /// The version of this format, 1.
    v: u8,
    /// Cluster, bucket and format of the export.
    what: String,
    /// Where to continue in the list of keys; `None` for its start.
    cursor: Option<String>,
    /// Length of the output with all keys up to the cursor.
    bytes: u64,
    /// Digest of the last of these bytes.
    digest: u64,
    /// Cells in these bytes that a spreadsheet would run as formulas.
    formulas: u64,
    /// The generation of the bucket that these bytes are from.
    generation: Generation,
    /// The columns of a table of plain records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    columns: Vec<String>,
    /// Whether the table has escapes because the export has found a formula.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_formula: bool,
}

impl Sink {
    /// Writes to standard output.
    pub(super) fn stdout(output: Output, content: Content) -> Self {
        Self {
            writer: Writer::stdout(),
            output: None,
            stdout: Some((output, content)),
            formulas: 0,
            has_formula: false,
        }
    }

    /// Opens an output file. Also returns the cursor to continue from, if the same export was
    /// interrupted.
    pub(super) fn file(
        path: &Path,
        description: &str,
        generation: Generation,
        existing: Existing,
    ) -> anyhow::Result<(Self, Option<String>)> {
        let name = path.display();
        ensure!(
            fs::metadata(path).map_or(true, |found| found.is_file()),
            "{name} is not a regular file; nothing was exported: omit --output to write to \
             standard output"
        );
        let lock = JobLock::acquire(&progress_path(path)).context("nothing was exported")?;
        let progress = match existing {
            Existing::Continue => load_progress(path, description)?,
            Existing::OverwriteExport | Existing::OverwriteAny => None,
        };
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).create(true).truncate(false);
        let file = options.mode(0o600).open(path);
        let file = file.with_context(|| name.to_string())?;
        let is_empty = file.metadata()?.len() == 0;
        // Records without their keys look like any other file, so the digest must recognise them.
        let is_checked = progress.as_ref().is_some_and(|saved| saved.bytes > 0);
        ensure!(
            is_empty || existing == Existing::OverwriteAny || is_checked || is_export(&file, path)?,
            "{name} already exists, and is not an export; nothing was exported: choose another \
             name, or replace it with --overwrite"
        );
        let mut progress = match progress {
            Some(progress) => progress,
            None if !is_empty && existing == Existing::Continue => bail!(
                "{name} already exists; nothing was exported: choose another name, or overwrite \
                 it with --restart"
            ),
            None => ExportProgress {
                v: 1,
                what: description.to_owned(),
                cursor: None,
                bytes: 0,
                digest: digest(&file, 0)?,
                formulas: 0,
                generation,
                columns: Vec::new(),
                has_formula: false,
            },
        };
        check_generation(path, &progress, generation)?;
        progress.generation = generation;
        check_unchanged(&file, path, &progress)?;
        file.set_len(progress.bytes)?;
        let writer = Writer::continuing(path, file.try_clone()?).with_context(|| {
            format!("{name} cannot be continued; nothing was exported: overwrite it with --restart")
        })?;
        let cursor = progress.cursor.clone();
        let mut sink = Self {
            writer,
            stdout: None,
            formulas: progress.formulas,
            has_formula: progress.has_formula && cursor.is_some(),
            output: Some(OutputFile {
                file,
                path: path.to_owned(),
                progress,
                watch: Stopwatch::start(),
                save_at: Some(SAVE_INTERVAL),
                _lock: lock,
            }),
        };
        sink.save()?;
        Ok((sink, cursor))
    }

    /// Writes lines.
    pub(super) fn write(&mut self, lines: &Lines) -> anyhow::Result<()> {
        self.formulas += lines.formulas;
        let bytes = match self.stdout {
            Some((output, content)) => output.for_stdout(&lines.bytes, content),
            None => lines.bytes.as_slice().into(),
        };
        self.writer.write_all(&bytes).context("writing the export")
    }

    /// Returns how many cells of the output a spreadsheet would run as formulas.
    pub(super) fn formulas(&self) -> u64 {
        self.formulas
    }

    /// Returns whether this or an earlier run has found a formula.
    pub(super) fn has_formula(&self) -> bool {
        self.has_formula
    }

    /// Notes that the table has escapes, for a run that continues this one.
    pub(super) fn set_has_formula(&mut self) {
        self.has_formula = true;
    }

    /// Returns the columns that an earlier run has set.
    pub(super) fn columns(&self) -> Vec<String> {
        let output = self.output.as_ref();
        output.map_or_else(Vec::new, |output| output.progress.columns.clone())
    }

    /// Keeps the columns of a table with the progress, for a run that continues this one.
    pub(super) fn set_columns(&mut self, columns: &[String]) {
        if let Some(output) = &mut self.output {
            output.progress.columns = columns.to_vec();
        }
    }

    /// Records that all keys up to a cursor are written. Saves the progress about once a second.
    pub(super) fn handle_page(&mut self, cursor: Option<String>) -> anyhow::Result<()> {
        // After the last page there is nothing to continue.
        let (Some(output), Some(cursor)) = (&mut self.output, cursor) else {
            return Ok(());
        };
        let now = output.watch.elapsed();
        if output.save_at.is_none_or(|due| now < due) {
            return Ok(());
        }
        output.save_at = Some(now + SAVE_INTERVAL);
        output.progress.cursor = Some(cursor);
        self.writer.flush().context("writing the export")?;
        self.save()
    }

    /// Keeps the progress where it is, so that a resumed export tries the key again.
    pub(super) fn handle_missing_key(&mut self) {
        if let Some(output) = &mut self.output {
            output.save_at = None;
        }
    }

    fn save(&mut self) -> anyhow::Result<()> {
        let Some(output) = &mut self.output else {
            return Ok(());
        };
        // The output must be on disk before the progress that describes it.
        output.file.sync_data()?;
        output.progress.bytes = output.file.metadata()?.len();
        output.progress.digest = digest(&output.file, output.progress.bytes)?;
        output.progress.formulas = self.formulas;
        output.progress.has_formula = self.has_formula;
        let bytes = serde_json::to_vec(&output.progress)?;
        replace_file(&progress_path(&output.path), &bytes, FileAccess::Owner).context(
            "the progress could not be saved; the data exported so far remains in the file",
        )
    }

    /// Removes an output that has no data, and its progress file.
    pub(super) fn discard(self) -> anyhow::Result<()> {
        let path = self.output.as_ref().map(|output| output.path.clone());
        self.finish()?;
        Ok(path.map_or(Ok(()), fs::remove_file)?)
    }

    /// Completes the output, and removes the progress file.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        self.writer.finish().context("writing the export")?;
        let Some(output) = self.output else {
            return Ok(());
        };
        output.file.sync_all()?;
        let progress = progress_path(&output.path);
        fs::remove_file(&progress).with_context(|| progress.display().to_string())
    }
}

/// Refuses to keep exported keys that may be from an earlier generation of the bucket.
fn check_generation(
    path: &Path,
    progress: &ExportProgress,
    present: Generation,
) -> anyhow::Result<()> {
    ensure!(
        progress.cursor.is_none() || progress.generation == present,
        "the export to {} cannot be resumed, because its bucket was emptied or replaced since; \
         nothing was exported: choose another name, or overwrite the file with --restart",
        path.display()
    );
    Ok(())
}

/// Refuses to cut off a file that is not the one that the progress describes.
fn check_unchanged(file: &File, path: &Path, progress: &ExportProgress) -> anyhow::Result<()> {
    let is_unchanged = file.metadata()?.len() >= progress.bytes
        && progress.digest == digest(file, progress.bytes)?;
    ensure!(
        is_unchanged,
        "{} has changed since the export was interrupted; nothing was exported: choose another \
         name, or overwrite it with --restart",
        path.display()
    );
    Ok(())
}

/// Hashes the last bytes before `end`.
fn digest(file: &File, end: u64) -> anyhow::Result<u64> {
    let start = end.saturating_sub(CHECKED_BYTES);
    let mut bytes = vec![0; usize::try_from(end - start)?];
    file.read_exact_at(&mut bytes, start)?;
    Ok(xxh3_64(&bytes))
}

/// Whether a file starts like an export, in any format.
fn is_export(file: &File, path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    if let Ok(content) = decompress(file.try_clone()?, path) {
        // An interrupted export may end within compressed data. What precedes that is enough.
        content.take(CHECKED_BYTES).read_to_end(&mut start).ok();
    }
    let start = String::from_utf8_lossy(&start);
    let line = start.lines().next().unwrap_or_default();
    let headings = line.split([',', '\t']).map(|name| name.trim_matches('"'));
    let mut headings = headings.peekable();
    let has_kind = |(_, name)| line.contains(&format!(r#","kind":"{name}""#));
    let is_json = line.starts_with(r#"{"key":"#) && Kind::ALL.into_iter().any(has_kind);
    let is_record =
        line.starts_with(&format!(r#"{{"{KEY_MEMBER}":"#)) || headings.peek() == Some(&KEY_MEMBER);
    Ok(is_json || is_record || headings.take(COLUMNS.len()).eq(COLUMNS))
}

/// Reads the progress that an earlier run of the same export has saved.
fn load_progress(path: &Path, description: &str) -> anyhow::Result<Option<ExportProgress>> {
    let name = progress_path(path);
    let text = match fs::read_to_string(&name) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| name.display().to_string()),
    };
    let progress: Result<ExportProgress, _> = serde_json::from_str(&text);
    match progress {
        Ok(progress) if progress.v == 1 && progress.what == description => Ok(Some(progress)),
        _ => bail!(
            "{} belongs to a different export, or to a version before 0.6.0; nothing was \
             exported: choose another file, or use --restart to start from the beginning",
            name.display()
        ),
    }
}

/// Whether a file is the output of an export that is running or was interrupted.
pub(crate) fn is_unfinished(path: &Path) -> bool {
    // Only two fields are checked, so that the files of every version are recognised.
    let progress = fs::read(progress_path(path)).unwrap_or_default();
    serde_json::from_slice::<serde_json::Value>(&progress)
        .is_ok_and(|progress| progress["what"].is_string() && progress["bytes"].is_u64())
}

const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// How much of a file is read to recognise it: more than the longest key takes in JSON.
const CHECKED_BYTES: u64 = 64 << 10;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::{Duration, Existing, Generation, Lines, Sink, decompress, progress_path};

    const GENERATION: Generation = Generation { since_ms: 1 };
    const FIRST: &str = "key,sort,kind,value,expires\n=1,,counter,1,\n";

    fn lines(text: &str) -> Lines {
        let bytes = text.into();
        let formulas = text.contains('=').into();
        Lines { bytes, formulas }
    }

    fn interrupt(path: &Path) {
        let (mut sink, cursor) = Sink::file(path, "b", GENERATION, Existing::Continue).unwrap();
        assert_eq!(cursor, None);
        sink.write(&lines(FIRST)).unwrap();
        sink.output.as_mut().unwrap().progress.cursor = Some("c1".to_owned());
        sink.writer.flush().unwrap();
        sink.save().unwrap();
        sink.write(&lines("two\n=th")).unwrap();
    }

    fn refusal(path: &Path, existing: Existing) -> String {
        let error = Sink::file(path, "b", GENERATION, existing).err().unwrap();
        format!("{error:#}")
    }

    #[test]
    fn an_interrupted_export_continues_after_the_saved_progress() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("out.csv");
        interrupt(&path);
        assert!(Sink::file(&path, "other", GENERATION, Existing::Continue).is_err());
        let (mut sink, cursor) = Sink::file(&path, "b", GENERATION, Existing::Continue).unwrap();
        assert_eq!((cursor.as_deref(), sink.formulas()), (Some("c1"), 1));
        sink.write(&lines("two\n")).unwrap();
        sink.finish().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), format!("{FIRST}two\n"));
        assert!(!progress_path(&path).exists());
        assert!(refusal(&path, Existing::Continue).contains("already exists"));
        Sink::file(&path, "b", GENERATION, Existing::OverwriteExport).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"");
    }

    #[test]
    fn a_compressed_export_continues_after_the_saved_progress() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["out.csv.gz", "out.csv.zst"] {
            let path = directory.path().join(name);
            interrupt(&path);
            let (mut sink, _) = Sink::file(&path, "b", GENERATION, Existing::Continue).unwrap();
            sink.write(&lines("two\n")).unwrap();
            sink.finish().unwrap();
            assert!(!fs::read(&path).unwrap().starts_with(b"key"));
            let content = decompress(fs::File::open(&path).unwrap(), &path).unwrap();
            let content = std::io::read_to_string(content).unwrap();
            assert_eq!(content, format!("{FIRST}two\n"));
        }
    }

    #[test]
    fn a_table_of_records_without_keys_is_continued_with_its_columns() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("out.csv");
        let open = || Sink::file(&path, "b", GENERATION, Existing::Continue).unwrap();
        let (mut sink, _) = open();
        sink.set_columns(&["id".to_owned()]);
        sink.set_has_formula();
        sink.write(&lines("id\nada\n")).unwrap();
        sink.output.as_mut().unwrap().save_at = Some(Duration::ZERO);
        sink.handle_page(Some("c1".to_owned())).unwrap();
        drop(sink);
        let (sink, _) = open();
        assert!(sink.columns() == ["id"] && sink.has_formula());
    }

    #[test]
    fn an_export_is_not_resumed_after_a_key_that_is_missing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("out.csv");
        let open = || Sink::file(&path, "b", GENERATION, Existing::Continue).unwrap();
        let (mut sink, _) = open();
        sink.output.as_mut().unwrap().save_at = Some(Duration::ZERO);
        sink.handle_missing_key();
        sink.handle_page(Some("c1".to_owned())).unwrap();
        drop(sink);
        assert_eq!(open().1, None);
    }

    #[test]
    fn two_exports_do_not_write_one_file_at_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("out.csv");
        let _running = Sink::file(&path, "b", GENERATION, Existing::Continue).unwrap();
        for existing in [Existing::Continue, Existing::OverwriteAny] {
            assert!(refusal(&path, existing).contains("is running"));
        }
    }

    #[test]
    fn another_export_in_the_place_of_an_interrupted_one_is_not_cut_off() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("out.csv");
        interrupt(&path);
        let other = FIRST.replace("=1", "another key");
        fs::write(&path, &other).unwrap();
        assert!(refusal(&path, Existing::Continue).contains("has changed"));
        assert_eq!(fs::read_to_string(&path).unwrap(), other);
    }
}
