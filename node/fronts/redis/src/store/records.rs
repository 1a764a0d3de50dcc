//! Reads all keys of a database with their values, page by page.

use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};

use super::Store;
use crate::entry::{Entry, Fields, Record};
use crate::resp::Reply;
use starling::Keys;
use starling::wire::{EntryForm, Held, ListedKey};
use views::clock::wall;
use views::text::{escape, milliseconds};

impl Store {
    /// Returns each key of a database that exists the whole time, in no particular order.
    pub(crate) async fn records(
        self: &Arc<Self>,
        number: u8,
    ) -> anyhow::Result<impl Stream<Item = anyhow::Result<(Bytes, Record)>>> {
        let database = self.database(number).await.map_err(Reply::into_error)?;
        let listings = self.listings(&database, EntryForm::State, PAGE);
        let reads = stream::iter(listings).flat_map(move |(keys, is_strong)| {
            let own = entries(keys).try_filter(move |(listed, _)| {
                std::future::ready(self.is_own(&listed.key, is_strong))
            });
            own.map_ok(move |(listed, now_ms)| self.record(number, listed, now_ms))
        });
        let records = reads.try_buffered(READS_AT_ONCE);
        Ok(records.try_filter_map(|record| std::future::ready(Ok(record))))
    }

    /// Returns the record of a key whose page has arrived at `now_ms`, unless the key is missing.
    async fn record(
        self: &Arc<Self>,
        number: u8,
        ListedKey { key, held }: ListedKey,
        now_ms: i64,
    ) -> anyhow::Result<Option<(Bytes, Record)>> {
        let name = Bytes::from(key.partition.into_vec());
        let record = if let Held::State(read) = held {
            let ttl_ms = read.ttl_ms.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX));
            let missing = Entry::new(now_ms, None);
            Fields::of(read.state).show(missing, ttl_ms).record()
        } else {
            let snapshot = self.snapshot(number, name.clone()).await;
            let snapshot = snapshot.map_err(Reply::into_error);
            let unread = || format!("{} cannot be read", escape(&name));
            snapshot.with_context(unread)?.record
        };
        Ok(record.map(|record| (name, record)))
    }
}

/// Returns each key with the arrival of its page, from which its time to live counts.
fn entries(keys: Keys) -> impl Stream<Item = anyhow::Result<(ListedKey, i64)>> {
    let pages = stream::try_unfold(keys, async |mut keys| {
        let page = keys.next_entries().await?;
        let now_ms = i64::try_from(milliseconds(wall()))?;
        let entries = page.map(|page| page.into_iter().map(move |listed| Ok((listed, now_ms))));
        anyhow::Ok(entries.map(|entries| (stream::iter(entries), keys)))
    });
    pages.try_flatten()
}

const PAGE: u32 = 1_000;
/// A key that is read alone has up to 3 MiB.
const READS_AT_ONCE: usize = 32;
