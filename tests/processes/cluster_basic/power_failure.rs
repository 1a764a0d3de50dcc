//! All machines lose power at the same moment, and each log keeps only what was synced.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::ensure;

use starling::{BucketSetting, Durability, Kind};
use starling_tests::cluster::{Cluster, Options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_bucket_keeps_all_acknowledged_writes_through_a_power_failure() -> anyhow::Result<()>
{
    let mut cluster = start_noting_syncs().await?;
    let client = cluster.client().await?;
    client.create_bucket("orders").await?;
    let stock = client.create_bucket("stock").kind(Kind::BoundedCounter);
    stock.await?;
    let orders = client.bucket("orders");
    let books = client.bucket("stock").bounded_counter("books");
    books.add(1_000).await?;
    for number in 0..KEYS {
        orders.put(format!("new {number}"), "paid").await?;
        orders.put(format!("cancelled {number}"), "paid").await?;
        orders.delete(format!("cancelled {number}")).await?;
        books.spend(1).await?;
    }

    cut_power(&mut cluster).await?;

    let client = cluster.client().await?;
    let orders = client.bucket("orders");
    for number in 0..KEYS {
        let new = orders.get(format!("new {number}")).await?;
        ensure!(!new.siblings().is_empty(), "order {number} is lost");
        let cancelled = orders.get(format!("cancelled {number}")).await?;
        ensure!(cancelled.siblings().is_empty(), "order {number} is back");
    }
    let left = client
        .bucket("stock")
        .bounded_counter("books")
        .value()
        .await?;
    let left = left.value();
    ensure!(left == 1_000 - KEYS, "{left} books are for sale");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_keeps_the_durability_that_its_creator_chose() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    for (name, level) in [("logs", Durability::Wal), ("cache", Durability::Memory)] {
        let create = client.create_bucket(name);
        let created = create.setting(BucketSetting::Durability(level)).await?;
        ensure!(created.durability == level, "{name}");
        ensure!(client.create_bucket(name).await?.durability == level);
        client.empty_bucket(name).await?;
        ensure!(client.bucket_details(name).await?.properties.durability == level);
    }
    let repository = cluster.directory().join("backups");
    let backup = format!("backup create {}", repository.display());
    cluster.run_line(&backup).await?.expect(0, &[])?;
    client.drop_bucket("logs").await?;
    client.drop_bucket("cache").await?;
    ensure!(client.create_bucket("cache").await?.durability == Durability::Synced);

    let restore = format!("restore {} --bucket logs", repository.display());
    cluster.run_line(&restore).await?.expect(0, &[])?;
    let restored = client.bucket_details("logs").await?.properties;
    ensure!(restored.durability == Durability::Wal);
    let advice = "starling bucket set logs --durability synced";
    let doctor = cluster.run_line("doctor").await?;
    ensure!(doctor.out.contains(advice), "{}", doctor.out);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_that_finds_nothing_makes_the_earlier_one_durable() -> anyhow::Result<()> {
    let mut cluster = start_noting_syncs().await?;
    let client = cluster.client().await?;
    client.create_bucket("orders").await?;
    let orders = client.bucket("orders");
    let unsynced = |key| orders.delete(key).durability(Durability::Wal).w(3);
    for is_range in [false, true] {
        orders.put("ada", "paid").w(3).await?;
        unsynced("ada").await?;
        match is_range {
            true => ensure!(orders.delete_within("ada").await?.deleted == 0),
            false => _ = orders.delete("ada").await?,
        }
        cut_power(&mut cluster).await?;
        let read = orders.get("ada").r(3).await?;
        ensure!(read.siblings().is_empty(), "range: {is_range}");
    }
    cluster.finish()
}

/// Starts nodes with a library that notes how much of each file they have synced.
async fn start_noting_syncs() -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::start(Options::default()).await?;
    fs::create_dir(cluster.directory().join("synced"))?;
    cluster.preload(LIBRARY).await?;
    Ok(cluster)
}

/// Kills all nodes, and starts them again without what they had not synced.
async fn cut_power(cluster: &mut Cluster) -> anyhow::Result<()> {
    let sizes = cluster.directory().join("synced");
    for at in 0..cluster.nodes().len() {
        cluster.node(at).kill()?;
    }
    for at in 0..cluster.nodes().len() {
        lose_unsynced(cluster.node(at).data_directory(), &sizes)?;
        cluster.node(at).start()?;
    }
    cluster.wait_ready().await
}

/// Cuts each log of a node back to what was synced, and makes the node believe in a reboot.
fn lose_unsynced(data: &Path, sizes: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(data.join("db"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "log") {
            let note = sizes.join(path.metadata()?.ino().to_string());
            let synced = note.metadata().map_or(0, |note| note.len());
            let log = File::options().write(true).open(path)?;
            log.set_len(synced.min(log.metadata()?.len()))?;
        }
    }
    let rebooted = "boot = \"another\"\nclean = false\n";
    Ok(fs::write(data.join("boot.toml"), rebooted)?)
}

const KEYS: i64 = 50;

/// After each sync, gives a file that is named after the inode the length that was synced.
const LIBRARY: &str = r#"
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int file) {
    struct stat before;
    char name[4096];
    if (fstat(file, &before) || syscall(SYS_fsync, file)) return -1;
    snprintf(name, sizeof name, DIRECTORY "/synced/%lu", (unsigned long) before.st_ino);
    int note = open(name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    return ftruncate(note, before.st_size) | close(note);
}

int fdatasync(int file) { return fsync(file); }
"#;
