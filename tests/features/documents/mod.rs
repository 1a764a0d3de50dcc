//! Structs that are stored as maps.

mod additions;
mod application;
mod availability;
mod concurrent;
mod defaults;
mod doubts;
mod groups;
mod limits;
mod races;
mod restarts;
mod saves;
mod serial;
mod spellings;
#[path = "../../../client/examples/tower_sessions/store.rs"]
mod store;

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use futures_util::TryStreamExt;
use serde::{Deserialize, Serialize};
use tower_sessions_core::SessionStore;
use tower_sessions_core::session::Record;

use starling::field::{Counter, Set};
use starling::{Client, ErrorKind, KeyExpiry, Kind};
use starling_tests::cluster::{Cluster, Options, Signal, until};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Customer {
    age: u32,
    emails: Set<String>,
    cart: BTreeMap<String, Counter>,
}

const HOUR: Duration = Duration::from_secs(3_600);

/// Starts three nodes with a bucket of maps that is named `orders`.
async fn cluster_with_orders() -> anyhow::Result<(Cluster, Client)> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("orders").kind(Kind::Map).await?;
    Ok((cluster, client))
}

fn add_milk(customer: &mut Customer) {
    *customer.cart.entry("milk".into()).or_default() += 1;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documents_work_with_sessions_conditions_expiry_and_copies() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client
        .create_bucket("customers")
        .kind(Kind::Map)
        .key_expiry(KeyExpiry::Fixed)
        .await?;
    let customers = client.session().documents::<Customer>("customers");
    ensure!(customers.try_edit("ada", |_| Err("no")).await? == Err("no"));
    let mut states = customers.live("ada").await?.stream();
    ensure!(states.try_next().await? == Some(None));

    // A document of this size reaches a watch in parts.
    let saved = customers
        .edit("ada", |ada| {
            ada.age = 36;
            ada.cart.insert("tea".into(), Counter(0));
            ada.emails
                .extend((0..1_200).map(|number| number.to_string()));
        })
        .w(3)
        .await?;
    ensure!(*customers.get_or_default("ada").r(1).await? == saved);
    while states
        .try_next()
        .await?
        .flatten()
        .is_none_or(|state| state != saved)
    {}
    ensure!(customers.mirror().await?.get("ada")? == Some(saved));
    cluster
        .run_line("get customers ada")
        .await?
        .expect(0, &["age", "36"])?;

    let stale = customers.get_or_default("ada").await?;
    let saved = customers.edit("ada", |ada| ada.emails.clear()).await?;
    ensure!(stale.save().only_if_unchanged().await.unwrap_err().kind() == ErrorKind::NotCurrent);
    customers.edit("ada", |_| ()).ttl(HOUR).await?;
    let ada = customers.get_or_default("ada").await?;
    ensure!(*ada == saved && ada.ttl().is_some());

    customers
        .raw()
        .map("ada")
        .register("age")
        .set("old")
        .await?;
    ensure!(
        customers
            .get("ada")
            .await
            .unwrap_err()
            .to_string()
            .contains("field `age` of")
    );
    client.create_bucket("lasting").kind(Kind::Map).await?;
    ensure!(
        client
            .documents::<Customer>("lasting")
            .edit("ada", |ada| ada.age = 1)
            .ttl(HOUR)
            .await
            .is_err()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_edit_is_resent_and_counts_once() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("customers").kind(Kind::Map).await?;
    let customers = client.documents::<Customer>("customers");
    let mut ada = customers.get_or_default("ada").r(3).await?;
    add_milk(&mut ada);
    cluster.nodes()[2].signal(Signal::Stop)?;
    let error = ada
        .save()
        .w(3)
        .timeout(Duration::from_secs(1))
        .await
        .unwrap_err();
    ensure!(
        customers
            .edit("ada", |_| ())
            .w(3)
            .timeout(Duration::from_secs(1))
            .await
            .is_err()
    );
    cluster.nodes()[2].signal(Signal::Continue)?;

    for _ in 0..2 {
        until("the write has three replicas", async || {
            customers.resend(&error)?.await.ok()
        })
        .await?;
    }
    ensure!(customers.get("ada").await?.context("no document")?.cart["milk"] == 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_session_store_does_not_undo_a_logout() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let store = store::StarlingStore::new(&cluster.client().await?, "logins").await?;
    for _ in 0..20 {
        let mut record = Record {
            id: Default::default(),
            data: Default::default(),
            expiry_date: (SystemTime::now() + HOUR).into(),
        };
        store.create(&mut record).await?;
        record.data.insert("user".into(), "ada".into());
        store.save(&record).await?;
        ensure!(store.load(&record.id).await?.as_ref() == Some(&record));
        record.data.insert("visits".into(), 2.into());
        tokio::try_join!(store.save(&record), store.delete(&record.id))?;
        store.save(&record).await?;
        ensure!(store.load(&record.id).await?.is_none());
    }
    Ok(())
}
