//! `SCAN`, `KEYS` and `DBSIZE`.
//!
//! Clients parse a cursor as a number, so it is the leading bits of the next token, and the next
//! call may go to any front. Cursors lie between 2⁵² and 2⁵³, which JavaScript does not round.
//! A smaller cursor, such as the 0 that begins a scan, is the number of a partition.

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::stream::{self};
use futures_util::{StreamExt, TryStreamExt};

use super::Store;
use super::buckets::Database;
use super::failure::refusal_of;
use crate::commands::ScanOptions;
use crate::entry::{Entry, Fields, LIST, MEMBERS, ORDERED, SORTED_SET, picks_of_type};
use crate::resp::Reply;
use starling::wire::{EntryForm, Held, ListedKey};
use starling::{Error, ErrorKind, Key, Keys, Kind, Map, Scope, State};

/// A key, and its type unless that must still be read.
type Listed = (Key, Option<&'static str>);

/// The keys of a partition from some position on.
struct Slice {
    keys: Vec<Listed>,
    /// The first position that is not included, if that is within the partition.
    cut: Option<u64>,
}

impl Store {
    /// Lists keys from `cursor` on, until it has looked at as many as the options ask for, and
    /// passes on those that match. Returns the next cursor, which is 0 at the end.
    pub(crate) async fn scan(
        &self,
        number: u8,
        cursor: u64,
        options: &ScanOptions,
        mut found: impl FnMut(Bytes) -> Result<(), Reply>,
    ) -> Result<u64, Reply> {
        let database = self.database(number).await?;
        let failure = |error| self.failure(number, &error);
        let per_partition = POSITIONS / u64::from(self.client.topology().partitions());
        let mut position = cursor
            .checked_sub(POSITIONS)
            .unwrap_or_else(|| cursor.saturating_mul(per_partition));
        let wanted = options.count.clamp(LEAST_KEYS, MOST_KEYS);
        let mut seen = 0;
        // The width doubles, so that a sparse database takes few rounds.
        let mut width = 1;
        while position < POSITIONS && seen < options.count {
            let first = position / per_partition;
            let starts =
                (first..first + width).map(|partition| position.max(partition * per_partition));
            let starts = Vec::from_iter(starts.filter(|&start| start < POSITIONS));
            let slices = try_join_all(
                starts
                    .iter()
                    .map(|&start| self.slice(&database, start / per_partition, start, wanted)),
            );
            let mut keys = Vec::new();
            width = LISTINGS_AT_ONCE.min(2 * width);
            for slice in slices.await.map_err(failure)? {
                keys.extend(slice.keys);
                position = slice
                    .cut
                    .unwrap_or((position / per_partition + 1) * per_partition);
                if slice.cut.is_some() || keys.len() >= wanted.max(options.count - seen) {
                    width = 1;
                    break;
                }
            }
            seen += keys.len();
            keys.retain(|(key, _)| options.matches(&key.partition));
            let typed = stream::iter(keys).map(async |(key, type_name)| match type_name {
                Some(type_name) => Ok((key, type_name)),
                None => Box::pin(self.with_type(&database, key)).await,
            });
            let mut typed = typed.buffer_unordered(READS_AT_ONCE).boxed();
            while let Some((key, type_name)) = typed.try_next().await.map_err(failure)? {
                let wanted = options.type_name.as_ref();
                if type_name != "none" && wanted.is_none_or(|it| it.eq_ignore_ascii_case(type_name))
                {
                    found(key.partition.into_vec().into())?;
                }
            }
        }
        Ok(if position < POSITIONS {
            POSITIONS + position
        } else {
            0
        })
    }

    /// Lists about `wanted` keys of each of a database's buckets.
    async fn slice(
        &self,
        database: &Database,
        partition: u64,
        start: u64,
        wanted: usize,
    ) -> Result<Slice, Error> {
        let map = self.client.topology();
        let partition = u32::try_from(partition).unwrap_or(u32::MAX);
        let mut found = Vec::new();
        let mut cut = None;
        // One more key tells where the slice ends.
        let page = u32::try_from(wanted + 1).map_or(LARGEST_PAGE, |page| page.min(LARGEST_PAGE));
        for (keys, is_strong) in self.listings(database, EntryForm::Outline, page) {
            let bucket = if is_strong {
                database.strong.name()
            } else {
                database.maps.name()
            };
            let mut listing = keys.partition(partition).starting_at(start << DROPPED_BITS);
            let mut next = listing.try_next_entry().await;
            let limit = found.len() + wanted;
            while let Some(ListedKey { key, held }) = next? {
                let position = map.token(bucket, &key) >> DROPPED_BITS;
                if position > start && found.len() >= limit {
                    cut = Some(position.min(cut.unwrap_or(position)));
                    break;
                }
                if position >= start && self.is_own(&key, is_strong) {
                    let type_name = match held {
                        Held::State(outline) => Some(type_of(outline.state)),
                        Held::Unread | Held::Contents(_) => None,
                    };
                    found.push((position, (key, type_name)));
                }
                next = listing.try_next_entry().await;
            }
        }
        found.retain(|&(position, _)| cut.is_none_or(|cut| position < cut));
        Ok(Slice {
            keys: found.into_iter().map(|(_, key)| key).collect(),
            cut,
        })
    }

    /// Returns a listing of each bucket of a database, and whether that is the strong one.
    pub(super) fn listings(
        &self,
        database: &Database,
        form: EntryForm,
        page: u32,
    ) -> Vec<(Keys, bool)> {
        let mut maps = database.maps.keys().with_contents(Kind::Map, form, page);
        if let Some(r) = self.forced_r(database.maps.name()) {
            maps = maps.r(r).scope(Scope::Each);
        }
        let strong = self.settings.has_strong_keys();
        let strong = strong.then(|| (database.strong.keys(), true));
        [(maps, false)].into_iter().chain(strong).collect()
    }

    /// Returns whether commands look for a listed key in the bucket that has it.
    pub(super) fn is_own(&self, key: &Key, is_in_strong_bucket: bool) -> bool {
        key.sort.is_empty() && self.settings.is_strong(&key.partition) == is_in_strong_bucket
    }

    /// Reads the type of a key that its page does not show. The key may turn out to be missing.
    async fn with_type(&self, database: &Database, key: Key) -> Result<(Key, &'static str), Error> {
        if self.settings.is_strong(&key.partition) {
            let stored = database.strong.get(&key).await?;
            let entry = stored.and_then(|stored| Entry::default().with_whole(&stored.value, None));
            return Ok((key, entry.unwrap_or_default().type_name()));
        }
        let mut read = database.maps.excerpt(&key, picks_of_type());
        if let Some(r) = self.forced_r(database.maps.name()) {
            read = read.r(r).scope(Scope::Each);
        }
        let excerpt = match read.await {
            Err(error) if refusal_of(&error).is_some() => None,
            found => found?,
        };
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
        Ok((key, type_of(found.into_value())))
    }
}

/// Returns `none` for the remains of a deleted key whose time to live was changed concurrently.
fn type_of(state: State) -> &'static str {
    Fields::of(state).show(Entry::default(), None).type_name()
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

/// A position is a token without its last bits.
const DROPPED_BITS: u32 = 12;
const POSITIONS: u64 = 1 << (64 - DROPPED_BITS);

/// A request costs as much as dozens of its keys, and a listing of strong keys reads thousands of
/// rows for any slice.
const LEAST_KEYS: usize = 250;
const MOST_KEYS: usize = 16_384;
const LARGEST_PAGE: u32 = 2_000;

const LISTINGS_AT_ONCE: u64 = 32;
const READS_AT_ONCE: usize = 32;
