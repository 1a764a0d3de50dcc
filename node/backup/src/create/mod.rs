//! Takes a backup.

mod feed;
mod owners;
mod partition;
mod survey;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;

use crate::clock::{self, millis, wall_ms};
use crate::error::Error;
use crate::layers::bytes_of;
use crate::repository::{BackupId, Folder, Manifest, Partition, Repository, run_of};
use owners::Nodes;
use starling::Client;
use starling::wire::{BackupPage, MAX_KEEP_MS};

pub use feed::{Feed, FeedError, FeedMap, FeedStep};
pub use survey::Silent;

/// How to take a backup.
#[derive(Debug, Clone, Default)]
pub struct CreateOptions {
    /// For how long the owners remember what changes, so that the next backup reads only that. It
    /// is ten minutes at least, and a week at most.
    pub keep_journal: Duration,
    /// How many bytes to read from the cluster in a second.
    pub rate: Option<u64>,
    /// Whether to share no object with earlier backups.
    pub is_full: bool,
    /// Whether the backups so far may be of another cluster.
    pub is_new_cluster: bool,
    /// The regions whose latest writes the backup may lack.
    pub without_regions: BTreeSet<String>,
}

/// What a run reports while it works.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// It continues from the partitions that an interrupted run has finished.
    Resumes(BackupId),
    /// The repository is empty.
    First,
    /// It has read so many bytes in all.
    Read(u64),
    /// It has finished a partition.
    Finished {
        /// How many are finished.
        done: usize,
        /// How many there are.
        all: usize,
    },
    /// Something is wrong, and it continues.
    Warning(String),
}

/// What the partitions of a run share.
struct Run<'a> {
    id: BackupId,
    repository: &'a Repository,
    nodes: Nodes<'a>,
    /// The partitions that are not finished are those of its parent.
    manifest: RefCell<Manifest>,
    /// The names of the buckets by their ids; `None` for those that were emptied or dropped.
    names: RefCell<BTreeMap<u64, Option<String>>>,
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
    let map = client.topology();
    let mut manifest = Manifest {
        id: BackupId(wall_ms()),
        ended_ms: 0,
        cluster: map.cluster(),
        partition_bits: map.ring().layout().q_bits().into(),
        buckets: nodes.buckets().await?,
        unheard: BTreeSet::new(),
        omitted_regions: options.without_regions.clone(),
        unreadable: 0,
        changes: 0,
        added_bytes: 0,
        term: 0,
        ..Manifest::new(BackupId(0), map.cluster(), 0)
    };
    begin(repository, &mut manifest, options, report).await?;
    let counts: BTreeSet<u8> = manifest.buckets.iter().map(|it| it.n).collect();
    manifest.partitions.retain(|it| counts.contains(&it.n));
    let run = Run {
        id: manifest.id,
        repository,
        nodes,
        names: RefCell::default(),
        manifest: RefCell::new(manifest),
        report,
        rate: options.rate,
        read_bytes: Cell::new(0),
        paced_until: Cell::new(clock::now()),
    };
    run.read_all(&counts, map.partitions()).await?;
    let mut manifest = run.manifest.into_inner();
    // A bucket that was emptied meanwhile has another id, so its old keys do not come back.
    manifest.buckets = run.nodes.buckets().await?;
    manifest.buckets.retain(|it| counts.contains(&it.n));
    let inventory = repository.inventory().await?;
    manifest.chunks().try_for_each(|it| inventory.check(it))?;
    let added = manifest
        .chunks()
        .filter(|it| run_of(&it.name) == Some(manifest.id));
    manifest.added_bytes = added.map(|it| it.bytes).sum();
    manifest.ended_ms = wall_ms().max(manifest.id.0);
    repository.put_manifest(Folder::Backups, &manifest).await?;
    repository
        .delete(&Folder::Running.name_of(manifest.id))
        .await?;
    Ok(manifest)
}

