//! The loop of an import: reads records, and writes many of them concurrently.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use indicatif::ProgressBar;
use tokio::task::JoinSet;

use super::finished::FinishedImport;
use super::generation;
use super::loading::{self, Finished};
use super::plan::ImportPlan;
use super::precheck::{self, Checked};
use super::progress::{self, Progress, RecordEnding, RecordStatus};
use super::remarks::Remarks;
use super::source::{RecordReader, SourceFile};
use super::write::{DocumentReads, FinishedWrite, RecordWrite, WriteFailure, WriteOutcome};
use crate::concurrency::ConcurrencyLimit;
use crate::export::ExportRecord;
use crate::output::Output;
use crate::progress_bar;
use starling::{Client, ErrorKind, Key, OperationId, OuterRetries};
use views::bucket::all_owners;
use views::clock::{self, Stopwatch};
use views::generation::Generation;

/// An import of one file.
#[derive(Debug, Clone)]
pub struct Import {
    /// The file.
    pub source: SourceFile,
    /// How its records become writes.
    pub plan: ImportPlan,
    /// Writes in flight at a time. If not given, the size of the records decides.
    pub concurrency: Option<u16>,
    /// The progress file; `None` for no progress file.
    pub progress: Option<PathBuf>,
    /// Ignores the progress of an earlier run.
    pub restarts: bool,
    /// Continues even if records may count twice.
    pub is_forced: bool,
}

/// The result of an import.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ImportSummary {
    /// Records written in this run.
    pub written: u64,
    /// Those of them that the cluster already had.
    pub repeated: u64,
    /// Records that an earlier run had written.
    pub skipped: u64,
    /// Records of an export that have expired since.
    pub expired: u64,
    /// Records that could not be imported.
    pub errors: u64,
    /// Those of them that are invalid, so that only a change of the file helps.
    pub invalid: u64,
    /// Those of them whose strong keys have other values.
    pub conflicts: u64,
    /// Those of them whose documents have a field as another kind.
    pub misfits: u64,
    /// Whether the whole file was read.
    pub is_complete: bool,
    /// How long the import took.
    pub elapsed: Duration,
}

/// The state of a running import.
pub(super) struct ImportRun<'a> {
    pub(super) import: &'a Import,
    pub(super) client: &'a Client,
    pub(super) progress: Progress,
    pub(super) summary: ImportSummary,
    pub(super) limit: ConcurrencyLimit,
    pub(super) writes: JoinSet<Finished>,
    /// How many records the loads in flight have.
    pub(super) loading: usize,
    /// Whether the last record was done before this run.
    is_skipping: bool,
    /// Keys that are being written, if records of the same key must be written in order.
    keys: BTreeSet<Key>,
    /// Keys with a record that could not be written. Later records of these keys wait for the next
    /// run.
    failed_keys: BTreeSet<Key>,
    reads: DocumentReads,
    bar: ProgressBar,
    watch: Stopwatch,
    saved_at: Duration,
    output: Output,
    max_errors: usize,
}

/// An import whose file was checked, before the first write.
#[expect(
    missing_debug_implementations,
    reason = "its reader of records has none"
)]
pub struct PreparedImport {
    import: Import,
    progress: Progress,
    records: RecordReader,
    checked: Checked,
    /// What to remember when the import has finished.
    finished: FinishedImport,
}

