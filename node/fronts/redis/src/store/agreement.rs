//! What all fronts of one name agree on: which keys are strong, and whether their upgrade is
//! finished. The bucket `NAME-settings` has it:
//!
//! | key | value |
//! |---|---|
//! | `strong-prefixes` | JSON: the list of prefixes, or after the upgrade an object of two lists |
//! | `upgraded` | nothing. It lasts when an operator deletes the other key to change the prefixes |
//!
//! A front of version 0.2.0 would take a sorted set for a missing key, and knows no patterns. It
//! serves only while the first value is exactly its own list, so the second form locks it out.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use anyhow::{Context, bail};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::Store;
use crate::settings::Settings;
use starling::{Bucket, Client, ErrorKind, Scope};

#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    Before(BTreeSet<String>),
    After {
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
            Stored::Before(prefixes) => (prefixes, BTreeSet::new()),
            Stored::After { prefixes, patterns } => (prefixes, patterns),
        };
        let settings = Settings {
            name: name.to_owned(),
            strong_prefixes,
            strong_patterns,
            ..Settings::default()
        };
        let store = Self::new(client, settings);
        store.check_agreement(Scope::Local).await?;
        Ok(store)
    }

    /// Stores the settings of this front if there are none, or if it finishes the upgrade.
    pub(super) async fn agree(&self) -> anyhow::Result<()> {
        let bucket = self.settings_bucket();
        let topology = self.client.topology();
        // A front creates its first database only after it has stored its settings.
        let is_new = topology
            .bucket(&format!("{}-0", self.settings.name))
            .is_none();
        if topology.bucket(bucket.name()).is_none() {
            self.client.create_bucket(bucket.name()).await?;
        }
        let stored = self.check_agreement(Scope::Local).await?;
        if stored.is_some() && (self.is_upgraded() || !self.settings.finishes_upgrade) {
            return Ok(());
        }
        let store = async {
            let upgraded = bucket.get(UPGRADED).scope(Scope::Each).await?;
            let is_upgraded =
                is_new || self.settings.finishes_upgrade || !upgraded.siblings().is_empty();
            if is_upgraded && upgraded.siblings().is_empty() {
                bucket.put(UPGRADED, "").scope(Scope::Each).await?;
            }
            Ok::<_, starling::Error>(is_upgraded)
        };
        let (before, after) = self.agreement_texts();
        let text = match store.await.context(NEEDS_ALL_REGIONS)? {
            true => after,
            false => before.context(NO_PATTERNS)?,
        };
        // If two fronts start at once, at least one of them sees the other's settings.
        let mut put = bucket.put(PREFIXES, text).scope(Scope::Each);
        if let Some(context) = &stored {
            put = put.context(context);
        }
        put.await.context(NEEDS_ALL_REGIONS)?;
        self.check_agreement(Scope::Each).await.map(drop)
    }

    /// Returns whether this front may create sorted sets and lists.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.is_upgraded.load(Ordering::Relaxed)
    }

    /// Returns the context of the stored settings, if there are any. Fails if the stored choice of
    /// strong keys differs from this front's.
    pub(super) async fn check_agreement(
        &self,
        scope: Scope,
    ) -> anyhow::Result<Option<starling::Context>> {
        let bucket = self.settings_bucket();
        let read = bucket.get(PREFIXES).scope(scope).await?;
        let (before, after) = self.agreement_texts();
        let is_own =
            |stored: &Bytes| *stored == after || before.as_ref().is_some_and(|it| stored == it);
        if let Some(other) = read.siblings().iter().find(|stored| !is_own(stored)) {
            bail!(
                "the cluster has the strong keys {}, and this front has {after}. They would look \
                 for a lock in different places, so this front does not serve. Pass the same \
                 --strong and --strong-pattern options; or stop all fronts, and run `starling \
                 delete {} {PREFIXES}`. Keys whose place changes then are no longer found",
                String::from_utf8_lossy(other),
                bucket.name()
            );
        }
        if read.siblings().iter().any(|stored| *stored == after) {
            self.is_upgraded.store(true, Ordering::Relaxed);
        }
        Ok((!read.siblings().is_empty()).then(|| read.context().clone()))
    }

    /// Returns this front's settings in their stored forms before and after the upgrade. The first
    /// form is `None` if there are patterns, which it cannot express.
    fn agreement_texts(&self) -> (Option<String>, String) {
        let (prefixes, patterns) = (
            &self.settings.strong_prefixes,
            &self.settings.strong_patterns,
        );
        let before = patterns.is_empty().then(|| json!(prefixes).to_string());
        (
            before,
            json!({ "patterns": patterns, "prefixes": prefixes }).to_string(),
        )
    }

    pub(super) fn settings_bucket(&self) -> Bucket {
        self.client
            .bucket(format!("{}-settings", self.settings.name))
    }
}

const PREFIXES: &str = "strong-prefixes";
const UPGRADED: &str = "upgraded";
const NEEDS_ALL_REGIONS: &str = "a front needs all regions to store the settings of all fronts";
const NO_PATTERNS: &str = "fronts of version 0.2.0 do not know --strong-pattern. Once all fronts \
                           are upgraded, add --finish-upgrade";
