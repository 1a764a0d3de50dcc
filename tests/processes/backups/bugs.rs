//! Each deliberate bug of backups and restores makes its scenario end badly. The library runs in
//! the thread of the test, and other clients act from its callbacks.

use std::cell::Cell;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use futures_util::future::try_join_all;
use tokio::sync::Notify;

use super::single_node;
use backup::mutants::{Mutant, activate};
use backup::{
    CreateOptions, Credentials, Event, Location, Manifest, Mode, Outcome, Progress, Repository,
    RestoreOptions, Retention, Selection,
};
use starling::{Client, Kind};
use starling_tests::cluster::{Cluster, Options, Signal, starling};

const REPLACE: Mode = Mode::Replace {
    deletes_extra: false,
};

/// A bucket `b` in a cluster, and an empty repository.
struct Scene {
    cluster: Cluster,
    client: Client,
    repository: Repository,
}

impl Scene {
    async fn new(kind: Kind) -> anyhow::Result<Self> {
        Self::of(single_node(1).await?, kind).await
    }

    async fn of(cluster: Cluster, kind: Kind) -> anyhow::Result<Self> {
        let client = cluster.client().await?;
        let location = Location::Directory(cluster.directory().join("r"));
        client.create_bucket("b").kind(kind).await?;
        std::fs::create_dir(cluster.directory().join("r"))?;
        let repository = Repository::open(&location, &Credentials::Environment, None).await?;
        Ok(Self {
            cluster,
            client,
            repository,
        })
    }

    async fn create(&self, report: &dyn Fn(Progress)) -> Result<Manifest, backup::Error> {
        backup::create(
            &self.repository,
            &self.client,
            &CreateOptions::default(),
            report,
        )
        .await
    }

    async fn restore(
        &self,
        into: &str,
        mode: Mode,
        observer: &dyn Fn(Event<'_>),
    ) -> anyhow::Result<()> {
        let selection = Selection {
            bucket: "b".to_owned(),
            into: Some(into.to_owned()),
            ..Selection::default()
        };
        let options = RestoreOptions {
            selection: Some(selection),
            mode,
            ..RestoreOptions::default()
        };
        let newest = self.repository.newest(None).await?;
        Ok(backup::restore(&self.repository, &self.client, &newest, &options, observer).await?)
    }

    /// Drops a restore without a mode before its nth write.
    async fn interrupt_restore(&self, into: &str, nth: usize) {
        let writes = Cell::new(0);
        let is_due = Notify::new();
        let observer = |event: Event<'_>| {
            if matches!(event, Event::Writing) && writes.replace(writes.get() + 1) + 1 == nth {
                is_due.notify_one();
            }
        };
        tokio::select! {
            biased;
            () = is_due.notified() => {}
            _ = self.restore(into, Mode::Empty, &observer) => unreachable!(),
        }
    }

    /// Runs a command, while everything in this thread waits.
    fn interject(&self, line: &str) {
        let mut command = Command::new(starling().unwrap());
        command
            .args(["--seed", &self.cluster.url()])
            .args(line.split(' '));
        assert!(command.output().unwrap().status.success(), "{line}");
    }
}

async fn catches(
    mutant: Mutant,
    kind: Kind,
    ends_well: impl AsyncFn(&mut Scene) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    for bug in [None, Some(mutant)] {
        let mut scene = Scene::new(kind).await?;
        activate(bug);
        ensure!(
            ends_well(&mut scene).await? == bug.is_none(),
            "with {bug:?}"
        );
        scene.cluster.finish()?;
    }
    Ok(())
}

#[tokio::test]
async fn a_scan_finds_deletes() -> anyhow::Result<()> {
    catches(Mutant::DeletesMissed, Kind::Value, async |scene| {
        scene.client.bucket("b").put("k", "v").await?;
        scene.create(&drop).await?;
        // With its disk, the only owner loses the key and what the cursor stands for.
        scene.cluster.node(0).kill()?;
        std::fs::remove_dir_all(scene.cluster.node(0).data_directory().join("db")).ok();
        scene.cluster.node(0).start()?;
        scene.cluster.wait_ready().await?;
        scene.create(&drop).await?;
        scene.restore("copy", Mode::Empty, &|_| ()).await?;
        Ok(scene
            .client
            .bucket("copy")
            .keys()
            .collect()
            .await?
            .is_empty())
    })
    .await
}

