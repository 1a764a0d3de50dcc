//! Documents that lack an indexed field, and variants with several names.

use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use starling::field::{Set, Whole};
use starling::{Client, ErrorKind, FailureCode, KeyExpiry, Kind, ValueOrder};
use starling_tests::cluster::{Cluster, Options, until};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct OldTicket {
    title: String,
    team: Option<String>,
    labels: Set<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Ticket {
    title: String,
    state: State,
    source: Source,
    owner: Option<String>,
    #[serde(alias = "team")]
    group: Option<String>,
    #[serde(alias = "labels")]
    tags: Set<String>,
    queue: Whole<Queue>,
    place: Place,
}

#[derive(Default, Serialize, Deserialize)]
enum State {
    #[default]
    Open,
    Closed,
}

#[derive(Default, Serialize, Deserialize)]
enum Source {
    #[default]
    Mail,
    #[serde(other)]
    Unknown,
}

#[derive(Default, Clone, Serialize, Deserialize)]
struct Queue {
    rank: u8,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Place {
    floor: u8,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finds_include_older_documents_whenever_they_arrive() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("tickets").kind(Kind::Map).await?;
    let tickets = client.documents::<Ticket>("tickets");
    add_old_tickets(&client, 0..1).await?;
    let index = |field| client.create_index("tickets", field);
    for field in ["state", "source", "owner", "group", "tags"] {
        index(field).await?;
    }
    index("queue").member("rank", ValueOrder::Numbers).await?;
    index("place.floor").numbers().await?;
    add_old_tickets(&client, 1..2).await?;
    tickets.create("new", Ticket::default()).await?;
    check_finds(&client, "tickets").await?;
    ensure!(tickets.raw().find("state").eq("Open").count(9).await? == 1);
    let other = tickets.find("source").eq(Source::Unknown).first().await;
    ensure!(other.is_err_and(|error| error.kind() == ErrorKind::BadRequest));

    let repository = format!("'{}'", cluster.directory().join("repository").display());
    for line in [
        format!("backup create {repository}"),
        format!("restore {repository} --bucket tickets --into copy"),
    ] {
        cluster.run_line(&line).await?.expect(0, &[])?;
    }
    check_finds(&client, "copy").await?;
    check_expiry(&client).await?;

    // Only a read tells the position of a value under an alias.
    add_old_tickets(&client, 2..1_100).await?;
    let groups = || tickets.find("group").timeout(Duration::from_secs(60));
    ensure!(groups().eq("billing").count(2_000).await? == 1_100);
    let refusal = groups()
        .prefix("b")
        .first()
        .await
        .err()
        .context("no refusal")?;
    ensure!(
        refusal.code() == Some(&FailureCode::MISSING_DEFAULTS),
        "{refusal}"
    );
    cluster.finish()
}

async fn check_finds(client: &Client, bucket: &str) -> anyhow::Result<()> {
    let find = |name| client.documents::<Ticket>(bucket).find(name);
    for (find, hits) in [
        (find("state").eq(State::Open), 3),
        (find("state").eq(State::Closed), 0),
        (find("owner"), 0),
        (find("owner").eq(None::<String>), 3),
        (find("group").eq("billing"), 2),
        (find("group").prefix("bill"), 2),
        (find("group").eq(None::<String>), 1),
        (find("tags").eq("urgent"), 2),
        (find("queue").range(..1), 3),
        (find("queue").range(1..), 0),
        (find("place.floor"), 3),
    ] {
        let case = format!("{find:?}");
        let count = find.count(9).await.with_context(|| case.clone())?;
        ensure!(count == hits, "{count} hits of {case}");
    }
    Ok(())
}

async fn check_expiry(client: &Client) -> anyhow::Result<()> {
    const SECOND: Duration = Duration::from_secs(1);
    let renewed = client.create_bucket("renewed").kind(Kind::Map);
    renewed.key_expiry(KeyExpiry::Renewed).await?;
    client.create_bucket("values").kind(Kind::Map).await?;
    for name in ["renewed", "values"] {
        client.create_index(name, "state").await?;
        let ticket = client.bucket(name).map("1");
        ticket.register("title").set("Help").await?;
        let close = ticket.register("state").set("Closed");
        match name {
            "renewed" => close.element_ttl(SECOND).await?,
            _ => close.ttl(SECOND).await?,
        };
        until("the ticket is open again", async || {
            let open = client.documents::<Ticket>(name).find("state");
            open.eq(State::Open).first().await.ok()?
        })
        .await?;
    }
    Ok(())
}

async fn add_old_tickets(client: &Client, keys: std::ops::Range<u32>) -> anyhow::Result<()> {
    let tickets = client.documents::<OldTicket>("tickets");
    for keys in Vec::from_iter(keys).chunks(32) {
        let add = async |key: &u32| {
            let edit = tickets.edit(key.to_string(), |ticket| {
                ticket.team = Some("billing".into());
                ticket.labels.insert("urgent".into());
            });
            edit.await
        };
        try_join_all(keys.iter().map(add)).await?;
    }
    Ok(())
}
