//! Damaged write-ahead logs.
//!
//! After a clean shutdown and after a crash of the process alone, the log must contain everything
//! that was acknowledged. So a node refuses to start with a damaged log, and suggests a command
//! that repairs it. After a crash of the machine a log may end anywhere. The node then holds a
//! prefix of the acknowledged writes, in their original order and nothing else, and does not count
//! for reads until it has compared its data with the other owners.
//!
//! A node that starts without some of its synced writes says so, and counts as having lost data.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::bad_input::startup::{contains, refusal};
use starling::{Client, Durability, Kind};
use starling_tests::cluster::{Cluster, Options, read_local, until};
use starling_tests::history::{Observed, Subject};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_log_is_refused_and_the_suggested_repair_works() -> anyhow::Result<()> {
    for (damage, name) in DAMAGES {
        let mut case = DamagedCluster::make().await?;
        case.kill_all()?;
        case.damage(*damage)?;
        case.refuse_and_repair().await.context(*name)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incomplete_record_after_the_end_of_the_log_loses_no_data() -> anyhow::Result<()> {
    let mut case = DamagedCluster::make().await?;
    case.kill_all()?;
    case.damage(|log| log.extend([0xFF; 100]))?;
    let kept = case.start_alone().await?;
    ensure!(kept == KEYS, "only {kept} of {KEYS} keys are left");
    case.heal().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_clean_shutdown_a_truncated_log_is_refused() -> anyhow::Result<()> {
    let mut case = DamagedCluster::make().await?;
    case.cluster.node(VICTIM).stop().await?;
    case.kill_all()?;
    case.damage(|log| log.truncate(log.len() - 7))?;
    case.refuse_and_repair().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_process_crash_a_truncated_log_loses_only_its_tail() -> anyhow::Result<()> {
    let mut case = DamagedCluster::make().await?;
    case.kill_all()?;
    case.damage(|log| log.truncate(log.len() * 3 / 4))?;
    let kept = case.start_alone().await?;
    ensure!(kept < KEYS, "the damage had no effect");
    case.heal().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_machine_crash_a_log_may_end_anywhere() -> anyhow::Result<()> {
    for (damage, name) in DAMAGES {
        let mut case = DamagedCluster::make().await?;
        case.kill_all()?;
        case.damage(*damage)?;
        case.simulate_machine_crash()?;
        let kept = case.start_alone().await.context(*name)?;
        ensure!(kept < KEYS, "{name}: the damage had no effect");
        case.heal().await.context(*name)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_machine_crash_only_missing_synced_writes_count_as_lost_data() -> anyhow::Result<()>
{
    let torn_tail: Damage = |log| log.extend(log[100..].to_vec());
    for (damage, is_loss) in [(DAMAGES[1].0, true), (torn_tail, false)] {
        let mut case = DamagedCluster::make().await?;
        let last = case.client.bucket(BUCKET).put("last", "");
        last.w(3).durability(Durability::Synced).await?;
        case.kill_all()?;
        case.damage(damage)?;
        case.simulate_machine_crash()?;
        ensure!((case.start_alone().await? < KEYS) == is_loss);
        let log = case.cluster.node(VICTIM).log()?;
        ensure!(log.contains("has lost synced writes") == is_loss, "{log}");
        case.heal().await?;
    }
    Ok(())
}

/// A way to damage the bytes of a file.
type Damage = fn(&mut Vec<u8>);

/// Each damages the second half of the log, far from its end. Both halves contain keys.
const DAMAGES: &[(Damage, &str)] = &[
    (
        |log| {
            let at = log.len() * 3 / 4;
            log[at..].fill(0);
        },
        "zeroed",
    ),
    (
        |log| {
            let at = log.len() * 3 / 4;
            log[at] ^= 0x10;
        },
        "one bit flipped",
    ),
    (
        |log| {
            let at = log.len() * 3 / 4;
            let (left, right) = log.split_at_mut(at);
            let length = right.len().min(4_096);
            right[..length].copy_from_slice(&left[left.len() - length..]);
        },
        "a page overwritten by an older one",
    ),
];

/// A cluster of three nodes that have acknowledged the same keys in the same order.
struct DamagedCluster {
    cluster: Cluster,
    client: Client,
}

impl DamagedCluster {
    async fn make() -> anyhow::Result<Self> {
        let cluster = Cluster::start(Options::default()).await?;
        let client = cluster.client().await?;
        client.create_bucket(BUCKET).await?;
        for number in 0..KEYS {
            let put = client.bucket(BUCKET).put(key(number), value(number));
            let written = put.w(3).await?;
            ensure!(written.acks() == 3);
        }
        Ok(Self { cluster, client })
    }

    /// Kills all running nodes.
    fn kill_all(&mut self) -> anyhow::Result<()> {
        for at in 0..self.cluster.nodes().len() {
            self.cluster.node(at).kill()?;
        }
        Ok(())
    }

    /// Damages the log of the last node.
    fn damage(&mut self, damage: Damage) -> anyhow::Result<()> {
        let log = newest_log(&self.cluster.node(VICTIM).data_directory().join("db"))?;
        let mut bytes = fs::read(&log)?;
        damage(&mut bytes);
        fs::write(&log, bytes)?;
        Ok(())
    }

    /// Makes the last node believe that its machine has rebooted.
    fn simulate_machine_crash(&mut self) -> anyhow::Result<()> {
        let record = self.cluster.node(VICTIM).data_directory().join("boot.toml");
        fs::write(record, "boot = \"another\"\nclean = false\n").context("cannot write boot.toml")
    }

    /// Checks that the last node refuses to start, twice, and runs the repair that it suggests.
    async fn refuse_and_repair(mut self) -> anyhow::Result<()> {
        let config = self.cluster.node(VICTIM).config().clone();
        let mut message = String::new();
        for _ in 0..2 {
            message = refusal(self.cluster.node(VICTIM), &config).await?;
            contains(
                &message,
                &["is damaged", "other owners still have their rows"],
            )?;
        }
        let command = message.split('`').find(|part| part.starts_with("mv "));
        let command = command.context("the error suggests no command")?;
        let status = Command::new("sh").args(["-c", command]).status()?;
        ensure!(status.success(), "{command}");
        self.cluster.node(VICTIM).start()?;
        self.heal().await
    }

    /// Starts the last node without the others and returns how many keys it still holds. They must
    /// be the first ones, with their values.
    async fn start_alone(&mut self) -> anyhow::Result<usize> {
        self.cluster.node(VICTIM).start()?;
        self.cluster.node(VICTIM).wait_alive().await?;
        let node = self.cluster.node(VICTIM).id();
        let mut kept = Vec::new();
        for number in 0..KEYS {
            let subject = Subject::new(BUCKET, &key(number));
            let held = until("the node answers a local read", || async {
                let read = read_local(&self.client, &subject, Kind::Value, node);
                read.await.ok()
            });
            let held = held.await.with_context(|| subject.to_string())?;
            let is_kept = held == Observed::items([value(number)]);
            let is_gone = held == Observed::Items(Vec::new());
            ensure!(is_kept || is_gone, "{subject} is read as {held}");
            kept.push(is_kept);
        }
        let first = kept.iter().take_while(|kept| **kept).count();
        ensure!(
            kept[first..].iter().all(|kept| !kept),
            "keys are missing from between: {kept:?}"
        );
        Ok(first)
    }

    /// Starts the other nodes and checks that every node gets all keys back.
    async fn heal(mut self) -> anyhow::Result<()> {
        for at in 0..VICTIM {
            self.cluster.node(at).start()?;
        }
        self.cluster.wait_ready().await?;
        for number in 0..KEYS {
            let subject = Subject::new(BUCKET, &key(number));
            let expected = Observed::items([value(number)]);
            self.cluster
                .wait_for_contents(&self.client, &subject, Kind::Value, &expected)
                .await?;
        }
        self.cluster.finish()
    }
}

/// Returns the current log of RocksDB, which has the highest number.
fn newest_log(database: &Path) -> anyhow::Result<PathBuf> {
    let mut logs = Vec::new();
    for entry in fs::read_dir(database)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            logs.push(path);
        }
    }
    logs.into_iter().max().context("there is no log file")
}

fn key(number: usize) -> String {
    format!("key-{number}")
}

/// Returns a value so long that the log consists mainly of values, and different for each key.
fn value(number: usize) -> String {
    format!("value-{number} ").repeat(40)
}

const BUCKET: &str = "logged";
const KEYS: usize = 200;
const VICTIM: usize = 2;