#[tokio::test]
async fn changes_during_a_scan_are_backed_up() -> anyhow::Result<()> {
    catches(
        Mutant::ChangesInScanIgnored,
        Kind::Register,
        async |scene| {
            // Each value fills a page.
            for sort in ["a", "b", "c"] {
                scene
                    .client
                    .bucket("b")
                    .register(("k", sort))
                    .set(vec![0; 1 << 20])
                    .await?;
            }
            let is_first = Cell::new(true);
            scene
                .create(&|progress| {
                    if matches!(progress, Progress::Read(1..)) && is_first.replace(false) {
                        scene.interject("delete b k --sort a");
                        scene.interject("delete b k --sort c");
                    }
                })
                .await?;
            scene.restore("copy", Mode::Empty, &|_| ()).await?;
            Ok(scene.client.bucket("copy").keys().collect().await? == [("k", "b").into()])
        },
    )
    .await
}

#[tokio::test]
async fn a_prune_spares_a_run() -> anyhow::Result<()> {
    catches(Mutant::PruneIgnoresRunning, Kind::Value, async |scene| {
        scene.create(&drop).await?;
        for key in 0..20 {
            scene.client.bucket("b").put(key.to_string(), "v").await?;
        }
        let stored = Notify::new();
        let report = |progress| {
            if matches!(progress, Progress::Finished { .. }) {
                stored.notify_one();
            }
        };
        let mut run = Box::pin(scene.create(&report));
        tokio::select! { biased; () = stored.notified() => {}, _ = &mut run => unreachable!() }
        backup::prune(&scene.repository, Retention::default(), false).await?;
        Ok(run.await.is_ok())
    })
    .await
}

#[tokio::test]
async fn a_concurrent_write_survives_a_restore() -> anyhow::Result<()> {
    catches(Mutant::RestoreWithoutContext, Kind::Set, async |scene| {
        scene.create(&drop).await?;
        scene.client.bucket("b").set("k").add("extra").await?;
        let observer = |event: Event<'_>| {
            if matches!(event, Event::Writing) {
                scene.interject("sadd b k concurrent");
            }
        };
        scene
            .restore(
                "b",
                Mode::Replace {
                    deletes_extra: true,
                },
                &observer,
            )
            .await?;
        Ok(scene
            .client
            .bucket("b")
            .set("k")
            .members()
            .await?
            .elements()
            == ["concurrent"])
    })
    .await
}

#[tokio::test]
async fn a_counter_gets_its_saved_value() -> anyhow::Result<()> {
    catches(Mutant::CounterAddedNotSet, Kind::Counter, async |scene| {
        let counter = scene.client.bucket("b").counter("k");
        counter.add(5).await?;
        scene.create(&drop).await?;
        counter.add(2).await?;
        scene.restore("b", REPLACE, &|_| ()).await?;
        Ok(counter.read().await?.value() == 5)
    })
    .await
}

#[tokio::test]
async fn a_resumed_restore_completes_a_half_written_key() -> anyhow::Result<()> {
    // It waits for the claim of the interrupted one, so both scenes share that time.
    let mut scenes = [Scene::new(Kind::Set).await?, Scene::new(Kind::Set).await?];
    for scene in &scenes {
        let set = scene.client.bucket("b").set("k");
        // Each time to live needs a write of its own.
        for hours in 1..4 {
            let ttl = Duration::from_secs(hours * 3_600);
            set.add(hours.to_string()).ttl(ttl).await?;
        }
        scene.create(&drop).await?;
        scene.interrupt_restore("copy", 2).await;
    }
    for (scene, bug) in scenes.iter_mut().zip([None, Some(Mutant::BegunKeySkipped)]) {
        activate(bug);
        scene.restore("copy", Mode::Empty, &|_| ()).await?;
        let members = scene.client.bucket("copy").set("k").members().await?;
        ensure!((members.len() == 3) == bug.is_none(), "with {bug:?}");
    }
    scenes
        .into_iter()
        .try_for_each(|scene| scene.cluster.finish())
}

