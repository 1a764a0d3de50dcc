//! The buckets that a restore writes: checks them, and creates or adjusts them.

use std::sync::Arc;

use super::{Mode, RestoreOptions};
use crate::error::{Error, persist};
use crate::repository::Manifest;
use starling::wire::{BackupBucket, validate_bucket_name};
use starling::{BucketDetails, BucketSetting, Client, ErrorKind};

/// A bucket of the backup, and the live one that it goes into.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) saved: Arc<BackupBucket>,
    pub(super) name: String,
    /// The live bucket had no keys at the start, so none has to be read.
    pub(super) is_empty: bool,
    /// `None` if it has to be created.
    live: Option<BucketDetails>,
    /// The defaults that it gets.
    settings: Vec<BucketSetting>,
}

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
                .map(|it| &it.name[..])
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
        let into = options.selection.as_ref().and_then(|it| it.into.clone());
        let name = into.unwrap_or_else(|| saved.name.clone());
        validate_bucket_name(&name).map_err(|error| Error::Refused(error.to_string()))?;
        let live = match persist(|_| client.bucket_details(&name)).await {
            Err(error) if error.is(ErrorKind::UnknownBucket) => None,
            details => Some(details?),
        };
        let is_empty = live.is_none() || options.mode == Mode::Empty;
        let mut target = Target {
            settings: saved.settings.clone(),
            saved: Arc::new(saved),
            name,
            is_empty,
            live,
        };
        target.check(client, backup, options).await?;
        targets.push(target);
    }
    Ok(targets)
}

impl Target {
    async fn check(
        &mut self,
        client: &Client,
        backup: &Manifest,
        options: &RestoreOptions,
    ) -> Result<(), Error> {
        let (saved, name) = (&self.saved, &self.name);
        let mut later = None;
        if let Mode::Undo(manifest) = &options.mode {
            later = manifest.bucket(&saved.name);
            let shape = |it: &BackupBucket| (it.kind, it.is_strong, it.n);
            if !manifest.has_ring_of(backup) {
                return Err(refused(
                    &format!("backup {} is of another cluster", manifest.id),
                    "an undo needs two backups of one cluster",
                ));
            } else if later.is_some_and(|it| shape(it) != shape(saved)) {
                return Err(refused(
                    &format!(
                        "bucket {name} has another kind or n in backup {}",
                        manifest.id
                    ),
                    "use --replace with --backup",
                ));
            } else if manifest.id <= backup.id {
                return Err(refused(
                    &format!("backup {} is not later than {}", manifest.id, backup.id),
                    "--backup names the one before the mistake, and --undo the one after it",
                ));
            }
        }
        let Some(live) = &self.live else {
            return Ok(());
        };
        if (live.properties.kind, live.properties.is_strong()) != (saved.kind, saved.is_strong) {
            return Err(refused(
                &format!("bucket {name} exists with another kind"),
                "restore it under another name with --bucket and --into",
            ));
        }
        if options.mode == Mode::Empty && client.bucket(name).keys().try_next().await?.is_some() {
            return Err(refused(
                &format!("bucket {name} has keys"),
                "choose --missing, --replace or --undo, or another name with --into; --replace \
                 also completes an interrupted restore",
            ));
        }
        let is_whole = options.selection.as_ref().is_none_or(|it| it.key.is_none());
        let is_wanted = |at: usize| match &options.mode {
            Mode::Missing => false,
            Mode::Empty | Mode::Replace { .. } => true,
            Mode::Undo(_) => later
                .and_then(|it| it.settings.get(at))
                .is_some_and(|it| has(live, *it)),
        };
        let settings = saved.settings.iter().enumerate();
        let settings = settings.filter(|&(at, it)| is_whole && is_wanted(at) && !has(live, *it));
        self.settings = settings.map(|(_, it)| *it).collect();
        Ok(())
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

    pub(super) async fn prepare(&self, client: &Client, term: u32) -> Result<(), Error> {
        let (saved, name) = (&self.saved, &self.name);
        if self.live.is_none() {
            persist(|_| {
                let new = client.create_bucket(name).kind(saved.kind).n(saved.n);
                let new = if saved.is_strong { new.strong() } else { new };
                saved.settings.iter().fold(new, |new, it| new.setting(*it))
            })
            .await?;
        } else if !self.settings.is_empty() {
            persist(|_| client.set_bucket(name, &self.settings)).await?;
        }
        if saved.is_strong {
            persist(|_| client.raise_term(name, term)).await?;
        }
        Ok(())
    }
}

/// Returns whether a live bucket behaves as a setting says.
fn has(live: &BucketDetails, setting: BucketSetting) -> bool {
    let it = &live.properties;
    match setting {
        BucketSetting::R(r) => r.unwrap_or(it.n / 2 + 1) == it.r,
        BucketSetting::W(w) => w.unwrap_or(it.n / 2 + 1) == it.w,
        BucketSetting::Durability(durability) => durability == it.durability,
        BucketSetting::Ttl(ttl) => ttl == live.ttl,
        BucketSetting::Sloppy(sloppy) => sloppy == it.sloppy,
        BucketSetting::Siblings(siblings) => siblings == it.siblings,
    }
}

fn refused(what: &str, advice: &str) -> Error {
    Error::Refused(format!("{what}; nothing was written: {advice}"))
}
