//! Prunes of a repository in memory, whose storage gives one wrong answer.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use object_store::{
    CopyOptions, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

use super::{DAY_MS, Retention, discard, prune};
use crate::mutants::{Mutant, assert_catches};
use crate::repository::{BackupId, Chunk, Folder, Manifest, Partition, Repository};
use crate::verify::verify;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Failed,
    /// A listing or an object is empty.
    Short,
    /// The answer is from before the last backup.
    Stale,
}

/// A storage whose call number `at` goes wrong.
#[derive(Debug)]
struct Faulty {
    objects: Arc<InMemory>,
    older: InMemory,
    fault: Fault,
    at: usize,
    calls: Arc<AtomicUsize>,
}

impl Faulty {
    fn fault(&self) -> Option<Fault> {
        (self.calls.fetch_add(1, Relaxed) == self.at).then_some(self.fault)
    }
}

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at call {}", self.fault, self.at)
    }
}

fn failure() -> object_store::Error {
    let store = "faulty";
    let source = "not now".into();
    object_store::Error::Generic { store, source }
}

#[async_trait]
impl ObjectStore for Faulty {
    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        match self.fault() {
            None => self.objects.get_opts(path, options).await,
            Some(Fault::Failed) => Err(failure()),
            Some(Fault::Stale) => self.older.get_opts(path, options).await,
            Some(Fault::Short) => Ok(GetResult {
                payload: GetResultPayload::Stream(stream::empty().boxed()),
                ..self.objects.get_opts(path, options).await?
            }),
        }
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        match self.fault() {
            None => self.objects.list(prefix),
            Some(Fault::Failed) => stream::iter([Err(failure())]).boxed(),
            Some(Fault::Stale) => self.older.list(prefix),
            Some(Fault::Short) => stream::empty().boxed(),
        }
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        match self.fault() {
            None => self.objects.delete_stream(paths),
            Some(_) => stream::iter([Err(failure())]).boxed(),
        }
    }

    async fn put_opts(&self, _: &Path, _: PutPayload, _: PutOptions) -> Result<PutResult> {
        Err(failure())
    }

    async fn put_multipart_opts(
        &self,
        _: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        Err(failure())
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        Err(failure())
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(failure())
    }
}

/// Writes a manifest with a new chunk and the parent's last chunk.
async fn add(
    repository: &Repository,
    folder: Folder,
    id: u64,
    parent: Option<&Manifest>,
) -> Manifest {
    let (name, bytes) = repository.put_chunk(BackupId(id), &[]).await.unwrap();
    let new = Chunk {
        name,
        bytes,
        first_token: 0,
    };
    let shared = parent.and_then(|parent| parent.chunks().last().cloned());
    let mut manifest = Manifest::new(BackupId(id), ring::ClusterId(1), 0);
    manifest.ended_ms = id;
    manifest.partitions = vec![Partition {
        layers: vec![shared.into_iter().chain([new]).collect()],
        ..Partition::default()
    }];
    repository.put_manifest(folder, &manifest).await.unwrap();
    manifest
}

async fn change(repository: &Repository, id: u64, edit: impl Fn(&mut Manifest)) {
    let mut manifest = repository.backup(BackupId(id)).await.unwrap();
    edit(&mut manifest);
    repository
        .put_manifest(Folder::Backups, &manifest)
        .await
        .unwrap();
}

/// Prunes during a backup run, injecting a fault at call `at`. Returns whether all retained data is
/// intact, or `None` if the prune made too few calls to hit the fault.
async fn survives(fault: Fault, at: usize) -> Option<bool> {
    let objects = Arc::new(InMemory::new());
    let sound = Repository::of(Arc::clone(&objects));
    let first = add(&sound, Folder::Backups, 1, None).await;
    let second = add(&sound, Folder::Backups, 2, Some(&first)).await;
    let third = add(&sound, Folder::Backups, 3, Some(&second)).await;
    let older = objects.fork();
    add(&sound, Folder::Backups, 4, Some(&third)).await;
    let run = add(&sound, Folder::Running, 5, Some(&first)).await;
    let calls = Arc::default();
    let faulty = Faulty {
        objects,
        older,
        fault,
        at,
        calls: Arc::clone(&calls),
    };
    let retention = Retention {
        last: 2,
        ..Retention::default()
    };
    prune(&Repository::of(faulty), retention, false).await.ok();
    let left = verify(&sound, None, true).await.unwrap();
    let inventory = sound.inventory().await.unwrap();
    let is_whole = left.damage.is_empty()
        && left.backups.ends_with(&[BackupId(3), BackupId(4)])
        && run.chunks().all(|chunk| inventory.check(chunk).is_ok());
    (calls.load(Relaxed) > at).then_some(is_whole)
}

#[test]
fn no_single_wrong_answer_deletes_what_is_needed() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    assert_catches(Mutant::OneListingTrusted, || {
        [Fault::Failed, Fault::Short, Fault::Stale]
            .into_iter()
            .all(|fault| {
                let mut results = (0..).map_while(|at| runtime.block_on(survives(fault, at)));
                results.all(|is_whole| is_whole)
            })
    });
}