impl Import {
    /// Reads the whole file, and checks it. Writes nothing.
    ///
    /// # Errors
    /// If the file cannot be read to its end, if none of its records can be imported, if data would
    /// be lost or misread, or if the bucket has lost the records of an earlier run.
    pub async fn prepare(self, client: &Client) -> anyhow::Result<PreparedImport> {
        let map = client.topology();
        let indexes = super::indexes::of_bucket(client, &self.plan).await?;
        let prepare = move || {
            let digest = self.source.digest()?;
            let as_read = digest ^ u128::from(self.source.options_digest());
            let id = self.plan.fingerprint(as_read, map.cluster());
            // A cluster that has formed again lacks the records that were imported before.
            let forming = map.forming().map_or(0, |forming| forming.0);
            let in_forming = |id: (u64, u64)| (id.0 ^ forming, id.1);
            let finished = FinishedImport {
                id: in_forming(self.plan.fingerprint(digest, map.cluster())),
                stamp: self.source.stamp()?,
                generation: None,
            };
            let progress = self.load_progress(in_forming(id))?;
            Ok(PreparedImport {
                progress,
                records: self.source.records(&self.plan.required_fields())?.strict(),
                checked: precheck::check(&self.source, &self.plan, &indexes)?,
                import: self,
                finished,
            })
        };
        // On another thread, so that the client keeps its connections alive.
        let prepared = tokio::task::spawn_blocking(prepare).await;
        let prepared: anyhow::Result<_> =
            prepared.context("the task that reads the file failed")?;
        let prepared = prepared?;
        generation::check_resumed(client, &prepared.import.plan, &prepared.progress).await?;
        Ok(prepared)
    }

    fn load_progress(&self, id: (u64, u64)) -> anyhow::Result<Progress> {
        let mut progress = match &self.progress {
            Some(path) if !self.restarts => Progress::load(path, id)?,
            _ => Progress::new(id)?,
        };
        if self.is_forced || !self.plan.depends_on_age() {
            progress.ignore_age();
        }
        Ok(progress)
    }
}

impl PreparedImport {
    pub(super) fn remarks(&self) -> &Remarks {
        &self.checked.remarks
    }

    /// Returns what to remember when the import has finished, in the present generation of the
    /// bucket, which must exist.
    pub(super) async fn completion(&mut self, client: &Client) -> anyhow::Result<FinishedImport> {
        self.note_generation(client).await?;
        Ok(FinishedImport {
            generation: self.progress.generation,
            ..self.finished
        })
    }

    /// Returns the summary if an earlier command has finished this import.
    pub(super) async fn already_done(
        &self,
        client: &Client,
        finished: &FinishedImport,
    ) -> anyhow::Result<Option<ImportSummary>> {
        // An interrupted `--restart` is continued.
        let is_new = !self.import.restarts && self.progress.has_written_nothing();
        let is_done = match &self.import.progress {
            Some(path) if is_new => {
                let bucket = client.bucket(&self.import.plan.bucket);
                let file = &self.import.source.file;
                finished.is_listed(path, file, bucket).await?
            }
            _ => false,
        };
        Ok(is_done.then(|| ImportSummary {
            skipped: self.checked.count,
            is_complete: true,
            ..ImportSummary::default()
        }))
    }

    /// Fails if a new import of an export would add to keys that exist.
    pub(super) async fn check_existing_keys(&self, client: &Client) -> anyhow::Result<()> {
        match self.progress.has_written_nothing() {
            true => super::existing::check(client, &self.import).await,
            false => Ok(()),
        }
    }

    async fn note_generation(&mut self, client: &Client) -> anyhow::Result<()> {
        if self.progress.generation.is_none() {
            self.progress.generation = Generation::of(client, &self.import.plan.bucket).await?;
        }
        Ok(())
    }

