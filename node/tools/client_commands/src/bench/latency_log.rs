//! The file of `--latency-log`. It shows when operations were slow, which percentiles do not.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;

use views::clock;

/// A CSV file with a line for each operation.
#[derive(Debug)]
pub(super) struct LatencyLog {
    path: PathBuf,
    /// After an error, the benchmark continues without the file.
    file: io::Result<BufWriter<File>>,
    /// The start of the benchmark, since the Unix epoch.
    began: Duration,
}

impl LatencyLog {
    /// Creates the file, which must not exist.
    pub(super) fn create(path: &Path) -> anyhow::Result<Self> {
        let file = File::create_new(path).with_context(|| {
            let path = path.display();
            format!(
                "nothing was measured: --latency-log needs a new file, and cannot create {path}"
            )
        })?;
        let mut file = BufWriter::new(file);
        Ok(Self {
            path: path.to_owned(),
            file: writeln!(file, "unix_micros,latency_micros,result,operation").map(|()| file),
            began: Duration::ZERO,
        })
    }

    /// Notes that the benchmark starts now.
    pub(super) fn start(self) -> Self {
        let began = clock::wall();
        Self { began, ..self }
    }

    /// Adds an operation that was due this long after the start.
    pub(super) fn record(&mut self, name: &str, due: Duration, micros: u64, is_ok: bool) {
        let due = (self.began + due).as_micros();
        let result = if is_ok { "ok" } else { "failed" };
        if let Ok(file) = &mut self.file
            && let Err(error) = writeln!(file, "{due},{micros},{result},{name}")
        {
            self.file = Err(error);
        }
    }

    /// Writes the last lines. Fails if any line is missing.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        self.file
            .and_then(|mut file| file.flush())
            .with_context(|| {
                let path = self.path.display();
                format!("the report is complete, but some operations are missing from {path}")
            })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{BufWriter, Duration, File, LatencyLog};

    #[test]
    fn each_operation_has_a_line_and_no_file_is_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log.csv");
        let mut log = LatencyLog::create(&path).unwrap();
        log.record("get", Duration::from_millis(1), 250, true);
        log.record("put", Duration::from_millis(2), 9_000, false);
        log.finish().unwrap();
        assert!(LatencyLog::create(&path).is_err());
        assert_eq!(
            fs::read_to_string(path).unwrap(),
            "unix_micros,latency_micros,result,operation\n1000,250,ok,get\n2000,9000,failed,put\n"
        );
    }

    #[test]
    fn a_line_that_cannot_be_written_is_reported_at_the_end() {
        let directory = tempfile::tempdir().unwrap();
        let mut log = LatencyLog::create(&directory.path().join("log.csv")).unwrap();
        let read_only = File::open(&log.path).unwrap();
        log.file = Ok(BufWriter::with_capacity(0, read_only));
        log.record("get", Duration::ZERO, 1, true);
        let error = log.finish().unwrap_err().to_string();
        assert!(
            error.contains("some operations are missing from") && error.ends_with("log.csv"),
            "{error}"
        );
    }
}
