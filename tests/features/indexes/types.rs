//! The refusals of typed finds name their cause, and similar finds that are right still work.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::ensure;
use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use time::OffsetDateTime;
use uuid::Uuid;

use super::odd_types::{Status, Time};
use starling::ValueOrder::{Numbers, Text, Times};
use starling::field::{Max, Set, Whole};
use starling::{Client, Document, Documents, ErrorKind, Find, Kind};
use starling_tests::cluster::{Cluster, Options};

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Profile {
    best: Max,
    tags: Option<Vec<String>>,
    first_name: String,
    score: f64,
    hosts: Set<Ipv4Addr>,
    #[serde(with = "chrono::serde::ts_seconds")]
    seen: DateTime<Utc>,
    zips: BTreeMap<u8, String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Ticket {
    queue: Option<Whole<Queue>>,
    extra: Whole<Value>,
    #[serde(with = "time::serde::rfc3339::option")]
    closed: Option<OffsetDateTime>,
    #[serde(skip_serializing_if = "String::is_empty")]
    note: String,
}

#[derive(Serialize, Deserialize)]
struct Queue {
    team: String,
    status: Status,
    /// RFC 3339.
    opened: String,
    /// No find can make up a value for this member.
    shift: Time,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fields_and_members_are_judged_by_their_types() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    check_fields(&client).await?;
    check_members(&client).await?;
    cluster.finish()
}

async fn check_fields(client: &Client) -> anyhow::Result<()> {
    client.create_bucket("profiles").kind(Kind::Map).await?;
    for field in [
        "best",
        "tags",
        "first_name",
        "score",
        "hosts",
        "zips.1",
        "other",
    ] {
        client.create_index("profiles", field).await?;
    }
    client.create_index("profiles", "seen").numbers().await?;
    let profiles = client.documents::<Profile>("profiles");
    let profile = Profile {
        score: 5.0,
        hosts: [Ipv4Addr::LOCALHOST].into_iter().collect(),
        zips: [(1, "10115".to_owned())].into(),
        ..Profile::default()
    };
    profiles.create("1", profile).await?;
    let find = |name| profiles.find(name);
    let found = [
        find("score").eq(5),
        find("hosts").eq("127.0.0.1"),
        find("seen").range(..1),
        find("zips.1").range("10000".."2"),
    ];
    let refused = [
        (find("best").eq(1), "`best` is a max"),
        (find("tags").eq("new"), "use a `Set`"),
        (find("tags").prefix("new"), "use a `Set`"),
        (find("first_name").eq("Ada"), "`firstName`"),
        (find("other").eq(1), "`other` is not in its struct"),
        (
            find("hosts").range("10.0.0.2".."10.0.0.11"),
            "no stored order",
        ),
        (find("hosts").descending(), "no stored order"),
        (find("seen").eq(DateTime::UNIX_EPOCH), "search for a number"),
        (find("zips.1").range(10_000..), "index of numbers"),
    ];
    ensure!(find("hosts").count(9).await? == 1);
    check(found, refused).await
}

async fn check_members(client: &Client) -> anyhow::Result<()> {
    client.create_bucket("tickets").kind(Kind::Map).await?;
    let queue = |name| client.create_index("tickets", "queue").named(name);
    let inbox = queue("inbox").member("team", Text).member("status", Text);
    inbox.member("opened", Times).await?;
    queue("misspelt").member("teem", Text).await?;
    client
        .create_index("tickets", "extra")
        .member("rank", Numbers)
        .await?;
    client.create_index("tickets", "closed").times().await?;
    client.create_index("tickets", "note").await?;
    ensure!(Documents::<Ticket>::check().is_empty());
    let tickets = client.documents::<Ticket>("tickets");
    let close = |ticket: &mut Ticket| {
        ticket.closed = Some(OffsetDateTime::UNIX_EPOCH);
        ticket.note = "late".to_owned();
        ticket.extra = Whole(json!({ "rank": 3 }));
        ticket.queue = Some(Whole(Queue {
            team: "billing".to_owned(),
            status: Status::Open,
            opened: "1970-01-01T00:30:00+01:00".to_owned(),
            shift: Time(9, 30),
        }));
    };
    tickets.edit("1", close).await?;
    let inbox = || tickets.find("inbox");
    let open = || inbox().eq("billing").eq(Status::Open);
    let found = [
        inbox().eq("billing"),
        open().descending(),
        open().range(..DateTime::UNIX_EPOCH),
        open().eq("1969-12-31T23:30:00Z"),
        tickets.find("note").range("a"..),
        tickets.find("extra").range(2..),
        tickets.find("closed").eq(OffsetDateTime::UNIX_EPOCH),
    ];
    let refused = [
        (inbox().eq(Status::Open).eq("billing"), "in their order"),
        (inbox().eq(true), "in their order"),
        (inbox().eq(Uuid::nil()), "in their order"),
        (inbox().eq(None::<String>), "in their order"),
        (inbox().range(DateTime::UNIX_EPOCH..), "`queue.team`"),
        (inbox().eq("billing").descending(), "`queue.status`"),
        (tickets.find("misspelt").eq(None::<String>), "`team`"),
    ];
    check(found, refused).await?;
    tickets.update("1", |ticket| ticket.closed = None).await?;
    ensure!(tickets.find("closed").count(9).await? == 0);
    Ok(())
}

/// Expects one hit from each of the first finds, and a refusal with its text from the others.
async fn check<T: 'static>(
    found: impl IntoIterator<Item = Find<Document<T>>>,
    refused: impl IntoIterator<Item = (Find<Document<T>>, &str)>,
) -> anyhow::Result<()> {
    for find in found {
        let case = format!("{find:?}");
        let hits = find.timeout(Duration::from_secs(60)).collect().await;
        ensure!(
            hits.as_ref().is_ok_and(|hits| hits.len() == 1),
            "{case}: {:?}",
            hits.err()
        );
    }
    for (find, cause) in refused {
        let case = format!("{find:?}");
        let error = find.timeout(Duration::from_secs(60)).first().await.err();
        let is_expected = error.as_ref().is_some_and(|error| {
            error.kind() == ErrorKind::BadRequest && error.to_string().contains(cause)
        });
        ensure!(is_expected, "{case}: {error:?}");
    }
    Ok(())
}
