//! Validates, creates and configures the destination buckets of a restore.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt};

use super::indexes::MissingIndexes;
use super::notes::{Note, Notes};
use super::{Mode, RestoreOptions};
use crate::error::{Error, persist};
use crate::repository::{Manifest, Summary};
use starling::wire::{BackupBucket, validate_bucket_name};
use starling::{
    BucketDetails, BucketSetting, Client, ErrorKind, Key, KeyExpiry, NewBucket, Siblings,
};

/// A saved bucket and its destination in the live cluster.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) saved: Arc<BackupBucket>,
    pub(super) name: String,
    /// The live bucket had no keys when the restore first began, so keys are written in loads, on
    /// the condition that they do not exist.
    pub(super) is_empty: bool,
    /// An earlier run may have written some of the keys since then.
    pub(super) is_continued: bool,
    /// The live bucket holds only the settings that a Redis front stores at startup. The saved
    /// settings must replace these, since the front needs them to locate the restored keys.
    pub(super) has_front_settings: bool,
    /// The notes left by earlier restores.
    pub(super) notes: BTreeSet<Note>,
    pub(super) indexes: MissingIndexes,
    /// `None` if the bucket has to be created.
    live: Option<BucketDetails>,
    /// The settings to apply to the live bucket.
    settings: Vec<BucketSetting>,
}

/// An index into a restore's targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TargetIndex(pub(super) usize);

/// Checks all buckets before anything is written.
pub(super) async fn check(
    client: &Client,
    backup: &Manifest,
    options: &RestoreOptions,
) -> Result<Vec<Target>, Error> {
    let saved = match &options.selection {
        None => backup.buckets.clone(),
        Some(selection) => vec![backup.bucket(&selection.bucket).cloned().ok_or_else(|| {
            let names: Vec<_> = backup
                .buckets
                .iter()
                .map(|bucket| &bucket.name[..])
                .take(20)
                .collect();
            refused(
                &format!("backup {} has no bucket {:?}", backup.id, selection.bucket),
                &format!(
                    "try an older one with --backup; it has {}",
                    names.join(", ")
                ),
            )
        })?],
    };
    let mut targets = Vec::new();
    for saved in saved {
        let into = options
            .selection
            .as_ref()
            .and_then(|selection| selection.into.clone());
        let name = into.unwrap_or_else(|| saved.name.clone());
        validate_bucket_name(&name).map_err(|error| Error::Refused(error.to_string()))?;
        let live = match persist(|_| client.bucket_details(&name)).await {
            Err(error) if error.is(ErrorKind::UnknownBucket) => None,
            details => Some(details?),
        };
        let mut target = Target {
            settings: saved.settings.clone(),
            saved: Arc::new(saved),
            name,
            is_empty: live.is_none(),
            is_continued: false,
            has_front_settings: false,
            notes: BTreeSet::new(),
            indexes: MissingIndexes::default(),
            live,
        };
        target.check_backups(backup, &options.mode)?;
        target.check_live(options)?;
        if target.exists() {
            let live = persist(|_| client.bucket_ttl(&target.name)).await?;
            target.check_key_expiry(live.key_expiry)?;
        }
        // The keys of the earlier backup are gone if the bucket was emptied after the later one.
        let is_young = |live: &BucketDetails| live.since_ms > backup.id.began_ms();
        if matches!(options.mode, Mode::Since(_)) && target.live.as_ref().is_some_and(is_young) {
            target.is_empty = target.first_keys(client, 1).await?.is_empty();
        }
        target.indexes = MissingIndexes::of(client, &target, options).await?;
        targets.push(target);
    }
    Ok(targets)
}

impl Target {
    /// Checks that the two backups of `--undo` or `--since` are comparable and in the right order.
    fn check_backups(&self, backup: &Manifest, mode: &Mode) -> Result<(), Error> {
        let (other, [earlier, later], advice) = match mode {
            Mode::Undo(other) => (other, [backup, other], UNDO_ADVICE),
            Mode::Since(other) => (other, [other, backup], SINCE_ADVICE),
            _ => return Ok(()),
        };
        let shape = |bucket: &BackupBucket| {
            (
                bucket.kind,
                bucket.is_strong,
                bucket.key_expiry.is_some(),
                bucket.n,
            )
        };
        let bucket = other.bucket(&self.saved.name);
        if !other.has_ring_of(backup) {
            let what = format!("backup {} is of another cluster", other.id);
            Err(refused(&what, "name two backups of one cluster"))
        } else if bucket.is_some_and(|bucket| shape(bucket) != shape(&self.saved)) {
            let what = format!(
                "bucket {} has another kind or n in backup {}",
                self.name, other.id
            );
            Err(refused(&what, "use --replace with --backup"))
        } else if Summary::of(later) <= Summary::of(earlier) {
            let what = format!("backup {} is not later than {}", later.id, earlier.id);
            Err(refused(&what, advice))
        } else {
            Ok(())
        }
    }

