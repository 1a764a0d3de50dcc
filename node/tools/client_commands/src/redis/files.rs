//! `export --redis` and `import --redis`: a database as JSON, with one [key](Record) on each line.

use std::path::Path;

use anyhow::{Context, ensure};
use futures_util::{StreamExt, stream};
use serde_json::json;
use tempfile::NamedTempFile;

use super::keys::{Database, ttl};
use crate::compression::Writer;
use crate::exit::Exit;
use crate::output::Output;
use crate::progress_file::{JobLock, progress_path};
use crate::restore_guard::check_restored;
use crate::text_file::TextFile;
use redis_front::{Existing, Record, check_limits};
use starling::Client;
use views::text::{escape, group_digits, quantity};

type Line = (Vec<u8>, Record);
/// The output under its temporary name, and the writer for it.
type StagedFile = (NamedTempFile, Writer);

impl Database {
    /// A file appears only when it is complete.
    pub(crate) async fn export(
        &self,
        client: &Client,
        path: Option<&Path>,
        existing: Existing,
        output: Output,
    ) -> anyhow::Result<Exit> {
        let mut file = path.map(|path| prepare(path, existing)).transpose()?;
        let lock = path.map(|path| JobLock::acquire(&progress_path(path)));
        let _lock = lock.transpose().context("nothing was exported")?;
        let before = self.keyspace.generation(self.number).await?;
        let buckets = self.keyspace.buckets(self.number);
        check_restored(client, &buckets).await?;
        let mut records = std::pin::pin!(self.keyspace.records(self.number).await?);
        let mut count = 0;
        while let Some(record) = records.next().await {
            let (key, record) = record.context("the export has stopped")?;
            let line = record.to_json(&key);
            count += 1;
            match &mut file {
                Some((_, writer)) => writer.write_all(format!("{line}\n").as_bytes())?,
                None => output.json(&line)?,
            }
        }
        ensure!(
            self.keyspace.generation(self.number).await? == before,
            "the database was flushed or replaced during the export, which is therefore \
             incomplete; no file was written: run the command again"
        );
        check_restored(client, &buckets).await?;
        if let Some(((file, writer), path)) = file.zip(path) {
            writer.finish()?;
            file.as_file().sync_all()?;
            file.persist(path)?;
        }
        match output.is_json() && path.is_some() {
            true => {
                output.json(&json!({ "v": 1, "keys": count, "lines": count, "complete": true }))?;
            }
            false => output.note(format_args!("exported {}", quantity(count, "key"))),
        }
        Ok(Exit::Done)
    }

    /// It checks the whole file before it writes. A repeated import changes nothing.
    pub(crate) async fn import(
        &self,
        path: &Path,
        existing: Existing,
        output: Output,
    ) -> anyhow::Result<Exit> {
        let checked = lines(path)?.try_for_each(|line| line.map(drop));
        checked.context("nothing was imported")?;
        let before = self.keyspace.open_database(self.number).await?;
        let put = async |line: anyhow::Result<Line>| {
            let (key, record) = line?;
            if ttl(&record).is_some_and(|ttl| ttl.is_zero()) {
                return Ok(false);
            }
            let name = || escape(&key);
            let is_written = self
                .keyspace
                .put(self.number, &key, &record, existing)
                .await;
            ensure!(
                is_written.with_context(name)?,
                "{} has another value: pass --replace",
                name()
            );
            Ok(true)
        };
        let mut results = stream::iter(lines(path)?).map(put).buffered(KEYS_AT_ONCE);
        let (mut written, mut ended, mut errors) = (0, 0, 0);
        while let Some(result) = results.next().await {
            match result {
                Ok(true) => written += 1,
                Ok(false) => ended += 1,
                Err(error) => {
                    errors += 1;
                    output.note(format_args!("{error:#}"));
                    ensure!(
                        errors < MAX_ERRORS,
                        "the import has stopped; it can be repeated"
                    );
                }
            }
        }
        ensure!(
            self.keyspace.generation(self.number).await? == before,
            "the database was flushed or dropped during the import, and lacks keys that were \
             imported: run the command again"
        );
        if output.is_json() {
            output
                .json(&json!({ "v": 1, "written": written, "ended": ended, "errors": errors }))?;
        } else {
            output.line(format_args!(
                "{} imported, {} expired, {}",
                quantity(written, "key"),
                group_digits(ended),
                quantity(errors, "error")
            ))?;
        }
        Ok(if errors == 0 {
            Exit::Done
        } else {
            Exit::Failed
        })
    }
}

fn prepare(path: &Path, existing: Existing) -> anyhow::Result<StagedFile> {
    let shown = path.display();
    let is_replaced = existing == Existing::Replace && path.is_file();
    ensure!(
        is_replaced || !path.exists(),
        "{shown} exists; nothing was exported: pass --overwrite for a file"
    );
    let directory = std::path::absolute(path)?.with_file_name("");
    let file = NamedTempFile::with_prefix_in(".starling-", directory);
    let file = file.with_context(|| format!("{shown} cannot be created"))?;
    let writer = Writer::continuing(path, file.as_file().try_clone()?)?;
    Ok((file, writer))
}

fn lines(path: &Path) -> anyhow::Result<impl Iterator<Item = anyhow::Result<Line>>> {
    ensure!(
        path.is_file(),
        "{} is not a file; nothing was imported",
        path.display()
    );
    let mut file = TextFile::open(path, None)?.with_max_line(MAX_LINE);
    let lines = std::iter::from_fn(move || file.next_line().transpose());
    let parse = |text: &str| {
        let (key, record) = Record::from_json(text)?;
        check_limits(&key, &record.contents).map(|()| (key, record))
    };
    let filled = lines.filter(|line| !line.as_ref().is_ok_and(|it| it.text.trim().is_empty()));
    Ok(filled.map(move |line| {
        let line = line?;
        parse(&line.text).with_context(|| format!("line {}", line.number))
    }))
}

const KEYS_AT_ONCE: usize = 64;
const MAX_ERRORS: u64 = 1_000;
/// Enough for the largest key, if every byte is escaped.
const MAX_LINE: usize = 32 << 20;
