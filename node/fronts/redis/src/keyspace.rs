//! Access to the keys that Redis fronts store, for tools that read and write them as Redis would.

use std::sync::Arc;

use anyhow::ensure;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};

use crate::commands::ScanOptions;
use crate::commit::Growth;
use crate::entry::{Contents, Record};
use crate::resp::Reply;
use crate::store::Store;
use listener::DATABASES;
use starling::Client;
use starling::wire::{MAX_ELEMENT, MAX_FIELD_NAME, MAX_KEY, MAX_VALUE};
use views::generation::Generation;

/// The databases shared by all fronts with the same name, including which keys are strong.
#[derive(Debug)]
pub struct Keyspace {
    pub(crate) store: Arc<Store>,
}

/// The contents of a database between two flushes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseGeneration(Vec<Option<Generation>>);

/// Returns the fronts' name and the database's number, for `redis-0` or `redis-0-strong`.
pub fn database_of(bucket: &str) -> Option<(&str, u8)> {
    let (name, digits) = bucket
        .strip_suffix("-strong")
        .unwrap_or(bucket)
        .rsplit_once('-')?;
    let number = (0..DATABASES).find(|number| number.to_string() == digits)?;
    Some((name, number))
}

impl Keyspace {
    /// Reads the settings that the fronts have stored.
    pub async fn open(client: &Client, name: &str) -> anyhow::Result<Self> {
        client.refresh().await?;
        let store = Arc::new(Store::like_fronts(client.clone(), name).await?);
        store.look_for_move().await?;
        Ok(Self { store })
    }

    /// Returns the names of a database's buckets.
    pub fn buckets(&self, database: u8) -> Vec<String> {
        self.store.bucket_names(database).collect()
    }

    /// Returns the names of the buckets of all visible databases.
    pub fn all_buckets(&self) -> Vec<String> {
        let visible = (0..DATABASES).filter(|&number| self.store.sees_database(number));
        visible.flat_map(|number| self.buckets(number)).collect()
    }

    /// Returns a value that changes when a database is flushed, dropped or created.
    pub async fn generation(&self, database: u8) -> anyhow::Result<DatabaseGeneration> {
        Ok(DatabaseGeneration(self.store.generations(database).await?))
    }

    /// Creates a database if it is missing, and returns its generation.
    pub async fn open_database(&self, database: u8) -> anyhow::Result<DatabaseGeneration> {
        let created = self.store.create_database(database).await;
        created.map_err(Reply::into_error)?;
        self.generation(database).await
    }

    /// Reads a key.
    pub async fn get(&self, database: u8, key: &[u8]) -> anyhow::Result<Option<Record>> {
        if !self.store.has_database(database).await? {
            return Ok(None);
        }
        let snapshot = self.store.snapshot(database, Bytes::copy_from_slice(key));
        Ok(snapshot.await.map_err(Reply::into_error)?.record)
    }

    /// Reads all keys of a database, in no particular order.
    pub async fn records(
        &self,
        database: u8,
    ) -> anyhow::Result<impl Stream<Item = anyhow::Result<(Bytes, Record)>>> {
        let records = match self.store.has_database(database).await? {
            true => Some(self.store.records(database).await?),
            false => None,
        };
        Ok(stream::iter(records).flatten())
    }

    /// Writes a key. Returns false if the key has a different value that must not be replaced.
    pub async fn put(
        &self,
        database: u8,
        key: &[u8],
        new: &Record,
        existing: Existing,
    ) -> anyhow::Result<bool> {
        for _ in 0..ATTEMPTS {
            let old = self.store.snapshot(database, Bytes::copy_from_slice(key));
            let old = old.await.map_err(Reply::into_error)?;
            if let Some(old) = old.record.as_ref().filter(|_| existing == Existing::Keep) {
                return Ok(old.contents == new.contents);
            }
            let written = self.store.replace(&old, Some(new), None).await;
            if written.map_err(Reply::into_error)? {
                return Ok(true);
            }
        }
        anyhow::bail!("others keep changing the key; it was not written")
    }

    /// Returns some keys, and the cursor for the next ones. The first cursor is 0.
    pub async fn keys(
        &self,
        database: u8,
        cursor: u64,
    ) -> anyhow::Result<(Vec<Bytes>, Option<u64>)> {
        let mut keys = Vec::new();
        if !self.store.has_database(database).await? {
            return Ok((keys, None));
        }
        let mut options = ScanOptions::all(None).map_err(Reply::into_error)?;
        options.count = PAGE;
        let collect = |key| {
            keys.push(key);
            Ok(())
        };
        let next = self.store.scan(database, cursor, &options, collect).await;
        Ok((
            keys,
            Some(next.map_err(Reply::into_error)?).filter(|&it| it != 0),
        ))
    }

    /// Returns whether the visible databases have more than `limit` keys. Stops counting early.
    pub(crate) async fn has_more_keys_than(&self, limit: u64) -> anyhow::Result<bool> {
        let mut count = 0;
        for database in (0..DATABASES).filter(|&number| self.store.sees_database(number)) {
            let mut cursor = Some(0);
            while let Some(at) = cursor.filter(|_| count <= limit) {
                let keys;
                (keys, cursor) = self.keys(database, at).await?;
                count += keys.len() as u64;
            }
        }
        Ok(count > limit)
    }
}

/// How a write treats a key that already exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    /// Keeps the existing key.
    Keep,
    /// Overwrites the existing key.
    Replace,
}

/// Fails if a key exceeds a limit. All keys that exceed the same limit get the same message.
pub fn check_limits(key: &[u8], contents: &Contents) -> anyhow::Result<()> {
    ensure!(
        is_valid_key(key),
        "its name is empty, or has more than 4 KiB"
    );
    for (first, second) in contents.entries() {
        match contents {
            Contents::Hash(_) => ensure!(
                (1..=MAX_FIELD_NAME).contains(&first.len()),
                "the name of a field is empty, or has more than 255 bytes"
            ),
            Contents::Set(_) | Contents::SortedSet(_) => {
                ensure!(first.len() <= MAX_ELEMENT, "a member has more than 4 KiB");
            }
            Contents::String(_) | Contents::List(_) => {}
        }
        ensure!(second.unwrap_or(first).len() <= MAX_VALUE, LARGE_VALUE);
    }
    ensure!(
        Growth::between((0, 0), contents.size(key)).is_ok(),
        TOO_LARGE
    );
    Ok(())
}

pub(crate) fn is_valid_key(key: &[u8]) -> bool {
    (1..=MAX_KEY).contains(&key.len())
}

pub(crate) const TOO_LARGE: &str = "it has more than 10,000 entries or about 3 MiB";
pub(crate) const LARGE_VALUE: &str = "a value has more than 1 MiB";
const ATTEMPTS: usize = 10;
const PAGE: usize = 1_000;
