//! Takes a backup.

mod begin;
mod feed;
mod owners;
mod partition;
mod publish;
mod restores;
mod strong;
mod survey;
mod volume;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;

use crate::clock::{self, millis};
use crate::cluster_time::ClusterTime;
use crate::error::Error;
use crate::layers::bytes_of;
use crate::prune::discard;
use crate::repository::{BackupId, Folder, Manifest, Partition, Repository, run_of};
use begin::{Earlier, begin};
use owners::Nodes;
use restores::Restores;
use starling::Client;
use starling::wire::{BackupPage, MAX_KEEP_MS};
use strong::StrongReads;

pub use feed::{Feed, FeedError, FeedMap, FeedStep};
pub use survey::Silent;

/// How to take a backup.
#[derive(Debug, Clone, Default)]
pub struct CreateOptions {
    /// How long the owners keep a journal of changes, which lets the next backup be incremental.
    /// Clamped to between ten minutes and a week.
    pub keep_journal: Duration,
    /// The maximum read rate from the cluster, in bytes per second.
    pub rate: Option<u64>,
    /// Whether to share no object with earlier backups.
    pub is_full: bool,
    /// Whether to accept a repository whose earlier backups come from another cluster.
    pub is_new_cluster: bool,
    /// The regions whose latest writes the backup may lack.
    pub without_regions: BTreeSet<String>,
}

/// A progress report from a running backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The backup reuses the partitions that this interrupted run completed.
    Resumes(BackupId),
    /// The repository is empty.
    First,
    /// The total number of bytes read so far.
    Read(u64),
    /// A partition is complete.
    Finished {
        /// The number of completed partitions.
        done: usize,
        /// The total number of partitions.
        all: usize,
    },
    /// A problem that does not stop the backup.
    Warning(String),
}

/// The state of a backup run, shared by the tasks that read its partitions.
struct Run<'a> {
    id: BackupId,
    repository: &'a Repository,
    nodes: &'a Nodes<'a>,
    /// The manifest so far. Unfinished partitions still have the parent's layers and cursor.
    manifest: RefCell<Manifest>,
    /// When the next checkpoint of the manifest is due. `None` while a checkpoint is being written.
    save_at: Cell<Option<Instant>>,
    earlier: Earlier,
    /// The state of restores before the first partition was read.
    restores: Restores,
    strong: StrongReads,
    time: ClusterTime,
    report: &'a dyn Fn(Progress),
    rate: Option<u64>,
    read_bytes: Cell<u64>,
    /// When the rate allows the next page.
    paced_until: Cell<Instant>,
}

/// Takes a backup, which holds every write that a majority has acknowledged before this call.
///
/// # Errors
/// If a partition cannot be read, or the repository cannot be used. Earlier backups are unharmed,
/// and the next call continues.
pub async fn create(
    repository: &Repository,
    client: &Client,
    options: &CreateOptions,
    report: &dyn Fn(Progress),
) -> Result<Manifest, Error> {
    owners::check_omitted(client, &options.without_regions)?;
    let nodes = Nodes::new(
        client,
        millis(options.keep_journal).clamp(MIN_KEEP_MS, MAX_KEEP_MS),
        &options.without_regions,
    );
    for _ in 0..RUNS {
        let run = Run::begin(repository, &nodes, options, report).await?;
        match run.finish().await {
            Ok(Some(manifest)) => return Ok(manifest),
            Ok(None) => {}
            Err(error) => {
                // Free the failed run's chunks, or the repository would stay full.
                if matches!(error, Error::Full(_)) {
                    discard(repository, run.id).await.ok();
                }
                return Err(error);
            }
        }
    }
    Err(Error::Refused(
        "backups that started later keep finishing first; this backup was not made: run one \
         backup at a time"
            .to_owned(),
    ))
}

impl<'a> Run<'a> {
    async fn begin(
        repository: &'a Repository,
        nodes: &'a Nodes<'a>,
        options: &CreateOptions,
        report: &'a dyn Fn(Progress),
    ) -> Result<Self, Error> {
        let time = ClusterTime::ask(nodes.client).await?;
        let map = nodes.client.topology();
        let bits = map.ring().layout().q_bits().into();
        let mut manifest = Manifest {
            buckets: nodes.buckets().await?,
            omitted_regions: options.without_regions.clone(),
            forming: map.forming(),
            ..Manifest::new(BackupId(time.now_ms()), map.cluster(), bits)
        };
        let earlier = begin(repository, nodes, &mut manifest, options, report).await?;
        let restores = Restores::read(nodes.client, &manifest.buckets).await;
        Ok(Self {
            id: manifest.id,
            repository,
            nodes,
            manifest: RefCell::new(manifest),
            save_at: Cell::new(Some(clock::now() + SAVE_EVERY)),
            earlier,
            restores,
            strong: StrongReads::new(!options.without_regions.is_empty()),
            time,
            report,
            rate: options.rate,
            read_bytes: Cell::new(0),
            paced_until: Cell::new(clock::now()),
        })
    }

