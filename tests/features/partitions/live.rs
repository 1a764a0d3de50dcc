//! Live pages on real nodes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::runtime::Builder;
use tokio::time::timeout;

use starling::field::{Counter, Set};
use starling::{
    BucketSetting, Client, Documents, ErrorKind, Key, KeyExpiry, Kind, LivePage, Observation,
    Observer, PageChange,
};
use starling_tests::cluster::{Cluster, Options, PATIENCE, fetch, until};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Message {
    text: String,
    likes: Counter,
    readers: Set<u32>,
}

type Messages = Documents<Message>;

/// A program that knows its page only from the changes.
struct Screen {
    page: LivePage<Message>,
    /// `None` for an unreadable message.
    copy: BTreeMap<Key, Option<Message>>,
}

impl Screen {
    async fn open(messages: &Messages, size: u32) -> anyhow::Result<Self> {
        Ok(Self {
            page: messages.within(ROOM).newest(size).live().await?,
            copy: BTreeMap::new(),
        })
    }

    /// Applies the next changes, and returns them as text.
    async fn next(&mut self) -> anyhow::Result<String> {
        let mut texts = Vec::new();
        for change in timeout(PATIENCE, self.page.changes()).await?? {
            let (sign, key, message) = match change {
                PageChange::Inserted(key, message) => ('+', key, Some(message)),
                PageChange::Changed(key, message) => ('~', key, Some(message)),
                PageChange::Removed(key) => ('-', key, None),
                PageChange::PushedOut(key) => ('<', key, None),
            };
            texts.push(format!("{sign}{}", number_of(&key)?));
            let old = match message {
                Some(message) => {
                    let message = message.ok().map(|message| message.into_value());
                    self.copy.insert(key, message)
                }
                None => self.copy.remove(&key),
            };
            ensure!(old.is_none() == (sign == '+'), "{texts:?}");
        }
        Ok(texts.join(" "))
    }

