//! Finds the keys that a new choice of strong keys would hide.
//!
//! A front looks for a key in only one bucket of its database. After a change of the prefixes, a
//! key in the other bucket would seem to be missing, and a counter would begin again at 1.

use anyhow::{Context, bail};

use super::Store;
use super::buckets::STRONG;
use listener::DATABASES;
use starling::{Error, Key, Scope};
use views::text::excerpt;

impl Store {
    /// Fails if this front would not find an existing key. Lists all keys to find out.
    pub(super) async fn check_nothing_is_hidden(&self) -> anyhow::Result<()> {
        if self.settings.accepts_hidden_keys {
            return Ok(());
        }
        for (bucket, is_strong) in self.existing_buckets() {
            if !is_strong && !self.settings.has_strong_keys() {
                continue;
            }
            let found = self.first_hidden(&bucket, is_strong).await;
            let found = found.with_context(|| {
                format!("it is not known whether these options hide keys of bucket {bucket}")
            })?;
            if let Some(key) = found {
                let key = excerpt(&key.partition, KEY_WIDTH);
                let becomes = if is_strong { "no longer" } else { "now" };
                bail!(
                    "keys of bucket {bucket}, such as {key}, would seem to be missing, because \
                     they are {becomes} strong; nothing was changed: pass the former --strong and \
                     --strong-pattern options, or wait until those keys have expired, or give them \
                     up with --accept-hidden-keys"
                );
            }
        }
        Ok(())
    }

    /// Returns the buckets of all databases, and whether each is the strong one. A strong bucket
    /// counts also if this front has no strong keys.
    fn existing_buckets(&self) -> Vec<(String, bool)> {
        let topology = self.client.topology();
        let databases = (0..DATABASES).map(|number| format!("{}-{number}", self.settings.name));
        let all = databases.flat_map(|name| [(format!("{name}{STRONG}"), true), (name, false)]);
        all.filter(|(name, is_strong)| {
            let bucket = topology.bucket(name);
            bucket.is_some_and(|bucket| bucket.is_strong() == *is_strong)
        })
        .collect()
    }

    async fn first_hidden(&self, bucket: &str, is_strong: bool) -> Result<Option<Key>, Error> {
        let mut keys = match is_strong {
            true => self.client.strong(bucket).keys(),
            false => self.client.bucket(bucket).keys().scope(Scope::Each),
        };
        while let Some(key) = keys.try_next().await? {
            if key.sort.is_empty() && self.settings.is_strong(&key.partition) != is_strong {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }
}

/// Enough to recognise a key by, and too little for a whole session id in a log.
const KEY_WIDTH: usize = 16;