    /// Reads all partitions and publishes the manifest. Returns `None` if a backup that started
    /// later finished first.
    async fn finish(&self) -> Result<Option<Manifest>, Error> {
        let counts: BTreeSet<u8> = self
            .manifest
            .borrow()
            .buckets
            .iter()
            .map(|bucket| bucket.n)
            .collect();
        self.manifest
            .borrow_mut()
            .partitions
            .retain(|partition| counts.contains(&partition.n));
        self.read_all(&counts).await?;
        let mut manifest = self.manifest.borrow().clone();
        // A bucket that was emptied meanwhile has another id, so its old keys do not come back.
        manifest.buckets = self.nodes.buckets().await?;
        manifest.buckets.retain(|bucket| counts.contains(&bucket.n));
        if manifest
            .forming
            .is_some_and(|forming| Some(forming) != self.nodes.client.topology().forming())
        {
            return Err(Error::Refused(
                "the cluster has formed again during the backup; no backup was made".to_owned(),
            ));
        }
        manifest.revoked_keys = self.nodes.revoked_keys().await?;
        manifest.access = self.nodes.access_rules().await;
        let restores = Restores::read(self.nodes.client, &manifest.buckets).await;
        manifest.restoring = restores.since(&self.restores, &manifest.buckets, self.report);
        let added = manifest
            .chunks()
            .filter(|chunk| run_of(&chunk.name) == Some(self.id));
        manifest.added_bytes = added.map(|chunk| chunk.bytes).sum();
        manifest.ended_ms = self.time.now_ms().max(self.id.0);
        let Earlier {
            backups, previous, ..
        } = &self.earlier;
        let warning = previous
            .as_ref()
            .and_then(|previous| volume::compare(&mut manifest, previous));
        if !publish::publish(self.repository, &manifest, backups, self.report).await? {
            return Ok(None);
        }
        warning.into_iter().for_each(|text| self.warn(text));
        Ok(Some(manifest))
    }

    async fn read_all(&self, counts: &BTreeSet<u8>) -> Result<(), Error> {
        let partitions = self.nodes.client.topology().partitions();
        let all = counts
            .iter()
            .flat_map(|&n| (0..partitions).map(move |number| (n, number)));
        let count = all.clone().count();
        let done = Cell::new(0);
        let reads = all.map(async |(n, number)| {
            let earlier = self.manifest.borrow().partition(n, number).cloned();
            let new = Partition {
                n,
                number,
                ..Partition::default()
            };
            let partition = partition::back_up(self, earlier.unwrap_or(new)).await?;
            self.manifest.borrow_mut().set_partition(partition);
            // Save inside this future, so that the other partitions are still polled. Otherwise
            // their owners would appear unresponsive.
            self.save_if_due().await?;
            done.update(|count| count + 1);
            (self.report)(Progress::Finished {
                done: done.get(),
                all: count,
            });
            Ok(())
        });
        let reads = stream::iter(reads).buffer_unordered(PARTITIONS_AT_ONCE);
        reads.try_collect().await
    }

    /// Checkpoints the manifest when due, so that the next run can resume after an interruption.
    async fn save_if_due(&self) -> Result<(), Error> {
        let began = clock::now();
        if self.save_at.get().is_some_and(|due| due <= began) {
            self.save_at.set(None);
            let manifest = self.manifest.borrow().clone();
            self.repository
                .put_manifest(Folder::Running, &manifest)
                .await?;
            // A large manifest or a slow repository must not take most of the time.
            self.save_at
                .set(Some(clock::now() + SAVE_EVERY.max(20 * began.elapsed())));
        }
        Ok(())
    }

    /// Records a page's size and term, then sleeps to enforce the rate limit.
    async fn handle_page(&self, page: &BackupPage) {
        let bytes = page.entries.iter().map(bytes_of).sum::<usize>() as u64;
        let term = self.manifest.borrow().term.max(page.term);
        self.manifest.borrow_mut().term = term;
        self.read_bytes.update(|all| all + bytes);
        (self.report)(Progress::Read(self.read_bytes.get()));
        if let Some(micros) = self
            .rate
            .and_then(|rate| (bytes * 1_000_000).checked_div(rate))
        {
            self.paced_until
                .update(|until| until.max(clock::now()) + Duration::from_micros(micros));
            tokio::time::sleep_until(self.paced_until.get()).await;
        }
    }

    fn warn(&self, text: String) {
        (self.report)(Progress::Warning(text));
    }
}

/// The minimum journal retention. Even a full backup needs the journal, for changes made during its
/// scan.
const MIN_KEEP_MS: u64 = 600_000;
const RUNS: usize = 3;
const PARTITIONS_AT_ONCE: usize = 4;
const SAVE_EVERY: Duration = Duration::from_millis(500);