#[tokio::test]
async fn two_restores_at_once_count_once() -> anyhow::Result<()> {
    let scene = Scene::new(Kind::Counter).await?;
    let counter = scene.client.bucket("b").counter("k");
    counter.add(5).await?;
    scene.create(&drop).await?;
    for round in 0..3 {
        let copy = format!("copy-{round}");
        counter.add(2).await?;
        for (into, mode) in [(&*copy, Mode::Empty), ("b", REPLACE)] {
            let restore = || scene.restore(into, mode.clone(), &|_| ());
            let (one, other) = tokio::join!(restore(), restore());
            one.or(other)?;
            ensure!(scene.client.bucket(into).counter("k").read().await?.value() == 5);
        }
    }
    scene.cluster.finish()
}

#[tokio::test]
async fn a_restore_that_hangs_is_taken_over_and_writes_no_more() -> anyhow::Result<()> {
    catches(Mutant::ClaimNotRenewed, Kind::Counter, async |scene| {
        let counter = scene.client.bucket("b").counter("k");
        counter.add(5).await?;
        scene.create(&drop).await?;
        counter.add(2).await?;
        let path = scene.cluster.directory().join("r");
        let observer = |event: Event<'_>| {
            if matches!(event, Event::Writing) {
                scene.interject(&format!("restore {} --replace", path.display()));
            }
        };
        scene.restore("b", REPLACE, &observer).await.ok();
        let client = scene.cluster.client().await?;
        Ok(client.bucket("b").counter("k").read().await?.value() == 5)
    })
    .await
}

#[tokio::test]
async fn a_restore_into_a_new_bucket_keeps_what_programs_write_meanwhile() -> anyhow::Result<()> {
    let scene = Scene::new(Kind::Register).await?;
    for key in ["a", "b", "c"] {
        scene
            .client
            .bucket("b")
            .register(("k", key))
            .set("old")
            .await?;
    }
    scene.create(&drop).await?;
    let is_first = Cell::new(true);
    let kept = Cell::new(0);
    let observer = |event: Event<'_>| match event {
        Event::Writing if is_first.replace(false) => {
            scene.interject("register set copy k new --sort b")
        }
        Event::Key(_, _, Outcome::Kept(_)) => kept.update(|count| count + 1),
        _ => {}
    };
    scene.restore("copy", Mode::Empty, &observer).await?;
    let all = scene
        .client
        .bucket("copy")
        .scan_registers("k")
        .collect()
        .await?;
    let values: Vec<_> = all
        .into_iter()
        .filter_map(|entry| entry.read.into_value())
        .collect();
    ensure!(
        values == ["old", "new", "old"] && kept.get() == 1,
        "{values:?}"
    );
    scene.cluster.finish()
}

#[tokio::test]
async fn a_continued_restore_skips_its_finished_keys_and_writes_in_loads() -> anyhow::Result<()> {
    let scene = Scene::new(Kind::Counter).await?;
    let counter = |bucket, key: u32| scene.client.bucket(bucket).counter(key.to_string());
    try_join_all((0..3_000).map(|key| counter("b", key).add(5).into_future())).await?;
    scene.create(&drop).await?;
    let (steps, is_due) = (Cell::new(0), Notify::new());
    let observer = |event: Event<'_>| match event {
        // The first step takes so long that a checkpoint is due, in the middle of the partitions.
        Event::Read(..) if steps.replace(steps.get() + 1) == 0 => {
            std::thread::sleep(Duration::from_secs(2));
        }
        Event::Key(..) if steps.get() > 1 => is_due.notify_one(),
        _ => {}
    };
    tokio::select! {
        biased;
        () = is_due.notified() => {}
        _ = scene.restore("copy", Mode::Empty, &observer) => unreachable!(),
    }
    let [writes, created, equal] = [0; 3].map(Cell::new);
    let count = |event: Event<'_>| match event {
        Event::Writing => writes.update(|count| count + 1),
        Event::Key(_, _, Outcome::Created) => created.update(|count| count + 1),
        Event::Key(..) => equal.update(|count| count + 1),
        _ => {}
    };
    scene.restore("copy", Mode::Empty, &count).await?;
    let [writes, created, equal] = [writes, created, equal].map(Cell::into_inner);
    ensure!(created > 10 * writes, "{created} keys in {writes} writes");
    ensure!(created + equal < 3_000, "no key was skipped");
    let reads = (0..3_000).map(|key| counter("copy", key).read().into_future());
    let copies = try_join_all(reads).await?;
    ensure!(copies.iter().all(|copy| copy.value() == 5));
    scene.cluster.finish()
}

