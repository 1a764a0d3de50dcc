//! Restores that are continued after an owner, a bucket or another restore has got in the way.

use std::fs;

use anyhow::ensure;
use futures_util::future::try_join_all;

use super::contents::{Dump, dump, expect, fill};
use super::{back_up, run, says, single_node};
use starling::Kind;
use starling_tests::cluster::{Cluster, Options, until};

/// Runs a restore from the repository `r` that claims its buckets, and stops before its first write
/// because every chunk is damaged.
async fn interrupt(cluster: &Cluster, options: &str) -> anyhow::Result<()> {
    let mut chunks = Vec::new();
    for run in fs::read_dir(cluster.directory().join("r/data"))? {
        for chunk in fs::read_dir(run?.path())? {
            let path = chunk?.path();
            let bytes = fs::read(&path)?;
            fs::write(&path, vec![0; bytes.len()])?;
            chunks.push((path, bytes));
        }
    }
    says(cluster, &format!("restore r {options}"), 1, &["damaged"]).await?;
    for (path, bytes) in chunks {
        fs::write(path, bytes)?;
    }
    Ok(())
}

/// Leaves an interrupted restore whose writes, one of each kind, are only at n1, which is down.
/// Returns the saved contents.
async fn writes_at_an_absent_owner() -> anyhow::Result<(Cluster, Dump)> {
    let mut cluster = Cluster::start(Options {
        partition_bits: 2,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    fill(&client).await?;
    // With n = 2, the restore could not even claim this bucket without n1.
    run(&cluster, &["bucket drop sessions --accept-data-loss"]).await?;
    back_up(&cluster, "r").await?;
    client.create_bucket("sessions").await?;
    let saved = dump(&client).await?;
    let key = ("small", "sort\0");
    let mut writes = Vec::new();
    for (kind, name) in Kind::ALL {
        let page = client.bucket(name).contents(key, kind).next_page().await?;
        let edits = page.into_iter().flatten().map(|content| content.edit);
        writes.push(client.bucket(name).change_all(key, edits).w(1));
        client.empty_bucket(name).await?;
    }
    client.empty_bucket("strong").await?;
    interrupt(&cluster, "").await?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    try_join_all(writes.into_iter().map(IntoFuture::into_future)).await?;
    cluster.node(0).kill()?;
    cluster.node(1).start()?;
    cluster.node(2).start()?;
    cluster.node(1).wait_ready().await?;
    cluster.node(2).wait_ready().await?;
    Ok((cluster, saved))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_mode_repeats_a_write_that_an_absent_owner_may_hold() -> anyhow::Result<()> {
    let (mut cluster, saved) = writes_at_an_absent_owner().await?;
    let lines = [
        "restore r",
        "restore r --bucket counter --missing",
        "restore r --bucket list --replace",
        "restore r --bucket map --only-key small --missing",
    ];
    let advice = ["start n1", "ring remove n1"];
    try_join_all(lines.map(|line| says(&cluster, line, 1, &advice))).await?;
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    says(&cluster, "restore r", 0, &["equal"]).await?;
    expect(&cluster.client().await?, &saved).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_continues_once_the_absent_owner_is_removed() -> anyhow::Result<()> {
    let (cluster, saved) = writes_at_an_absent_owner().await?;
    until("n1 is removed", async || {
        let line = "ring remove n1 --apply --accept-fewer-copies";
        says(&cluster, line, 0, &[]).await.ok()
    })
    .await?;
    says(&cluster, "restore r", 0, &[]).await?;
    expect(&cluster.client().await?, &saved).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_restores_keep_out_of_an_interrupted_one() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    let client = cluster.client().await?;
    run(&cluster, &["bucket create b --kind flag --max-size 1GB"]).await?;
    client.bucket("b").flag("old").enable().await?;
    let (first, _) = back_up(&cluster, "r").await?;
    client.bucket("b").flag("new").enable().await?;
    let (second, _) = back_up(&cluster, "r").await?;
    let into = |name| format!("--bucket b --into {name} --backup {first} --missing");
    for name in ["continued", "replaced", "abandoned"] {
        interrupt(&cluster, &into(name)).await?;
    }
    let repeat = format!("`--backup {first} --missing`");
    for other in [
        String::new(),
        "--missing".to_owned(),
        format!("--since {first}"),
        format!("--undo {second}"),
    ] {
        let line = format!("restore r --bucket b --into continued {other}");
        says(&cluster, &line, 1, &[&repeat, "abandon-restore"]).await?;
    }
    says(&cluster, "status", 2, &["abandoned, continued, replaced"]).await?;

    let continued = format!("restore r {}", into("continued"));
    let replaced = "restore r --bucket b --into replaced --replace";
    let name = [first.as_str()];
    tokio::try_join!(
        says(&cluster, &continued, 0, &["1 created"]),
        says(&cluster, replaced, 0, &["2 created"]),
        says(&cluster, "backup abandon-restore abandoned", 0, &name),
    )?;
    ensure!(client.bucket_details("continued").await?.max_size.is_some());
    says(
        &cluster,
        "--json backup create r",
        0,
        &[r#""complete":true"#],
    )
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn since_restores_all_keys_of_a_bucket_that_has_lost_them() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    run(&cluster, &["bucket create b", "put b same v", "put b k 1"]).await?;
    let (first, _) = back_up(&cluster, "r").await?;
    run(&cluster, &["restore r --bucket b --into copy", "put b k 2"]).await?;
    back_up(&cluster, "r").await?;
    let since = format!("--bucket b --into copy --since {first}");
    interrupt(&cluster, &since).await?;
    let drop = "bucket drop copy --accept-data-loss";
    for loss in [
        &["bucket empty copy --accept-data-loss"][..],
        &[drop],
        &[drop, "bucket create copy"],
    ] {
        run(&cluster, loss).await?;
        says(&cluster, &format!("restore r {since}"), 0, &["2 created"]).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn since_refuses_a_bucket_that_was_emptied_and_written_again() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    run(&cluster, &["bucket create b", "put b same v", "put b k 1"]).await?;
    let (first, _) = back_up(&cluster, "r").await?;
    run(&cluster, &["put b new 2", "backup create r"]).await?;
    let copy = "restore r --bucket b --into copy";
    let since = format!("{copy} --since {first}");
    let one_key = format!("{copy} --only-key k --replace");
    // This copy is younger than both backups, and holds the first.
    let fill = format!("{copy} --backup {first}");
    run(&cluster, &[&fill, &one_key, &since]).await?;

    interrupt(&cluster, since.trim_start_matches("restore r ")).await?;
    let empty = "bucket empty copy --accept-data-loss";
    run(&cluster, &[empty, "put copy other v"]).await?;
    let refusal = ["nothing was written", "--replace"];
    says(&cluster, &since, 1, &refusal).await?;
    run(&cluster, &[&one_key, "backup create r"]).await?;
    says(&cluster, &since, 1, &refusal).await?;
    says(&cluster, &format!("{copy} --missing"), 0, &["2 created"]).await?;
    says(&cluster, &since, 0, &[]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plain_restore_fails_if_a_program_has_written_a_key_first() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    let client = cluster.client().await?;
    let add_to_all = async |bucket: &str, amount: i64| {
        let bucket = client.bucket(bucket);
        let adds = (0..20).map(|key| bucket.counter(key.to_string()).add(amount));
        try_join_all(adds.map(IntoFuture::into_future)).await
    };
    run(&cluster, &["bucket create b --kind counter"]).await?;
    add_to_all("b", 1_000).await?;
    back_up(&cluster, "r").await?;

    let parts = "restore r --bucket b --into parts --part";
    says(&cluster, &format!("{parts} 1/2"), 0, &[]).await?;
    add_to_all("parts", 1).await?;
    for part in ["2/2", "1/2"] {
        let line = format!("{parts} {part}");
        says(&cluster, &line, 1, &["have left out keys: 2"]).await?;
    }

    interrupt(&cluster, "--bucket b --into copy").await?;
    client.bucket("copy").counter("7").add(1).await?;
    let copy = "restore r --bucket b --into copy";
    let said = ["kept\tcopy\t7", "19 created", "is not complete"];
    says(&cluster, copy, 1, &said).await?;
    says(&cluster, &format!("{copy} --missing"), 0, &["1 kept"]).await?;
    says(&cluster, &format!("{copy} --replace"), 0, &["1 replaced"]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parts_begin_again_in_a_bucket_that_was_emptied() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    let client = cluster.client().await?;
    for name in ["a", "b"] {
        client.create_bucket(name).await?;
        for key in 0..20 {
            client.bucket(name).put(key.to_string(), "v").await?;
        }
    }
    back_up(&cluster, "r").await?;
    client.drop_bucket("a").await?;
    client.drop_bucket("b").await?;
    run(&cluster, &["restore r --part 1/2"]).await?;
    client.empty_bucket("b").await?;
    says(&cluster, "restore r --part 2/2", 0, &["not finished: 1"]).await?;
    says(&cluster, "restore r --part 1/2", 0, &["is complete"]).await?;
    says(&cluster, "restore r --missing", 0, &[": 40 equal"]).await?;
    cluster.finish()
}
