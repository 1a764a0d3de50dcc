//! Restores all or part of a backup through ordinary writes.
//!
//! Each saved key is compared with the live key (`key`). An empty bucket is instead filled by
//! *loads*, which write many keys of a vnode in one operation. Restores exclude each other
//! (`claims`) and record their progress through *notes*, a set in reserved rows beside each bucket.
//! Among the notes is a mark, by which backups and `status` see a restore (`unfinished`).

mod claims;
mod fields;
mod in_flight;
mod indexes;
mod job;
mod key;
mod loads;
mod marks;
mod notes;
mod options;
mod parts;
mod pins;
mod plan;
mod revocations;
mod saved;
mod shapes;
mod since;
mod targets;
#[cfg(test)]
mod tests;
mod unfinished;
mod walk;

use std::cell::Cell;
use std::collections::BTreeSet;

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

pub use in_flight::{Lacking, WritesInFlight};
pub use key::{KeyProgress, KeyRestore, KeyRules, Overwrites, RestoreStep, RestoreWrite};
pub(crate) use notes::TTL_MS as CONTINUABLE_MS;
pub use options::{Event, Mode, Outcome, Reason, RestoreOptions, Selection};
pub use parts::{Part, PartsReport};
pub(crate) use unfinished::RestoreState;
pub use unfinished::{
    UnfinishedRestore, UnfinishedRestores, abandon, has_unfinished_restore, unfinished_restores,
};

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
    /// A key has failed or was obstructed, or a damaged object was skipped.
    has_left_out_keys: Cell<bool>,
}

/// Restores a backup. A restore is not atomic: repeat the call to resume after an interruption.
///
/// # Errors
/// If the options do not suit the buckets, another restore is writing a target bucket, an object is
/// missing or damaged, or the cluster refuses writes. A failure that affects a single key or a
/// revocation is only reported to `observer`.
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
    let revocations = restore.missing_revocations().await?;
    if options.part.is_some() && restore.unfinished().next().is_none() {
        observer(Event::Notice(FINISHED_PART));
        return if options.is_dry_run {
            Ok(())
        } else {
            restore.revoke(&revocations).await;
            restore.conclude_parts().await
        };
    }
    if !options.is_dry_run {
        // Before the check, so that no prune comes between the two.
        restore.pin_backups().await;
    }
    restore.check_objects().await?;
    for target in &restore.targets {
        target
            .describe()
            .inspect(|text| observer(Event::Bucket(text)));
        restore.describe_indexes(target);
        restore.mention_refill(target);
    }
    restore.mention_dropped_buckets();
    if !revocations.is_empty() {
        let count = revocations.len();
        let keys = if count == 1 { "key" } else { "keys" };
        observer(Event::Bucket(&format!("revoke {count} private {keys}")));
    }
    if !options.is_dry_run {
        // First, so that a leaked key cannot read what is restored.
        restore.revoke(&revocations).await;
        restore.begin().await?;
    }
    // On failure, keep the claims, so that the next restore waits for the writes in flight to end.
    restore.write_all().await?;
    if options.is_dry_run {
        return Ok(());
    } else if let Some(id) = restore.part_id() {
        restore.finish_part(id).await?;
        restore
            .release(|note| restore.is_own_progress(note))
            .await?;
        return restore.conclude_parts().await;
    }
    restore.finish().await
}

