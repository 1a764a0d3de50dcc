//! What all fronts of one name agree on: which keys are strong, and whether the fronts are strict.
//! The bucket `NAME-settings` has it:
//!
//! | key | value |
//! |---|---|
//! | `strong-prefixes` | JSON: an object with the lists `patterns` and `prefixes` |
//! | `upgraded` | `strict`. It lasts when an operator deletes the other key |
//!
//! Version 0.2.0 stored a plain list of prefixes, which a front rewrites when it starts. A front of
//! that version would take a sorted set for a missing key, and refuses to serve from then on.
//!
//! A name that was first used before 0.7.0 is not strict until an operator says so: `upgraded` is
//! empty or missing, also after the restore of an old backup. Its applications may rely on unsafe
//! locks and transactions, so a front refuses to start instead of failing their commands.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::Store;
use crate::settings::Settings;
use starling::{Bucket, Client, ErrorKind, Read, Scope};

#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    PlainList(BTreeSet<String>),
    Lists {
        prefixes: BTreeSet<String>,
        patterns: BTreeSet<String>,
    },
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

    /// Stores the settings of this front if there are none, or only a plain list. Fails if they
    /// differ from the stored ones, or if the name is not strict and may not be made so.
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
        if is_missing && !is_first {
            self.check_nothing_is_hidden().await?;
        }
        let mark = bucket.get(UPGRADED).await?;
        if !says_strict(&mark) {
            let is_unused = is_new && is_missing && mark.siblings().is_empty();
            ensure!(
                is_unused || self.settings.makes_strict,
                "the fronts named {} are not strict: that name dates from before 0.7.0, when \
                 fronts granted locks on any key and ran a MULTI that writes several keys, which \
                 this version refuses; nothing was changed: name all locks with --strong, add \
                 --allow-partial-multi where MULTI is only a pipeline, and start one front with \
                 --strict",
                self.settings.name
            );
            let put = bucket.put(UPGRADED, STRICT).context(mark.context());
            put.scope(Scope::Each).await.context(NEEDS_ALL_REGIONS)?;
        }
        if stored.siblings().iter().any(|stored| *stored == text) {
            return Ok(());
        }
        // If two fronts start at once, at least one of them sees the other's settings.
        let mut put = bucket.put(PREFIXES, text).scope(Scope::Each);
        if !is_missing {
            put = put.context(stored.context());
        }
        put.await.context(NEEDS_ALL_REGIONS)?;
        self.check_agreement(Scope::Each).await.map(drop)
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

/// A sibling with another value counts against it, as it does for fronts of 0.7.0.
fn says_strict(upgraded: &Read) -> bool {
    let values = upgraded.siblings();
    !values.is_empty() && values.iter().all(|value| value == STRICT)
}

const PREFIXES: &str = "strong-prefixes";
const UPGRADED: &str = "upgraded";
const STRICT: &str = "strict";
const NEEDS_ALL_REGIONS: &str = "a front needs all regions to store the settings of all fronts";
