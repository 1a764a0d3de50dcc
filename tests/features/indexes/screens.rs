//! Compound indexes, descending order, counts, and finds under pressure.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, ensure};
use chrono::{DateTime, TimeDelta, Utc};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use starling::ValueOrder::{Text, Times};
use starling::field::{Set, Whole};
use starling::{Client, Document, Documents, ErrorKind, Find, Kind};
use starling_tests::cluster::{Cluster, Options, until};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Ticket {
    queue: Whole<Queue>,
    tags: Set<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Queue {
    team: Option<String>,
    is_open: bool,
    opened: DateTime<Utc>,
}

fn minute(number: i64) -> DateTime<Utc> {
    DateTime::UNIX_EPOCH + TimeDelta::minutes(number)
}

/// Ticket n was opened in minute n. The even ones are open, and every third one has no team.
fn ticket(number: i64) -> Ticket {
    Ticket {
        queue: Whole(Queue {
            team: (number % 3 != 0).then(|| "billing".to_owned()),
            is_open: number % 2 == 0,
            opened: minute(number),
        }),
        tags: ["new", "next"].map(str::to_owned).into_iter().collect(),
    }
}

async fn tickets(client: &Client, numbers: Range<i64>) -> anyhow::Result<Documents<Ticket>> {
    client.create_bucket("tickets").kind(Kind::Map).await?;
    let tickets = client.documents("tickets");
    let create = |number: i64| {
        tickets
            .create(number.to_string(), ticket(number))
            .into_future()
    };
    try_join_all(numbers.map(create)).await?;
    let index = |name| client.create_index("tickets", "queue").named(name);
    index("inbox")
        .member("team", Text)
        .member("is_open", Text)
        .member("opened", Times)
        .await?;
    index("age").member("opened", Times).await?;
    client.create_index("tickets", "tags").await?;
    for name in ["inbox", "age", "tags"] {
        until("the index is built", async || {
            tickets.find(name).first().await.ok()
        })
        .await?;
    }
    Ok(tickets)
}

async fn page(find: &mut Find<Document<Ticket>>) -> anyhow::Result<Vec<i64>> {
    let hits = find.next_page().await?.into_iter();
    hits.map(|(_, hit)| Ok(hit?.queue.opened.timestamp() / 60))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compound_index_serves_pages_and_counts_beside_a_dead_node() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    let tickets = tickets(&client, 0..30).await?;
    cluster.node(2).kill()?;
    let open = || tickets.find("inbox").eq("billing").eq(true);

    let (mut cursor, mut found, mut now) = (Some(String::new()), Vec::new(), 27);
    while let Some(position) = cursor {
        let mut find = open()
            .range(..minute(now))
            .descending()
            .page_size(4)
            .resume(&position);
        found.extend(page(&mut find).await?);
        (cursor, now) = (find.cursor(), now + 1);
    }
    ensure!(found == [26, 22, 20, 16, 14, 10, 8, 4, 2], "{found:?}");
    let unassigned = || tickets.find("inbox").eq(None::<String>);
    ensure!(page(&mut unassigned()).await? == [3, 9, 15, 21, 27, 0, 6, 12, 18, 24]);
    ensure!(page(&mut tickets.find("age").descending().page_size(2)).await? == [29, 28]);

    // The cursor lies before all tickets of the team, and must not show the others.
    let mut other = unassigned().page_size(1);
    page(&mut other).await?;
    let cursor = other.cursor().context("no cursor")?;
    ensure!(page(&mut open().resume(&cursor).page_size(1)).await? == [2]);

    tickets
        .edit("2", |ticket| ticket.queue.is_open = false)
        .await?;
    ensure!((open().count(100).await?, open().count(3).await?) == (9, 3));
    ensure!(tickets.find("tags").prefix("ne").count(100).await? == 30);

    for (find, cause) in [
        (open().descending().resume(&cursor), "other direction"),
        (open().eq(minute(2)).eq(1), "one for each member"),
        (tickets.find("inbox").prefix("b").eq(true), "only the last"),
        (open().eq("yesterday"), "search for times"),
        (tickets.find("queue"), "the name of this field's index"),
    ] {
        let error = find.first().await.unwrap_err();
        ensure!(error.to_string().contains(cause), "{error}");
    }
    ensure!(open().count(u32::MAX).await.unwrap_err().kind() == ErrorKind::BadRequest);
    let wide = (0..5).fold(client.create_index("tickets", "queue"), |index, _| {
        index.member("team", Text)
    });
    ensure!(
        wide.await
            .unwrap_err()
            .to_string()
            .contains("1 to 4 members")
    );
    ensure!(client.indexes("tickets").await?.len() == 3);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_finds_wait_for_their_turn() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let tickets = tickets(&cluster.client().await?, 0..10).await?;
    let find = |number: i64| tokio::spawn(tickets.find("age").eq(minute(number % 10)).first());
    for hit in try_join_all((0..5_000).map(find)).await? {
        ensure!(hit?.is_some());
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_find_among_false_candidates_times_out_and_continues() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let tickets = tickets(&cluster.client().await?, 0..0).await?;
    // All these tags have one term, so each ticket is a candidate, as an expired one would be.
    let tag = |number: i64| format!("{}{}", "x".repeat(128), number % 500);
    let create = |number| {
        let mut ticket = ticket(number);
        ticket.tags.insert(tag(number));
        tickets.create(number.to_string(), ticket).into_future()
    };
    try_join_all((0..1_500).map(create)).await?;

    // No machine reads 500 documents within the first of these timeouts.
    let (mut find, mut hits, mut timeouts) = (tickets.find("tags").eq(tag(7)), 0, 0);
    loop {
        find = find.timeout(Duration::from_millis(2 + timeouts));
        match find.try_next().await {
            Ok(Some(_)) => hits += 1,
            Ok(None) => break,
            Err(error) if error.key().is_none() && timeouts < 1_000 => timeouts += 1,
            Err(error) => return Err(error.into()),
        }
    }
    ensure!(
        hits == 3 && timeouts > 0,
        "{hits} hits, {timeouts} timeouts"
    );
    cluster.finish()
}
