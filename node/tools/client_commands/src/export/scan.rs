//! The loop of an export: lists the keys with their contents, reads concurrently the keys that
//! their page does not show, and writes all in the order of the list.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Context;
use futures_util::TryStreamExt;
use futures_util::future::Either;
use indicatif::ProgressBar;
use tokio::task::JoinHandle;

use super::documents::{self, DocumentLines};
use super::pages::{KeyContents, KeyPages, NextContents};
use super::record::ExportRecord;
use super::record_builder::RecordBuilder;
use super::sink::Sink;
use super::source::ExportSource;
use super::table::{self, Escapes, LateFormula, Lines, TableFormat};
use crate::concurrency::ConcurrencyLimit;
use crate::output::Output;
use crate::progress_bar;
use starling::wire::{EntryForm, Held, ListedKey};
use starling::{Bucket, Contents, Error, Key, Keys, Kind, MapState, OuterRetries};
use views::clock::Stopwatch;
use views::text::group_digits;

/// One export.
#[derive(Debug)]
pub(super) struct Export {
    pub(super) source: ExportSource,
    pub(super) bucket: Bucket,
    pub(super) kind: Kind,
    /// `None` for JSON lines.
    pub(super) table: Option<TableFormat>,
    /// `None` unless documents become plain records.
    pub(super) records: Option<DocumentLines>,
    pub(super) r: Option<u8>,
    pub(super) concurrency: Option<u16>,
}

/// The result of an export.
#[derive(Debug, Default)]
pub(super) struct ExportSummary {
    pub(super) keys: u64,
    pub(super) lines: u64,
    /// Keys that could not be read.
    pub(super) errors: u64,
    /// Cells that a spreadsheet would run as formulas, with those of earlier runs.
    pub(super) formulas: u64,
    /// Whether all keys were listed.
    pub(super) is_complete: bool,
    pub(super) elapsed: Duration,
}

/// A key whose contents are being read.
struct PendingKey {
    key: Key,
    first_read: Reading,
    /// For the last key of a page: the cursor after the page, which is `None` after the last page.
    page_end: Option<Option<String>>,
}

enum Reading {
    /// The page of the key has its contents.
    Listed(Held),
    Alone(JoinHandle<FirstRead>),
}

/// The part of a key that is read before its turn.
enum FirstRead {
    /// The first page of its contents, and the remaining pages.
    Contents(NextContents, KeyContents),
    /// The whole document, for a plain record.
    Document(Result<MapState, Error>),
}

/// The state of a running export.
struct ExportRun {
    export: Export,
    sink: Sink,
    summary: ExportSummary,
    limit: ConcurrencyLimit,
    bar: ProgressBar,
    output: Output,
}

impl Export {
    /// Exports the keys after the cursor. Stops on Ctrl-C, or if the cluster does not answer for
    /// [`OuterRetries::LIMIT`].
    pub(super) async fn run(
        mut self,
        mut sink: Sink,
        cursor: Option<String>,
        output: Output,
    ) -> anyhow::Result<ExportSummary> {
        let watch = Stopwatch::start();
        let mut keys = self.keys();
        if let Some(cursor) = &cursor {
            keys = keys.resume(cursor);
        }
        if let Some(format) = self.table {
            match self.begin_table(format, &mut sink, cursor.is_some()).await {
                Ok(format) => self.table = Some(format),
                Err(error) => return sink.discard().and(Err(error)),
            }
            if sink.has_formula() {
                output.note(ESCAPES_NOTE);
            }
        }
        let mut run = ExportRun {
            limit: ConcurrencyLimit::new(self.concurrency),
            export: self,
            sink,
            summary: ExportSummary::default(),
            // Measured in partitions of the ring, which hold similar amounts of data.
            bar: progress_bar::draw(Some(keys.progress().1.into()), "{bar:40} {msg}  {eta} left"),
            output,
        };
        let scanned = tokio::select! {
            scanned = run.scan(KeyPages::start(keys), cursor.is_some()) => scanned,
            _ = tokio::signal::ctrl_c() => Ok(()),
        };
        run.bar.finish_and_clear();
        run.summary.formulas = run.sink.formulas();
        if let Err(error) = scanned {
            return Err(run.export.source.explain(error).await);
        }
        if run.summary.is_complete {
            run.export.source.check_again().await?;
            run.sink.finish()?;
        }
        run.summary.elapsed = watch.elapsed();
        Ok(run.summary)
    }

