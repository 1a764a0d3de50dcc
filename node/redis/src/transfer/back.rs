//! Copies the keys of Starling into a Redis.

use anyhow::ensure;
use bytes::Bytes;
use futures_util::future::try_join_all;

use super::copier::is_copy;
use super::redis_server::{Database, Found, RedisServer, now_ms};
use super::report::{CopyOptions, Mode, Pace, Progress, Summary};
use crate::entry::Record;
use crate::keyspace::Keyspace;
use listener::DATABASES;
use starling::wire::{MAX_LONG_STRONG_TTL_MS, MAX_VALUE};

/// What has become of one key.
enum Copied {
    Written,
    Unchanged,
    Kept,
    Unreadable(anyhow::Error),
}

/// Copies all databases once.
pub async fn copy_back(
    source: &Keyspace,
    target: &RedisServer,
    options: CopyOptions<'_>,
) -> anyhow::Result<Summary> {
    ensure!(source.has_more_keys_than(0).await?, NO_KEYS);
    if source.store.move_ending().await?.is_none() {
        let runs = source.store.move_runs().await?;
        ensure!(
            runs.iter().all(|run| run.address != target.address()),
            IS_SOURCE
        );
    }
    let sizes = target.database(0).await?.sizes().await?;
    ensure!(sizes.is_empty() || options.mode != Mode::Empty, HAS_KEYS);
    let (mut summary, mut pace) = (Summary::default(), Pace::new(options.rate));
    let is_used = |&it: &u8| sizes.contains_key(&it.into()) || source.store.has_database(it);
    for database in (0..DATABASES).filter(is_used) {
        let target = target.database(database.into()).await?;
        if options.mode == Mode::Replace {
            summary.deleted += delete_extra_keys(source, database, &target, &mut pace).await?;
        }
        let copy = async |key: &Bytes| {
            let record = match source.get(database, key).await {
                Ok(record) => record,
                Err(error) => return anyhow::Ok(Copied::Unreadable(error)),
            };
            match (&record, target.read(key).await?) {
                (Some(wanted), Found::Record(found)) if is_copy(wanted, &found) => {
                    Ok(Copied::Unchanged)
                }
                (_, Found::Record(_) | Found::Misfit(_)) if options.mode == Mode::Missing => {
                    Ok(Copied::Kept)
                }
                _ => target
                    .write(key, record.as_ref())
                    .await
                    .map(|()| Copied::Written),
            }
        };
        let mut cursor = Some(0);
        while let Some(at) = cursor {
            let keys;
            (keys, cursor) = source.keys(database, at).await?;
            for batch in keys.chunks(pace.batch_size()) {
                pace.admit(batch.len()).await;
                for (key, copied) in batch
                    .iter()
                    .zip(try_join_all(batch.iter().map(copy)).await?)
                {
                    match copied {
                        Copied::Written => summary.written += 1,
                        Copied::Unchanged => summary.unchanged += 1,
                        Copied::Kept => summary.kept += 1,
                        Copied::Unreadable(error) if summary.refused.len() >= MAX_FAILURES => {
                            return Err(error);
                        }
                        Copied::Unreadable(error) => {
                            summary
                                .refused
                                .insert((database.into(), Some(key.clone())), error.to_string());
                        }
                    }
                }
                (options.observer)(Progress::Compared(
                    summary.written + summary.unchanged + summary.kept,
                    None,
                ));
            }
        }
    }
    Ok(summary)
}

async fn delete_extra_keys(
    source: &Keyspace,
    database: u8,
    target: &Database,
    pace: &mut Pace,
) -> anyhow::Result<u64> {
    let fits = |key: &[u8], record: &Record| {
        !source.store.settings.is_strong(key) || fits_strong_key(record)
    };
    let delete = async |key: &Bytes| {
        // What Starling cannot hold was never moved, so this is its only copy.
        let found = target.read(key).await?;
        let is_extra = matches!(found, Found::Record(record) if fits(key, &record))
            && source.get(database, key).await?.is_none();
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

/// So many keys that cannot be read mean that the cluster is failing.
const MAX_FAILURES: usize = 1_000;
const NO_KEYS: &str = "Starling has no keys; nothing was copied. To copy from Redis, use --from";
const IS_SOURCE: &str = "this Redis is the source of a move that is not finished, so its keys are \
                         the newer ones; nothing was copied. To copy from it, use --from";
const HAS_KEYS: &str = "Redis has keys; nothing was copied. --missing keeps them, and --replace \
                        overwrites and deletes them";