/// Gives a manifest its name and the partitions of its parent, and announces the run to `prune`.
async fn begin(
    repository: &Repository,
    manifest: &mut Manifest,
    options: &CreateOptions,
    report: &dyn Fn(Progress),
) -> Result<(), Error> {
    let mut all = BTreeMap::new();
    for folder in [Folder::Running, Folder::Backups] {
        all.extend(
            repository
                .manifests(folder)
                .await?
                .into_keys()
                .map(|id| (id, folder)),
        );
    }
    // The order of the names is that of the backups, also if this clock is behind.
    manifest.id = all.last_key_value().map_or(manifest.id, |(last, _)| {
        manifest.id.max(BackupId(last.0 + 1))
    });
    if all.is_empty() {
        report(Progress::First);
    }
    let (mut parent, is_new) = (None, options.is_new_cluster && !manifest.buckets.is_empty());
    for (&id, &folder) in all.iter().rev() {
        match repository.manifest(folder, id).await {
            Ok(found) if !found.has_ring_of(manifest) && !is_new => {
                return Err(Error::Refused(format!(
                    "backup {id} is of another cluster; nothing was written: use another \
                     repository, or pass --new-cluster once that backup is restored"
                )));
            }
            Ok(found) => {
                parent = Some((folder, found))
                    .filter(|(_, it)| it.has_ring_of(manifest) && !options.is_full);
                break;
            }
            Err(error) if error.is_damage() => report(Progress::Warning(error.to_string())),
            Err(error) => return Err(error),
        }
    }
    let Some((folder, parent)) = parent else {
        return repository.put_manifest(Folder::Running, manifest).await;
    };
    if folder == Folder::Running {
        report(Progress::Resumes(parent.id));
    }
    (manifest.partitions, manifest.term) = (parent.partitions, parent.term);
    repository.put_manifest(Folder::Running, manifest).await?;
    // A prune that removes the parent from now on sees this run. One that was earlier may not have.
    if !repository.manifests(folder).await?.contains_key(&parent.id) {
        manifest.partitions.clear();
    }
    let inventory = repository.inventory().await?;
    manifest.partitions.retain(|partition| {
        let checked = partition.chunks().try_for_each(|it| inventory.check(it));
        let warn = |error| {
            report(Progress::Warning(format!(
                "{error}; its partition is stored again"
            )));
        };
        checked.map_err(warn).is_ok()
    });
    Ok(())
}

impl Run<'_> {
    async fn read_all(&self, counts: &BTreeSet<u8>, partitions: u32) -> Result<(), Error> {
        let all = counts
            .iter()
            .flat_map(|&n| (0..partitions).map(move |number| (n, number)));
        let (count, mut done) = (all.clone().count(), 0);
        let reads = all.map(|(n, number)| {
            let earlier = self.manifest.borrow().partition(n, number).cloned();
            partition::back_up(
                self,
                earlier.unwrap_or_else(|| Partition {
                    n,
                    number,
                    ..Partition::default()
                }),
            )
        });
        let mut finished = stream::iter(reads).buffer_unordered(PARTITIONS_AT_ONCE);
        let mut save_at = clock::now() + SAVE_EVERY;
        while let Some(partition) = finished.try_next().await? {
            self.manifest.borrow_mut().set_partition(partition);
            if save_at <= clock::now() {
                let (began, manifest) = (clock::now(), self.manifest.borrow().clone());
                self.repository
                    .put_manifest(Folder::Running, &manifest)
                    .await?;
                // A large manifest or a slow repository must not take most of the time.
                save_at = clock::now() + SAVE_EVERY.max(20 * began.elapsed());
            }
            done += 1;
            (self.report)(Progress::Finished { done, all: count });
        }
        Ok(())
    }

    /// Counts a page, and waits for as long as the rate demands.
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
                .update(|it| it.max(clock::now()) + Duration::from_micros(micros));
            tokio::time::sleep_until(self.paced_until.get()).await;
        }
    }

    /// Returns the name of a strong bucket. A majority knows of it before it has any row.
    async fn name_of(&self, id: u64) -> Result<Option<String>, Error> {
        if !self.names.borrow().contains_key(&id) {
            let buckets = self
                .nodes
                .buckets()
                .await?
                .into_iter()
                .filter(|it| it.is_strong);
            let mut names = self.names.borrow_mut();
            names.extend(buckets.map(|it| (it.id, Some(it.name))));
            names.entry(id).or_default();
        }
        Ok(self.names.borrow().get(&id).cloned().flatten())
    }

    fn warn(&self, text: String) {
        (self.report)(Progress::Warning(text));
    }
}

/// A run needs the journal itself, for the changes during a scan.
const MIN_KEEP_MS: u64 = 600_000;
const PARTITIONS_AT_ONCE: usize = 4;
const SAVE_EVERY: Duration = Duration::from_millis(500);
