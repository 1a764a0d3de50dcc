//! The operations that moves, imports and exports need beyond the commands of Redis.

use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::try_join_all;

use super::Store;
use crate::resp::Reply;
use starling::{Error, Scope};
use views::bucket::all_owners;
use views::generation::Generation;

impl Store {
    /// Returns the generations of a database's buckets. A flush changes them.
    pub(crate) async fn generations(&self, number: u8) -> Result<Vec<Option<Generation>>, Error> {
        let names = Vec::from_iter(self.bucket_names(number));
        try_join_all(names.iter().map(|name| Generation::of(&self.client, name))).await
    }

    /// Creates the buckets of a database if they are missing.
    pub(crate) async fn create_database(&self, number: u8) -> Result<(), Reply> {
        self.database(number).await.map(drop)
    }

    /// Fails unless all owners of all partitions answer, in every region.
    pub(crate) async fn reach_all_owners(&self) -> Result<(), Error> {
        let bucket = self.settings_bucket();
        let r = all_owners(&self.client, bucket.name());
        let mut keys = bucket.keys().r(r).scope(Scope::Each);
        while keys.try_next().await?.is_some() {}
        Ok(())
    }

    /// Makes later listings and reads of whole keys show writes that only one owner has.
    pub(crate) fn read_from_all_owners(&self) {
        self.reads_all_owners.store(true, Relaxed);
    }

    /// Returns the r that a read of this bucket needs in each region; `None` for the defaults.
    pub(super) fn forced_r(&self, bucket: &str) -> Option<u8> {
        let is_forced = self.reads_all_owners.load(Relaxed);
        is_forced.then(|| all_owners(&self.client, bucket))
    }
}
