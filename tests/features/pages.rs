//! An empty page is not the end, and the conditions and cursors of a scan only narrow it.

use std::time::Duration;

use anyhow::{Context, ensure};

use starling::{Bytes, Key, Kind, Scan};
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_finds_the_end_behind_items_that_are_gone() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("lists").kind(Kind::List).await?;
    for key in (0..20).map(|number| number.to_string()) {
        let list = client.bucket("lists").list(&key);
        list.append("middle").await?;
        // An expired item stays in its page until it is swept.
        list.append("gone").ttl(Duration::from_millis(1)).await?;
        list.prepend("gone").ttl(Duration::from_millis(1)).await?;
        until("the items have expired", async || {
            list.read().await.ok().filter(|it| it.items().len() == 1)
        })
        .await
        .map(drop)?;
        list.append("last").await?;
        list.prepend("first").await?;
        let items = Vec::from_iter(list.read().await?.into_iter().map(|item| item.value));
        ensure!(items == ["first", "middle", "last"], "{items:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_intersect_and_no_cursor_leads_outside_of_them() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("sets").kind(Kind::Set).await?;
    let sets = client.bucket("sets");
    let names = ["private/1", "public/1", "public/2", "public/3", "secret/1"];
    for name in names {
        sets.set("files").add(name).await?;
        sets.set(Key::new("by-key", name)).add("x").await?;
    }
    let public = || sets.set("files").scan().prefix("public/");
    let all = async |scan: Scan<Bytes>| scan.collect().await;
    ensure!(all(public().range("public/2"..)).await? == names[2..4]);
    ensure!(all(public().range(.."public/2").reverse()).await? == names[1..2]);
    ensure!(all(public().range("a".."z").prefix("p")).await? == names[1..4]);
    ensure!(all(public().prefix("secret/")).await?.is_empty());
    ensure!(all(public().range(.."a").reverse()).await?.is_empty());
    let keys = sets.scan_states("by-key", Kind::Set).prefix("public/");
    ensure!(keys.range("secret/"..).collect().await?.is_empty());

    for is_reversed in [false, true] {
        let scan = || {
            if is_reversed {
                public().reverse()
            } else {
                public()
            }
        };
        let mut first = scan();
        first.try_next().await?;
        let cursor = first.cursor().context("no cursor")?;
        // The position is the hexadecimal text behind a head of ten bytes.
        let cut = (20..cursor.len())
            .step_by(2)
            .map(|end| cursor[..end].to_owned());
        for edited in cut.chain([format!("{}ff", &cursor[..20])]) {
            let found = all(scan().resume(&edited)).await?;
            ensure!(
                found.iter().all(|name| name.starts_with(b"public/")),
                "{found:?}"
            );
        }
    }

    let start = sets.keys().cursor().context("no cursor")?;
    let mut listed = 0;
    for partition in 0..client.topology().partitions() {
        let keys = sets.keys().partition(partition).resume(&start);
        listed += keys.collect().await?.len();
    }
    ensure!(listed == names.len() + 1, "{listed} keys");
    Ok(())
}
