//! What all fronts of one name agree on: which keys are strong, and whether the fronts are strict.
//! The bucket `NAME-settings` has it:
//!
//! | key | value |
//! |---|---|
//! | `strong-prefixes` | JSON: an object with the lists `patterns` and `prefixes` |
//! | `upgraded` | nothing, or `strict`. It lasts when an operator deletes the other key |
//!
//! Version 0.2.0 stored a plain list of prefixes, which a front rewrites when it starts. A front of
//! that version would take a sorted set for a missing key, and refuses to serve from then on.
//!
//! Fronts up to 0.6.0 ask only whether `upgraded` exists. `strict` is its value, and no key of its
//! own, so that restoring their backup beside a new front also restores their behaviour.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use anyhow::{Context, bail};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::Store;
use crate::settings::Settings;
use starling::{Bucket, Client, Error, ErrorKind, Kind, Read, Scope};

#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    PlainList(BTreeSet<String>),
    Lists {
        prefixes: BTreeSet<String>,
        patterns: BTreeSet<String>,
    },
}

/// Returns the names of the fronts that accept unsafe locks and transactions.
pub async fn lenient_fronts(client: &Client) -> Result<Vec<String>, Error> {
    let topology = client.topology();
    let mut names = Vec::new();
    for bucket in topology.buckets() {
        let name = bucket.name.strip_suffix("-settings");
        let has_database = |name: &&str| topology.bucket(&format!("{name}-0")).is_some();
        let Some(name) = name
            .filter(has_database)
            .filter(|_| bucket.kind == Kind::Value)
        else {
            continue;
        };
        let settings = client.bucket(&bucket.name);
        if !settings.get(PREFIXES).await?.siblings().is_empty()
            && !says_strict(&settings.get(UPGRADED).await?)
        {
            names.push(name.to_owned());
        }
    }
    Ok(names)
}

impl Store {
    /// Returns a store with the settings that the fronts of this name have stored.
    pub(crate) async fn like_fronts(client: Client, name: &str) -> anyhow::Result<Self> {
        let bucket = client.bucket(format!("{name}-settings"));
        let read = match bucket.get(PREFIXES).await {
            Err(error) if error.kind() == ErrorKind::UnknownBucket => None,
            read => Some(read?),
        };
        let stored = read.as_ref().and_then(|read| read.siblings().first());
        let stored = stored.with_context(|| {
            format!(
                "no front named {name} has run yet, so it is not known which keys are strong; \
                 nothing was done: start `starling redis` first"
            )
        })?;
        let (strong_prefixes, strong_patterns) = match serde_json::from_slice(stored)? {
            Stored::PlainList(prefixes) => (prefixes, BTreeSet::new()),
            Stored::Lists { prefixes, patterns } => (prefixes, patterns),
        };
        let settings = Settings {
            name: name.to_owned(),
            strong_prefixes,
            strong_patterns,
            ..Settings::default()
        };
        let store = Self::new(client, settings);
        store.check_agreement(Scope::Local).await.map(|_| store)
    }

    /// Stores the settings of this front if there are none, or only a plain list.
    pub(super) async fn agree(&self) -> anyhow::Result<()> {
        let bucket = self.settings_bucket();
        let topology = self.client.topology();
        let is_first = topology.bucket(bucket.name()).is_none();
        // A front creates its first database only after it has stored its settings. An operator
        // may have created that database earlier, to choose its replicas.
        let first_database = format!("{}-0", self.settings.name);
        let is_new = is_first || topology.bucket(&first_database).is_none();
        if is_first {
            self.check_nothing_is_hidden().await?;
            self.client.create_bucket(bucket.name()).await?;
        }
        let stored = self.check_agreement(Scope::Local).await?;
        let (text, is_missing) = (self.agreement_text(), stored.siblings().is_empty());
        if stored.siblings().iter().any(|stored| *stored == text) {
            return Ok(());
        }
        if is_missing && !is_first {
            self.check_nothing_is_hidden().await?;
        }
        let store = async {
            let upgraded = bucket.get(UPGRADED).scope(Scope::Each).await?;
            if upgraded.siblings().is_empty() {
                let value = if is_new && is_missing { STRICT } else { "" };
                bucket.put(UPGRADED, value).scope(Scope::Each).await?;
            }
            // If two fronts start at once, at least one of them sees the other's settings.
            let mut put = bucket.put(PREFIXES, text).scope(Scope::Each);
            if !is_missing {
                put = put.context(stored.context());
            }
            put.await
        };
        store.await.context(NEEDS_ALL_REGIONS)?;
        self.check_agreement(Scope::Each).await.map(drop)
    }

    /// Makes all fronts strict if this one was told to, and learns whether they are.
    pub(super) async fn agree_on_strictness(&self) -> anyhow::Result<()> {
        let read = self.read_strictness().await?;
        if self.settings.makes_strict && !self.is_strict() {
            let put = self.settings_bucket().put(UPGRADED, STRICT);
            let put = put.context(read.context()).scope(Scope::Each);
            put.await.context(NEEDS_ALL_REGIONS)?;
            self.is_strict.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    pub(super) async fn read_strictness(&self) -> Result<Read, Error> {
        let read = self.settings_bucket().get(UPGRADED).await?;
        self.is_strict.store(says_strict(&read), Ordering::Relaxed);
        Ok(read)
    }

    /// Returns whether this front refuses unsafe locks and transactions.
    pub(crate) fn is_strict(&self) -> bool {
        self.is_strict.load(Ordering::Relaxed)
    }

    /// Reads the stored choice of strong keys. Fails if it differs from this front's.
    pub(super) async fn check_agreement(&self, scope: Scope) -> anyhow::Result<Read> {
        let bucket = self.settings_bucket();
        let read = bucket.get(PREFIXES).scope(scope).await?;
        let own = self.agreement_text();
        let plain_list = json!(self.settings.strong_prefixes).to_string();
        let is_own = |stored: &Bytes| {
            *stored == own || (*stored == plain_list && self.settings.strong_patterns.is_empty())
        };
        if let Some(other) = read.siblings().iter().find(|stored| !is_own(stored)) {
            bail!(
                "the cluster has the strong keys {}, and this front has {own}. They would look \
                 for a lock in different places, so this front does not serve. Pass the same \
                 --strong and --strong-pattern options; or, to change them, stop all fronts, run \
                 `starling delete {} {PREFIXES}`, and start this front again",
                String::from_utf8_lossy(other),
                bucket.name()
            );
        }
        Ok(read)
    }

    /// Returns this front's choice of strong keys as it is stored.
    fn agreement_text(&self) -> String {
        let Settings {
            strong_prefixes,
            strong_patterns,
            ..
        } = &self.settings;
        json!({ "patterns": strong_patterns, "prefixes": strong_prefixes }).to_string()
    }

    pub(super) fn settings_bucket(&self) -> Bucket {
        self.client
            .bucket(format!("{}-settings", self.settings.name))
    }
}

/// A sibling with another value counts against it, so that a plain `put` turns strictness off.
fn says_strict(upgraded: &Read) -> bool {
    let values = upgraded.siblings();
    !values.is_empty() && values.iter().all(|value| value == STRICT)
}

const PREFIXES: &str = "strong-prefixes";
const UPGRADED: &str = "upgraded";
const STRICT: &str = "strict";
const NEEDS_ALL_REGIONS: &str = "a front needs all regions to store the settings of all fronts";
