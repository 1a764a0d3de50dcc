//! Restores a backup, or a part of it, by ordinary writes.

mod begun;
mod fields;
mod job;
mod key;
mod loads;
mod plan;
mod saved;
mod targets;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use futures_util::future::{LocalBoxFuture, try_join};
use futures_util::{TryStreamExt, stream};
use tokio::sync::{Semaphore, mpsc};
use xxhash_rust::xxh3::xxh3_128;

use crate::clock::wall_ms;
use crate::error::Error;
use crate::repository::{Layer, Manifest, Repository};
use begun::Begun;
use job::Job;
use loads::Loads;
use ring::{BucketId, QBits, Token};
use saved::SavedKeys;
use starling::wire::Content;
use starling::{Client, Key};
use targets::Target;

pub use key::{KeyRestore, KeyRules, RestoreStep, RestoreWrite};

/// What to restore, and how.
#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    /// `None` for all buckets.
    pub selection: Option<Selection>,
    /// Which keys are written.
    pub mode: Mode,
    /// Whether a live bounded counter may be raised.
    pub allows_oversell: bool,
    /// Whether to leave out what missing and damaged objects hold, instead of stopping.
    pub skips_damage: bool,
    /// Whether to report what would change, and write nothing.
    pub is_dry_run: bool,
    /// The file that lists half-written keys, for [`Mode::Missing`] and [`Mode::Undo`].
    pub progress_file: PathBuf,
}

/// One bucket of a backup, or some of its keys.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// Its name in the backup.
    pub bucket: String,
    /// Its name in the cluster, if that is another one.
    pub into: Option<String>,
    /// Only the keys with this partition key.
    pub key: Option<Vec<u8>>,
    /// Only those with this sort key.
    pub sort: Option<Vec<u8>>,
}

/// Which keys a restore writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Mode {
    /// All, into buckets that have none.
    #[default]
    Empty,
    /// Those that do not exist.
    Missing,
    /// Those that differ.
    Replace {
        /// Whether to delete the keys that the backup lacks.
        deletes_extra: bool,
    },
    /// Those that changed between the backup and this later one, and have not changed since.
    Undo(Box<Manifest>),
}

/// What a restore reports while it works.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// It creates a bucket or changes its defaults, or would.
    Bucket(&'a str),
    /// It has read so many of so many partitions.
    Read(usize, usize),
    /// It leaves out the rest of a partition, because of this object.
    Skipped(&'a Error),
    /// It is about to send a write.
    Writing,
    /// It is done with a key of a bucket.
    Key(&'a str, &'a Key, &'a Outcome),
}

/// What has become of a key, or would.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It did not exist.
    Created,
    /// It had other contents.
    Replaced,
    /// The backup does not have it.
    Deleted,
    /// It was as in the backup already.
    Equal,
    /// It differs, and the mode leaves it alone.
    Kept,
    /// It still differs, for this reason.
    Failed(String),
}

impl Outcome {
    /// Returns whether the key is written.
    #[must_use]
    pub fn writes(&self) -> bool {
        matches!(self, Self::Created | Self::Replaced | Self::Deleted)
    }
}

/// What the keys of a restore share.
struct Restore<'a> {
    repository: &'a Repository,
    client: &'a Client,
    backup: &'a Manifest,
    options: &'a RestoreOptions,
    observer: &'a dyn Fn(Event<'_>),
    targets: Vec<Target>,
    begun: RefCell<Begun>,
    load_turns: Semaphore,
}

type Work<'a> = LocalBoxFuture<'a, Result<(), Error>>;

