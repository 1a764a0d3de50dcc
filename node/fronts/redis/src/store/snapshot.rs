//! Reads a whole key, and later replaces it if it is unchanged.

use std::sync::Arc;

use bytes::Bytes;

use super::Store;
use crate::commands::{Call, Look, Outcome, Watch, decode};
use crate::entry::Record;
use crate::resp::Reply;

/// A key as it was read.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) record: Option<Record>,
    database: u8,
    watch: Watch,
}

impl Store {
    pub(crate) async fn snapshot(
        self: &Arc<Self>,
        database: u8,
        key: Bytes,
    ) -> Result<Snapshot, Reply> {
        let watch = Watch::new(key.clone());
        let calls = vec![watch.call(Look::Begin), Call::dump(key)];
        let record = match self.run(database, calls).await? {
            Reply::Bulk(dump) => Some(decode(&dump)?),
            _ => None,
        };
        Ok(Snapshot {
            record,
            database,
            watch,
        })
    }

    /// Writes or deletes a key, but not after the deadline. Returns false if the key has changed.
    pub(crate) async fn replace(
        self: &Arc<Self>,
        old: &Snapshot,
        new: Option<&Record>,
        deadline_ms: Option<i64>,
    ) -> Result<bool, Reply> {
        let key = || old.watch.key().clone();
        let mut calls = vec![old.watch.call(Look::Guard)];
        calls.extend(deadline_ms.map(|at_ms| Call::deadline(key(), at_ms)));
        calls.push(new.map_or_else(|| Call::delete(key()), |new| Call::restore(key(), new)));
        Ok(self.run(old.database, calls).await? != Reply::NilArray)
    }

    /// Writes the new key, and then deletes the old one if that is unchanged. The two are on
    /// different nodes, so a failure can leave both. It never leaves neither.
    pub(crate) async fn rename(self: &Arc<Self>, database: u8, old: Bytes, new: Bytes) -> Outcome {
        let snapshot = self.snapshot(database, old.clone()).await?;
        let record = snapshot.record.as_ref();
        let record = record.ok_or_else(|| Reply::error("no such key"))?;
        if old == new {
            return Ok(Reply::OK);
        }
        self.run(database, vec![Call::restore(new, record)]).await?;
        let why = match self.replace(&snapshot, None, None).await {
            Ok(true) => return Ok(Reply::OK),
            Ok(false) => "the old key has changed meanwhile, and was left as it is",
            Err(error) => &format!(
                "the old key may still exist: {}",
                error.error_text().unwrap_or_default()
            ),
        };
        Err(Reply::Error(format!(
            "INCOMPLETE the rename is half done: the new key was written, but {why}"
        )))
    }

    /// Returns the reply to the last of some calls on one key.
    async fn run(self: &Arc<Self>, database: u8, calls: Vec<Call>) -> Outcome {
        let key = calls[0].key.clone();
        let last = self.submit(database, key, calls).await?.pop();
        match last.unwrap_or(Reply::Nil) {
            error if error.is_error() => Err(error),
            reply => Ok(reply),
        }
    }
}
