//! `starling top` finds a hot key, and shows its name only to those who may read it.

use anyhow::ensure;
use serde_json::Value;

use super::{connect, everywhere};
use starling::Right;
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_names_the_hot_key_and_its_client_as_far_as_the_rights_allow() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let admin = cluster.client().await?;
    admin.create_bucket("carts").await?;
    for (client, rights, buckets) in [
        ("crawler", &[Right::Read][..], &["carts"][..]),
        ("reader", &[Right::Read], &["carts"]),
        ("writer", &[Right::Write], &["carts"]),
    ] {
        everywhere(|| admin.grant(client, rights, buckets)).await?;
    }
    for client in ["reader", "writer", "stranger"] {
        everywhere(|| admin.grant(client, &[Right::Monitor], &[])).await?;
    }
    everywhere(|| admin.enforce_access(true)).await?;
    let crawler = cluster.certificates().client("crawler")?;
    let carts = connect(&cluster, &crawler).await?.bucket("carts");
    for (viewer, bucket, key) in [
        ("reader", "carts", Value::from("ada")),
        ("writer", "carts", Value::Null),
        ("stranger", "(hidden)", Value::Null),
    ] {
        for _ in 0..30 {
            drop(carts.get("ada").await?);
        }
        drop(carts.get("eve").await?);
        let files = cluster.certificates().client(viewer)?;
        let top = until("all nodes report", async || {
            let ran = cluster.run_line_as(&files, "top --json").await.ok()?;
            ran.expect(0, &[]).ok()?;
            serde_json::from_str::<Value>(&ran.out).ok()
        })
        .await?;
        let hot = &top["keys"][0];
        ensure!(
            hot["bucket"] == bucket && hot["key"] == key && hot["client"] == "crawler",
            "{top}"
        );
        ensure!(
            top["buckets"][0]["name"] == bucket && top["clients"][0]["name"] == "crawler",
            "{top}"
        );
        ensure!(
            top.to_string().contains("eve") == (viewer == "reader"),
            "{top}"
        );
    }
    cluster
        .run_line_as(&crawler, "top")
        .await?
        .expect(1, &["monitor"])?;
    cluster.node(2).kill()?;
    cluster
        .run_line("top")
        .await?
        .expect(2, &["Without those of n3", "READS/S"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_does_not_miss_a_node_that_has_left() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    for line in [
        "ring leave n3 --apply --accept-fewer-copies",
        "ring transfers --wait 200s",
    ] {
        cluster.run_line(line).await?.expect(0, &[])?;
    }
    cluster.node(2).kill()?;
    let top = until("no node is missing", async || {
        let top = cluster.run_line("top").await.ok()?;
        (top.code == 0).then_some(top.out)
    });
    let top = top.await?;
    ensure!(top.contains("n2") && !top.contains("n3"), "{top}");
    cluster.finish()
}
