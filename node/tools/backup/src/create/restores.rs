//! Finds the buckets that a restore writes during a backup. The backup holds only some of the keys
//! that such a bucket is meant to have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, stream};

use super::Progress;
use crate::repository::BackupId;
use crate::restore::RestoreState;
use starling::Client;
use starling::wire::BackupBucket;

/// The state of restores by the id of each bucket, which emptying changes.
pub(super) struct Restores(BTreeMap<u64, Result<RestoreState, starling::Error>>);

impl Restores {
    pub(super) async fn read(client: &Client, buckets: &[BackupBucket]) -> Self {
        let reads = stream::iter(buckets).map(async |bucket| {
            let mut attempts = 1;
            loop {
                match RestoreState::read(client, &bucket.name, TIMEOUT).await {
                    Err(error) if error.is_transient() && attempts < ATTEMPTS => attempts += 1,
                    state => return (bucket.id, state),
                }
            }
        });
        Self(reads.buffer_unordered(BUCKETS_AT_ONCE).collect().await)
    }

    /// Returns the buckets that were being restored at any time since `earlier`, each with the
    /// backups that the restores read.
    pub(super) fn since(
        &self,
        earlier: &Self,
        buckets: &[BackupBucket],
        report: &dyn Fn(Progress),
    ) -> BTreeMap<String, BTreeSet<BackupId>> {
        let nothing = RestoreState::default();
        let mut restoring = BTreeMap::new();
        for bucket in buckets {
            let states = [self, earlier].map(|restores| restores.0.get(&bucket.id));
            let [now, before] = states.map(|state| state.and_then(|state| state.as_ref().ok()));
            let before = before.unwrap_or(&nothing);
            let mut backups = now.unwrap_or(&nothing).restored_since(before);
            if let Some(error) = states.iter().find_map(|&state| state?.as_ref().err()) {
                report(Progress::Warning(format!(
                    "bucket {} counts as incomplete, because it is unknown whether a restore \
                         is writing it: {error}",
                    bucket.name
                )));
                backups.get_or_insert_default();
            }
            restoring.extend(backups.map(|backups| (bucket.name.clone(), backups)));
        }
        restoring
    }
}

const BUCKETS_AT_ONCE: usize = 64;
const ATTEMPTS: u32 = 3;
const TIMEOUT: Duration = Duration::from_secs(5);
