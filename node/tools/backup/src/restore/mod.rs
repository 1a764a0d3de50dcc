//! Restores all or part of a backup through ordinary writes.
//!
//! Each saved key is compared with the live key (`key`). An empty bucket is instead filled by
//! *loads*, which write many keys of a vnode in one operation. Restores exclude each other
//! (`claims`) and record their progress through *notes*, a set in reserved rows beside each bucket.

mod claims;
mod fields;
mod indexes;
mod job;
mod key;
mod loads;
mod notes;
mod options;
mod parts;
mod plan;
mod saved;
mod targets;
#[cfg(test)]
mod tests;
mod walk;

use std::cell::Cell;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;
use xxhash_rust::xxh3::xxh3_128;

use crate::cluster_time::ClusterTime;
use crate::error::Error;
use crate::repository::{Manifest, Repository};
use claims::{Claim, ClaimScope};
use notes::{Note, Notes};
use starling::{Client, Key};
use targets::{Target, TargetIndex};

pub use key::{KeyProgress, KeyRestore, KeyRules, Overwrites, RestoreStep, RestoreWrite};
pub use options::{Event, Mode, Outcome, Reason, RestoreOptions, Selection};
pub use parts::{Part, PartsReport};

/// The state of a restore, shared by the jobs for all keys.
struct Restore<'a> {
    repository: &'a Repository,
    client: &'a Client,
    backup: &'a Manifest,
    options: &'a RestoreOptions,
    observer: &'a dyn Fn(Event<'_>),
    time: ClusterTime,
    notes: Notes<'a>,
    targets: Vec<Target>,
    /// The claims, in the order of `targets`. Empty in a dry run.
    claims: Vec<Claim>,
    load_turns: Semaphore,
    /// A key has failed, or a damaged object was skipped.
    has_left_out_keys: Cell<bool>,
}

/// How a restore ended, which determines the progress notes to remove.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The buckets are fully restored. Nothing is left to resume, so the next restore treats the
    /// buckets as non-empty.
    Filled,
    /// One part has finished. The other parts still need the notes of their progress.
    Part,
    Partial,
}

