//! Creations, updates, replacements, forms, listings and watches of documents.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::cluster_with_orders;
use starling::field::{Counter, DisableFlag, Flag, List, Max, Set, Whole};
use starling::{Client, ErrorKind, Event, Key};
use starling_tests::cluster::block_on;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Order {
    address: String,
    quantity: u32,
    views: Counter,
    best: Max,
    notes: List<String>,
    tags: Set<u32>,
    urgent: Flag,
    approved: DisableFlag,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn create_and_update_require_a_missing_and_an_existing_document() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let orders = client.documents::<Order>("orders");
    let view = || orders.update("17", |order| order.views += 1).into_future();
    ensure!(view().await.unwrap_err().kind() == ErrorKind::NotFound);
    for _ in 0..2 {
        orders
            .create("17", Order::default())
            .idempotency_key("a")
            .await?;
    }
    ensure!(
        orders
            .create("17", Order::default())
            .await
            .unwrap_err()
            .kind()
            == ErrorKind::AlreadyExists
    );
    ensure!(
        !orders
            .raw()
            .map("17")
            .read()
            .await?
            .value()
            .is_default("address")
    );
    try_join_all((0..50).map(|_| view())).await?;
    ensure!(orders.get_or_default("17").await?.views == 50);
    ensure!(orders.try_update("17", |_| Err("no")).await? == Err("no"));

    let late_view = orders.update("17", |order| {
        block_on(orders.delete("17")).unwrap();
        order.views += 1;
    });
    ensure!(late_view.await.unwrap_err().kind() == ErrorKind::NotFound);
    ensure!(orders.get("17").await?.is_none());
    orders.create("17", Order::default()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_is_exact_even_over_an_unreadable_document() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let orders = client.documents::<Order>("orders");
    let order = |size: u32| {
        let mut order = Order {
            views: Counter(size.into()),
            notes: (0..size).rev().map(|number| number.to_string()).collect(),
            tags: (0..size).collect(),
            urgent: Flag(size > 5),
            approved: DisableFlag(size < 5),
            ..Order::default()
        };
        order.best.offer(size.into());
        order
    };
    let map = orders.raw().map("17");
    for size in [300, 2, 9, 0] {
        map.register("quantity").set("many").await?;
        map.register("views").set("7").await?;
        map.counter("address").add(1).await?;
        map.map("best").counter("inner").add(1).await?;
        map.register("unknown").set("x").await?;
        ensure!(orders.get("17").await.is_err());
        orders.replace("17", order(size)).await?;
        ensure!(*orders.get_or_default("17").await? == order(size));
        let stored = map.read().await?.into_value();
        ensure!(stored.iter().count() == stored.len() && !stored.contains("unknown"));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_forms_merge_and_count_once_each() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let orders = client.documents::<Order>("orders");
    orders.create("17", Order::default()).await?;
    let shown = orders.get("17").await?.context("no order")?;
    let (mut first, mut second) = (shown.clone(), shown.clone());
    first.address = "Paris".into();
    first.notes.push("ring twice".into());
    first.urgent.enable();
    second.quantity = 3;
    second.views += 1;
    second.notes.push("a gift".into());
    for (id, form) in [("a", &first), ("b", &second), ("a", &first), ("b", &second)] {
        orders
            .save_changes("17", &shown, form, shown.context())
            .idempotency_key(id)
            .await?;
    }
    let merged = orders.get_or_default("17").await?;
    ensure!(merged.address == "Paris" && merged.quantity == 3 && merged.views == 1);
    ensure!(*merged.notes == ["ring twice", "a gift"] && merged.urgent.get());

    // Each idempotency key is a new actor in the positions of the list.
    let notes = Vec::from_iter((0..250).map(|number| number.to_string()));
    for note in &notes {
        let mut form = shown.clone();
        form.notes.push(note.clone());
        orders
            .save_changes("17", &shown, &form, shown.context())
            .idempotency_key(note)
            .await?;
    }
    ensure!(orders.get_or_default("17").await?.notes[2..] == notes);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_edits_lose_no_increment_of_a_counter_inside_a_register() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let polls = client.documents::<BTreeMap<String, Vec<Counter>>>("orders");
    let vote = |poll: &mut BTreeMap<_, _>| {
        poll.entry("votes".to_owned())
            .or_insert_with(|| vec![Counter(0)])[0] += 1
    };
    try_join_all((0..30).map(|_| polls.edit("p", vote).into_future())).await?;
    let shown = polls.get_or_default("p").await?;
    ensure!(shown["votes"][0] == 30);

    let mut form = shown.clone();
    vote(&mut form);
    let submit = |id| {
        polls
            .save_changes("p", &shown, &form, shown.context())
            .idempotency_key(id)
    };
    submit("a").await?;
    submit("a").await?;
    ensure!(submit("b").await.unwrap_err().kind() == ErrorKind::NotCurrent);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_save_of_a_counter_inside_a_register_is_refused() -> anyhow::Result<()> {
    #[derive(Clone, Serialize, Deserialize)]
    enum Poll {
        Open { votes: Counter },
    }

    let (_cluster, client) = cluster_with_orders().await?;
    let outcomes = [
        stale_save(&client, |count| vec![count]).await?,
        stale_save(&client, |votes| Poll::Open { votes }).await?,
        stale_save(&client, |count| Some((true, count))).await?,
        stale_save(&client, |count| [Some(count)]).await?,
        stale_save(&client, |count| Counter(0)..count).await?,
        stale_save(&client, Whole).await?,
        stale_save(&client, |count| vec![Whole(BTreeMap::from([(1, count)]))]).await?,
    ];
    ensure!(outcomes == [Some(ErrorKind::NotCurrent); 7], "{outcomes:?}");
    ensure!(stale_save(&client, Some).await?.is_none());
    ensure!(stale_save(&client, |count| vec![count.0]).await?.is_none());
    Ok(())
}

/// Two writers raise a counter from 1 to 2. Returns the error of the second, which a form shares.
async fn stale_save<F: Clone + Serialize + DeserializeOwned + 'static>(
    client: &Client,
    field: fn(Counter) -> F,
) -> anyhow::Result<Option<ErrorKind>> {
    let polls = client.documents::<BTreeMap<char, F>>("orders");
    let poll = |name, count| {
        // An unchanged field shows a stale writer that the document is still the same.
        BTreeMap::from([(name, field(Counter(count))), ('z', field(Counter(1)))])
    };
    polls.replace("p", poll('a', 1)).await?;
    let read = || polls.get_or_default("p");
    let (mut first, mut second, mut other) = (read().await?, read().await?, read().await?);
    let (shown, context) = (first.clone(), first.context().clone());
    // A change of another field disturbs no save.
    other.extend(poll('b', 1));
    other.save().await?;
    (*first, *second) = (poll('a', 2), poll('a', 2));
    first.save().await?;
    let saved = second.save().await.err().map(|error| error.kind());
    let form = polls.save_changes("p", &shown, &poll('a', 2), context);
    let submitted = form
        .idempotency_key(std::any::type_name::<F>())
        .await
        .err()
        .map(|error| error.kind());
    ensure!(
        saved == submitted,
        "{saved:?} for a save, {submitted:?} for a form"
    );
    Ok(saved)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_zone_lets_no_update_survive_a_delete() -> anyhow::Result<()> {
    let (cluster, _) = cluster_with_orders().await?;
    let client = cluster.client_builder().zone("zone-n2").connect().await?;
    let orders = client.documents::<Order>("orders");
    for key in (0..40).map(|number| number.to_string()) {
        let first_owner = client.owners("orders", &key)[0].node;
        orders.create(&key, Order::default()).await?;
        let (updated, deleted) = tokio::join!(
            orders.update(&key, |order| order.views += 1).into_future(),
            async {
                // The update reads first too, so the two writes meet.
                orders.get(&key).await?;
                orders.delete(&key).await
            }
        );
        ensure!(updated.is_ok() || updated.is_err_and(|it| it.kind() == ErrorKind::NotFound));
        ensure!(orders.get(&key).await?.is_none(), "{key} remains");
        ensure!(deleted?.node() == first_owner);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_of_a_listing_show_each_document_once() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let orders = client.documents::<Order>("orders");
    let keys = BTreeSet::from_iter(
        (0..35).map(|number| Key::new((number % 9).to_string(), number.to_string())),
    );
    for key in &keys {
        orders.create(key, Order::default()).await?;
    }
    let broken = Key::new("1", "10");
    orders
        .raw()
        .map(&broken)
        .register("quantity")
        .set("many")
        .await?;
    let (mut listed, mut cursor) = (Vec::new(), Some(String::new()));
    while let Some(position) = cursor {
        let mut listing = orders.list().page_size(7).resume(&position);
        let page = listing.next_page().await?;
        ensure!(page.len() == 7);
        for (key, order) in page {
            ensure!(order.is_err() == (key == broken));
            listed.push(key);
        }
        cursor = listing.cursor();
    }
    listed.sort();
    ensure!(listed.iter().eq(&keys));
    ensure!(orders.list().resume("junk").try_next().await.is_err());
    let mut reads = orders.multi_get([Key::new("0", "0"), Key::new("none", "")]);
    while let Some((key, read)) = reads.next().await {
        ensure!(read?.is_some() == keys.contains(&key));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_and_copies_return_whole_structs_of_any_size() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct Renamed {
        #[serde(alias = "address")]
        destination: String,
        tags: Set<u32>,
    }

    let orders = client.documents::<Renamed>("orders");
    let mut watch = orders.watch();
    for size in [1, 600, 2] {
        orders
            .edit("17", |order| order.tags = (0..size).collect())
            .await?;
        orders
            .raw()
            .map("17")
            .register("address")
            .set(size.to_string())
            .w(3)
            .await?;
        let expected = Renamed {
            destination: size.to_string(),
            tags: (0..size).collect(),
        };
        let mut has_arrived = false;
        while !has_arrived {
            for event in watch
                .try_next()
                .await?
                .context("the watch has ended")?
                .into_events()
            {
                match event {
                    Event::Changed { value, .. } => has_arrived = value == expected,
                    other => ensure!(matches!(other, Event::Reset), "{other:?}"),
                }
            }
        }
        ensure!(orders.live("17").await?.get()? == Some(expected));
    }
    Ok(())
}
