//! Copies the keys of Starling into a Redis.

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;

use super::copier::{expires_soon, is_copy};
use super::identity::{Identity, replica_offset};
use super::redis_server::{Database, Found, RedisServer, now_ms};
use super::report::{CopyOptions, Mode, Pace, Progress, Summary};
use super::retry::patiently;
use crate::entry::Record;
use crate::keyspace::Keyspace;
use listener::DATABASES;
use starling::wire::{MAX_LONG_STRONG_TTL_MS, MAX_VALUE};

/// The outcome of copying one key.
enum Copied {
    Written,
    Unchanged,
    Kept,
    Unreadable(anyhow::Error),
}

/// Copies all databases, and then reads them back until a pass finds no difference.
pub async fn copy_back(
    source: &Keyspace,
    target: &RedisServer,
    options: CopyOptions<'_>,
) -> anyhow::Result<Summary> {
    let mut databases = Vec::new();
    for number in 0..DATABASES {
        let exists = source.store.has_database(number).await.context(HIDDEN)?;
        databases.extend(exists.then_some(number));
    }
    let generations = || try_join_all(databases.iter().map(|&number| source.generation(number)));
    let before = generations().await?;
    ensure!(source.has_more_keys_than(0).await?, NO_KEYS);
    let server = target.database(0).await?;
    ensure!(replica_offset(&server).await?.is_none(), IS_REPLICA);
    if source.store.move_ending().await?.is_none() {
        let (runs, identity) = (
            source.store.move_runs().await?,
            Identity::of(&server).await?,
        );
        ensure!(
            runs.iter().all(|run| run.address != target.address()
                && !identity.shares_data_with(&Identity::parse(&run.source_id))),
            IS_SOURCE
        );
    }
    let sizes = server.sizes().await?;
    ensure!(sizes.is_empty() || options.mode != Mode::Empty, HAS_KEYS);

    let mut deleted = 0;
    for number in (0..DATABASES)
        .filter(|&number| options.mode == Mode::Replace && sizes.contains_key(&number.into()))
    {
        let database = databases.contains(&number).then_some(number);
        deleted += delete_extra_keys(
            source,
            database,
            &target.database(number.into()).await?,
            &mut Pace::new(options.rate),
        )
        .await?;
    }
    let mut pass = Pass {
        source,
        target,
        databases: &databases,
        options,
        evicted: server.statistic(EVICTED).await?,
        is_first: true,
    };
    let first = pass.run().await?;
    pass.is_first = false;
    for _ in 0..VERIFICATIONS {
        let Summary {
            written, refused, ..
        } = pass.run().await?;
        if written == 0 {
            ensure!(generations().await? == before, FLUSHED);
            return Ok(Summary {
                deleted,
                refused,
                ..first
            });
        }
    }
    bail!(STILL_DIFFERS)
}

/// One comparison of all keys, which writes those that differ.
struct Pass<'a> {
    source: &'a Keyspace,
    target: &'a RedisServer,
    databases: &'a [u8],
    options: CopyOptions<'a>,
    /// How many keys Redis had evicted before the copy.
    evicted: Option<u64>,
    is_first: bool,
}