    /// Imports the records. Saves the progress and stops after `max_errors` records with errors, on
    /// Ctrl-C, or if the cluster accepts no writes for [`OuterRetries::LIMIT`].
    pub async fn run(
        mut self,
        client: &Client,
        max_errors: usize,
        output: Output,
    ) -> anyhow::Result<ImportSummary> {
        self.note_generation(client).await?;
        let Self {
            import,
            mut progress,
            mut records,
            checked,
            ..
        } = self;
        loading::choose(client, &import.plan, &checked, &mut progress)?;
        let file = import.source.file.display();
        for note in &records.notes {
            output.note(format_args!("{file}: {note}"));
        }
        if checked.count == 0 {
            output.note(format_args!(
                "{file} has no records, so there is nothing to import"
            ));
        }
        let reads = DocumentReads::choose(client, &import.plan, &checked.remarks).await?;
        let watch = Stopwatch::start();
        let mut run = ImportRun {
            import: &import,
            client,
            progress,
            summary: ImportSummary::default(),
            limit: ConcurrencyLimit::new(import.concurrency),
            writes: JoinSet::new(),
            loading: 0,
            is_skipping: false,
            keys: BTreeSet::new(),
            failed_keys: BTreeSet::new(),
            reads,
            bar: progress_bar::draw(
                Some(checked.count),
                "{bar:40} {human_pos} of {human_len}  {eta} left",
            ),
            watch,
            saved_at: Duration::ZERO,
            output,
            max_errors,
        };
        let read = tokio::select! {
            read = run.read_all(&mut records, &checked) => read,
            _ = tokio::signal::ctrl_c() => Ok(()),
        };
        let finished = run.finish().await;
        run.bar.finish_and_clear();
        // After a drop, the records fail for this reason.
        if run.summary.is_complete || run.summary.errors > 0 {
            generation::check_unchanged(client, &import.plan, &run.progress).await?;
        }
        read.and(finished)?;
        run.summary.elapsed = watch.elapsed();
        Ok(run.summary)
    }
}