    /// Checks that the live and saved buckets agree on whether keys expire as a whole.
    fn check_key_expiry(&self, live: Option<KeyExpiry>) -> Result<(), Error> {
        let has = match (self.saved.key_expiry, live) {
            (Some(_), None) => "without",
            (None, Some(_)) => "with",
            (Some(_), Some(_)) | (None, None) => return Ok(()),
        };
        Err(refused(
            &format!(
                "bucket {} exists {has} --key-expiry, unlike the saved one",
                self.name
            ),
            "drop it, or restore under another name with --bucket and --into",
        ))
    }

    /// Checks the kind of the live bucket, and chooses its defaults.
    fn check_live(&mut self, options: &RestoreOptions) -> Result<(), Error> {
        let (saved, Some(live)) = (&self.saved, &self.live) else {
            return Ok(());
        };
        if (live.properties.kind, live.properties.is_strong()) != (saved.kind, saved.is_strong) {
            return Err(refused(
                &format!("bucket {} exists with another kind", self.name),
                "drop it if it was created with the wrong --kind, or restore under another name \
                 with --bucket and --into",
            ));
        }
        let other = options
            .mode
            .other()
            .and_then(|backup| backup.bucket(&saved.name));
        let is_whole = options.has_whole_buckets();
        let is_wanted = |at: usize| match &options.mode {
            Mode::Missing => false,
            Mode::Empty | Mode::Replace { .. } => true,
            Mode::Undo(_) | Mode::Since(_) => other
                .and_then(|bucket| bucket.settings.get(at))
                .is_some_and(|setting| has(live, *setting)),
        };
        let settings = saved.settings.iter().enumerate();
        let settings =
            settings.filter(|&(at, setting)| is_whole && is_wanted(at) && !has(live, *setting));
        self.settings = settings.map(|(_, setting)| *setting).collect();
        let latest = BucketSetting::Siblings(Siblings::Latest);
        let is_changed = |setting: &BucketSetting| matches!(setting, BucketSetting::Siblings(_));
        if has(live, latest) && !self.settings.iter().any(is_changed) {
            // The live bucket shows only the latest sibling, so compare the saved keys the same
            // way.
            Arc::make_mut(&mut self.saved).settings.push(latest);
        }
        Ok(())
    }

    pub(super) async fn read_notes(&mut self, notes: &Notes<'_>) -> Result<(), Error> {
        self.notes = notes.read(&self.name).await?;
        Ok(())
    }

    /// Adopts the finding of an earlier run from this source that the bucket was empty.
    pub(super) fn recall_emptiness(&mut self, source: u128) {
        self.is_continued = self.notes.contains(&Note::WasEmpty(source));
        self.is_empty |= self.is_continued;
    }

    /// Checks that the live bucket is empty, unless the same restore has written its keys: in an
    /// interrupted run, which has left the note `filling`, or in the parts with `shared_id`.
    pub(super) async fn check_empty(
        &mut self,
        client: &Client,
        notes: &Notes<'_>,
        filling: Note,
        shared_id: Option<u128>,
    ) -> Result<(), Error> {
        let is_filling = self.notes.contains(&filling);
        self.is_continued |= is_filling;
        let is_settings = self.name.ends_with("-settings");
        let keys = match !is_filling || is_settings {
            true => self.first_keys(client, FRONT_SETTINGS.len() + 1).await?,
            false => Vec::new(),
        };
        let is_of_front = |key: &Key| FRONT_SETTINGS.map(Key::from).contains(key);
        self.has_front_settings = is_settings && !keys.is_empty() && keys.iter().all(is_of_front);
        self.is_empty = !self.has_front_settings;
        if self.is_empty && !is_filling && !keys.is_empty() {
            // Another part may have begun since the notes were read.
            let mut latest = notes.read(&self.name).await?.into_iter();
            if shared_id.is_some() && latest.any(|note| note.shared_id() == shared_id) {
                return Ok(());
            }
            return Err(refused(
                &format!("bucket {} has keys", self.name),
                "choose --missing, --replace, --undo or --since, or another name with --into",
            ));
        }
        Ok(())
    }

