//! Exports buckets of every kind and imports them into another cluster. The contents must be equal.

use std::time::Duration;

use anyhow::{Context, ensure};

use super::{cluster, expect};
use starling::wire::{Edit, Mutation};
use starling::{Bucket, Client, Key, Kind};

/// The contents of a key, as edits and whether each one has an expiry. Sorted where the order has
/// no meaning.
type KeyContents = (Key, Vec<(Edit, bool)>);

const HOUR: Duration = Duration::from_secs(3_600);

/// Returns bytes that are not valid text.
fn bytes() -> Vec<u8> {
    vec![0, 0xff, b'\n']
}

/// Returns a key with a sort key. Both contain characters that must be quoted.
fn sorted() -> Key {
    Key::new("ad\"a,", "2026-11\n")
}

/// Writes examples of everything that a bucket of this kind can contain.
async fn fill(bucket: &Bucket, kind: Kind) -> anyhow::Result<()> {
    let sorted = sorted();
    match kind {
        Kind::Value => fill_values(bucket).await?,
        Kind::Counter => {
            bucket.counter("a").add(-7).await?;
            bucket.counter(&sorted).add(i64::MAX).await?;
        }
        Kind::BoundedCounter => {
            bucket.bounded_counter("a").add(7).await?;
        }
        Kind::Set | Kind::GrowSet => {
            let add = |one: Vec<u8>| Mutation::Add(vec![one.into()]);
            bucket.change("a", kind, add(b"permanent".to_vec())).await?;
            bucket
                .change("a", kind, add(b"temporary".to_vec()))
                .ttl(HOUR)
                .await?;
            bucket.change(&sorted, kind, add(bytes())).await?;
        }
        Kind::RemoveSet => {
            bucket.remove_set("a").add("in").add("out").await?;
            bucket.remove_set("a").remove("out").await?;
        }
        Kind::Register => {
            bucket.register("a").set("old").await?;
            bucket.register("a").set("new").ttl(HOUR).await?;
            bucket.register(&sorted).set(bytes()).await?;
        }
        Kind::Max | Kind::Min => {
            bucket.change("a", kind, Mutation::Offer(-5)).await?;
            bucket.change(&sorted, kind, Mutation::Offer(0)).await?;
        }
        Kind::Flag | Kind::DisableFlag => {
            bucket.change("on", kind, Mutation::Switch(true)).await?;
            bucket.change("off", kind, Mutation::Switch(false)).await?;
        }
        Kind::Sketch => {
            for hundred in 0..30 {
                let things = (0..100).map(|at| format!("{hundred} {at}").into_bytes().into());
                let add = Mutation::Add(things.collect());
                bucket.change("many", kind, add).await?;
            }
            bucket.hll(&sorted).add("one").await?;
        }
        Kind::List => {
            let list = bucket.list("a");
            for item in ["c", "a", "b"] {
                list.push_back(item).await?;
            }
            list.push_front(bytes()).await?;
            let last = list.read().await?;
            list.insert(&last.gap(2), ["temporary"]).ttl(HOUR).await?;
        }
        Kind::Map => fill_map(&bucket.map("a.b")).await?,
    }
    Ok(())
}

async fn fill_values(bucket: &Bucket) -> anyhow::Result<()> {
    bucket.put("siblings", "one").await?;
    bucket.put("siblings", bytes()).await?;
    bucket.put("siblings", "three").ttl(HOUR).await?;
    bucket.put(sorted(), "").await?;
    bucket.put(bytes(), "under a binary key").await?;
    Ok(())
}

async fn fill_map(map: &starling::Map) -> anyhow::Result<()> {
    map.update(|m| {
        m.counter("n").add(3);
        m.set("n").add("x").add("y");
        m.grow_set("grow").add("g");
        m.remove_set("left").add("l");
        m.register("city").set(bytes());
        m.max("max").offer(4);
        m.min("min").offer(-4);
        m.flag("vip").enable();
        m.disable_flag("mail").disable();
        m.hll("seen").add("one").add("two");
        m.list("list").insert(&starling::Gap::default(), ["2", "1"]);
        m.map("deep").map("deeper").value("note").put("hello");
    })
    .await?;
    map.map("deep").value("note").put("one").await?;
    map.map("deep").value("note").put("two").await?;
    map.register("temporary").set("x").ttl(HOUR).await?;
    map.register("removed").set("x").await?;
    map.remove("removed").await?;
    Ok(())
}