    /// Applies changes until the screen equals a fresh scan.
    async fn catch_up(&mut self, messages: &Messages, size: usize) -> anyhow::Result<()> {
        let scanned = messages.scan(ROOM).r(2).reverse().limit(size).collect();
        let scanned = scanned.await?.into_iter();
        let scanned = scanned.map(|entry| (entry.key, Some(entry.read.into_value())));
        let scanned = BTreeMap::from_iter(scanned);
        while self.copy != scanned {
            self.next().await?;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_page_reports_each_change_and_fills_up_after_a_removal() -> anyhow::Result<()> {
    let (cluster, client, messages) = start().await?;
    post(&messages, 1..5).await?;
    let mut screen = Screen::open(&messages, 3).await?;
    ensure!(screen.next().await? == "+4 +3 +2");
    for neighbour in ["acme/genera", "acme/general\0"] {
        messages.create((neighbour, "9"), message(9)).await?;
    }
    post(&messages, 5..6).await?;
    ensure!(screen.next().await? == "<2 +5");
    messages.update(key(1), |old| old.likes += 1).await?;
    messages.update(key(4), |shown| shown.likes += 1).await?;
    ensure!(screen.next().await? == "~4");
    messages.delete(key(5)).await?;
    ensure!(screen.next().await? == "-5 +2");

    // A watch reports so large a map in parts.
    let read_by_many = |message: &mut Message| message.readers.extend(0..500);
    messages.update(key(3), read_by_many).await?;
    ensure!(screen.next().await? == "~3");
    screen.catch_up(&messages, 3).await?;

    let (_, newest) = screen.page.documents()?.remove(0);
    let mut newest = newest?;
    newest.text = "edited".to_owned();
    newest.save().await?;
    ensure!(screen.next().await? == "~4");

    let raw = messages.raw().map(key(6));
    raw.register("text")
        .set(b"\xff is not UTF-8".to_vec())
        .await?;
    ensure!(screen.next().await? == "<2 +6" && screen.copy[&key(6)].is_none());

    let mut changes = messages.within(ROOM).newest(2).live().await?.stream();
    ensure!(changes.try_next().await?.context("no first page")?.len() == 2);
    client.drop_bucket(BUCKET).await?;
    let ended = timeout(PATIENCE, screen.page.changes()).await?;
    ensure!(ended.is_err_and(|error| error.kind() == ErrorKind::UnknownBucket));
    ensure!(screen.page.documents().is_err());
    ensure!(changes.try_next().await.is_err() && changes.next().await.is_none());

    client.create_bucket("hits").kind(Kind::Counter).await?;
    client.create_bucket("locks").strong().await?;
    for (bucket, size, kind) in [
        ("hits", 0, ErrorKind::BadRequest),
        ("hits", 10_001, ErrorKind::BadRequest),
        ("hits", 1, ErrorKind::WrongKind),
        ("locks", 1, ErrorKind::WrongKind),
        ("missing", 1, ErrorKind::UnknownBucket),
    ] {
        let room = client.documents::<Message>(bucket).within(ROOM);
        let refusal = room.newest(size).live().await.map(drop);
        ensure!(refusal.is_err_and(|error| error.kind() == kind), "{bucket}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_page_outlives_each_node_and_brings_no_removed_message_back() -> anyhow::Result<()> {
    let (mut cluster, client, messages) = start().await?;
    // A scan that overlaps a watch with this r would need all three nodes.
    client
        .set_bucket(BUCKET, &[BucketSetting::R(Some(1))])
        .await?;
    let mut screen = Screen::open(&messages, 10).await?;
    let mut slow = Screen::open(&messages, 10).await?;
    let mut removed = Vec::new();
    for (node, first) in [(0, 0), (1, 40), (2, 80)] {
        let write = async {
            for number in first..first + 40 {
                if number == first + 20 {
                    cluster.node(node).kill()?;
                }
                // A retry at another owner may find the message of its first attempt.
                messages.replace(key(number), message(number)).await?;
                if number % 4 == 2 {
                    messages.delete(key(number - 2)).await?;
                }
            }
            anyhow::Ok(())
        };
        let read = async {
            while !screen.copy.contains_key(&key(first + 39)) {
                for change in screen.next().await?.split(' ') {
                    let (sign, number) = change.split_at(1);
                    ensure!(!removed.contains(&number.to_owned()), "{change}");
                    removed.extend((sign == "-").then(|| number.to_owned()));
                }
            }
            anyhow::Ok(())
        };
        tokio::try_join!(write, read)?;
        screen.catch_up(&messages, 10).await?;
        cluster.node(node).start()?;
        cluster.wait_ready().await?;
    }
    ensure!(slow.next().await?.split(' ').count() == 10);
    slow.catch_up(&messages, 10).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_documents_vanish_even_without_a_quorum() -> anyhow::Result<()> {
    let (mut cluster, client, _) = start().await?;
    let bucket = client.create_bucket("stories").kind(Kind::Map);
    bucket.key_expiry(KeyExpiry::Fixed).await?;
    let stories = client.documents("stories");
    post(&stories, 1..5).await?;
    let mut screen = Screen::open(&stories, 2).await?;
    ensure!(screen.next().await? == "+4 +3");
    let soon = Duration::from_millis(300);
    stories.raw().expire(key(4), soon).await?;
    while !screen.copy.keys().eq(&[key(2), key(3)]) {
        screen.next().await?;
    }

    // The page loads at once, and knows the expiry from then on.
    stories.raw().expire(key(3), 10 * soon).await?;
    let mut screen = Screen::open(&stories, 2).await?;
    cluster.node(0).kill()?;
    cluster.node(1).kill()?;
    screen.next().await?;
    while screen.copy.contains_key(&key(3)) {
        screen.next().await?;
    }
    until("the page reports the outage", || async {
        screen.page.outage()
    })
    .await?;
    ensure!(
        screen
            .page
            .documents()?
            .iter()
            .any(|(shown, _)| *shown == key(2))
    );

    cluster.node(0).start()?;
    screen.catch_up(&stories, 2).await?;
    let has_ended = || async { screen.page.outage().is_none().then_some(()) };
    until("the outage ends", has_ended).await?;
    cluster.finish()
}

#[test]
fn a_start_a_backlog_and_a_reset_cost_a_page_and_not_the_channel() -> anyhow::Result<()> {
    let writer = Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    // The screen's client stands still between its steps, so it meets all writes at once.
    let reader = Builder::new_current_thread().enable_all().build()?;
    let (cluster, client, messages) = writer.block_on(start())?;
    // Five megabytes. One answer to a poll has up to one, and a page has 80 kB.
    let fill = |first: u32| {
        let creations = (first..first + 320).map(|number| {
            let mut long = message(number);
            long.text = format!("{number:16000}");
            messages.create(key(number), long).into_future()
        });
        let creations = stream::iter(creations).buffer_unordered(16);
        writer.block_on(creations.try_for_each(async |_| Ok(())))
    };
    let sent = || writer.block_on(bucket_bytes(&cluster));
    fill(0)?;
    let viewed = reader.block_on(cluster.client())?.documents(BUCKET);
    let before = sent()?;
    let mut screen = reader.block_on(Screen::open(&viewed, 5))?;
    let of_start = sent()? - before;
    ensure!((80_000..400_000).contains(&of_start), "{of_start} bytes");

    let mut bytes_to_catch_up = |next: u32| {
        let before = sent()?;
        reader.block_on(async {
            screen.catch_up(&messages, 5).await?;
            // A timer may have caused that scan, but this message needs a watch that is current.
            post(&messages, next..next + 1).await?;
            screen.catch_up(&messages, 5).await
        })?;
        anyhow::Ok(sent()? - before)
    };
    fill(1_000)?;
    let of_backlog = bytes_to_catch_up(2_000)?;
    ensure!(of_backlog < 3_500_000, "{of_backlog} bytes");
    writer.block_on(async { client.empty_bucket(BUCKET).await })?;
    fill(3_000)?;
    let of_reset = bytes_to_catch_up(4_000)?;
    ensure!(of_reset < 1_000_000, "{of_reset} bytes");
    cluster.finish()
}

/// Counts the scans of each partition key.
#[derive(Clone, Default)]
struct Scans(Arc<Mutex<BTreeMap<u64, usize>>>);

impl Observer for Scans {
    fn operation_ended(&self, operation: &Observation<'_>) {
        if let ("scan", Some(token)) = (operation.name, operation.token) {
            *self.0.lock().unwrap().entry(token.0).or_default() += 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_idle_pages_cause_no_request_when_a_message_is_posted() -> anyhow::Result<()> {
    let (cluster, _, messages) = start().await?;
    let scans = Scans::default();
    let viewer = cluster
        .client_builder()
        .observer(scans.clone())
        .connect()
        .await?;
    let viewer = viewer.documents::<Message>(BUCKET);
    let rooms = (0..1_000).map(|room| viewer.within(room.to_string()).newest(50).live());
    let mut pages: Vec<_> = stream::iter(rooms).buffered(50).try_collect().await?;
    // Each page scans when it starts, and checks the result once.
    let is_settled = || scans.0.lock().unwrap().values().all(|&count| count >= 2);
    until("all pages are idle", || async {
        let waiting = sum(&cluster, "starling_watch_polls_waiting ").await.ok()?;
        (is_settled() && waiting >= 1_000).then_some(())
    })
    .await?;

    let before = scans.0.lock().unwrap().clone();
    let reads = || {
        sum(
            &cluster,
            "starling_bucket_requests_total{bucket=\"messages\",kind=\"read\"} ",
        )
    };
    let reads_before = reads().await?;
    post(&messages, 0..200).await?;
    ensure!(*scans.0.lock().unwrap() == before);
    // Each page renews its poll twice a minute. Posts that woke the polls of their partition of the
    // ring would cause 12,000.
    let polls = reads().await? - reads_before;
    ensure!(
        reads_before >= 3_000 && polls < 3_000,
        "{reads_before}, {polls}"
    );

    messages.create(("999", "1"), message(1)).await?;
    match &timeout(PATIENCE, pages[999].changes()).await??[..] {
        [PageChange::Inserted(_, Ok(_))] => cluster.finish(),
        other => bail!("{other:?}"),
    }
}

async fn start() -> anyhow::Result<(Cluster, Client, Messages)> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket(BUCKET).kind(Kind::Map).await?;
    let messages = client.documents(BUCKET);
    Ok((cluster, client, messages))
}

async fn post(messages: &Messages, numbers: Range<u32>) -> anyhow::Result<()> {
    for number in numbers {
        messages.create(key(number), message(number)).await?;
    }
    Ok(())
}

fn message(number: u32) -> Message {
    Message {
        text: number.to_string(),
        ..Message::default()
    }
}

fn key(number: u32) -> Key {
    Key::new(ROOM, format!("{number:04}"))
}

fn number_of(key: &Key) -> anyhow::Result<u32> {
    Ok(key.sort_text().context("the key is no text")?.parse()?)
}

/// Returns the bytes that all nodes have sent for requests about the messages.
async fn bucket_bytes(cluster: &Cluster) -> anyhow::Result<u64> {
    let metric = "starling_bucket_bytes_total{bucket=\"messages\",direction=\"sent\"} ";
    let bytes = sum(cluster, metric).await?;
    ensure!(bytes > 0, "no node has the metric {metric}");
    Ok(bytes)
}

async fn sum(cluster: &Cluster, metric: &str) -> anyhow::Result<u64> {
    let mut sum = 0;
    for node in cluster.nodes() {
        let (_, metrics) = fetch(node.http(), "/metrics").await?;
        let value = metrics.lines().find_map(|line| line.strip_prefix(metric));
        sum += value.unwrap_or("0").parse::<u64>()?;
    }
    Ok(sum)
}

const BUCKET: &str = "messages";
const ROOM: &str = "acme/general";
