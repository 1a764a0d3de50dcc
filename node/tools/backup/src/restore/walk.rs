//! Goes through the keys of a backup, several partitions at a time, and starts the work for each.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, try_join, try_join_all};
use futures_util::{TryStreamExt, stream};
use tokio::sync::mpsc;

use super::job::Job;
use super::loads::Loads;
use super::notes::Note;
use super::saved::{SavedKey, SavedKeys, TargetsById};
use super::targets::TargetIndex;
use super::{Event, KeyProgress, KeyRestore, KeyRules, Mode, Overwrites, Restore};
use crate::clock;
use crate::error::Error;
use crate::repository::{Layer, Manifest};
use ring::mutant;
use ring::{BucketId, QBits, Token};
use starling::Key;

type Work<'a> = LocalBoxFuture<'a, Result<(), Error>>;

/// A restore's progress through the partitions.
struct Walk<'a> {
    partitions: Vec<PartitionLayers<'a>>,
    /// The number of partitions read so far.
    done: usize,
    /// The number of partitions that an interrupted run completed.
    finished_before: usize,
    /// The hashes of the keys of the backup, if all others are to be deleted.
    seen: Option<RefCell<BTreeSet<u128>>>,
}

/// The layers of one partition.
#[derive(Clone, Copy)]
struct PartitionLayers<'a> {
    saved: &'a [Layer],
    /// The layers in the other backup of `--undo` or `--since`.
    other: &'a [Layer],
}

