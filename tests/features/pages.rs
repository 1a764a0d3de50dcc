//! An empty page is not the end, and the conditions and cursors of a scan only narrow it. Work
//! on all keys of a bucket takes a request for each page, not for each key.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};

use super::fronts::{TOKEN, exchange};
use starling::{Bytes, Key, Kind, Scan};
use starling_tests::cluster::{Cluster, Options, fetch, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_finds_the_end_behind_items_that_are_gone() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("lists").kind(Kind::List).await?;
    for key in (0..20).map(|number| number.to_string()) {
        let list = client.bucket("lists").list(&key);
        list.push_back("middle").await?;
        // An expired item stays in its page until it is swept.
        list.push_back("gone").ttl(Duration::from_millis(1)).await?;
        list.push_front("gone")
            .ttl(Duration::from_millis(1))
            .await?;
        until("the items have expired", async || {
            list.read().await.ok().filter(|it| it.items().len() == 1)
        })
        .await
        .map(drop)?;
        list.push_back("last").await?;
        list.push_front("first").await?;
        let items = Vec::from_iter(list.read().await?.into_iter().map(|item| item.value));
        ensure!(items == ["first", "middle", "last"], "{items:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_and_listings_have_a_counter_that_has_come_back_to_zero() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("likes").kind(Kind::Counter).await?;
    let stock = client.create_bucket("stock").kind(Kind::BoundedCounter);
    stock.await?;
    for bucket in ["likes", "stock"] {
        for change in [2, -2] {
            let line = format!("incr {bucket} shop {change} --sort sold-out");
            cluster.run_line(&line).await?.expect(0, &[])?;
        }
        for listing in ["scan {} shop", "keys {}"] {
            let listed = cluster.run_line(&listing.replace("{}", bucket)).await?;
            listed.expect(0, &["sold-out"])?;
        }
    }
    // A deleted counter is 0 too, but does not exist.
    let likes = client.bucket("likes");
    likes.delete(("shop", "sold-out")).await?;
    for listing in ["scan likes shop", "keys likes"] {
        let listed = cluster.run_line(listing).await?;
        ensure!(listed.code == 0 && listed.out.is_empty(), "{listed:?}");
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exports_and_listings_read_pages_and_only_large_keys_alone() -> anyhow::Result<()> {
    let options = Options {
        partition_bits: 2,
        ..Options::default()
    };
    let cluster = Cluster::start(options).await?;
    let client = cluster.client().await?;
    client.create_bucket("notes").kind(Kind::Map).await?;
    let notes = client
        .bucket("notes")
        .documents::<BTreeMap<String, String>>();
    let note = |text: String| BTreeMap::from(["a", "b", "c"].map(|it| (it.into(), text.clone())));
    let mut expected =
        BTreeMap::from_iter((0..KEYS).map(|at| (format!("k{at}"), note(at.to_string()))));
    expected.insert("large".to_owned(), note("x".repeat(600_000)));
    for (key, note) in &expected {
        notes.create(key.as_str(), note).await?;
    }

    ensure!(notes.get("k0").await?.is_some());
    let before = reads(&cluster).await?;
    let (mut listed, mut cursor) = (BTreeMap::new(), Some(String::new()));
    while let Some(at) = cursor {
        let mut listing = notes.list().page_size(70).resume(&at);
        for (key, note) in listing.next_page().await? {
            let key = String::from_utf8(key.partition.into_vec())?;
            ensure!(listed.insert(key, (*note?).clone()).is_none());
        }
        cursor = listing.cursor();
    }
    ensure!(listed == expected, "{} documents", listed.len());
    for (line, lines) in [
        ("export notes", KEYS + 1),
        ("export notes --records", KEYS + 1),
        ("export notes --records --format csv", KEYS + 2),
    ] {
        let output = cluster.run_line(line).await?;
        output.expect(0, &[&"x".repeat(600_000), "k199"])?;
        ensure!(output.out.lines().count() >= lines, "{line}");
    }
    let requests = reads(&cluster).await? - before;
    ensure!(requests < KEYS / 2, "{requests} reads");

    let ask = async |commands: &str| {
        let request = format!("AUTH {TOKEN}\r\n{commands}QUIT\r\n");
        exchange(&cluster, "redis --http 127.0.0.1:0", &request).await
    };
    let strings = String::from_iter((0..KEYS).map(|at| format!("SET k{at} v{at} EX 9000\r\n")));
    ask(&format!(
        "{strings}HSET h f v\r\nSADD s m\r\nRPUSH l i\r\nZADD z 1 m\r\nDEL k0\r\n"
    ))
    .await?;
    let before = reads(&cluster).await?;
    let replies = ask("DBSIZE\r\nKEYS k0*\r\nSCAN 0 COUNT 999 TYPE zset\r\n").await?;
    let scanned = "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nz\r\n";
    assert_eq!(
        replies,
        format!("+OK\r\n:{}\r\n*0\r\n{scanned}+OK\r\n", KEYS + 3)
    );
    let output = cluster.run_line("export redis-0 --redis").await?;
    output.expect(0, &[r#""v199""#, r#"[["f","v"]]"#, r#""zset""#])?;
    let lasting = output.out.matches(r#""expires_ms":null"#).count();
    assert_eq!((output.out.lines().count(), lasting), (KEYS + 3, 4));
    let requests = reads(&cluster).await? - before;
    ensure!(requests < KEYS / 2, "{requests} reads");
    cluster.finish()
}

/// Returns how many reads all nodes have coordinated.
async fn reads(cluster: &Cluster) -> anyhow::Result<usize> {
    let mut sum = 0;
    for node in cluster.nodes() {
        let (_, metrics) = fetch(node.http(), "/metrics").await?;
        let name = r#"starling_operations_total{kind="read",outcome="ok"} "#;
        let count = metrics.lines().find_map(|line| line.strip_prefix(name));
        sum += count.map_or(Ok(0), str::parse)?;
    }
    ensure!(sum > 0, "no read was counted");
    Ok(sum)
}

const KEYS: usize = 200;
