//! Refuses to write an export on top of keys that the bucket has.
//!
//! An export holds the changes that build each key from nothing. In a key that exists, they would
//! double a counter or a list, give a value a sibling, and bring back old registers and elements.

use anyhow::Context;
use futures_util::future::try_join_all;

use super::doubt::{self, Doubt};
use super::names::quote;
use super::run::Import;
use starling::{Bucket, Client, Error, ErrorKind, Key, Kind};

/// Fails if a key of the export exists, unless an option says what to do with such keys.
pub(super) async fn check(client: &Client, import: &Import) -> anyhow::Result<()> {
    let Import { source, plan, .. } = import;
    // A strong key is only ever created or replaced.
    let is_settled = plan.replaces || plan.is_strong;
    if !plan.is_export() || is_settled || source.options.accepted.contains(&Doubt::ExistingKeys) {
        return Ok(());
    }
    let bucket = client.bucket(&plan.bucket);
    if matches!(bucket.keys().try_next().await, Ok(None)) {
        return Ok(());
    }
    let mut records = source.records(&plan.required_fields())?;
    loop {
        let mut keys: Vec<(u64, Key)> = Vec::new();
        while keys.len() < READS_AT_ONCE
            && let Some(entry) = records.next()?
        {
            let write = entry.record.and_then(|record| plan.convert(&record));
            let is_new = |key: &Key| keys.last().is_none_or(|(_, last)| last != key);
            let key = write.ok().map(|write| write.key).filter(is_new);
            keys.extend(key.map(|key| (entry.line, key)));
        }
        if keys.is_empty() {
            return Ok(());
        }
        let reads = Vec::from_iter(keys.iter().map(|(_, key)| exists(&bucket, key, plan.kind)));
        let found = try_join_all(reads).await.context(UNCHECKED)?;
        if let Some(((line, key), _)) = keys.iter().zip(found).find(|(_, exists)| *exists) {
            let cause = format!(
                "bucket {} already has the key {}, and an export is added to what a key has, so \
                 that a counter would double",
                plan.bucket,
                quote(&key.to_string())
            );
            let objection = Doubt::ExistingKeys.at(*line, cause, REMEDY);
            return doubt::refuse(&source.file, vec![objection], &[]);
        }
    }
}

async fn exists(bucket: &Bucket, key: &Key, kind: Kind) -> Result<bool, Error> {
    // Unlike a read, a scan tells a counter that has come back to 0 from a missing one.
    let sort = &key.sort[..];
    let scan = bucket.scan_states(&key.partition, kind);
    match scan.range::<&[u8]>(sort..=sort).try_next().await {
        Err(error) if error.kind() == ErrorKind::TooLarge => Ok(true),
        entry => Ok(entry?.is_some()),
    }
}

const READS_AT_ONCE: usize = 64;
const REMEDY: &str = "import into a new bucket, or bring deleted keys back from a backup with \
    `starling restore --missing`";
const UNCHECKED: &str = "the bucket could not be checked for keys of the export; nothing was \
    imported: remove the cause, or add --accept existing-keys to write on top of any such keys";
