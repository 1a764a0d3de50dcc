//! Watches, backups and exports of keys that expire.

use anyhow::{Context, ensure};

use super::commands::{WRITES, aimed, run};
use super::{HOUR, create, let_expire, start};
use starling::{Event, Kind};
use starling_tests::cluster::PATIENCE;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_learns_of_an_extension_and_of_the_expiry() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let hits = create(&client, "hits", Kind::Counter).await?;
    let mut watch = hits.watch();
    let mut next = async || loop {
        let changes = tokio::time::timeout(PATIENCE, watch.try_next()).await??;
        let mut events = changes.context("the watch has ended")?.into_events();
        events.retain(|event| !matches!(event, Event::Reset));
        if let Some(event) = events.pop() {
            return anyhow::Ok(event);
        }
    };
    hits.counter("k").add(3).await?;
    let Event::Changed { expires: first, .. } = next().await? else {
        anyhow::bail!("the key is not announced");
    };
    ensure!(first.is_some());
    hits.extend("k", 2 * HOUR).await?;
    while !matches!(next().await?, Event::Changed { expires, .. } if expires > first) {}
    hits.expire("k", HOUR / 3_600).await?;
    while !matches!(next().await?, Event::Removed { .. }) {}
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_and_exports_keep_the_time_that_a_key_has_left() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let repository = cluster.directory().join("backups").display().to_string();
    for (kind, [write, _]) in WRITES {
        let create = format!("bucket create {kind} --kind {kind} --key-expiry fixed --ttl 1h");
        run(&cluster, &create).await?;
        for key in ["same", "extended", "kept", "expired"] {
            run(&cluster, &aimed(write, kind, key)).await?;
        }
    }
    run(&cluster, &format!("backup create {repository}")).await?;
    for (kind, _) in WRITES {
        let bucket = client.bucket(*kind);
        bucket.extend("extended", 5 * HOUR).await?;
        bucket.persist("kept").await?;
        let_expire(&bucket, "expired").await?;
    }
    run(&cluster, &format!("backup create {repository}")).await?;

    let (other, copies) = start().await?;
    run(&other, &format!("restore {repository}")).await?;
    for (kind, _) in WRITES {
        let file = cluster.directory().join(format!("{kind}.jsonl"));
        let file = file.display();
        let imported = format!("{kind}-imported");
        run(&cluster, &format!("export {kind} --output {file}")).await?;
        let unprepared = other
            .run_line(&format!("import {file} --bucket {imported}"))
            .await?;
        unprepared.expect(1, &["--key-expiry"])?;
        let create = format!("bucket create {imported} --kind {kind} --key-expiry fixed --ttl 9h");
        run(&other, &create).await?;
        run(&other, &format!("import {file} --bucket {imported}")).await?;

        let contents = run(&cluster, &format!("get {kind} same")).await?;
        for copy in [kind, imported.as_str()] {
            let keys = run(&other, &format!("keys {copy}")).await?;
            ensure!(keys.lines().count() == 3, "{copy}: {keys}");
            for (key, hours) in [("same", Some(0)), ("extended", Some(4)), ("kept", None)] {
                let ttl = copies.bucket(copy).state(key, kind.parse()?).await?.ttl();
                ensure!(
                    ttl.map(|ttl| ttl.as_secs() / 3_600) == hours,
                    "{copy} {key}: {ttl:?}"
                );
                let found = run(&other, &format!("get {copy} {key}")).await?;
                ensure!(found == contents, "{copy} {key}: {found}");
            }
        }
    }
    let table = cluster.run_line("export set --format csv").await?;
    table.expect(1, &["expires as a whole"])?;
    other.finish()?;
    cluster.finish()
}
