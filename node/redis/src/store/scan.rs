//! `SCAN` and `KEYS`.
//!
//! Clients parse a cursor as a number, so it is the number of the next partition. A reply has all
//! matches of its partitions, and the next call may go to any front.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};

use super::buckets::Database;
use super::{MAX_REPLY, Store, glob};
use crate::entry::{Entry, Fields, MEMBERS};
use crate::resp::Reply;
use starling::{Error, ErrorKind, Key, Kind};

/// Which keys a scan returns.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    pub(crate) pattern: Option<Bytes>,
    pub(crate) type_name: Option<String>,
}

impl Store {
    /// Lists partitions from `cursor` on, until it has looked at `count` keys. Returns the next
    /// cursor, which is 0 at the end.
    pub(crate) async fn scan(
        &self,
        number: u8,
        cursor: u32,
        count: usize,
        filter: &Filter,
    ) -> Result<(u32, Vec<Reply>), Reply> {
        let database = self.database(number).await?;
        let failure = |error| self.failure(number, &error);
        let partitions = self.client.topology().partitions();
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut seen = 0;
        for partition in cursor..partitions {
            if seen >= count {
                return Ok((partition, found));
            }
            let strong =
                (!self.settings.strong_prefixes.is_empty()).then(|| database.strong.keys());
            for (keys, is_strong) in [database.maps.keys()]
                .into_iter()
                .chain(strong)
                .zip([false, true])
            {
                let matching = keys.partition(partition).stream().try_filter(|key| {
                    seen += 1;
                    let is_own =
                        key.sort.is_empty() && self.settings.is_strong(&key.partition) == is_strong;
                    let pattern = filter.pattern.as_ref();
                    std::future::ready(
                        is_own
                            && pattern.is_none_or(|pattern| glob::matches(pattern, &key.partition)),
                    )
                });
                let typed = matching
                    .map_ok(|key| self.with_type(&database, key))
                    .try_buffered(READS_AT_ONCE);
                let mut typed = typed.boxed();
                while let Some((key, type_name)) = typed.try_next().await.map_err(failure)? {
                    if type_name != "none"
                        && filter
                            .type_name
                            .as_ref()
                            .is_none_or(|wanted| wanted.eq_ignore_ascii_case(type_name))
                    {
                        let key = Reply::Bulk(key.partition.into_vec().into());
                        bytes += key.size();
                        found.push(key);
                    }
                    if bytes > MAX_REPLY {
                        return Err(Reply::error(
                            "the names have more than 64 MiB: use SCAN, with a narrower pattern",
                        ));
                    }
                }
            }
        }
        Ok((0, found))
    }

    /// A listing also shows a deleted key whose time to live was changed concurrently.
    async fn with_type(&self, database: &Database, key: Key) -> Result<(Key, &'static str), Error> {
        let entry = if self.settings.is_strong(&key.partition) {
            let stored = database.strong.get(&key).await?;
            stored
                .and_then(|stored| Entry::default().with_whole(&stored.value, None))
                .unwrap_or_default()
        } else {
            match database.maps.state(&key, Kind::Map).await {
                // One key that cannot be read must not fail the listing of the others.
                Err(error) if error.kind() == ErrorKind::TooLarge => {
                    let members = database.maps.map(&key).set(MEMBERS);
                    let is_set = members.approximate_len().await? > 0;
                    return Ok((key, if is_set { "set" } else { "hash" }));
                }
                found => Fields::of(found?.into_value()).show(Entry::default(), None),
            }
        };
        Ok((key, entry.type_name()))
    }
}

const READS_AT_ONCE: usize = 16;
