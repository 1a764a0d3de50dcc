//! Copies the keys of Starling into a Redis.

use anyhow::ensure;
use bytes::Bytes;
use futures_util::future::try_join_all;

use super::redis_server::{Database, RedisServer};
use super::report::{CopyOptions, Mode, Pace, Progress, Summary};
use crate::keyspace::{Keyspace, is_valid_key};
use listener::DATABASES;

/// Copies all databases once.
pub async fn copy_back(
    source: &Keyspace,
    target: &RedisServer,
    options: CopyOptions<'_>,
) -> anyhow::Result<Summary> {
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
            if options.mode == Mode::Missing && target.has(key).await? {
                return anyhow::Ok(Ok(false));
            }
            Ok(match source.get(database, key).await {
                Ok(record) => target
                    .write(key, record.as_ref())
                    .await
                    .map(|()| Ok(true))?,
                Err(error) => Err(error),
            })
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
                        Ok(true) => summary.written += 1,
                        Ok(false) => summary.unchanged += 1,
                        Err(error) if summary.refused.len() >= MAX_FAILURES => return Err(error),
                        Err(error) => {
                            summary
                                .refused
                                .insert((database.into(), Some(key.clone())), error.to_string());
                        }
                    }
                }
                (options.observer)(Progress::Compared(
                    summary.written + summary.unchanged,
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
    let delete = async |key: &Bytes| {
        // Starling cannot even be asked for such a name.
        let is_extra = !is_valid_key(key) || source.get(database, key).await?.is_none();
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

/// So many keys that cannot be read mean that the cluster is failing.
const MAX_FAILURES: usize = 1_000;
const HAS_KEYS: &str = "Redis has keys; nothing was copied. --missing keeps them, and --replace \
                        overwrites and deletes them";