#[tokio::test]
async fn a_refused_retry_of_a_load_waits_for_the_owner_of_its_first_attempt() -> anyhow::Result<()>
{
    let options = Options {
        partition_bits: 1,
        ..Options::default()
    };
    for bug in [None, Some(Mutant::WritesInFlightIgnored)] {
        let scene = Scene::of(Cluster::start(options.clone()).await?, Kind::Counter).await?;
        scene.client.bucket("b").counter("k").add(5).await?;
        scene.create(&drop).await?;
        let first = scene.client.owners("copy", "k")[0].node;
        let mut nodes = scene.cluster.nodes().iter();
        let first = nodes.find(|node| node.id() == first).unwrap();
        let observer = |event: Event<'_>| {
            if matches!(event, Event::Writing) {
                scene.interject("incr copy k");
                first.signal(Signal::Stop).unwrap();
            }
        };
        activate(bug);
        let restored = scene.restore("copy", Mode::Empty, &observer).await;
        first.signal(Signal::Continue)?;
        let advice = format!("start {}", first.name());
        let waits = format!("{restored:?}").contains(&advice);
        ensure!(waits == bug.is_none(), "with {bug:?}: {restored:?}");
        scene.cluster.finish()?;
    }
    Ok(())
}

#[tokio::test]
async fn a_restore_fails_if_its_bucket_is_emptied_after_its_last_write() -> anyhow::Result<()> {
    let scene = Scene::new(Kind::Value).await?;
    scene.client.bucket("b").put("k", "v").await?;
    scene.create(&drop).await?;
    let observer = |event: Event<'_>| {
        if matches!(event, Event::Key(..)) {
            scene.interject("bucket empty copy --accept-data-loss");
        }
    };
    let restored = scene.restore("copy", Mode::Empty, &observer).await;
    ensure!(
        format!("{restored:?}").contains("was emptied"),
        "{restored:?}"
    );
    scene.cluster.finish()
}

#[tokio::test]
async fn a_backup_notices_a_restore_that_begins_and_ends_during_it() -> anyhow::Result<()> {
    let scene = Scene::new(Kind::Value).await?;
    scene.client.bucket("b").put("k", "v").await?;
    let good = scene.create(&drop).await?;
    scene.client.empty_bucket("b").await?;
    let path = scene.cluster.directory().join("r");
    let report = |progress| {
        if matches!(progress, Progress::Finished { done: 2, .. }) {
            scene.interject(&format!("restore {}", path.display()));
        }
    };
    ensure!(scene.create(&report).await?.restored_backups() == [good.id].into());
    ensure!(scene.create(&drop).await?.is_complete());
    scene.cluster.finish()
}

#[tokio::test]
async fn an_overtaken_run_begins_again() -> anyhow::Result<()> {
    let scene = Scene::new(Kind::Value).await?;
    scene.client.bucket("b").put("k", "v").await?;
    let is_first = Cell::new(true);
    let path = scene.cluster.directory().join("r");
    let report = |progress| {
        if matches!(progress, Progress::Finished { done: 2, .. }) && is_first.replace(false) {
            scene.interject(&format!("backup create {} --full", path.display()));
            scene.interject(&format!("backup prune {} --keep-last 1", path.display()));
        }
    };
    let manifest = scene.create(&report).await?;
    let verified = backup::verify(&scene.repository, None, true).await?;
    ensure!(verified.damage.is_empty() && verified.backups[1..] == [manifest.id]);
    scene.cluster.finish()
}

#[tokio::test]
async fn expiring_values_share_loads_and_keep_their_own_expiry() -> anyhow::Result<()> {
    let scene = Scene::new(Kind::Value).await?;
    for hours in 1..=200 {
        let put = scene.client.bucket("b").put(hours.to_string(), "v");
        put.ttl(Duration::from_secs(3_600 * hours)).await?;
    }
    scene.create(&drop).await?;
    let writes = Cell::new(0);
    let count =
        |event: Event<'_>| writes.update(|n| n + u32::from(matches!(event, Event::Writing)));
    scene.restore("copy", Mode::Empty, &count).await?;
    ensure!((1..=4).contains(&writes.take()));
    // A value with another expiry would be replaced.
    scene.restore("copy", REPLACE, &count).await?;
    ensure!(writes.get() == 0);
    scene.cluster.finish()
}
