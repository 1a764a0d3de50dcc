//! A bucket stops growing at its limit, and nothing else does.

use anyhow::{Context, ensure};

use starling::{ErrorKind, FailureCode, Outcome};
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_warns_then_growth_fails_and_deletes_make_room() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    for line in [
        "create cache --kind register --max-size 1MiB",
        "create other",
        "create locks --kind strong",
        "set locks --max-size 1MiB",
    ] {
        cluster
            .run_line(&format!("bucket {line}"))
            .await?
            .expect(0, &[])?;
    }
    cluster
        .run_line("bucket set cache --max-size 10")
        .await?
        .expect(1, &["1 MiB"])?;
    let client = cluster.client().await?;
    let cache = client.bucket("cache");
    let locks = client.strong("locks");
    let put = async |number: u32| {
        cache
            .register(number.to_string())
            .set(vec![7; 100_000])
            .w(3)
            .await
            .map(drop)
    };
    let shows = async |cluster: &Cluster, text: &str| {
        until(text, async || {
            cluster
                .run_line("status")
                .await
                .ok()?
                .out
                .contains(text)
                .then_some(())
        })
        .await
    };
    for number in 0..9 {
        put(number).await?;
    }
    shows(&cluster, "bucket cache uses about 85 %").await?;
    shows(&cluster, "note: bucket locks uses about").await?;
    for (line, text) in [("list", "KiB of 1.0 MiB"), ("show cache", "KiB are used")] {
        let shown = async || {
            let output = cluster.run_line(&format!("bucket {line}")).await.ok()?;
            output.out.contains(text).then_some(())
        };
        until(text, shown).await?;
    }
    cache.register("large").set(vec![7; 900_000]).await?;
    locks.put("large", vec![7; 1 << 20]).await?;
    // The limit is stored, and measured again after a start.
    cluster.node(0).kill()?;
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    let is_full = |error: &starling::Error| {
        error.code() == Some(&FailureCode::BUCKET_FULL) && error.outcome() == Outcome::NotApplied
    };
    let refusal = until("it is full", async || put(0).await.err().filter(is_full)).await?;
    ensure!(refusal.kind() == ErrorKind::DiskFull, "{refusal}");
    until("the strong one is full", async || {
        locks.put("small", "x").await.err().filter(is_full)
    })
    .await?;
    shows(&cluster, "Writes that add data fail").await?;
    client.bucket("other").put("k", vec![7; 1 << 20]).await?;
    cache
        .register("1")
        .read()
        .await?
        .into_value()
        .context("it is gone")?;

    // The copy is full too, and still gets all keys.
    let repository = cluster.directory().join("backups").display().to_string();
    for line in [
        format!("backup create {repository}"),
        format!("restore {repository} --bucket cache --into copy"),
    ] {
        cluster.run_line(&line).await?.expect(0, &[])?;
    }
    ensure!(client.bucket_details("copy").await?.max_size == Some(1 << 20));

    cache.delete("large").await?;
    until("there is room", async || put(0).await.ok()).await?;
    cluster
        .run_line("bucket set locks --max-size none")
        .await?
        .expect(0, &[])?;
    until("there is no limit", async || {
        locks.put("small", "x").await.ok()
    })
    .await?;
    cluster.finish()
}