    fn keys(&self) -> Keys {
        let form = match self.records {
            Some(_) => EntryForm::State,
            None => EntryForm::Contents,
        };
        let limit = self.concurrency.map_or(KEYS_PER_PAGE, u32::from);
        let keys = self.bucket.keys().with_contents(self.kind, form, limit);
        self.r.into_iter().fold(keys, Keys::r)
    }

    fn contents(&self, key: &Key, held: Held) -> KeyContents {
        KeyContents::of(held, || {
            let contents = self.bucket.contents(key, self.kind);
            self.r.into_iter().fold(contents, Contents::r)
        })
    }

    /// Returns the read of a key, which sends no request if its page has shown the key.
    fn first_read(&self, key: &Key, held: Held) -> impl Future<Output = FirstRead> + use<> {
        if self.records.is_some() {
            let (bucket, key, r) = (self.bucket.clone(), key.clone(), self.r);
            return Either::Left(async move {
                FirstRead::Document(documents::read(&bucket, &key, held, r).await)
            });
        }
        let mut contents = self.contents(key, held);
        Either::Right(async { FirstRead::Contents(contents.next().await, contents) })
    }

    /// Finds the columns and whether the table needs escapes, and writes the header. A resumed
    /// export takes all this from the earlier run.
    async fn begin_table(
        &mut self,
        mut format: TableFormat,
        sink: &mut Sink,
        is_resumed: bool,
    ) -> anyhow::Result<TableFormat> {
        let is_open = format.escapes == Escapes::IfNeeded;
        let keys = self.keys();
        let entries = || KeyPages::start(keys).entries();
        let has_formula = match &mut self.records {
            _ if is_resumed => sink.has_formula(),
            Some(records) => {
                let found = records.find_columns(&self.bucket, entries(), self.r, format);
                let has_formula = found.await?;
                sink.set_columns(&records.columns);
                has_formula
            }
            None if is_open => {
                let reads = entries().map_ok(|entry| self.has_formula(entry, format));
                let found = reads.try_buffer_unordered(SEARCHES_AT_ONCE);
                let found = found.try_any(std::future::ready).await;
                found.context("nothing was exported")?
            }
            None => false,
        };
        if is_open && has_formula {
            format.escapes = Escapes::Always;
            sink.set_has_formula();
        }
        match &mut self.records {
            Some(records) if is_resumed => records.columns = sink.columns(),
            Some(records) if !records.columns.is_empty() => {
                sink.write(&table::plain_header(format, &records.columns)?)?;
            }
            None if !is_resumed => sink.write(&table::header(format)?)?,
            Some(_) | None => {}
        }
        Ok(format)
    }

    /// Returns whether a spreadsheet may run a cell in the rows of a key.
    async fn has_formula(
        &self,
        ListedKey { key, held }: ListedKey,
        format: TableFormat,
    ) -> anyhow::Result<bool> {
        let has_text = !matches!(
            self.kind,
            Kind::Counter
                | Kind::BoundedCounter
                | Kind::Max
                | Kind::Min
                | Kind::Flag
                | Kind::DisableFlag
        );
        let is_in_key = format.runs(&key.partition) || format.runs(&key.sort);
        if is_in_key || !has_text {
            return Ok(is_in_key);
        }
        let mut contents = self.contents(&key, held);
        loop {
            match contents.next().await {
                Ok(Some(page)) if page.iter().any(|it| format.runs_edit(&it.edit)) => {
                    return Ok(true);
                }
                Ok(Some(_)) => {}
                Err(error) if error.is_retryable() => return Err(error.into()),
                // The second pass reports a key that cannot be read.
                Ok(None) | Err(_) => return Ok(false),
            }
        }
    }
}

impl PendingKey {
    fn is_listed(&self) -> bool {
        matches!(self.first_read, Reading::Listed(_))
    }
}

impl ExportRun {
    async fn scan(&mut self, mut pages: KeyPages, mut is_resumed: bool) -> anyhow::Result<()> {
        let mut pending = VecDeque::new();
        while let Some(mut page) = pages.next().await? {
            self.bar.set_position(page.partitions.into());
            if std::mem::take(&mut is_resumed) {
                progress_bar::reset_estimate(&self.bar);
            }
            let mut entries = page.entries.into_iter().peekable();
            while let Some(entry) = entries.next() {
                let page_end = entries.peek().is_none().then(|| page.cursor.take());
                pending.push_back(self.start_reading(entry, page_end));
                while pending.len() >= self.limit.current()
                    || pending.front().is_some_and(PendingKey::is_listed)
                {
                    self.write_key(pending.pop_front()).await?;
                }
            }
            self.bar
                .set_message(format!("{} keys", group_digits(self.summary.keys)));
        }
        while !pending.is_empty() {
            self.write_key(pending.pop_front()).await?;
        }
        self.summary.is_complete = true;
        Ok(())
    }