impl Restore<'_> {
    /// Checks that all required chunks exist, unless `skips_damage` is set.
    pub(super) async fn check_objects(&self) -> Result<(), Error> {
        if self.options.skips_damage {
            return Ok(());
        }
        let inventory = self.repository.inventory().await?;
        for partition in self.partitions() {
            for chunk in partition.saved.iter().chain(partition.other).flatten() {
                inventory.check(chunk)?;
            }
        }
        Ok(())
    }

    /// Restores all keys. Periodically waits for the writes in flight, so that a checkpoint covers
    /// only completed partitions.
    pub(super) async fn write_all(&self) -> Result<(), Error> {
        let notes = self.targets.iter().take(1).flat_map(|target| &target.notes);
        let finished = notes.filter_map(|note| match *note {
            Note::Finished(id, count) if id == self.id() && self.is_continued() => Some(count),
            _ => None,
        });
        let mut noted = finished.max().unwrap_or(0);
        let deletes_extra = matches!(
            self.options.mode,
            Mode::Replace {
                deletes_extra: true
            }
        );
        let mut walk = Walk {
            partitions: self.partitions(),
            done: 0,
            finished_before: noted as usize,
            seen: deletes_extra.then(RefCell::default),
        };
        while walk.done < walk.partitions.len() {
            run(async |work| self.read_some(&mut walk, work).await).await?;
            let done = u32::try_from(walk.done).unwrap_or(0);
            if self.filling().is_some() && !self.options.is_dry_run && done > noted {
                let mut new = vec![Note::Finished(self.id(), done)];
                new.extend(self.incomplete_note());
                let old = Note::Finished(self.id(), noted);
                self.notes
                    .write(&self.targets[0].name, &new, &[old])
                    .await?;
                noted = done;
            }
        }
        match &walk.seen.map(RefCell::into_inner) {
            Some(seen) => run(async |work| self.delete_extra(seen, work).await).await,
            None => Ok(()),
        }
    }

    /// Returns the layers of each partition that has keys to restore.
    fn partitions(&self) -> Vec<PartitionLayers<'_>> {
        let selected = match (self.token(), QBits::new(self.backup.partition_bits)) {
            (Some(token), Ok(bits)) => Some(bits.partition(token).0),
            _ => None,
        };
        let replica_counts: BTreeSet<u8> =
            self.targets.iter().map(|target| target.saved.n).collect();
        let other_backup = self.options.mode.other();

        let mut partitions = Vec::new();
        for saved in &self.backup.partitions {
            let is_selected = selected.is_none_or(|number| number == saved.number);
            if !is_selected || !replica_counts.contains(&saved.n) {
                continue;
            }
            let other = other_backup.and_then(|backup| backup.partition(saved.n, saved.number));
            partitions.push(PartitionLayers {
                saved: &saved.layers,
                other: other.map_or(&[], |other| &other.layers),
            });
        }
        match self.options.part {
            Some(part) => part.select(partitions),
            None => partitions,
        }
    }

    /// Maps the bucket ids in `backup` to the unfinished targets.
    fn targets_in(&self, backup: &Manifest) -> TargetsById {
        let mut by_id = TargetsById::new();
        for (index, target) in self.indexed_targets() {
            if let Some(bucket) = backup.bucket(&target.saved.name)
                && !self.has_finished(target)
            {
                by_id.insert(bucket.id, index);
            }
        }
        by_id
    }

    /// Reads partitions until the next checkpoint is due, and queues the work for their keys.
    async fn read_some<'a>(
        &'a self,
        walk: &mut Walk<'_>,
        work: mpsc::Sender<Work<'a>>,
    ) -> Result<(), Error> {
        let loads = RefCell::default();
        let began = clock::now();
        while walk.done < walk.partitions.len() && began.elapsed() < NOTE_EVERY {
            // Read several partitions at once, to spread the writes over more owners.
            let end = walk.partitions.len().min(walk.done + PARTITIONS_AT_ONCE);
            let reads = (walk.done..end).map(|at| self.read_partition(walk, at, &loads, &work));
            try_join_all(reads).await?;
            walk.done = end;
            (self.observer)(Event::Read(walk.done, walk.partitions.len()));
        }
        for load in loads.into_inner().into_rest() {
            work.send(Box::pin(load.send())).await.ok();
        }
        Ok(())
    }

    async fn read_partition<'a>(
        &'a self,
        walk: &Walk<'_>,
        at: usize,
        loads: &RefCell<Loads<'a>>,
        work: &mpsc::Sender<Work<'a>>,
    ) -> Result<(), Error> {
        let targets = self.targets_in(self.backup);
        let other_backup = self.options.mode.other();
        let other_targets = other_backup
            .map(|backup| self.targets_in(backup))
            .unwrap_or_default();
        let layers = walk.partitions[at];
        if layers.saved == layers.other && targets == other_targets {
            // Nothing has changed between the two backups.
            return Ok(());
        }
        let progress = if at < walk.finished_before {
            KeyProgress::Finished
        } else {
            KeyProgress::Unknown
        };
        let token = self.token().map(|token| token.0);
        let mut keys = SavedKeys::new(self.repository, layers.saved, &targets, token);
        let mut other = SavedKeys::new(self.repository, layers.other, &other_targets, token);
        while let Some(saved) = self.unless_damaged(keys.next(&mut other).await)? {
            let job = self.job(saved, progress);
            if !self.selects(&job.key) || !job.machine.is_needed() {
                continue;
            }
            if let Some(seen) = &walk.seen {
                seen.borrow_mut().insert(self.hash(job.index, &job.key));
            }
            let next = self.work(job, &mut loads.borrow_mut());
            if let Some(next) = next {
                // If the receiver is gone, its error ends the restore.
                work.send(next).await.ok();
            }
        }
        Ok(())
    }

    /// Queues a delete for each selected live key whose hash is not in `seen`.
    async fn delete_extra<'a>(
        &'a self,
        seen: &BTreeSet<u128>,
        work: mpsc::Sender<Work<'a>>,
    ) -> Result<(), Error> {
        for (index, target) in self.indexed_targets().filter(|(_, target)| target.exists()) {
            let mut keys = self.client.bucket(&target.name).keys();
            while let Some(key) = keys.try_next().await? {
                if self.selects(&key) && !seen.contains(&self.hash(index, &key)) {
                    let absent = SavedKey {
                        target: index,
                        key,
                        contents: Vec::new(),
                        other: Vec::new(),
                    };
                    let job = self.job(absent, KeyProgress::Unknown);
                    work.send(Box::pin(job.run())).await.ok();
                }
            }
        }
        Ok(())
    }

    fn unless_damaged<T>(&self, read: Result<Option<T>, Error>) -> Result<Option<T>, Error> {
        match read {
            Err(error) if error.is_damage() && self.options.skips_damage => {
                self.has_left_out_keys.set(true);
                (self.observer)(Event::Skipped(&error));
                Ok(None)
            }
            read => read,
        }
    }

    /// Creates the job for a key. `progress` says how far an earlier run got with the key's
    /// partition.
    fn job(&self, saved: SavedKey, progress: KeyProgress) -> Job<'_> {
        let SavedKey {
            target: index,
            key,
            contents,
            other,
        } = saved;
        let target = self.target(index);
        let options = self.options;
        // `Begun` notes sort last. Most restores have none, and can skip hashing the key.
        let has_begun = matches!(target.notes.last(), Some(Note::Begun(_)));
        let is_begun = || {
            mutant!(BegunKeySkipped => return false);
            has_begun && target.notes.contains(&Note::Begun(self.hash(index, &key)))
        };
        let rules = KeyRules {
            overwrites: match options.mode {
                Mode::Empty if target.has_front_settings => Overwrites::Any,
                Mode::Empty => Overwrites::Unwritten,
                Mode::Missing => Overwrites::Missing,
                Mode::Replace { .. } => Overwrites::Any,
                Mode::Undo(_) | Mode::Since(_) => Overwrites::Expected,
            },
            progress: if is_begun() {
                KeyProgress::Begun
            } else {
                progress
            },
            is_new: target.is_empty,
            may_be_lacking: !self.backup.is_complete(),
            allows_oversell: options.allows_oversell || self.follows_elsewhere(index),
            is_dry_run: options.is_dry_run,
        };
        Job {
            restore: self,
            index,
            key,
            machine: KeyRestore::new(&target.saved, contents, other, rules, self.time.now_ms()),
        }
    }

    /// Returns whether `--since` is updating a copy in another bucket or cluster. A bounded counter
    /// that matches the earlier backup has not been spent in the copy, and is safe to raise.
    fn follows_elsewhere(&self, index: TargetIndex) -> bool {
        matches!(self.options.mode, Mode::Since(_)) && {
            let map = self.client.topology();
            let target = self.target(index);
            let formings = self.backup.forming.zip(map.forming());
            target.name != target.saved.name
                || self.backup.cluster != map.cluster()
                || formings.is_some_and(|(saved, live)| saved != live)
        }
    }

    /// Batches the key if possible. Returns the key's own job, a full load, or `None` while the
    /// load has room.
    fn work<'a>(&self, job: Job<'a>, loads: &mut Loads<'a>) -> Option<Work<'a>> {
        let Some(step) = job.machine.only_write().filter(Loads::takes) else {
            return Some(Box::pin(job.run()));
        };
        let map = self.client.topology();
        let bucket = BucketId::of_name(&self.target(job.index).name);
        let token = map.ring().token(bucket, &job.key.partition);
        let load = loads.add(map.ring().partition(token).0, job, step)?;
        Some(Box::pin(load.send()))
    }

    /// Returns the token that the selected keys had in the cluster of the backup.
    fn token(&self) -> Option<Token> {
        let selection = self.options.selection.as_ref()?;
        let bucket = BucketId::of_name(&selection.bucket);
        Some(Token::of(
            self.backup.cluster,
            bucket,
            selection.key.as_ref()?,
        ))
    }

    fn selects(&self, key: &Key) -> bool {
        let is = |wanted: &Option<Vec<u8>>, found: &[u8]| {
            wanted.as_ref().is_none_or(|wanted| wanted == found)
        };
        let selection = self.options.selection.as_ref();
        selection.is_none_or(|selection| {
            is(&selection.key, &key.partition) && is(&selection.sort, &key.sort)
        })
    }
}

/// Runs the producer `find` concurrently with the work that it queues, until both are done.
async fn run<'a>(
    find: impl AsyncFnOnce(mpsc::Sender<Work<'a>>) -> Result<(), Error>,
) -> Result<(), Error> {
    let (sender, receiver) = mpsc::channel(KEYS_AT_ONCE);
    let work = stream::unfold(receiver, async |mut receiver| {
        Some((Ok(receiver.recv().await?), receiver))
    });
    let writing = work.try_buffer_unordered(KEYS_AT_ONCE).try_collect::<()>();
    try_join(find(sender), writing).await.map(drop)
}

const PARTITIONS_AT_ONCE: usize = 8;
const KEYS_AT_ONCE: usize = 64;
const NOTE_EVERY: Duration = Duration::from_secs(2);
