//! Goes through the keys of a backup, several partitions at a time, and starts the work for each.
//!
//! A restore without a mode notes a checkpoint every few seconds, and a repeated run skips the keys
//! before the checkpoint. So those keys stay deleted if a program has deleted them meanwhile.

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
    targets: &'a TargetsById,
    /// The targets in the other backup of `--undo` or `--since`.
    other_targets: &'a TargetsById,
    /// The keys that were read so far, or completed by an interrupted run.
    done: Checkpoint,
    /// The partitions that are being read.
    open: Vec<Reader<'a>>,
    /// The hashes of the keys of the backup, if all others are to be deleted.
    seen: Option<RefCell<BTreeSet<u128>>>,
}

/// A place in the walk. Every run of a command goes through the same keys in the same order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Checkpoint {
    partitions: u32,
    /// The number of keys in each of the next [`PARTITIONS_AT_ONCE`] partitions.
    keys: u64,
}

/// The keys of one partition.
struct Reader<'a> {
    saved: SavedKeys<'a>,
    other: SavedKeys<'a>,
    /// The number of keys read so far.
    count: u64,
    has_ended: bool,
}

/// The layers of one partition.
#[derive(Clone, Copy)]
struct PartitionLayers<'a> {
    saved: &'a [Layer],
    /// The layers in the other backup of `--undo` or `--since`.
    other: &'a [Layer],
}

impl Walk<'_> {
    fn has_ended(&self) -> bool {
        self.done.partitions as usize >= self.partitions.len()
    }
}

impl Checkpoint {
    /// Returns the notes of this checkpoint.
    fn notes(self, id: u128) -> Vec<Note> {
        vec![
            Note::Finished(id, self.partitions),
            Note::Reached(id, self.partitions, self.keys),
        ]
    }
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
    /// only completed keys.
    pub(super) async fn write_all(&self) -> Result<(), Error> {
        let deletes_extra = matches!(
            self.options.mode,
            Mode::Replace {
                deletes_extra: true
            }
        );
        let other_backup = self.options.mode.other();
        let mut other_targets = other_backup
            .map(|backup| self.targets_in(backup))
            .unwrap_or_default();
        other_targets.retain(|_, index| !self.refills(self.target(*index)));
        let mut walk = Walk {
            partitions: self.partitions(),
            targets: &self.targets_in(self.backup),
            other_targets: &other_targets,
            done: self.checkpoint(),
            open: Vec::new(),
            seen: deletes_extra.then(RefCell::default),
        };
        self.mention_checkpoint(&walk);
        while !walk.has_ended() {
            let noted = walk.done;
            run(async |work| self.read_some(&mut walk, work).await).await?;
            if self.keeps_checkpoints() {
                let [mut new, mut old] = [walk.done, noted].map(|at| at.notes(self.id()));
                old.retain(|note| !new.contains(note));
                new.extend(self.incomplete_note());
                self.notes.write(&self.targets[0].name, &new, &old).await?;
            }
        }
        match &walk.seen.map(RefCell::into_inner) {
            Some(seen) => run(async |work| self.delete_extra(seen, work).await).await,
            None => Ok(()),
        }
    }

    fn keeps_checkpoints(&self) -> bool {
        self.filling().is_some() && !self.options.is_dry_run
    }

    /// Returns how far an interrupted run of this command got.
    fn checkpoint(&self) -> Checkpoint {
        let first = self.targets.first().filter(|_| self.is_continued());
        let notes = first.into_iter().flat_map(|target| &target.notes);
        let noted = notes.filter_map(|note| match *note {
            Note::Finished(id, partitions) => Some((id, partitions, 0)),
            Note::Reached(id, partitions, keys) => Some((id, partitions, keys)),
            _ => None,
        });
        let own = noted.filter(|&(id, ..)| id == self.id());
        let own = own.map(|(_, partitions, keys)| Checkpoint { partitions, keys });
        own.max().unwrap_or_default()
    }