/// Restores a backup. A restore is not atomic: repeat the call to resume after an interruption.
///
/// # Errors
/// If the options do not suit the buckets, another restore is writing a target bucket, an object is
/// missing or damaged, or the cluster refuses writes. A failure that affects a single key is only
/// reported to `observer`.
pub async fn restore(
    repository: &Repository,
    client: &Client,
    backup: &Manifest,
    options: &RestoreOptions,
    observer: &dyn Fn(Event<'_>),
) -> Result<(), Error> {
    let mut restore = Restore {
        repository,
        client,
        backup,
        options,
        observer,
        time: ClusterTime::ask(client).await?,
        notes: Notes::new(client, observer),
        targets: targets::check(client, backup, options).await?,
        claims: Vec::new(),
        has_left_out_keys: Cell::new(false),
        load_turns: Semaphore::new(LOADS_AT_ONCE),
    };
    restore.read_notes(Target::exists).await?;
    if options.part.is_some() && restore.unfinished().next().is_none() {
        observer(Event::Notice(FINISHED_PART));
        return if options.is_dry_run {
            Ok(())
        } else {
            restore.conclude_parts().await
        };
    }
    restore.check_objects().await?;
    for target in &restore.targets {
        target
            .describe()
            .inspect(|text| observer(Event::Bucket(text)));
        restore.describe_indexes(target);
    }
    restore.mention_dropped_buckets();
    if !options.is_dry_run {
        restore.begin().await?;
    }
    // On failure, keep the claims, so that the next restore waits for the writes in flight to end.
    restore.write_all().await?;
    if options.is_dry_run {
        return Ok(());
    } else if let Some(id) = restore.part_id() {
        restore.finish_part(id).await?;
        restore.release(Ending::Part).await?;
        return restore.conclude_parts().await;
    }
    for target in &restore.targets {
        if target.needs_size_limit() {
            target.limit_size(client).await?;
        }
        restore.set_due_limit(target, &target.notes).await?;
    }
    let ending = match options.mode {
        Mode::Empty => Ending::Filled,
        Mode::Replace { .. } if options.has_whole_buckets() => Ending::Filled,
        _ => Ending::Partial,
    };
    restore.release(ending).await
}

impl Restore<'_> {
    /// Creates and claims the buckets.
    async fn begin(&mut self) -> Result<(), Error> {
        for target in self.unfinished() {
            target.prepare(self.client, self.backup.term).await?;
            self.declare_indexes(target).await?;
        }
        let names: Vec<_> = self
            .targets
            .iter()
            .map(|target| target.name.as_str())
            .collect();
        self.claims = claims::acquire(
            &self.notes,
            &names,
            ClaimScope::of(self.part_id()),
            self.observer,
        )
        .await?;
        // Another restore may have run between the first read of the notes and the claim.
        if let Err(error) = self.read_notes(|_| true).await {
            self.release(Ending::Partial).await.ok();
            return Err(error);
        }
        for target in self.unfinished() {
            self.begin_part(target).await?;
        }
        let Some(filling) = self.filling() else {
            return Ok(());
        };
        let note_filling = async |target: &Target| {
            // An old checkpoint is invalid if any bucket is starting from scratch.
            let is_void = |note: &Note| {
                matches!(*note, Note::Finished(id, _) if id == self.id()) && !self.is_continued()
            };
            let void: Vec<_> = target.notes.iter().copied().filter(is_void).collect();
            self.notes.write(&target.name, &[filling], &void).await
        };
        let writes = stream::iter(&self.targets).map(note_filling);
        writes.buffered(BUCKETS_AT_ONCE).try_collect().await
    }

    async fn read_notes(&mut self, is_wanted: impl Fn(&Target) -> bool) -> Result<(), Error> {
        let targets = self.targets.iter_mut().filter(|target| is_wanted(target));
        let reads = stream::iter(targets).map(|target| target.read_notes(&self.notes));
        reads.buffered(BUCKETS_AT_ONCE).try_collect::<()>().await?;
        self.check_parts()?;
        let Some(filling) = self.filling() else {
            return Ok(());
        };
        let shared_id = self.part_id().map(|(id, _)| id);
        let targets = self.targets.iter_mut().filter(|target| is_wanted(target));
        let checks = stream::iter(targets)
            .map(|target| target.check_empty(self.client, &self.notes, filling, shared_id));
        checks.buffered(BUCKETS_AT_ONCE).try_collect().await
    }

    /// Returns the targets in which no earlier run has finished this part.
    fn unfinished(&self) -> impl Iterator<Item = &Target> {
        self.targets
            .iter()
            .filter(|target| !self.has_finished(target))
    }

    /// Releases the claims, and removes the progress notes that `ending` makes obsolete.
    async fn release(&self, ending: Ending) -> Result<(), Error> {
        let release = async |claim: &Claim, name| {
            let mut outdated = Vec::new();
            if ending != Ending::Partial {
                outdated.extend(self.notes.read(name).await?.unwrap_or_default());
                outdated.retain(|note| match *note {
                    Note::Filling(id) | Note::Finished(id, _) => {
                        ending == Ending::Filled || id == self.id()
                    }
                    _ => false,
                });
            }
            claim.release(&self.notes, &outdated).await
        };
        let all = stream::iter(self.claims.iter().zip(&self.targets));
        let all = all.map(|(claim, target)| release(claim, &target.name));
        all.buffer_unordered(BUCKETS_AT_ONCE).try_collect().await
    }

    fn target(&self, index: TargetIndex) -> &Target {
        &self.targets[index.0]
    }

    fn indexed_targets(&self) -> impl Iterator<Item = (TargetIndex, &Target)> {
        (0..).map(TargetIndex).zip(&self.targets)
    }

    async fn renew_claim(&self, index: TargetIndex) -> Result<(), Error> {
        debug_assert_eq!(
            self.claims.len(),
            self.targets.len(),
            "all targets must be claimed before a write"
        );
        self.claims[index.0].renew_if_due(&self.notes).await
    }

    /// Returns the note that marks a [`Mode::Empty`] restore as in progress. Rerunning the command
    /// gives the same note.
    fn filling(&self) -> Option<Note> {
        (self.options.mode == Mode::Empty).then(|| Note::Filling(self.id()))
    }

    /// Returns whether this run resumes an interrupted [`Mode::Empty`] restore in every target.
    fn is_continued(&self) -> bool {
        let has = |note| {
            self.targets
                .iter()
                .all(|target| target.notes.contains(&note))
        };
        self.filling().is_some_and(has)
    }

    /// Returns the hash under which this command notes its progress.
    fn id(&self) -> u128 {
        self.part_id()
            .map_or_else(|| self.selection_id(), |id| hash_of(&id))
    }

    fn selection_id(&self) -> u128 {
        let selection = self.options.selection.as_ref();
        let selection =
            selection.map(|selection| (&selection.bucket, &selection.key, &selection.sort));
        hash_of(&(self.backup.id, self.backup.cluster, selection))
    }

    fn mention_dropped_buckets(&self) {
        let (Mode::Since(earlier), None) = (&self.options.mode, &self.options.selection) else {
            return;
        };
        for name in earlier.buckets.iter().map(|bucket| &bucket.name) {
            if self.backup.bucket(name).is_none() {
                (self.observer)(Event::Notice(&format!(
                    "bucket {name} was dropped between the two backups, and stays here: drop it \
                     with `starling bucket drop`"
                )));
            }
        }
    }

    /// The r and w of a restore, whatever the defaults of the bucket are.
    fn majority(&self, index: TargetIndex, key: &Key) -> u8 {
        let owners = self.client.topology().owners(&self.target(index).name, key);
        u8::try_from(owners.iter().count() / 2 + 1).unwrap_or(u8::MAX)
    }

    /// Hashes a key together with the backup's id and the bucket's name.
    fn hash(&self, index: TargetIndex, key: &Key) -> u128 {
        hash_of(&(self.backup.id, &self.target(index).saved.name, key))
    }

    fn report(&self, index: TargetIndex, key: &Key, outcome: &Outcome) {
        if matches!(outcome, Outcome::Failed(_)) {
            self.has_left_out_keys.set(true);
        }
        (self.observer)(Event::Key(&self.target(index).name, key, outcome));
    }
}

fn hash_of(value: &impl serde::Serialize) -> u128 {
    xxh3_128(&rmp_serde::to_vec(value).unwrap_or_default())
}

const BUCKETS_AT_ONCE: usize = 16;
const LOADS_AT_ONCE: usize = 12;
const FINISHED_PART: &str = "an earlier run has finished this part, so no key is written or \
                             checked; to restore the backup again, choose another number of parts";
