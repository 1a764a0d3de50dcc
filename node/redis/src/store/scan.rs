//! `SCAN`, `KEYS` and `DBSIZE`.
//!
//! Clients parse a cursor as a number, so it is the number of the next partition. A reply has all
//! matches of its partitions, and the next call may go to any front.

use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};

use super::Store;
use super::buckets::Database;
use crate::commands::ScanOptions;
use crate::entry::{Entry, Fields, LIST, MEMBERS, ORDERED, SORTED_SET, picks_of_type};
use crate::resp::Reply;
use starling::{Error, ErrorKind, Key, Kind, Map};

impl Store {
    /// Lists partitions from `cursor` on, until it has looked at as many keys as the options ask
    /// for, and passes on those that match. Returns the next cursor, which is 0 at the end.
    pub(crate) async fn scan(
        &self,
        number: u8,
        mut cursor: u32,
        options: &ScanOptions,
        mut found: impl FnMut(Bytes) -> Result<(), Reply>,
    ) -> Result<u32, Reply> {
        let database = self.database(number).await?;
        let failure = |error| self.failure(number, &error);
        let partitions = self.client.topology().partitions();
        let mut seen = 0;
        // It doubles, so a sparse database takes few rounds, and a dense one gives no long reply.
        let mut width = 1;
        while cursor < partitions && seen < options.count {
            let end = partitions.min(cursor + width);
            let matching = self.keys_in(&database, cursor..end).try_filter(|key| {
                seen += 1;
                std::future::ready(options.matches(&key.partition))
            });
            let typed = matching.map_ok(|key| self.with_type(&database, key));
            let mut typed = typed.try_buffer_unordered(READS_AT_ONCE).boxed();
            while let Some((key, type_name)) = typed.try_next().await.map_err(failure)? {
                let wanted = options.type_name.as_ref();
                if type_name != "none" && wanted.is_none_or(|it| it.eq_ignore_ascii_case(type_name))
                {
                    found(key.partition.into_vec().into())?;
                }
            }
            (cursor, width) = (end, 2 * width);
        }
        Ok(if cursor < partitions { cursor } else { 0 })
    }

    /// Lists partitions side by side.
    fn keys_in<'a>(
        &'a self,
        database: &'a Database,
        partitions: Range<u32>,
    ) -> BoxStream<'a, Result<Key, Error>> {
        let has_strong_keys = self.settings.has_strong_keys();
        let listings = partitions.flat_map(move |partition| {
            let strong = has_strong_keys.then(|| (database.strong.keys(), true));
            let buckets = [(database.maps.keys(), false)].into_iter().chain(strong);
            buckets.map(move |(keys, is_strong)| {
                let is_own = move |key: &Key| {
                    let is_in_place = self.settings.is_strong(&key.partition) == is_strong;
                    std::future::ready(key.sort.is_empty() && is_in_place)
                };
                keys.partition(partition)
                    .stream()
                    .try_filter(is_own)
                    .boxed()
            })
        });
        stream::iter(Vec::from_iter(listings))
            .flatten_unordered(LISTINGS_AT_ONCE)
            .boxed()
    }

    /// A listing also shows a deleted key whose time to live was changed concurrently.
    async fn with_type(&self, database: &Database, key: Key) -> Result<(Key, &'static str), Error> {
        if self.settings.is_strong(&key.partition) {
            let stored = database.strong.get(&key).await?;
            let entry = stored.and_then(|stored| Entry::default().with_whole(&stored.value, None));
            return Ok((key, entry.unwrap_or_default().type_name()));
        }
        let mut excerpt = None;
        if self.has_excerpts.load(Ordering::Relaxed) {
            excerpt = match database.maps.excerpt(&key, picks_of_type()).await {
                Err(error) if self.note_refusal(&error).is_some() => None,
                found => found?,
            };
        }
        let found = match excerpt {
            Some(found) => found,
            None => match database.maps.state(&key, Kind::Map).await {
                // One key that cannot be read must not fail the listing of the others.
                Err(error) if error.kind() == ErrorKind::TooLarge => {
                    let type_name = type_of_large(&database.maps.map(&key)).await?;
                    return Ok((key, type_name));
                }
                found => found?,
            },
        };
        let entry = Fields::of(found.into_value()).show(Entry::default(), None);
        Ok((key, entry.type_name()))
    }
}

async fn type_of_large(key: &Map) -> Result<&'static str, Error> {
    if key.set(MEMBERS).approximate_len().await? > 0 {
        return Ok("set");
    }
    for (name, type_name) in [(SORTED_SET, "zset"), (LIST, "list")] {
        if key.map(ORDERED).map(name).approximate_len().await? > 0 {
            return Ok(type_name);
        }
    }
    Ok("hash")
}

const LISTINGS_AT_ONCE: usize = 32;
const READS_AT_ONCE: usize = 32;