impl Pass<'_> {
    async fn run(&self) -> anyhow::Result<Summary> {
        let (mut summary, mut pace) = (Summary::default(), Pace::new(self.options.rate));
        for &database in self.databases {
            let target = self.target.database(database.into()).await?;
            let mut cursor = Some(0);
            while let Some(at) = cursor {
                let keys;
                (keys, cursor) = patiently(|| self.source.keys(database, at)).await?;
                for batch in keys.chunks(pace.batch_size()) {
                    pace.admit(batch.len()).await;
                    let copies =
                        try_join_all(batch.iter().map(|key| self.copy(database, &target, key)))
                            .await?;
                    ensure!(target.statistic(EVICTED).await? == self.evicted, EVICTS);
                    for (key, copied) in batch.iter().zip(copies) {
                        match copied {
                            Copied::Written => summary.written += 1,
                            Copied::Unchanged => summary.unchanged += 1,
                            Copied::Kept => summary.kept += 1,
                            Copied::Unreadable(error) if summary.refused.len() >= MAX_FAILURES => {
                                return Err(error);
                            }
                            Copied::Unreadable(error) => {
                                summary.refused.insert(
                                    (database.into(), Some(key.clone())),
                                    error.to_string(),
                                );
                            }
                        }
                    }
                    (self.options.observer)(Progress::Compared(
                        summary.written + summary.unchanged + summary.kept,
                        None,
                    ));
                }
            }
        }
        Ok(summary)
    }

    async fn copy(&self, database: u8, target: &Database, key: &Bytes) -> anyhow::Result<Copied> {
        let record = match patiently(|| self.source.get(database, key)).await {
            Ok(record) => record,
            Err(error) => return Ok(Copied::Unreadable(error)),
        };
        Ok(match (&record, target.read(key).await?) {
            (Some(wanted), Found::Record(found)) if is_copy(wanted, &found) => Copied::Unchanged,
            (_, Found::Record(_) | Found::Misfit(_)) if self.options.mode == Mode::Missing => {
                Copied::Kept
            }
            // The first pass has written this key. It is too large to read back, or is just
            // expiring.
            (Some(_), Found::Misfit(_)) | (None, Found::Missing) if !self.is_first => {
                Copied::Unchanged
            }
            (Some(record), Found::Missing) if !self.is_first && expires_soon(record) => {
                Copied::Unchanged
            }
            (None, Found::Record(record)) if expires_soon(&record) => Copied::Unchanged,
            _ => {
                target.write(key, record.as_ref()).await?;
                Copied::Written
            }
        })
    }
}

/// `database` is `None` if Starling does not have it.
async fn delete_extra_keys(
    source: &Keyspace,
    database: Option<u8>,
    target: &Database,
    pace: &mut Pace,
) -> anyhow::Result<u64> {
    let fits = |key: &[u8], record: &Record| {
        !source.store.settings.is_strong(key) || fits_strong_key(record)
    };
    let delete = async |key: &Bytes| {
        // A key that Starling cannot hold was never moved, so Redis has the only copy: keep it.
        let found = target.read(key).await?;
        let is_extra = matches!(found, Found::Record(record) if fits(key, &record))
            && match database {
                Some(number) => patiently(|| source.get(number, key)).await?.is_none(),
                None => true,
            };
        if is_extra {
            target.write(key, None).await?;
        }
        anyhow::Ok(u64::from(is_extra))
    };
    let (mut cursor, mut deleted) = (Some(0), 0);
    while let Some(at) = cursor {
        let keys;
        (keys, cursor) = target.keys(at).await?;
        for batch in keys.chunks(pace.batch_size()) {
            pace.admit(batch.len()).await;
            deleted += try_join_all(batch.iter().map(delete))
                .await?
                .iter()
                .sum::<u64>();
        }
    }
    Ok(deleted)
}

/// A strong key has lower limits than those that [`Database::read`] checks.
fn fits_strong_key(record: &Record) -> bool {
    let latest_ms = now_ms() + MAX_LONG_STRONG_TTL_MS.cast_signed();
    record.contents.to_whole().len() <= MAX_VALUE
        && record.expires_ms.is_none_or(|at_ms| at_ms <= latest_ms)
}

/// This many unreadable keys mean that the cluster is failing.
const MAX_FAILURES: usize = 1_000;
const VERIFICATIONS: usize = 3;
const EVICTED: &str = "evicted_keys";

const HIDDEN: &str = "a move back must see all 16 databases; nothing was copied";
const IS_REPLICA: &str = "Redis is a replica; nothing was copied: name its primary";
const EVICTS: &str = "Redis is evicting keys, so the copy is incomplete; Starling still has all \
    keys: raise maxmemory, and run this again with --replace";
const STILL_DIFFERS: &str = "the two sides still differ, so the copy is not verified: stop the \
    writers of both, and run this again with --replace";
const FLUSHED: &str = "a database of Starling was flushed or dropped during the copy, so Redis has \
    only some of its former keys: to make both sides equal, run this again with --replace";
const NO_KEYS: &str = "Starling has no keys; nothing was copied. To copy from Redis, use --from";
const IS_SOURCE: &str = "this Redis is the source of a move that is not finished, so its keys are \
                         the newer ones; nothing was copied. To copy from it, use --from";
const HAS_KEYS: &str = "Redis has keys; nothing was copied. --missing keeps them, and --replace \
                        overwrites and deletes them";