    fn start_reading(&self, entry: ListedKey, page_end: Option<Option<String>>) -> PendingKey {
        let ListedKey { key, held } = entry;
        let first_read = match held {
            Held::Unread => Reading::Alone(tokio::spawn(self.export.first_read(&key, held))),
            Held::Contents(_) | Held::State(_) => Reading::Listed(held),
        };
        PendingKey {
            key,
            first_read,
            page_end,
        }
    }

    /// Waits for the contents of a key, and writes them.
    async fn write_key(&mut self, pending: Option<PendingKey>) -> anyhow::Result<()> {
        let Some(PendingKey {
            key,
            first_read,
            page_end,
        }) = pending
        else {
            return Ok(());
        };
        let lines_before = self.summary.lines;
        let first_read = match first_read {
            Reading::Listed(held) => self.export.first_read(&key, held).await,
            Reading::Alone(task) => task.await.context("a read task failed")?,
        };
        match first_read {
            FirstRead::Contents(first, rest) => self.write_contents(&key, first, rest).await?,
            FirstRead::Document(Ok(document)) => self.write_document(&key, &document)?,
            FirstRead::Document(Err(error)) => self.handle_error(&key, error, "this key")?,
        }
        // A key that has expired or was deleted since it was listed has no lines.
        self.summary.keys += u64::from(self.summary.lines > lines_before);
        match page_end {
            Some(cursor) => self.sink.handle_page(cursor),
            None => Ok(()),
        }
    }

    async fn write_contents(
        &mut self,
        key: &Key,
        mut next: NextContents,
        mut contents: KeyContents,
    ) -> anyhow::Result<()> {
        let mut builder = RecordBuilder::new(key.clone(), self.export.kind);
        loop {
            match next {
                Ok(Some(page)) => {
                    for record in builder.add(page) {
                        self.write(&record)?;
                    }
                }
                Ok(None) => break builder.handle_end(),
                Err(error) => break self.handle_error(key, error, "the rest of this key")?,
            }
            next = contents.next().await;
        }
        builder
            .finish()
            .map_or(Ok(()), |record| self.write(&record))
    }

    fn write_document(&mut self, key: &Key, document: &MapState) -> anyhow::Result<()> {
        let Export { records, table, .. } = &self.export;
        let records = records.as_ref().filter(|_| !document.is_empty());
        match records.map(|records| records.format(key, document, *table)) {
            Some(Ok(lines)) => return self.write_lines(&lines),
            Some(Err(error)) => self.leave_out(&format!("{key}: {error}; this key")),
            None => {}
        }
        Ok(())
    }

    /// Ends the export if the cluster does not answer, and otherwise leaves out a `part` of it.
    fn handle_error(&mut self, key: &Key, error: Error, part: &str) -> anyhow::Result<()> {
        if error.is_retryable() {
            return Err(anyhow::Error::new(error).context(format!(
                "the cluster did not answer for {} s; run the command again: an export to a file \
                 resumes where it stopped",
                OuterRetries::LIMIT.as_secs()
            )));
        }
        self.leave_out(&format!("{key}: {error}; {part}"));
        Ok(())
    }

    fn leave_out(&mut self, what: &str) {
        self.summary.errors += 1;
        self.sink.handle_missing_key();
        let note = format!("{what} is not exported");
        self.bar.suspend(|| self.output.note(note));
    }

    fn write(&mut self, record: &ExportRecord) -> anyhow::Result<()> {
        let lines = match self.export.table {
            Some(format) => match table::record_rows(record, format) {
                Err(error) if error.is::<LateFormula>() => {
                    self.leave_out(&format!("{}: {error}; a part of this key", record.key));
                    return Ok(());
                }
                lines => lines?,
            },
            None => Lines {
                bytes: format!("{}\n", record.to_json()?).into_bytes(),
                formulas: 0,
            },
        };
        self.write_lines(&lines)
    }

    fn write_lines(&mut self, lines: &Lines) -> anyhow::Result<()> {
        self.summary.lines += 1;
        self.limit.record_size(lines.bytes.len());
        self.sink.write(lines)
    }
}

const KEYS_PER_PAGE: u32 = 1_000;
/// Each search holds a page of contents.
const SEARCHES_AT_ONCE: usize = 64;
const ESCAPES_NOTE: &str = "note: cells that a spreadsheet would run have an apostrophe, which \
                            `import` removes; --raw-cells writes them as they are";
