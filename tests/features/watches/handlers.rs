//! Handlers that run the batches of several partitions at once.

use std::collections::BTreeSet;
use std::sync::Mutex;

use anyhow::{bail, ensure};
use tokio::sync::Barrier;

use super::{BUCKET, start, write};
use starling::{Changes, Event, Key, Kind};

fn keys_of(changes: &Changes) -> Vec<Key> {
    let key = |event: &Event| match event {
        Event::Changed { key, .. } => Some(key.clone()),
        _ => None,
    };
    changes.events().iter().filter_map(key).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_run_at_once_and_only_finished_ones_are_not_repeated() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    client.create_bucket("cursors").kind(Kind::Register).await?;
    write(&client, 200, 1).await?;
    let watch = || {
        let watch = client.bucket(BUCKET).watch();
        watch.checkpoints(&client.bucket("cursors"), "worker")
    };
    let (done, together) = (Mutex::new(BTreeSet::new()), Barrier::new(4));
    let (begun, failed) = (Mutex::new(0), Mutex::new(Vec::new()));
    let first = watch().for_each_concurrent(4, async |changes| {
        let keys = keys_of(&changes);
        let is_among_first = || {
            let mut begun = begun.lock().unwrap();
            *begun += 1;
            *begun <= 4
        };
        // The barrier opens only if four handlers run at the same time.
        if !keys.is_empty() && is_among_first() && together.wait().await.is_leader() {
            *failed.lock().unwrap() = keys;
            bail!("this batch fails");
        }
        done.lock().unwrap().extend(keys);
        Ok(())
    });
    ensure!(
        first
            .await
            .is_err_and(|error| error.to_string() == "this batch fails")
    );
    ensure!(!done.lock().unwrap().is_empty() && !failed.lock().unwrap().is_empty());

    let second = watch().for_each_concurrent(16, async |changes| {
        let mut done = done.lock().unwrap();
        for key in keys_of(&changes) {
            ensure!(done.insert(key), "a finished batch is repeated");
        }
        ensure!(done.len() < 200, "all keys are done");
        Ok(())
    });
    let end = second.await.err().map(|error| error.to_string());
    ensure!(end.as_deref() == Some("all keys are done"), "{end:?}");
    cluster.finish()
}