async fn contents(client: &Client, bucket: &str, kind: Kind) -> anyhow::Result<Vec<KeyContents>> {
    let bucket = client.bucket(bucket);
    let mut all = Vec::new();
    for key in bucket.keys().collect().await? {
        let mut contents = bucket.contents(&key, kind);
        let mut edits = Vec::new();
        while let Some(page) = contents.next_page().await? {
            let page = page.into_iter();
            edits.extend(page.map(|content| (content.edit, content.expires_ms.is_some())));
        }
        if kind == Kind::Value || kind == Kind::Map {
            edits.sort_by_key(|edit| format!("{edit:?}"));
        }
        all.push((key, edits));
    }
    all.sort_by(|(a, _), (b, _)| a.cmp(b));
    Ok(all)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exported_buckets_of_every_kind_are_equal_after_an_import() -> anyhow::Result<()> {
    let here = cluster(3).await?;
    let there = cluster(1).await?;
    let from = here.client().await?;
    let to = there.client().await?;
    for (kind, name) in Kind::ALL {
        from.create_bucket(name).kind(kind).await?;
        fill(&from.bucket(name), kind).await?;
        let file = here.directory().join(format!("{name}.jsonl"));
        expect(&here, &format!("export {name} --output {}", file.display())).await?;
        expect(
            &there,
            &format!("import {} --bucket {name}", file.display()),
        )
        .await?;
        let sent = contents(&from, name, kind).await?;
        let arrived = contents(&to, name, kind).await?;
        ensure!(
            !sent.is_empty() && sent == arrived,
            "{name}:\n{sent:?}\n{arrived:?}"
        );
    }
    let page = to
        .bucket("value")
        .contents("siblings", Kind::Value)
        .next_page()
        .await?;
    let page = page.context("the key has no contents")?;
    let expires_ms = page.iter().find_map(|content| content.expires_ms);
    let expires_ms = expires_ms.context("no sibling has an expiry")?;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    let left = Duration::from_millis(expires_ms).saturating_sub(now);
    ensure!(!left.is_zero() && left <= HOUR, "{left:?}");
    here.finish()?;
    there.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn csv_exports_are_complete_or_refused() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let client = cluster.client().await?;
    for kind in [
        Kind::Counter,
        Kind::RemoveSet,
        Kind::Max,
        Kind::DisableFlag,
        Kind::List,
    ] {
        let name = kind.name();
        client.create_bucket(name).kind(kind).await?;
        let bucket = client.bucket(name);
        if kind == Kind::List {
            bucket
                .list("a")
                .insert(&starling::Gap::default(), ["b, \"c\"\r\n", "a"])
                .await?;
        } else {
            fill(&bucket, kind).await?;
        }
        let file = cluster.directory().join(format!("{name}.csv"));
        expect(&cluster, &format!("export {name} -o {}", file.display())).await?;
        expect(
            &cluster,
            &format!("import {} --bucket {name}-2", file.display()),
        )
        .await?;
        let copy = contents(&client, &format!("{name}-2"), kind).await?;
        ensure!(
            contents(&client, name, kind).await? == copy,
            "{name}: {copy:?}"
        );
    }
    client.create_bucket("values").await?;
    fill(&client.bucket("values"), Kind::Value).await?;
    let output = cluster.run_line("export values --format csv").await?;
    ensure!(
        output.code == 1 && output.err.contains("--format jsonl"),
        "{}",
        output.err
    );
    client.create_bucket("maps").kind(Kind::Map).await?;
    let output = cluster.run_line("export maps --format tsv").await?;
    ensure!(
        output.code == 64 && output.err.contains("nothing was exported"),
        "{}",
        output.err
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn formulas_are_raw_or_escaped_and_survive_an_import() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let client = cluster.client().await?;
    client.create_bucket("cells").await?;
    for (key, value) in [("=key", "@SUM(A1)"), ("number", "-7"), ("'quoted", "'=1")] {
        client.bucket("cells").put(key, value).await?;
    }
    for format in ["csv", "tsv"] {
        let plain = expect(
            &cluster,
            &format!("export cells --format {format} --raw-cells"),
        )
        .await?;
        ensure!(plain.out.contains("\n=key"), "{plain:?}");
        let line = format!("export cells -o safe.{format} --escape-formulas");
        let safe = expect(&cluster, &line).await?;
        ensure!(!safe.err.contains("formulas"), "{safe:?}");
        let table = std::fs::read_to_string(cluster.directory().join(format!("safe.{format}")))?;
        for cell in ["\"'=key\"", "\"'@SUM(A1)\"", "\"-7\""] {
            ensure!(table.contains(cell), "{cell}: {table}");
        }
        expect(&cluster, &format!("import safe.{format} --bucket {format}")).await?;
        let copy = contents(&client, format, Kind::Value).await?;
        ensure!(
            contents(&client, "cells", Kind::Value).await? == copy,
            "{copy:?}"
        );
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_name_of_a_file_gives_its_format_and_its_compression() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let client = cluster.client().await?;
    client.create_bucket("b").await?;
    expect(&cluster, "export b -o empty.jsonl.gz").await?;
    client.bucket("b").put("k", "v").await?;
    let (gzip, zstd) = ([0x1f, 0x8b], [0x28, 0xb5]);
    for (name, magic) in [("b.csv.gz", gzip), ("b.TSV.zst", zstd), ("b.json.gz", gzip)] {
        expect(&cluster, &format!("export b -o {name}")).await?;
        expect(&cluster, &format!("export b -o {name} --restart")).await?;
        ensure!(std::fs::read(cluster.directory().join(name))?.starts_with(&magic));
        expect(&cluster, &format!("import {name} --bucket {name}")).await?;
        let copy = contents(&client, name, Kind::Value).await?;
        ensure!(contents(&client, "b", Kind::Value).await? == copy);
    }
    ensure!(std::fs::read(cluster.directory().join("empty.jsonl.gz"))?.starts_with(&gzip));
    let refused = cluster.run_line("export b -o b.csv.xz").await?;
    refused.expect(64, &[".gz or .zst"])?;
    cluster.finish()
}
