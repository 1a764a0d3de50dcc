//! Unfinished restores: how a restore marks its buckets, and what other restores, backups and
//! `status` learn from the marks.
//!
//! `status` reads the marks only of the buckets that its client can see, and learns of the others
//! from the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::timeout_at;

use super::marks::{Mark, MarkedMode};
use super::notes::{self, Note, Notes};
use super::parts::MAX_PARTS;
use super::targets::Target;
use super::{Event, Restore, claims, hash_of};
use crate::clock;
use crate::error::Error;
use crate::repository::BackupId;
use starling::{Client, ErrorKind};

/// A restore that is running or was interrupted, in one bucket.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnfinishedRestore {
    /// The backup that is being restored. `None` if version 0.5.0 or earlier began the restore.
    pub backup: Option<BackupId>,
    /// The options that choose the backup and the mode, such as `--backup NAME --missing`.
    pub options: Option<String>,
    /// The number of parts, if the restore has parts.
    pub parts: Option<u32>,
    /// The numbers of the parts that have not finished.
    pub unfinished_parts: BTreeSet<u32>,
}

/// The unfinished restores of a cluster.
#[derive(Debug, Default)]
pub struct UnfinishedRestores {
    /// Each restore with its buckets.
    pub found: BTreeMap<UnfinishedRestore, BTreeSet<String>>,
    /// The buckets whose marks were read.
    pub checked: BTreeSet<String>,
    /// The buckets about which no node has answered in time.
    pub unchecked: BTreeSet<String>,
}

/// The notes of a bucket at one moment.
#[derive(Debug, Default)]
pub(crate) struct RestoreState(BTreeSet<Note>);

/// Asks for the unfinished restores in the buckets that the client can see. Costs one small read
/// for each bucket, and takes at most `patience`.
pub async fn unfinished_restores(client: &Client, patience: Duration) -> UnfinishedRestores {
    let deadline = clock::now() + patience;
    let map = client.topology();
    let names = Vec::from_iter(map.buckets().map(|bucket| bucket.name.clone()));
    let mut restores = UnfinishedRestores {
        unchecked: names.iter().cloned().collect(),
        ..UnfinishedRestores::default()
    };
    let reads = stream::iter(names)
        .map(async |name| (RestoreState::read(client, &name, patience).await, name));
    let mut reads = reads.buffer_unordered(READS_AT_ONCE);
    while let Ok(Some((state, name))) = timeout_at(deadline, reads.next()).await {
        let Ok(state) = state else { continue };
        restores.unchecked.remove(&name);
        for restore in state.unfinished() {
            let buckets = restores.found.entry(restore).or_default();
            buckets.insert(name.clone());
        }
        restores.checked.insert(name);
    }
    restores
}

/// Returns whether a restore into a bucket is running or was interrupted.
pub async fn has_unfinished_restore(
    client: &Client,
    bucket: &str,
    timeout: Duration,
) -> Result<bool, starling::Error> {
    let state = RestoreState::read(client, bucket, timeout).await?;
    Ok(!state.unfinished().is_empty())
}

