//! Moves a cluster into one with another number of partitions, and its watchers with it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;

use super::contents::{dump, expect, fill, write};
use super::{back_up, run, single_node};
use starling::{Client, Event, Key, Kind};

/// What a program keeps of a bucket: all keys, and those that it has seen in each partition.
#[derive(Default)]
struct Index {
    keys: BTreeSet<Key>,
    by_partition: BTreeMap<u32, Vec<Key>>,
}

impl Index {
    async fn catch_up(&mut self, client: &Client) -> anyhow::Result<()> {
        let watch = client.bucket("users").watch();
        let mut watch = watch.checkpoints(&client.bucket("cursors"), "index");
        while !watch.is_caught_up()
            && let Some(changes) = watch.try_next().await?
        {
            let seen = self.by_partition.entry(changes.partition()).or_default();
            for event in changes.into_events() {
                match event {
                    Event::Changed { key, .. } => {
                        seen.push(key.clone());
                        self.keys.insert(key);
                    }
                    Event::Removed { key } => self.keys.retain(|known| *known != key),
                    _ => {
                        self.keys.retain(|key| !seen.contains(key));
                        seen.clear();
                    }
                }
            }
        }
        Ok(watch.finish().await?)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_checkpoints_give_a_reset_with_more_and_with_fewer_partitions()
-> anyhow::Result<()> {
    let mut index = Index::default();
    let directory = tempfile::tempdir()?;
    let mut before = None;
    for (round, bits) in [2, 4, 1].into_iter().enumerate() {
        let cluster = single_node(bits).await?;
        let client = cluster.client().await?;
        if let Some(repository) = &before {
            run(&cluster, &[&format!("restore {repository}")]).await?;
            client.bucket("users").delete(round.to_string()).await?;
        } else {
            client.create_bucket("cursors").kind(Kind::Register).await?;
            client.create_bucket("users").await?;
            for key in 0..40 {
                client.bucket("users").put(key.to_string(), "v").await?;
            }
        }
        for _ in 0..2 {
            index.catch_up(&client).await?;
            ensure!(index.keys.len() == 40 - round, "{round}: {:?}", index.keys);
        }
        let repository = directory
            .path()
            .join(round.to_string())
            .display()
            .to_string();
        back_up(&cluster, before.insert(repository)).await?;
        cluster.finish()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_follows_the_old_one_from_backup_to_backup() -> anyhow::Result<()> {
    let (old, new) = tokio::try_join!(single_node(1), single_node(3))?;
    let client = old.client().await?;
    let repository = old.directory().join("r");
    let repository = repository.display();
    fill(&client).await?;
    let (first, _) = back_up(&old, "r").await?;
    run(&new, &[&format!("restore {repository}")]).await?;
    for name in ["small", "new"] {
        write(&client, name, 7, 2).await?;
    }
    client.bucket("map").delete(("twice", "sort\0")).await?;
    let (second, _) = back_up(&old, "r").await?;
    run(&new, &[&format!("restore {repository} --since {first}")]).await?;
    expect(&new.client().await?, &dump(&client).await?).await?;

    run(&old, &["put sessions k old", "backup create r"]).await?;
    run(&new, &["put sessions k new"]).await?;
    let since = format!("restore {repository} --since {second}");
    new.run_line(&since)
        .await?
        .expect(0, &["kept\tsessions\tk"])?;
    let backwards = format!("{since} --backup {first}");
    new.run_line(&backwards)
        .await?
        .expect(1, &["is not later"])?;
    old.finish().and(new.finish())
}