#[test]
fn the_newest_and_the_last_of_each_day_stay() {
    let all = [0, 1, DAY_MS, DAY_MS + 1, 5 * DAY_MS, 5 * DAY_MS + 1].map(BackupId);
    let kept = |last, daily| {
        let retention = Retention {
            last,
            daily,
            ..Retention::default()
        };
        Vec::from_iter(retention.choose(&all))
    };
    assert_eq!(kept(0, 0), [all[5]]);
    assert_eq!(kept(2, 2), [all[3], all[4], all[5]]);
    assert_eq!(kept(0, 9), [all[1], all[3], all[5]]);
}

#[tokio::test]
async fn a_backup_dated_in_the_future_is_pruned_by_rank() {
    let repository = Repository::of(InMemory::new());
    let future = 400 * DAY_MS;
    add(&repository, Folder::Backups, future, None).await;
    for day in 1..4 {
        add(&repository, Folder::Backups, day * DAY_MS, None).await;
        change(&repository, day * DAY_MS, |manifest| {
            manifest.rank = Some(BackupId(future + day));
        })
        .await;
    }
    assert_eq!(repository.newest(None).await.unwrap().id.0, 3 * DAY_MS);
    assert_eq!(
        repository.backup_before(2 * DAY_MS).await.unwrap().id.0,
        2 * DAY_MS
    );
    assert_eq!(
        repository.newest_age_ms(4 * DAY_MS).await.unwrap(),
        Some(DAY_MS)
    );
    let retention = Retention {
        daily: 3,
        ..Retention::default()
    };
    let pruned = prune(&repository, retention, false).await.unwrap();
    assert_eq!(pruned.deleted, [BackupId(future)]);
}

#[tokio::test]
async fn the_newest_complete_backup_stays_and_an_overtaken_run_goes() {
    let objects = Arc::new(InMemory::new());
    let repository = Repository::of(Arc::clone(&objects));
    for id in [1, 2, 4, 5] {
        add(&repository, Folder::Backups, id, None).await;
        change(&repository, id, |manifest| {
            manifest.unconfirmed = (id > 2).into();
        })
        .await;
    }
    add(&repository, Folder::Running, 3, None).await;
    let pruned = prune(&repository, Retention::default(), false)
        .await
        .unwrap();
    assert_eq!(pruned.complete, [BackupId(2)]);
    assert_eq!(pruned.deleted, [1, 4].map(BackupId));
    let left: Vec<_> = objects.list(None).try_collect().await.unwrap();
    assert_eq!(left.len(), 4);
}

#[tokio::test]
async fn incomplete_backups_displace_no_complete_one_and_keep_what_was_being_restored() {
    let repository = Repository::of(InMemory::new());
    for id in 1..=8 {
        add(&repository, Folder::Backups, id, None).await;
    }
    for (id, restored) in [(3, 1), (7, 3), (8, 3)] {
        change(&repository, id, |manifest| {
            manifest.restoring = [("b".to_owned(), [BackupId(restored)].into())].into();
        })
        .await;
    }
    let retention = Retention {
        last: 2,
        ..Retention::default()
    };
    let pruned = prune(&repository, retention, false).await.unwrap();
    assert_eq!(pruned.complete, [5, 6].map(BackupId));
    assert_eq!(pruned.restored, [3, 1].map(BackupId));
    assert_eq!(pruned.deleted, [2, 4].map(BackupId));
}

#[tokio::test]
async fn the_placeholders_in_a_manifest_of_0_6_0_are_ignored() {
    let repository = Repository::of(InMemory::new());
    let mut manifest = Manifest::new(BackupId(2), ring::ClusterId(1), 0);
    manifest.restoring = [("b".to_owned(), [BackupId(1)].into())].into();
    let mut stored = manifest.clone();
    stored.omitted_regions = ["(all, because a restore was unfinished)".to_owned()].into();
    stored.larger.push((BackupId(1), 0));
    repository
        .put_manifest(Folder::Backups, &stored)
        .await
        .unwrap();
    assert_eq!(repository.backup(manifest.id).await.unwrap(), manifest);
}

#[tokio::test(start_paused = true)]
async fn storage_timeouts_grow_up_to_a_limit() {
    for (minutes, succeeds) in [(10, true), (30, false)] {
        let config = ThrottleConfig {
            wait_put_per_call: Duration::from_secs(60 * minutes),
            ..ThrottleConfig::default()
        };
        let repository = Repository::of(ThrottledStore::new(InMemory::new(), config));
        assert_eq!(repository.put("a", b"x").await.is_ok(), succeeds);
    }
}

#[tokio::test]
async fn a_discarded_run_leaves_only_what_a_later_one_relies_on() {
    let repository = Repository::of(InMemory::new());
    let failed = add(&repository, Folder::Running, 1, None).await;
    repository.put_chunk(failed.id, &[]).await.unwrap();
    let later = add(&repository, Folder::Running, 2, Some(&failed)).await;
    discard(&repository, failed.id).await.unwrap();
    let mut left = repository.inventory().await.unwrap();
    assert_eq!(left.0.len(), 2);
    left.remove(&later);
    assert!(left.0.is_empty());
}