impl ImportRun<'_> {
    async fn read_all(
        &mut self,
        records: &mut RecordReader,
        checked: &Checked,
    ) -> anyhow::Result<()> {
        let count = checked.count;
        let number = match self.progress.loads() {
            Some(_) => self.read_windows(records, &checked.windows).await?,
            None => self.read_records(records).await?,
        };
        while !self.writes.is_empty() {
            self.finish_one().await?;
        }
        ensure!(
            number >= count,
            "{} has changed during the import, and ends after {number} of its {count} records; the \
             records written so far are kept: put the file back, and run the same command again",
            self.import.source.file.display()
        );
        self.summary.is_complete = true;
        Ok(())
    }

    /// Writes each record alone. Returns the number of records.
    async fn read_records(&mut self, records: &mut RecordReader) -> anyhow::Result<u64> {
        let mut number = 0;
        while let Some(entry) = records.next()? {
            number = entry.number;
            let status = self.begin(number);
            if status != RecordStatus::Done {
                let record = entry.record.and_then(|record| {
                    self.limit.record_size(record.size());
                    self.import.plan.convert(&record)
                });
                self.write_alone(number, entry.line, status, record).await?;
            }
        }
        Ok(number)
    }

    /// Moves on to a record, and returns whether it must be written.
    pub(super) fn begin(&mut self, number: u64) -> RecordStatus {
        let status = self.progress.start(number, clock::wall());
        self.bar.set_position(number);
        if status == RecordStatus::Done {
            self.summary.skipped += 1;
            self.is_skipping = true;
        } else if std::mem::take(&mut self.is_skipping) {
            progress_bar::reset_estimate(&self.bar);
        }
        status
    }

    /// Starts the write of a record or reports its error, and waits for room for the next write.
    pub(super) async fn write_alone(
        &mut self,
        number: u64,
        line: u64,
        status: RecordStatus,
        record: Result<ExportRecord, String>,
    ) -> anyhow::Result<()> {
        match record {
            Ok(record) => self.start(number, line, status, record).await?,
            Err(why) => {
                self.summary.invalid += 1;
                self.record_error(number, line, RecordEnding::Failed, &why)?;
            }
        }
        self.make_room().await
    }

    /// Waits until another write may start.
    pub(super) async fn make_room(&mut self) -> anyhow::Result<()> {
        while self.writes.len() >= self.limit.current() || self.loading >= MAX_LOADING {
            self.finish_one().await?;
        }
        self.save_regularly()
    }

    /// Starts the write of a record.
    async fn start(
        &mut self,
        number: u64,
        line: u64,
        status: RecordStatus,
        record: ExportRecord,
    ) -> anyhow::Result<()> {
        while self.keys.contains(&record.key) {
            self.finish_one().await?;
        }
        let tried_before = status.tried_before();
        if self.failed_keys.contains(&record.key) {
            let why = "not written, because an earlier line with the same key failed";
            let ending = tried_before.map_or(RecordEnding::Failed, |_| RecordEnding::Uncertain);
            return self.record_error(number, line, ending, why);
        }
        if self.progress.announce(number) {
            self.save(self.ahead())?;
        }
        if self.import.plan.is_ordered() {
            self.keys.insert(record.key.clone());
        }
        let write = self.write_of(number, line, record, tried_before);
        self.writes
            .spawn(async move { Finished::Record(write.await) });
        Ok(())
    }

    /// Returns the write of one record, which begins when it is awaited.
    pub(super) fn write_of(
        &self,
        number: u64,
        line: u64,
        record: ExportRecord,
        tried_before: Option<Duration>,
    ) -> impl Future<Output = FinishedWrite> + use<> {
        let key = record.key.clone();
        let write = RecordWrite {
            bucket: self.client.bucket(&self.import.plan.bucket),
            strong: self.client.strong(&self.import.plan.bucket),
            plan: self.import.plan.clone(),
            record,
            reads: self.reads,
            operation: OperationId {
                client: self.progress.operation_client(),
                sequence: number,
            },
            tried_before: tried_before.unwrap_or_default(),
            all_owners: tried_before.map(|_| all_owners(self.client, &self.import.plan.bucket)),
        };
        async move {
            FinishedWrite {
                number,
                line,
                key,
                result: write.run().await,
            }
        }
    }

    /// Waits until a task has finished, and records its results.
    async fn finish_one(&mut self) -> anyhow::Result<()> {
        let Some(finished) = self.writes.join_next().await else {
            return Ok(());
        };
        match finished.context("a write task failed")? {
            Finished::Record(write) => self.finish_write(write),
            Finished::Load { size, writes } => {
                self.loading -= size;
                // Every result is recorded, also after one that stops the import.
                let results =
                    Vec::from_iter(writes.into_iter().map(|write| self.finish_write(write)));
                results.into_iter().collect()
            }
            Finished::Refused(load) => self.split(load),
        }
    }

    pub(super) fn finish_write(&mut self, finished: FinishedWrite) -> anyhow::Result<()> {
        let number = finished.number;
        let line = finished.line;
        let is_ordered = self.keys.remove(&finished.key);
        let WriteFailure {
            error,
            may_be_applied,
            lacks_owner,
        } = match finished.result {
            Ok(WriteOutcome::Misfit(why)) => {
                self.failed_keys.insert(finished.key);
                self.summary.misfits += 1;
                return self.record_error(number, line, RecordEnding::Failed, &why);
            }
            Ok(outcome) => {
                let is_expired = outcome == WriteOutcome::Expired;
                self.summary.written += u64::from(!is_expired);
                self.summary.repeated += u64::from(outcome == WriteOutcome::Repeated);
                self.summary.expired += u64::from(is_expired);
                self.progress.finish(number, RecordEnding::Written);
                return Ok(());
            }
            Err(failure) => failure,
        };
        // If it is unknown whether a record was written, its write stays open in the saved
        // progress.
        if lacks_owner {
            return Err(anyhow::Error::new(error).context(format!(
                "the record of line {line} may have been written at a node that does not answer; \
                 the records written so far are kept: run the same command again once `starling \
                 status` shows all nodes. If that node is gone for good, add --force: should it \
                 return after all, such records may count twice"
            )));
        }
        if error.is_transient() {
            return Err(anyhow::Error::new(error).context(format!(
                "the cluster did not accept the record of line {line} for {} s; the records \
                 written so far are kept: run the same command again to resume",
                OuterRetries::LIMIT.as_secs()
            )));
        }
        if error.kind() == ErrorKind::BadOperation && self.import.plan.is_additive() {
            return Err(anyhow::Error::new(error).context(format!(
                "the record of line {line} and others sent with it may have been written, but so \
                 long ago that the cluster can no longer tell. The records written so far are \
                 kept: --force writes these records again, and they may count twice"
            )));
        }
        if is_ordered {
            self.failed_keys.insert(finished.key);
        }
        let mut ending = RecordEnding::Failed;
        match error.kind() {
            ErrorKind::NotCurrent if self.import.plan.is_strong => self.summary.conflicts += 1,
            // A wrong option says nothing about the attempts of an earlier run.
            ErrorKind::BadRequest if may_be_applied => ending = RecordEnding::Uncertain,
            ErrorKind::BadRequest | ErrorKind::TooLarge => self.summary.invalid += 1,
            _ if may_be_applied => ending = RecordEnding::Uncertain,
            _ => {}
        }
        self.record_error(number, line, ending, &error.to_string())
    }

    fn record_error(
        &mut self,
        number: u64,
        line: u64,
        ending: RecordEnding,
        why: &str,
    ) -> anyhow::Result<()> {
        self.progress.finish(number, ending);
        self.summary.errors += 1;
        let file = self.import.source.file.display();
        let output = self.output;
        if self.summary.errors <= MAX_SHOWN_ERRORS {
            self.bar
                .suspend(|| output.note(format_args!("{file}:{line}: {why}")));
        } else if self.summary.errors == MAX_SHOWN_ERRORS + 1 {
            self.bar
                .suspend(|| output.note("more errors are counted, but not shown"));
        }
        if usize::try_from(self.summary.errors).is_ok_and(|errors| errors >= self.max_errors) {
            bail!(
                "{} records could not be imported, which is the limit set by --max-errors; the \
                 records written so far are kept: run the command again with a higher limit to \
                 import the rest",
                self.summary.errors
            );
        }
        Ok(())
    }

    /// Waits for the writes in flight, and saves the progress. Removes the progress file if
    /// nothing was written.
    async fn finish(&mut self) -> anyhow::Result<()> {
        while !self.writes.is_empty() {
            // The error was already reported, or the outcome is open and the next run clarifies it.
            self.finish_one().await.unwrap_or_default();
        }
        self.save(0)?;
        match &self.import.progress {
            Some(path) if self.progress.has_written_nothing() => progress::remove(path),
            _ => Ok(()),
        }
    }

    /// Saves the progress about once a second.
    fn save_regularly(&mut self) -> anyhow::Result<()> {
        if self.watch.elapsed().saturating_sub(self.saved_at) < SAVE_INTERVAL {
            return Ok(());
        }
        self.save(self.ahead())
    }

    /// Returns how many unread records to save as possibly sent. If their age does not matter, that
    /// is all of them, so only the first write waits for the disk.
    pub(super) fn ahead(&self) -> u64 {
        if self.import.plan.is_additive() {
            AHEAD
        } else if self.import.plan.depends_on_age() {
            VALUES_AHEAD
        } else {
            u64::MAX
        }
    }

    pub(super) fn save(&mut self, ahead: u64) -> anyhow::Result<()> {
        self.saved_at = self.watch.elapsed();
        match &self.import.progress {
            Some(path) => self.progress.save(path, clock::wall(), ahead),
            None => Ok(()),
        }
    }
}

const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Records that are saved as possibly sent before they are. After a crash, the outcome of this many
/// more is unknown.
const AHEAD: u64 = 1_000;
/// A value with an unknown outcome only costs a read, so its import waits for the disk less often.
const VALUES_AHEAD: u64 = 20_000;
/// No load starts while those in flight have this many records. Live writes may wait behind them.
const MAX_LOADING: usize = 1_024;
const MAX_SHOWN_ERRORS: u64 = 20;
