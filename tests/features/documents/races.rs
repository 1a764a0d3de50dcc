//! Closures and saves beside another client that changes the same document.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::cluster_with_orders;
use starling::field::{Counter, Set};
use starling::{Documents, ErrorKind, KeyExpiry, Kind, Outcome};
use starling_tests::cluster::{Cluster, block_on, until};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Order {
    pub(super) revision: u32,
    pub(super) views: Counter,
    is_shipped: bool,
    tags: Set<u32>,
    pub(super) lines: BTreeMap<String, Line>,
    #[serde(alias = "new_messages")]
    unread: Counter,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Line {
    price: u32,
    count: Counter,
}

fn line(price: u32) -> Line {
    let count = Counter(1);
    Line { price, count }
}

/// Returns the handles of this many clients, which share no queue, and a new order `17`.
pub(super) async fn rivals<const COUNT: usize>(
    cluster: &Cluster,
) -> anyhow::Result<[Documents<Order>; COUNT]> {
    let clients = try_join_all([(); COUNT].map(|()| cluster.client())).await?;
    let handles = std::array::from_fn(|at| clients[at].documents("orders"));
    let first = clients[0].documents::<Order>("orders");
    first.replace("17", Order::default()).await?;
    Ok(handles)
}

/// Updates order `17` with `change` and `allow_other_changes`, while the other client makes its
/// update between the first read and the first write.
///
/// Returns how often `change` has run, and the order afterwards.
async fn race(
    [own, other]: &[Documents<Order>; 2],
    change: fn(&mut Order),
    other_change: fn(&mut Order),
) -> anyhow::Result<(u32, Order)> {
    let mut runs = 0;
    own.update("17", |order| {
        runs += 1;
        if runs == 1 {
            block_on(other.update("17", other_change)).unwrap();
        }
        change(order);
    })
    .allow_other_changes()
    .await?;
    Ok((runs, own.get_or_default("17").await?.into_value()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_concurrent_update_of_a_plain_field_counts() -> anyhow::Result<()> {
    let (cluster, _) = cluster_with_orders().await?;
    let revise = async |orders: &Documents<Order>, times| {
        for _ in 0..times {
            let update = orders.update("17", |order| order.revision += 1);
            // On a busy machine, the last of 32 rivals waits longer than the default timeout.
            update.timeout(Duration::from_secs(120)).await?;
        }
        anyhow::Ok(())
    };
    let two = rivals::<2>(&cluster).await?;
    try_join_all(two.iter().map(|orders| revise(orders, 100))).await?;
    ensure!(two[0].get_or_default("17").await?.revision == 200);

    let crowd = rivals::<32>(&cluster).await?;
    try_join_all(crowd.iter().map(|orders| revise(orders, 3))).await?;
    try_join_all((0..32).map(|_| revise(&crowd[0], 3))).await?;
    ensure!(crowd[0].get_or_default("17").await?.revision == 192);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_clients_ship_each_order_once() -> anyhow::Result<()> {
    let (cluster, _) = cluster_with_orders().await?;
    let clerks = rivals::<2>(&cluster).await?;
    let ship = |order: &mut Order| match std::mem::replace(&mut order.is_shipped, true) {
        true => Err("shipped already"),
        false => Ok(()),
    };
    for key in (100..150).map(|number| number.to_string()) {
        clerks[0].create(&key, Order::default()).await?;
        let calls = clerks
            .iter()
            .map(|it| it.try_update(&key, ship).into_future());
        let shipped = try_join_all(calls).await?.into_iter().flatten().count();
        ensure!(shipped == 1, "order {key} was shipped {shipped} times");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tolerant_closure_runs_again_after_every_change_but_additions() -> anyhow::Result<()> {
    let (cluster, _) = cluster_with_orders().await?;
    let both = rivals(&cluster).await?;
    let merge = |order: &mut Order| {
        order.views += 1;
        order.tags.insert(order.revision);
    };
    let (runs, order) = race(&both, merge, merge).await?;
    ensure!(runs == 1 && order.views == 2);
    let (runs, order) = race(&both, |order| order.revision += 1, merge).await?;
    ensure!(runs == 1 && order.revision == 1);

    let revise = |order: &mut Order| order.revision += 1;
    let others: [fn(&mut Order); 3] = [
        |order| order.is_shipped = true,
        |order| order.tags.clear(),
        |order| _ = order.lines.insert("rum".into(), line(1)),
    ];
    for other in others {
        ensure!(race(&both, revise, other).await?.0 == 2);
    }
    let (runs, _) = race(&both, merge, |order| order.lines.clear()).await?;
    ensure!(runs == 1);
    let (runs, order) = race(
        &both,
        |order| order.tags.clear(),
        |it| _ = it.tags.insert(9),
    )
    .await?;
    ensure!(runs == 2 && order.tags.is_empty());

    let raise = |order: &mut Order| order.lines.entry("tea".into()).or_default().price += 5;
    let (runs, order) = race(&both, raise, raise).await?;
    ensure!(runs == 2 && order.lines["tea"].price == 10);
    let drop_cheap = |order: &mut Order| order.lines.retain(|_, line| line.price > 10);
    let (runs, order) = race(&both, drop_cheap, raise).await?;
    ensure!(runs == 2 && order.lines["tea"].price == 15);
    let (runs, order) = race(&both, raise, |order| order.lines.clear()).await?;
    ensure!(runs == 2 && order.lines["tea"].price == 5);

    // These are more edits than a write without a fingerprint may have.
    let fill = |order: &mut Order| {
        let lines = (0..1_200).map(|number| (number.to_string(), line(1)));
        order.lines.extend(lines);
        order.revision += 1;
    };
    let (runs, order) = race(&both, fill, |order| order.revision += 1).await?;
    ensure!(runs == 2 && order.revision == 6 && order.lines.len() == 1_201);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counter_that_two_devices_take_to_zero_is_zero() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let both = rivals(&cluster).await?;
    let map = client.bucket("orders").map("17");
    let reset = |order: &mut Order| order.unread = Counter(0);
    for (name, amount) in [("unread", 5), ("unread", -5), ("new_messages", 5)] {
        map.counter(name).add(amount).await?;
        let (runs, order) = race(&both, reset, reset).await?;
        ensure!(runs == 2 && order.unread == 0, "{name}: {order:?}");
    }
    map.counter("unread").add(5).await?;
    let (runs, order) = race(&both, reset, |order| order.unread += 2).await?;
    ensure!(runs == 2 && order.unread == 0);
    map.counter("unread").add(2).await?;
    let take_two = |order: &mut Order| order.unread -= 2;
    ensure!(race(&both, take_two, take_two).await?.1.unread == -2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counter_that_two_closures_assign_has_that_number() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let both = rivals(&cluster).await?;
    let map = client.bucket("orders").map("17");
    let assign = |order: &mut Order| order.unread = Counter(1);
    for (name, amount) in [("unread", 0), ("unread", 4), ("new_messages", -3)] {
        map.counter(name).add(amount).await?;
        let (runs, order) = race(&both, assign, assign).await?;
        ensure!(runs == 2 && order.unread == 1, "{name}: {order:?}");
    }
    let count_and_assign = |order: &mut Order| {
        order.views += 1;
        order.unread = Counter(7);
    };
    let (_, order) = race(&both, count_and_assign, count_and_assign).await?;
    ensure!(order.views == 2 && order.unread == 7, "{order:?}");
    let count_and_reset = |order: &mut Order| {
        order.views += 3;
        order.views -= 2;
        order.unread = Counter(0);
    };
    let (runs, order) = race(&both, count_and_reset, |order| order.views += 1).await?;
    ensure!(runs == 1 && order.views == 4 && order.unread == 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_replacements_leave_a_counter_at_their_number() -> anyhow::Result<()> {
    let (cluster, _) = cluster_with_orders().await?;
    let [own, other] = rivals(&cluster).await?;
    for views in (3..40).step_by(2).map(Counter) {
        let order = Order {
            views,
            ..Order::default()
        };
        tokio::try_join!(own.replace("17", order.clone()), other.replace("17", order))?;
        ensure!(own.get_or_default("17").await?.views == views);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_closure_save_or_form_revives_a_removed_entry() -> anyhow::Result<()> {
    let (cluster, _) = cluster_with_orders().await?;
    let both = rivals(&cluster).await?;
    let [own, other] = &both;
    let add = |order: &mut Order| _ = order.lines.insert("tea".into(), line(4));
    let remove = |order: &mut Order| order.lines.clear();
    let one_more = |order: &mut Order| order.lines.values_mut().for_each(|line| line.count += 1);
    own.update("17", add).await?;
    let raise = |order: &mut Order| order.lines.values_mut().for_each(|line| line.price += 1);
    let (runs, order) = race(&both, one_more, raise).await?;
    ensure!(runs == 1 && order.lines["tea"].count == 2 && order.lines["tea"].price == 5);
    let (runs, order) = race(&both, one_more, remove).await?;
    ensure!(runs == 2 && order.lines.is_empty(), "{order:?}");

    own.update("17", add).await?;
    let mut stale = own.get_or_default("17").await?;
    let (shown, context) = (stale.clone(), stale.context().clone());
    one_more(&mut stale);
    let submitted = stale.clone();
    let submit = |id| {
        own.save_changes("17", &shown, &submitted, context.clone())
            .idempotency_key(id)
    };
    submit("early").await?;
    other.update("17", remove).await?;
    submit("early").await?;
    for result in [submit("late").await, stale.save().await] {
        let error = result.err().context("a write to the entry has succeeded")?;
        ensure!((error.kind(), error.outcome()) == (ErrorKind::NotCurrent, Outcome::NotApplied));
    }
    ensure!(own.get_or_default("17").await?.lines.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_check_of_a_closure_holds_for_fields_that_it_only_reads() -> anyhow::Result<()> {
    let (cluster, _) = cluster_with_orders().await?;
    let [own, other] = rivals(&cluster).await?;
    let ship_unseen = |order: &mut Order| {
        if order.views > Counter(0) {
            return Err("seen");
        }
        block_on(other.update("17", |order| order.views += 1)).unwrap();
        order.is_shipped = true;
        Ok(())
    };
    ensure!(own.try_edit("17", ship_unseen).await? == Err("seen"));
    own.replace("17", Order::default()).await?;
    let shipped = own.try_update("17", ship_unseen).allow_other_changes();
    ensure!(shipped.await?.is_ok());
    let order = own.get_or_default("17").await?;
    ensure!(order.is_shipped && order.views == 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_save_revives_no_deleted_or_expired_document() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let bucket = client.create_bucket("carts").kind(Kind::Map);
    bucket.key_expiry(KeyExpiry::Fixed).await?;
    let carts = client.documents::<Order>("carts");
    for expires in [false, true] {
        carts.create("17", Order::default()).await?;
        let read = async || carts.get("17").await?.context("no cart");
        let (mut first, mut second, mut late) = (read().await?, read().await?, read().await?);
        (first.revision, second.revision, late.revision) = (1, 2, 3);
        first.save().await?;
        second.save().await?;
        ensure!(read().await?.revision == 2);
        match expires {
            true => drop(carts.raw().expire("17", Duration::from_millis(1)).await?),
            false => drop(carts.delete("17").await?),
        }
        until("the cart is gone", async || read().await.err()).await?;
        let error = late.save().await.unwrap_err();
        ensure!((error.kind(), error.outcome()) == (ErrorKind::NotFound, Outcome::NotApplied));
        ensure!(carts.get("17").await?.is_none());
    }
    carts.get_or_default("17").await?.save().await?;
    ensure!(carts.get("17").await?.is_some());
    Ok(())
}
