//! Pages and counts of the documents with one partition key.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use starling::{
    Client, Document, Entry, ErrorKind, FailureCode, Key, KeyExpiry, Kind, Profile, Quota, Scan,
    Scope, Within,
};
use starling_tests::access::everywhere;
use starling_tests::cluster::{Cluster, Options, until};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Message {
    number: u32,
    text: String,
}

type Messages = Scan<Entry<Document<Message>>>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_pages_and_counts_like_a_find() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    let bucket = client.create_bucket(BUCKET).kind(Kind::Map);
    bucket.key_expiry(KeyExpiry::Fixed).await?;
    let room = fill(&client, ROOM).await?;
    fill(&client, "general\0").await?;
    check_pages(&room).await?;
    check_cursors(&client, &room).await?;
    check_counts(&room).await?;
    check_hidden_and_unreadable(&client).await?;
    check_traffic(&cluster, &client).await?;

    let first = client.owners(BUCKET, ROOM)[0].node;
    let at = cluster.nodes().iter().position(|node| node.id() == first);
    let mut scan = room.scan().page_size(8);
    ensure!(page(&mut scan).await? == Vec::from_iter(0..8));
    cluster.node(at.context("no owner")?).kill()?;
    ensure!(page(&mut scan).await? == Vec::from_iter(8..16));
    check_counts(&room).await?;
    let all_owners = room.scan().r(3).timeout(Duration::from_millis(500));
    ensure!(all_owners.count(100).await.is_err());
    cluster.finish()
}

/// Stores the messages 0 to 19.
async fn fill(client: &Client, partition_key: &str) -> anyhow::Result<Within<Message>> {
    let room = client.documents(BUCKET).within(partition_key);
    let mut batch = room.batch().w(3);
    for number in 0..20 {
        let text = String::new();
        batch = batch.create(sort(number), Message { number, text });
    }
    batch.await?;
    Ok(room)
}

fn sort(number: u32) -> String {
    format!("{number:02}")
}

async fn page(scan: &mut Messages) -> anyhow::Result<Vec<u32>> {
    let mut numbers = Vec::new();
    for (key, message) in scan.next_page().await? {
        let number = message?.number;
        ensure!(key.sort == sort(number).as_bytes());
        numbers.push(number);
    }
    Ok(numbers)
}

async fn check_pages(room: &Within<Message>) -> anyhow::Result<()> {
    let all = Vec::from_iter((0..20).rev());
    for size in [1, 7, 10, 20, 10_000] {
        let begin = || room.scan().reverse().page_size(size);
        let (mut kept, mut cursor) = (begin(), Some(String::new()));
        for expected in all.chunks(size as usize) {
            let mut resumed = begin().resume(&cursor.context("the scan has ended early")?);
            ensure!(page(&mut resumed).await? == expected, "{size}");
            ensure!(page(&mut kept).await? == expected, "{size}");
            cursor = resumed.cursor();
        }
        ensure!(cursor.is_none() && kept.cursor().is_none(), "{size}");
        ensure!(page(&mut kept).await?.is_empty());
    }
    let mut mixed = room.scan().page_size(4).limit(7);
    mixed.try_next().await?;
    ensure!(page(&mut mixed).await? == [1, 2, 3, 4]);
    ensure!(page(&mut mixed).await? == [5, 6]);
    for size in [0, u32::MAX] {
        ensure!(page(&mut room.scan().page_size(size)).await.is_err());
    }
    Ok(())
}

async fn check_cursors(client: &Client, room: &Within<Message>) -> anyhow::Result<()> {
    let mut first = room.scan().range("02"..).page_size(3);
    ensure!(first.cursor().as_deref() == Some(""));
    ensure!(page(&mut first).await? == [2, 3, 4]);
    let cursor = first.cursor().context("no cursor")?;
    let next = || room.scan().page_size(3).resume(&cursor);
    ensure!(page(&mut next()).await? == [5, 6, 7]);
    ensure!(page(&mut next().range("03".."07")).await? == [5, 6]);
    ensure!(page(&mut next().range("10"..)).await? == [10, 11, 12]);
    ensure!(page(&mut next().range(.."03")).await?.is_empty());
    ensure!(next().count(100).await? == 15);

    let other = client.documents::<Message>(BUCKET).within("random");
    let junk = room.scan().resume("junk");
    for mut scan in [next().reverse(), other.scan().resume(&cursor), junk] {
        let error = scan.next_page().await.err().context("the cursor fits")?;
        ensure!(error.kind() == ErrorKind::BadRequest, "{error}");
        ensure!(scan.count(1).await.is_err());
    }
    Ok(())
}

async fn check_counts(room: &Within<Message>) -> anyhow::Result<()> {
    for (limit, expected) in [(0, 0), (7, 7), (20, 20), (u32::MAX, 20)] {
        ensure!(room.scan().count(limit).await? == expected);
    }
    ensure!(room.scan().range("15"..).reverse().count(100).await? == 5);
    ensure!(room.scan().limit(3).count(100).await? == 3);
    let mut begun = room.scan().page_size(6);
    begun.next_page().await?;
    ensure!(begun.count(100).await? == 14);
    Ok(())
}

/// Expired and deleted documents shorten no page, and an unreadable one keeps its place.
async fn check_hidden_and_unreadable(client: &Client) -> anyhow::Result<()> {
    let room = fill(client, "sparse").await?;
    let bucket = client.bucket(BUCKET);
    let key = |number| Key::new("sparse", sort(number));
    for number in 1..12 {
        bucket.expire(key(number), Duration::from_millis(1)).await?;
    }
    room.batch().delete("12").delete("13").await?;
    bucket.map(key(15)).register("number").set("many").await?;
    let has_expired = async || (room.scan().count(100).await.ok()? == 7).then_some(());
    until("the documents have expired", has_expired).await?;

    let page = room.scan().page_size(4).next_page().await?;
    let shown = page.into_iter().map(|(key, read)| (key, read.is_ok()));
    let expected = [0, 14, 15, 16].map(|number| (key(number), number != 15));
    ensure!(shown.eq(expected));
    Ok(())
}

/// A client whose quota has no room for the values can still count them.
async fn check_traffic(cluster: &Cluster, admin: &Client) -> anyhow::Result<()> {
    let text = "x".repeat(900_000);
    let room = admin.documents::<Message>(BUCKET).within("large");
    room.batch()
        .create("00", Message { number: 0, text })
        .await?;
    let quota = Quota {
        bytes_per_second: 5_000,
        ..Quota::default()
    };
    everywhere(|| admin.set_quota("badge", Some(quota))).await?;
    let url = cluster.url_as(&cluster.certificates().client("badge")?);
    let badge = Client::builder_of_url(&url)?.default_profile(Profile::new().max_retries(0));
    let badge = badge.connect().await?;
    let session = badge.session();
    let room = badge.documents::<Message>(BUCKET).within("large");
    let in_session = session.documents::<Message>(BUCKET).within("large");
    for scope in [Scope::Local, Scope::Each] {
        ensure!(room.scan().scope(scope).count(10).await? == 1);
    }
    ensure!(in_session.scan().count(10).await? == 1);
    ensure!(page(&mut room.scan()).await? == [0]);
    let refused = room.scan().count(10).await;
    ensure!(refused.is_err_and(|error| error.code() == Some(&FailureCode::OVER_QUOTA)));
    Ok(())
}

const BUCKET: &str = "messages";
const ROOM: &str = "general";
