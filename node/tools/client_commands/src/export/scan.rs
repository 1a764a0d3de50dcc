//! The loop of an export: lists the keys, reads their contents concurrently, and writes them in the
//! order of the list.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Context;
use indicatif::ProgressBar;
use tokio::task::JoinHandle;

use super::record::ExportRecord;
use super::record_builder::RecordBuilder;
use super::sink::Sink;
use super::source::ExportSource;
use super::table::{self, Lines, TableFormat};
use crate::concurrency::ConcurrencyLimit;
use crate::output::Output;
use crate::progress_bar;
use starling::wire::Content;
use starling::{Bucket, Contents, Error, Key, Keys, Kind, OuterRetries};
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
    first_page: JoinHandle<FirstPage>,
    /// For the last key of a page: the cursor after the page, which is `None` after the last page.
    page_end: Option<Option<String>>,
}

/// The first page of a key's contents, and the remaining pages.
type FirstPage = (Result<Option<Vec<Content>>, Error>, Contents);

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
        self,
        sink: Sink,
        cursor: Option<String>,
        output: Output,
    ) -> anyhow::Result<ExportSummary> {
        let mut keys = self.bucket.keys();
        if let Some(r) = self.r {
            keys = keys.r(r);
        }
        if let Some(cursor) = &cursor {
            keys = keys.resume(cursor);
        }
        let watch = Stopwatch::start();
        let mut run = ExportRun {
            limit: ConcurrencyLimit::new(self.concurrency),
            export: self,
            sink,
            summary: ExportSummary::default(),
            // Measured in partitions of the ring, which hold similar amounts of data.
            bar: progress_bar::draw(Some(keys.progress().1.into()), "{bar:40} {msg}  {eta} left"),
            output,
        };
        if let (Some(format), None) = (run.export.table, &cursor) {
            run.sink.write(&table::header(format)?)?;
        }
        let scanned = tokio::select! {
            scanned = run.scan(&mut keys, cursor.is_some()) => scanned,
            _ = tokio::signal::ctrl_c() => Ok(()),
        };
        run.bar.finish_and_clear();
        run.summary.formulas = run.sink.formulas();
        // Even after an error, because the exported data is kept.
        if run.summary.formulas > 0 {
            output.note(format_args!(
                "a spreadsheet would run {} of the cells as formulas, because they start with =, \
                 +, - or @: to open the table there, export it with --escape-formulas",
                group_digits(run.summary.formulas)
            ));
        }
        scanned?;
        if run.summary.is_complete {
            run.export.source.check_again().await?;
            run.sink.finish()?;
        }
        run.summary.elapsed = watch.elapsed();
        Ok(run.summary)
    }
}

impl ExportRun {
    async fn scan(&mut self, keys: &mut Keys, mut is_resumed: bool) -> anyhow::Result<()> {
        let mut pending = VecDeque::new();
        while let Some(key) = next_key(keys).await? {
            self.bar.set_position(keys.progress().0.into());
            if std::mem::take(&mut is_resumed) {
                progress_bar::reset_estimate(&self.bar);
            }
            let page_end = keys.is_between_pages().then(|| keys.cursor());
            pending.push_back(self.start_reading(key, page_end));
            while pending.len() >= self.limit.current() {
                self.write_key(pending.pop_front()).await?;
            }
        }
        while !pending.is_empty() {
            self.write_key(pending.pop_front()).await?;
        }
        self.summary.is_complete = true;
        Ok(())
    }

    fn start_reading(&self, key: Key, page_end: Option<Option<String>>) -> PendingKey {
        let Export {
            bucket, kind, r, ..
        } = &self.export;
        let mut contents = bucket.contents(&key, *kind);
        if let Some(r) = r {
            contents = contents.r(*r);
        }
        let first_page = tokio::spawn(async move {
            let page = next_page(&mut contents).await;
            (page, contents)
        });
        PendingKey {
            key,
            first_page,
            page_end,
        }
    }

    /// Waits for the contents of a key, and writes them.
    async fn write_key(&mut self, pending: Option<PendingKey>) -> anyhow::Result<()> {
        let Some(PendingKey {
            key,
            first_page,
            page_end,
        }) = pending
        else {
            return Ok(());
        };
        let (mut next, mut contents) = first_page.await.context("a read task failed")?;
        let mut builder = RecordBuilder::new(key.clone(), self.export.kind);
        let lines_before = self.summary.lines;
        loop {
            match next {
                Ok(Some(page)) => {
                    for record in builder.add(page) {
                        self.write(&record)?;
                    }
                }
                Ok(None) => break,
                Err(error) if error.is_retryable() => {
                    return Err(anyhow::Error::new(error).context(format!(
                        "the cluster did not answer for {} s; run the command again: an export to \
                         a file resumes where it stopped",
                        OuterRetries::LIMIT.as_secs()
                    )));
                }
                Err(error) => {
                    self.summary.errors += 1;
                    self.sink.handle_missing_key();
                    let note = format!("{key}: {error}; the rest of this key is not exported");
                    self.bar.suspend(|| self.output.note(note));
                    break;
                }
            }
            next = next_page(&mut contents).await;
        }
        if let Some(record) = builder.finish() {
            self.write(&record)?;
        }
        // A key that has expired or was deleted since it was listed has no lines.
        self.summary.keys += u64::from(self.summary.lines > lines_before);
        self.bar
            .set_message(format!("{} keys", group_digits(self.summary.keys)));
        match page_end {
            Some(cursor) => self.sink.handle_page(cursor),
            None => Ok(()),
        }
    }

    fn write(&mut self, record: &ExportRecord) -> anyhow::Result<()> {
        self.summary.lines += 1;
        let lines = match self.export.table {
            Some(format) => table::record_rows(record, format)?,
            None => Lines {
                bytes: format!("{}\n", record.to_json()?).into_bytes(),
                formulas: 0,
            },
        };
        self.limit.record_size(lines.bytes.len());
        self.sink.write(&lines)
    }
}

async fn next_key(keys: &mut Keys) -> Result<Option<Key>, Error> {
    let mut retries = OuterRetries::start();
    loop {
        match keys.try_next().await {
            Err(error) => retries.wait(error).await?,
            key => return key,
        }
    }
}

async fn next_page(contents: &mut Contents) -> Result<Option<Vec<Content>>, Error> {
    let mut retries = OuterRetries::start();
    loop {
        match contents.next_page().await {
            Err(error) => retries.wait(error).await?,
            page => return page,
        }
    }
}