    pub(super) async fn first_keys(
        &self,
        client: &Client,
        count: usize,
    ) -> Result<Vec<Key>, Error> {
        persist(|_| {
            let keys = client.bucket(&self.name).keys().stream();
            keys.take(count).try_collect::<Vec<_>>()
        })
        .await
    }

    /// Returns the number of replicas in the live cluster.
    pub(super) fn n(&self) -> u8 {
        let live = self.live.as_ref();
        live.map_or(self.saved.n, |live| live.properties.n)
    }

    /// Returns when the live bucket was created or last emptied.
    pub(super) fn since_ms(&self) -> Option<u64> {
        self.live.as_ref().map(|live| live.since_ms)
    }

    pub(super) fn exists(&self) -> bool {
        self.live.is_some()
    }

    /// Describes what [`prepare`](Self::prepare) changes.
    pub(super) fn describe(&self) -> Option<String> {
        let settings: Vec<_> = self.settings.iter().map(ToString::to_string).collect();
        match self.live {
            None => Some(format!("create bucket {}", self.name)),
            Some(_) if settings.is_empty() => None,
            Some(_) => Some(format!(
                "set {} for bucket {}",
                settings.join(", "),
                self.name
            )),
        }
    }

    pub(super) fn needs_size_limit(&self) -> bool {
        self.settings.iter().any(is_limit)
    }

    /// Sets the saved size limit. Must run after the keys are written, because a full bucket would
    /// refuse the writes.
    pub(super) async fn limit_size(&self, client: &Client) -> Result<(), Error> {
        if let Some(&limit) = self.saved.settings.iter().find(|setting| is_limit(setting)) {
            persist(|_| client.set_bucket(&self.name, &[limit])).await?;
        }
        Ok(())
    }

    pub(super) async fn prepare(&self, client: &Client, term: u32) -> Result<(), Error> {
        let saved = &self.saved;
        let name = &self.name;
        let mut settings = self.settings.clone();
        settings.retain(|setting| !is_limit(setting));
        if self.live.is_none() {
            persist(|_| {
                let new = client.create_bucket(name).kind(saved.kind).n(saved.n);
                let new = if saved.is_strong { new.strong() } else { new };
                let new = saved
                    .key_expiry
                    .into_iter()
                    .fold(new, NewBucket::key_expiry);
                settings
                    .iter()
                    .fold(new, |new, setting| new.setting(*setting))
            })
            .await?;
        } else if !settings.is_empty() {
            persist(|_| client.set_bucket(name, &settings)).await?;
        }
        if saved.is_strong {
            persist(|_| client.raise_term(name, term)).await?;
        }
        Ok(())
    }
}

/// Returns whether a live bucket behaves as a setting says.
fn has(live: &BucketDetails, setting: BucketSetting) -> bool {
    let properties = &live.properties;
    match setting {
        BucketSetting::R(r) => r.unwrap_or(properties.n / 2 + 1) == properties.r,
        BucketSetting::W(w) => w.unwrap_or(properties.n / 2 + 1) == properties.w,
        BucketSetting::Durability(durability) => durability == properties.durability,
        BucketSetting::Ttl(ttl) => ttl == live.ttl,
        BucketSetting::Sloppy(sloppy) => sloppy == properties.sloppy,
        BucketSetting::Siblings(siblings) => siblings == properties.siblings,
        BucketSetting::MaxSize(bytes) => bytes == live.max_size,
    }
}

fn is_limit(setting: &BucketSetting) -> bool {
    matches!(setting, BucketSetting::MaxSize(_))
}

fn refused(what: &str, advice: &str) -> Error {
    Error::Refused(format!("{what}; nothing was written: {advice}"))
}

const FRONT_SETTINGS: [&str; 2] = ["strong-prefixes", "upgraded"];
const UNDO_ADVICE: &str = "--backup names the backup before the mistake, and --undo the backup \
    after it";
const SINCE_ADVICE: &str = "--since names the backup that was restored, and --backup a later \
    backup";