    fn mention_checkpoint(&self, walk: &Walk<'_>) {
        if walk.done == Checkpoint::default() {
            return;
        }
        (self.observer)(Event::Notice(CONTINUES));
        if self.targets[0].notes.contains(&Note::LeftOut(self.id())) {
            (self.observer)(Event::Skipped(&Error::Refused(LEFT_OUT.to_owned())));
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

    /// Reads keys until the next checkpoint is due, and queues the work for them.
    async fn read_some<'a>(
        &'a self,
        walk: &mut Walk<'a>,
        work: mpsc::Sender<Work<'a>>,
    ) -> Result<(), Error> {
        let loads = RefCell::default();
        let began = clock::now();
        while !walk.has_ended() {
            // Read several partitions at once, to spread the writes over more owners.
            let rest = &walk.partitions[walk.done.partitions as usize..];
            let group = &rest[..rest.len().min(PARTITIONS_AT_ONCE)];
            let mut open = std::mem::take(&mut walk.open);
            if open.is_empty() {
                open.extend(group.iter().filter_map(|layers| self.reader(walk, layers)));
            }
            let reads = open.iter_mut();
            try_join_all(reads.map(|reader| self.read_step(walk, reader, &loads, &work))).await?;
            open.retain(|reader| !reader.has_ended);
            if open.is_empty() {
                walk.done.partitions += u32::try_from(group.len()).unwrap_or(u32::MAX);
                walk.done.keys = 0;
            } else {
                walk.done.keys += KEYS_PER_STEP;
            }
            walk.open = open;
            let done = walk.done.partitions as usize;
            (self.observer)(Event::Read(done, walk.partitions.len()));
            if self.keeps_checkpoints() && began.elapsed() >= NOTE_EVERY {
                break;
            }
        }
        for load in loads.into_inner().into_rest() {
            work.send(Box::pin(load.send())).await.ok();
        }
        Ok(())
    }

    /// Returns `None` if nothing in the partition has changed between the two backups.
    fn reader<'a>(&'a self, walk: &Walk<'a>, layers: &PartitionLayers<'_>) -> Option<Reader<'a>> {
        let token = self.token().map(|token| token.0);
        let has_changed = layers.saved != layers.other || walk.targets != walk.other_targets;
        has_changed.then(|| Reader {
            saved: SavedKeys::new(self.repository, layers.saved, walk.targets, token),
            other: SavedKeys::new(self.repository, layers.other, walk.other_targets, token),
            count: 0,
            has_ended: false,
        })
    }

    /// Queues the work for the next [`KEYS_PER_STEP`] keys of a partition.
    async fn read_step<'a>(
        &'a self,
        walk: &Walk<'_>,
        reader: &mut Reader<'a>,
        loads: &RefCell<Loads<'a>>,
        work: &mpsc::Sender<Work<'a>>,
    ) -> Result<(), Error> {
        while reader.count < walk.done.keys.saturating_add(KEYS_PER_STEP) {
            let next = reader.saved.next(&mut reader.other).await;
            let Some(saved) = self.unless_damaged(next)? else {
                reader.has_ended = true;
                break;
            };
            reader.count += 1;
            if reader.count <= walk.done.keys {
                continue;
            }
            let job = self.job(saved);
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
                    let job = self.job(absent);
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

    fn job(&self, saved: SavedKey) -> Job<'_> {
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
        let is_begun = is_begun();
        let rules = KeyRules {
            overwrites: match options.mode {
                Mode::Empty if target.has_front_settings => Overwrites::Any,
                Mode::Empty => Overwrites::Unwritten,
                Mode::Missing => Overwrites::Missing,
                Mode::Replace { .. } => Overwrites::Any,
                Mode::Undo(_) | Mode::Since(_) => Overwrites::Expected,
            },
            progress: if is_begun {
                KeyProgress::Begun
            } else {
                KeyProgress::Unknown
            },
            is_new: target.is_empty && !is_begun,
            may_be_lacking: self.backup.may_lack_keys_of(&target.saved.name),
            allows_oversell: options.allows_oversell || self.follows_elsewhere(index),
            is_dry_run: options.is_dry_run,
            key_bytes: key.partition.len() + key.sort.len(),
        };
        let mut machine =
            KeyRestore::new(&target.saved, contents, other, rules, self.time.now_ms());
        if target.is_continued {
            machine.read_first();
        }
        Job {
            restore: self,
            index,
            key,
            machine,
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

/// The meaning of a stored [`Checkpoint`] depends on this number.
const PARTITIONS_AT_ONCE: usize = 8;
const KEYS_PER_STEP: u64 = 128;
const KEYS_AT_ONCE: usize = 64;
const NOTE_EVERY: Duration = Duration::from_secs(2);
const CONTINUES: &str =
    "the keys before the checkpoint of an interrupted run are not counted again";
const LEFT_OUT: &str = "the interrupted run could not restore every key: a restore with --replace \
                        --dry-run lists the keys that differ";