/// Restores a backup. It is not atomic, and can be repeated.
///
/// # Errors
/// If the options do not suit the buckets, an object is missing or damaged, or the cluster takes no
/// writes. A key that alone cannot be written is only reported.
pub async fn restore(
    repository: &Repository,
    client: &Client,
    backup: &Manifest,
    options: &RestoreOptions,
    observer: &dyn Fn(Event<'_>),
) -> Result<(), Error> {
    let restore = Restore {
        repository,
        client,
        backup,
        options,
        observer,
        targets: targets::check(client, backup, options).await?,
        begun: RefCell::new(Begun::read(&options.progress_file)?),
        load_turns: Semaphore::new(LOADS_AT_ONCE),
    };
    let (inventory, partitions) = (repository.inventory().await?, restore.partitions());
    for layers in partitions
        .iter()
        .flatten()
        .filter(|_| !options.skips_damage)
    {
        layers
            .iter()
            .flatten()
            .try_for_each(|it| inventory.check(it))?;
    }
    for target in &restore.targets {
        target.describe().inspect(|it| observer(Event::Bucket(it)));
        if !options.is_dry_run {
            target.prepare(client, backup.term).await?;
        }
    }
    let (sender, receiver) = mpsc::channel(KEYS_AT_ONCE);
    let work = stream::unfold(receiver, async |mut it| Some((Ok(it.recv().await?), it)));
    let writing = work.try_buffer_unordered(KEYS_AT_ONCE).try_collect::<()>();
    try_join(restore.read(&partitions, sender), writing).await?;
    restore.begun.into_inner().finish()
}

impl Restore<'_> {
    /// Returns the layers of each partition that has keys to restore, in the backup and in the
    /// later one.
    fn partitions(&self) -> Vec<[&[Layer]; 2]> {
        let bits = QBits::new(self.backup.partition_bits).ok();
        let only = self
            .token()
            .zip(bits)
            .map(|(token, bits)| bits.partition(token).0);
        let counts: BTreeSet<_> = self.targets.iter().map(|it| it.saved.n).collect();
        let all = self.backup.partitions.iter();
        all.filter(|it| counts.contains(&it.n) && only.is_none_or(|only| only == it.number))
            .map(|it| {
                let later = self
                    .later()
                    .and_then(|later| later.partition(it.n, it.number));
                [&it.layers[..], later.map_or(&[][..], |it| &it.layers)]
            })
            .collect()
    }

    /// Reads all keys, and sends the work for them.
    async fn read<'a>(
        &'a self,
        partitions: &[[&[Layer]; 2]],
        work: mpsc::Sender<Work<'a>>,
    ) -> Result<(), Error> {
        let ids = [Some(self.backup), self.later()].map(|manifest| {
            let targets = self.targets.iter().enumerate();
            let ids =
                targets.filter_map(|(at, it)| Some((manifest?.bucket(&it.saved.name)?.id, at)));
            ids.collect::<BTreeMap<_, _>>()
        });
        let deletes_extra = self.options.mode
            == Mode::Replace {
                deletes_extra: true,
            };
        let (mut loads, mut seen) = (Loads::default(), BTreeSet::new());
        for (done, layers) in partitions.iter().enumerate() {
            let token = self.token().map(|it| it.0);
            let [mut keys, mut later] =
                [0, 1].map(|at| SavedKeys::new(self.repository, layers[at], &ids[at], token));
            while let Some(saved) = self.unless_damaged(keys.next(&mut later).await)? {
                let at = saved.target;
                let job = self.job(&self.targets[at], saved.key, [saved.contents, saved.later]);
                if !self.selects(&job.key) || !job.machine.is_needed() {
                    continue;
                }
                if deletes_extra {
                    seen.insert(self.hash(job.target, &job.key));
                }
                if let Some(next) = self.work(at, job, &mut loads) {
                    // If the receiver is gone, its error ends the restore.
                    work.send(next).await.ok();
                }
            }
            (self.observer)(Event::Read(done + 1, partitions.len()));
        }
        for load in loads.into_rest() {
            work.send(Box::pin(load.send(self))).await.ok();
        }
        if deletes_extra {
            self.delete_extra(&seen, &work).await?;
        }
        Ok(())
    }

    async fn delete_extra<'a>(
        &'a self,
        seen: &BTreeSet<u128>,
        work: &mpsc::Sender<Work<'a>>,
    ) -> Result<(), Error> {
        for target in self.targets.iter().filter(|it| !it.is_empty) {
            let mut keys = self.client.bucket(&target.name).keys();
            while let Some(key) = keys.try_next().await? {
                if self.selects(&key) && !seen.contains(&self.hash(target, &key)) {
                    let job = self.job(target, key, Default::default());
                    work.send(Box::pin(job.run())).await.ok();
                }
            }
        }
        Ok(())
    }

    fn unless_damaged<T>(&self, read: Result<Option<T>, Error>) -> Result<Option<T>, Error> {
        match read {
            Err(error) if error.is_damage() && self.options.skips_damage => {
                (self.observer)(Event::Skipped(&error));
                Ok(None)
            }
            read => read,
        }
    }

    /// Returns the job for a key with its contents in the backup, and in the later one.
    fn job<'a>(&'a self, target: &'a Target, key: Key, contents: [Vec<Content>; 2]) -> Job<'a> {
        let rules = KeyRules {
            keeps_changes: matches!(self.options.mode, Mode::Missing | Mode::Undo(_)),
            is_begun: self.begun.borrow().contains(|| self.hash(target, &key)),
            is_new: target.is_empty,
            allows_oversell: self.options.allows_oversell,
            is_dry_run: self.options.is_dry_run,
        };
        Job {
            restore: self,
            target,
            key,
            machine: KeyRestore::new(&target.saved, contents, rules, wall_ms()),
        }
    }

    /// Returns the work for a key: its own, a load that it has filled, or none yet.
    fn work<'a>(&'a self, at: usize, job: Job<'a>, loads: &mut Loads) -> Option<Work<'a>> {
        let Some(step) = job.machine.only_write().filter(Loads::takes) else {
            return Some(Box::pin(job.run()));
        };
        let map = self.client.topology();
        let bucket = BucketId::of_name(&job.target.name);
        let token = map.ring().token(bucket, &job.key.partition);
        let load = loads.add((at, map.ring().partition(token).0), job.key, step)?;
        Some(Box::pin(load.send(self)))
    }

    fn later(&self) -> Option<&Manifest> {
        match &self.options.mode {
            Mode::Undo(later) => Some(later),
            _ => None,
        }
    }

    /// Returns the token that the selected keys had in the cluster of the backup.
    fn token(&self) -> Option<Token> {
        let selection = self.options.selection.as_ref()?;
        let partition_key = selection.key.as_ref()?;
        Some(Token::of(
            self.backup.cluster,
            BucketId::of_name(&selection.bucket),
            partition_key,
        ))
    }

    fn selects(&self, key: &Key) -> bool {
        let is =
            |wanted: &Option<Vec<u8>>, found: &[u8]| wanted.as_ref().is_none_or(|it| it == found);
        let selection = self.options.selection.as_ref();
        selection.is_none_or(|it| is(&it.key, &key.partition) && is(&it.sort, &key.sort))
    }

    /// The r and w of a restore, whatever the defaults of the bucket are.
    fn majority(&self, target: &Target, key: &Key) -> u8 {
        let owners = self.client.topology().owners(&target.name, key);
        u8::try_from(owners.iter().count() / 2 + 1).unwrap_or(u8::MAX)
    }

    /// Returns a hash of a key that no other backup or cluster gives it.
    fn hash(&self, target: &Target, key: &Key) -> u128 {
        let named = (
            self.backup.id,
            self.client.topology().cluster(),
            &target.name,
            key,
        );
        xxh3_128(&rmp_serde::to_vec(&named).unwrap_or_default())
    }

    fn report(&self, target: &Target, key: &Key, outcome: &Outcome) {
        (self.observer)(Event::Key(&target.name, key, outcome));
    }
}

const KEYS_AT_ONCE: usize = 64;
const LOADS_AT_ONCE: usize = 12;
