//! Finds documents by a field.

mod commands;
mod exactness;
mod filters;
mod lacking;
mod odd_types;
mod omissions;
mod screens;
mod types;
mod within;

use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use starling::field::{Counter, Set};
use starling::{Client, Document, Documents, ErrorKind, FailureCode, Find, Kind, Scope};
use starling_tests::cluster::{Cluster, Options, Signal, until};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Customer {
    age: u64,
    state: State,
    emails: Set<String>,
    nicknames: Vec<String>,
    visits: Counter,
}

#[derive(Debug, Default, Serialize, Deserialize)]
enum State {
    #[default]
    New,
    Known,
}

type Customers = Documents<Customer>;

/// Stores customers whose keys are their ages, and then creates the indexes.
async fn customers(client: &Client, count: u64) -> anyhow::Result<Customers> {
    client.create_bucket("customers").kind(Kind::Map).await?;
    let customers = client.documents("customers");
    try_join_all((0..count).map(|age| set_age(&customers, age.to_string(), age))).await?;
    client.create_index("customers", "age").numbers().await?;
    client.create_index("customers", "emails").await?;
    client.create_index("customers", "state").await?;
    Ok(customers)
}

async fn set_age(customers: &Customers, key: String, age: u64) -> anyhow::Result<()> {
    customers.edit(key, |customer| customer.age = age).await?;
    Ok(())
}

async fn keys(find: Find<Document<Customer>>) -> anyhow::Result<Vec<String>> {
    Ok(find
        .collect()
        .await?
        .iter()
        .map(|hit| hit.key.to_string())
        .collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finds_match_exactly_and_continue_from_cursors() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    let customers = customers(&client, 30).await?;
    let ages = || customers.find("age");
    ensure!(!client.create_index("customers", "emails").await?.is_new);
    ensure!(keys(ages().range(8.5..11.0).r(3)).await? == ["9", "10"]);
    customers
        .edit("3", |customer| customer.state = State::Known)
        .await?;
    ensure!(keys(customers.find("state").eq(State::New)).await?.len() == 29);

    let (mut cursor, mut found) = (Some(String::new()), Vec::new());
    while let Some(position) = cursor {
        let clamped = keys(ages().resume(&position).eq(1)).await?;
        ensure!(clamped.len() == usize::from(position.is_empty()));
        let mut find = ages().range(2..).page_size(7).resume(&position);
        for (_, hit) in find.next_page().await? {
            found.push(hit?.age);
        }
        cursor = find.cursor();
    }
    ensure!(found == Vec::from_iter(2..30));

    // Both numbers have one term, and so have both addresses.
    set_age(&customers, "even".into(), 1 << 53).await?;
    set_age(&customers, "odd".into(), (1 << 53) + 1).await?;
    ensure!(keys(ages().eq((1_u64 << 53) + 1)).await? == ["odd"]);
    let [kept, removed] = ["a", "b"].map(|end| "x".repeat(128) + end);
    customers
        .edit("1", |customer| {
            customer.emails.extend([kept.clone(), removed.clone()])
        })
        .await?;
    customers
        .edit("1", |customer| customer.emails.remove(&removed))
        .await?;
    ensure!(keys(customers.find("emails").prefix(kept)).await? == ["1"]);
    ensure!(
        customers
            .find("emails")
            .eq(removed)
            .first()
            .await?
            .is_none()
    );

    customers
        .raw()
        .map("5")
        .register("state")
        .set("Unknown")
        .await?;
    let mut find = ages().range(5..);
    ensure!(find.try_next().await.unwrap_err().key() == Some(&"5".into()));
    ensure!(find.try_next().await?.context("no hit")?.read.age == 6);

    client.empty_bucket("customers").await?;
    set_age(&customers, "new".into(), 7).await?;
    ensure!(keys(ages()).await? == ["new"]);
    let stale = ages()
        .range(5..)
        .resume(&find.cursor().context("no cursor")?);
    ensure!(
        stale
            .first()
            .await
            .unwrap_err()
            .to_string()
            .contains("emptied")
    );
    client.drop_index("customers", "age").await?;
    ensure!(ages().first().await.unwrap_err().code() == Some(&FailureCode::UNKNOWN_INDEX));
    client.drop_bucket("customers").await?;
    client.create_bucket("customers").kind(Kind::Map).await?;
    ensure!(client.indexes("customers").await?.is_empty());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finds_and_indexes_that_cannot_work_are_refused() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    let customers = customers(&client, 0).await?;
    client.create_index("customers", "nicknames").await?;
    let ages = || customers.find("age");
    for (find, cause) in [
        (customers.find("visits").eq(1), "is a counter"),
        (customers.find("nicknames").eq("ada"), "use a `Set`"),
        (customers.find("age.years"), "field by field"),
        (customers.find("emails").range(18..), "index of text"),
        (customers.find("a..b"), "field path"),
        (ages().prefix("1"), "index of numbers"),
        (ages().range(SystemTime::UNIX_EPOCH..), "index of numbers"),
        (ages().eq(None::<u64>), "`None`"),
        (ages().eq(1).eq(2), "one condition"),
        (ages().r(2), "out of range"),
        (ages().resume("nonsense"), "cursor"),
        (ages().scope(Scope::Each), "scope"),
        (
            customers.clone().in_session(&client.session()).find("age"),
            "session",
        ),
    ] {
        let error = find.first().await.unwrap_err();
        ensure!(
            error.kind() == ErrorKind::BadRequest && error.to_string().contains(cause),
            "{error}"
        );
    }
    client.create_bucket("values").await?;
    let long = "x".repeat(255) + ".x";
    for (bucket, field, cause) in [
        ("values", "age", "no fields"),
        ("customers", "age", "index of numbers"),
        ("customers", &long, "256 bytes"),
    ] {
        let error = client.create_index(bucket, field).await.unwrap_err();
        ensure!(error.to_string().contains(cause), "{error}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_find_is_complete_or_fails_while_nodes_stop_and_join() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    let customers = customers(&client, 20).await?;
    let mut all = keys(customers.find("age").r(3)).await?;

    cluster.nodes()[2].signal(Signal::Stop)?;
    set_age(&customers, "0".into(), 99).await?;
    all.rotate_left(1);
    ensure!(all.len() == 20 && keys(customers.find("age")).await? == all);
    let error = customers
        .find("age")
        .r(3)
        .timeout(Duration::from_secs(1))
        .first()
        .await
        .unwrap_err();
    ensure!(
        error.kind() == ErrorKind::Unavailable && error.to_string().contains("n3"),
        "{error}"
    );
    cluster.node(2).kill()?;
    cluster.node(2).wipe()?;
    cluster.node(2).start()?;
    ensure!(keys(customers.find("age").r(3)).await? == all);

    client.drain(true).on_node(cluster.nodes()[0].id()).await?;
    ensure!(keys(customers.find("age").r(3)).await? == all);
    client.drain(false).on_node(cluster.nodes()[0].id()).await?;

    cluster.add("n4").await?;
    let join = async {
        until("the node may join", async || {
            cluster
                .run_line("ring join n4 --apply")
                .await
                .ok()?
                .expect(0, &[])
                .ok()
        })
        .await?;
        cluster
            .run_line("ring transfers --wait 200s")
            .await?
            .expect(0, &[])
    };
    let finds = async {
        loop {
            ensure!(keys(customers.find("age")).await? == all);
        }
    };
    tokio::select! { joined = join => joined, failed = finds => failed }?;
    ensure!(keys(customers.find("age").r(3)).await? == all);
    cluster.finish()
}