impl Restore<'_> {
    /// Creates and claims the buckets.
    async fn begin(&mut self) -> Result<(), Error> {
        for target in self.unfinished() {
            target.prepare(self.client, self.backup.term).await?;
            self.declare_indexes(target).await?;
            self.declare_shape(target).await?;
        }
        let names: Vec<_> = self
            .targets
            .iter()
            .map(|target| target.name.as_str())
            .collect();
        let await_writes = async |buckets: BTreeSet<&str>| {
            let targets = self.targets.iter();
            let targets = targets.filter(|target| buckets.contains(target.name.as_str()));
            in_flight::await_buckets(self.client, targets).await
        };
        let scope = ClaimScope::of(self.part_id());
        self.claims =
            claims::acquire(&self.notes, &names, scope, self.observer, await_writes).await?;
        // Another restore may have run between the first read of the notes and the claim.
        if let Err(error) = self.read_notes(|_| true).await {
            self.release(|_| false).await.ok();
            return Err(error);
        }
        // An old checkpoint is invalid if any bucket is starting from scratch. The checkpoint must
        // go before `Filling` is added there, which would make the checkpoint look valid again.
        if let Some(first) = self.targets.first().filter(|_| !self.is_continued()) {
            let void = first.notes.iter().copied();
            let void =
                void.filter(|note| self.is_own_progress(note) && Some(*note) != self.filling());
            self.notes
                .write(&first.name, &[], &Vec::from_iter(void))
                .await?;
        }
        let writes = stream::iter(&self.targets).map(|target| self.note_beginning(target));
        writes.buffered(BUCKETS_AT_ONCE).try_collect().await
    }

    /// Marks a bucket, and records what a later run could not find out by itself.
    async fn note_beginning(&self, target: &Target) -> Result<(), Error> {
        let mut added = Vec::from_iter(self.filling());
        let mut replaced = Vec::new();
        if !self.has_finished(target) {
            let mark = self.mark(target);
            added.push(Note::Unfinished(mark));
            added.extend(self.shared_note());
            added.extend(target.is_empty.then_some(Note::WasEmpty(mark.source)));
            // With --missing, only the run that has created a bucket knows that it needs the limit.
            if target.needs_size_limit() && (mark.parts > 0 || !target.exists()) {
                added.push(Note::LimitDue(
                    self.part_id().map_or(mark.source, |(id, _)| id),
                ));
            }
            replaced = self.replaced_parts(target);
        }
        self.notes.write(&target.name, &added, &replaced).await
    }

    /// Ends a restore that has no parts.
    async fn finish(&self) -> Result<(), Error> {
        // A bucket may have been emptied since the last write to it.
        let renewals = stream::iter(&self.claims).map(|claim| claim.renew_now(&self.notes));
        renewals
            .buffered(BUCKETS_AT_ONCE)
            .try_collect::<()>()
            .await?;
        for target in &self.targets {
            let notes = self.notes.read(&target.name).await?;
            self.conclude(target, &notes).await?;
        }
        self.unpin_backups().await;
        self.release(|_| false).await
    }

    async fn read_notes(&mut self, is_wanted: impl Fn(&Target) -> bool) -> Result<(), Error> {
        let targets = self.targets.iter_mut().filter(|target| is_wanted(target));
        let reads = stream::iter(targets).map(|target| target.read_notes(&self.notes));
        reads.buffered(BUCKETS_AT_ONCE).try_collect::<()>().await?;
        self.check_parts()?;
        for at in 0..self.targets.len() {
            self.check_marks(&self.targets[at])?;
            let source = self.mark(&self.targets[at]).source;
            self.targets[at].recall_emptiness(source);
        }
        self.check_since().await?;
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

    /// Releases the claims, and removes the notes that are obsolete.
    async fn release(&self, is_obsolete: impl Fn(&Note) -> bool) -> Result<(), Error> {
        let release = async |claim: &Claim, name| {
            let notes = self.notes.read(name).await?.into_iter();
            let obsolete = Vec::from_iter(notes.filter(&is_obsolete));
            claim.release(&self.notes, &obsolete).await
        };
        let all = stream::iter(self.claims.iter().zip(&self.targets));
        let all = all.map(|(claim, target)| release(claim, &target.name));
        all.buffer_unordered(BUCKETS_AT_ONCE).try_collect().await
    }

    /// Returns whether a note records the progress of this command.
    fn is_own_progress(&self, note: &Note) -> bool {
        match *note {
            Note::Filling(id)
            | Note::Finished(id, _)
            | Note::Reached(id, ..)
            | Note::LeftOut(id) => id == self.id(),
            _ => false,
        }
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

    /// Returns whether `--since` writes all keys of a bucket, because the bucket does not hold the
    /// keys of the earlier backup.
    fn refills(&self, target: &Target) -> bool {
        let is_since = matches!(self.options.mode, Mode::Since(_));
        is_since && target.is_empty && self.options.has_whole_buckets()
    }

    fn mention_refill(&self, target: &Target) {
        let earlier = self.options.mode.other().filter(|_| self.refills(target));
        if let Some(earlier) = earlier.filter(|backup| backup.bucket(&target.saved.name).is_some())
        {
            (self.observer)(Event::Notice(&format!(
                "bucket {} does not hold backup {}, so all its keys are restored",
                target.name, earlier.id
            )));
        }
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
        let keeps_keys = match self.options.mode {
            Mode::Missing | Mode::Undo(_) => true,
            Mode::Since(_) => !self.refills(self.target(index)),
            Mode::Empty | Mode::Replace { .. } => false,
        };
        let is_obstructed = matches!(outcome, Outcome::Kept(_)) && !keeps_keys;
        if is_obstructed {
            (self.observer)(Event::Obstructed);
        }
        if is_obstructed || matches!(outcome, Outcome::Failed(_)) {
            self.has_left_out_keys.set(true);
        }
        (self.observer)(Event::Key(&self.target(index).name, key, outcome));
    }
}

fn hash_of(value: &impl serde::Serialize) -> u128 {
    xxh3_128(&starling::wire::encode_own(value))
}

const BUCKETS_AT_ONCE: usize = 16;
const LOADS_AT_ONCE: usize = 12;
const FINISHED_PART: &str = "an earlier run has finished this part, so no key is written or \
                             checked; to restore the backup again, choose another number of parts";