/// Gives up the unfinished restores of a bucket, and returns them. No key is written or deleted.
pub async fn abandon(
    client: &Client,
    bucket: &str,
    observer: &dyn Fn(Event<'_>),
) -> Result<Vec<UnfinishedRestore>, Error> {
    let notes = Notes::new(client, observer);
    claims::await_idle(&notes, bucket, observer).await?;
    let state = RestoreState(notes.read(bucket).await?);
    let abandoned = state.unfinished();
    if !abandoned.is_empty() {
        // The claims stay, so that the next restore still waits for the writes in flight.
        let is_kept = |note: &Note| {
            matches!(
                note,
                Note::Claim(..) | Note::LimitDue(_) | Note::Ended(_) | Note::Begun(_)
            )
        };
        let progress = Vec::from_iter(state.0.into_iter().filter(|note| !is_kept(note)));
        notes.write(bucket, &[], &progress).await?;
    }
    Ok(abandoned)
}

impl RestoreState {
    /// Reads the state. A dropped bucket has no notes.
    pub(crate) async fn read(
        client: &Client,
        bucket: &str,
        timeout: Duration,
    ) -> Result<Self, starling::Error> {
        match notes::request(client, bucket).timeout(timeout).await {
            Err(error) if error.kind() == ErrorKind::UnknownBucket => Ok(Self::default()),
            response => Ok(Self(notes::decode_all(&response?))),
        }
    }

    /// Returns the backups of the restores that were at work at any time since `earlier`. Returns
    /// `None` if there was no such restore.
    pub(crate) fn restored_since(&self, earlier: &Self) -> Option<BTreeSet<BackupId>> {
        let ended = self.0.difference(&earlier.0).filter_map(|note| match note {
            Note::Ended(mark) => Some(*mark),
            _ => None,
        });
        let all = marks(&earlier.0).chain(marks(&self.0)).chain(ended);
        let backups: BTreeSet<_> = all.flat_map(Mark::backups).collect();
        let is_unfinished = |state: &Self| !state.unfinished().is_empty();
        (!backups.is_empty() || is_unfinished(self) || is_unfinished(earlier)).then_some(backups)
    }

    fn unfinished(&self) -> Vec<UnfinishedRestore> {
        let shared = self.0.iter().find_map(|note| match *note {
            Note::Shared(id, count) => Some((id, count.min(MAX_PARTS))),
            _ => None,
        });
        let describe = |mark: Option<Mark>| {
            let shared = shared.filter(|_| mark.is_none_or(|mark| mark.parts > 0));
            let unfinished = shared.into_iter().flat_map(|(id, count)| {
                (1..=count).filter(move |&number| !self.0.contains(&Note::PartDone(id, number)))
            });
            UnfinishedRestore {
                backup: mark.map(|mark| mark.backup),
                options: mark.map(Mark::options),
                parts: shared.map(|(_, count)| count),
                unfinished_parts: unfinished.collect(),
            }
        };
        let mut all = Vec::from_iter(marks(&self.0).map(Some).map(describe));
        // Earlier releases set no mark, but their progress shows most restores.
        let is_filling = self.0.iter().any(|note| matches!(note, Note::Filling(_)));
        if all.is_empty() && (is_filling || shared.is_some()) {
            all.push(describe(None));
        }
        all
    }
}

impl Restore<'_> {
    pub(super) fn mark(&self, target: &Target) -> Mark {
        let selection = self.options.selection.as_ref();
        let keys = selection.and_then(|chosen| Some((chosen.key.as_ref()?, &chosen.sort)));
        let backup = self.backup;
        Mark {
            source: hash_of(&(backup.id, backup.cluster, &target.saved.name, keys)),
            parts: self.options.part.map_or(0, |part| part.count),
            backup: backup.id,
            mode: MarkedMode::of(&self.options.mode),
            is_whole_bucket: self.options.has_whole_buckets(),
        }
    }

    /// Refuses a bucket in which this restore would mistake the half-done work of another restore
    /// for the writes of programs.
    pub(super) fn check_marks(&self, target: &Target) -> Result<(), Error> {
        let is_obstacle = |other: &Mark| {
            let is_forgotten = self.options.forgets_parts && other.parts > 0;
            other.is_whole_bucket && !is_forgotten && !self.completes(target, *other)
        };
        match marks(&target.notes).find(is_obstacle) {
            Some(other) if self.options.has_whole_buckets() => Err(Error::Refused(format!(
                "another restore is writing bucket {name}, or was interrupted there; nothing was \
                 written: wait for that restore, or repeat its command with `{}`, or overwrite \
                 its keys from a complete backup with --replace, or give it up with `starling \
                 backup abandon-restore {name}`",
                other.options(),
                name = target.name,
            ))),
            _ => Ok(()),
        }
    }

    /// Returns whether nothing is left to do for the restore `other`, once this one has finished.
    fn completes(&self, target: &Target, other: Mark) -> bool {
        let own = self.mark(target);
        let has_same_source = own.source == other.source;
        if own.mode.replaces() {
            let has_all_keys = !self.backup.restoring.contains_key(&target.saved.name);
            has_same_source || (own.is_whole_bucket && has_all_keys)
        } else {
            own == other || (has_same_source && own.mode.only_adds() && other.mode.only_adds())
        }
    }

    /// Records the end of the restore in a bucket, and removes the progress that is obsolete.
    pub(super) async fn conclude(
        &self,
        target: &Target,
        notes: &BTreeSet<Note>,
    ) -> Result<(), Error> {
        let own = self.mark(target);
        // Nothing is left to continue, so the next plain restore must find that there are keys.
        let is_filled = own.mode == MarkedMode::Empty
            || (own.is_whole_bucket && (own.mode.only_adds() || own.mode.replaces()));
        let is_obsolete = |note: &Note| match *note {
            Note::Unfinished(other) => self.completes(target, other),
            Note::WasEmpty(source) => is_filled || source == own.source,
            Note::Filling(_) | Note::Finished(..) | Note::Reached(..) | Note::LeftOut(_) => {
                is_filled
            }
            Note::Shared(..) => Some(*note) == self.shared_note(),
            Note::LimitDue(_) => true,
            // A later `--since` looks for the restore that has filled the bucket.
            Note::Ended(other) => own.fills_bucket() || !other.fills_bucket(),
            Note::Claim(..) | Note::PartDone(..) | Note::PartIncomplete(..) | Note::Begun(_) => {
                false
            }
        };
        // The limit may also be due from a restore that was given up.
        let is_due = notes.iter().any(|note| matches!(note, Note::LimitDue(_)));
        if is_due || target.needs_size_limit() {
            target.limit_size(self.client).await?;
        }
        let ended = Note::Ended(Mark {
            source: claims::random()?.into(),
            ..own
        });
        let obsolete = Vec::from_iter(notes.iter().copied().filter(is_obsolete));
        self.notes.write(&target.name, &[ended], &obsolete).await
    }
}

fn marks(notes: &BTreeSet<Note>) -> impl Iterator<Item = Mark> {
    notes.iter().filter_map(|note| match note {
        Note::Unfinished(mark) => Some(*mark),
        _ => None,
    })
}

const READS_AT_ONCE: usize = 32;
