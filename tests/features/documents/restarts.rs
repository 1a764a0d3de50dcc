//! Closures of several clients, while the first owner of their documents stops and returns.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use anyhow::ensure;
use futures_util::future::{join, join_all};

use super::cluster_with_orders;
use super::races::Order;
use starling::{Client, Outcome};

/// The updates of one order.
#[derive(Debug, Default)]
struct Tally {
    key: String,
    acknowledged: AtomicU32,
    in_doubt: AtomicU32,
}

impl Tally {
    async fn revise(&self, client: &Client) {
        let orders = client.documents::<Order>("orders");
        let count = match orders.update(&self.key, |order| order.revision += 1).await {
            Ok(_) => &self.acknowledged,
            Err(error) if error.outcome() == Outcome::NotApplied => return,
            Err(_) => &self.in_doubt,
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
}

/// Revises all orders a few times, each beside the others.
async fn revise_all(client: &Client, tallies: &[Tally]) {
    let revise = async |tally: &Tally| {
        for _ in 0..5 {
            tally.revise(client).await;
        }
    };
    join_all(tallies.iter().map(revise)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_of_the_first_owner_loses_no_update() -> anyhow::Result<()> {
    let (mut cluster, client) = cluster_with_orders().await?;
    let (map, first) = (client.topology(), cluster.node(0).id());
    let keys = (0..).map(|number: u32| number.to_string());
    let keys = keys.filter(|key| map.owners_of("orders", key.as_bytes()).first() == first);
    let tallies = Vec::from_iter(keys.take(8).map(|key| Tally {
        key,
        ..Tally::default()
    }));
    let orders = client.documents::<Order>("orders");
    for tally in &tallies {
        orders.create(&tally.key, Order::default()).await?;
    }

    let is_over = AtomicBool::new(false);
    let keep_revising = async |tally: &Tally| {
        while !is_over.load(Ordering::Relaxed) {
            tally.revise(&client).await;
        }
    };
    let restart = async {
        let other = cluster.client().await?;
        let ((), stopped) = join(revise_all(&other, &tallies), cluster.node(0).stop()).await;
        stopped?;
        revise_all(&client, &tallies).await;
        cluster.node(0).start()?;
        cluster.node(0).wait_alive().await?;
        // A new client asks the first owner, while the old client still avoids that node.
        revise_all(&cluster.client().await?, &tallies).await;
        cluster.node(0).wait_ready().await
    };
    let restart = async {
        let restarted = restart.await;
        is_over.store(true, Ordering::Relaxed);
        restarted
    };
    let writers = join_all(tallies.iter().map(keep_revising));
    join(restart, writers).await.0?;

    for tally in tallies {
        let revision = orders.get_or_default(&tally.key).r(3).await?.revision;
        let least = tally.acknowledged.into_inner();
        let most = least + tally.in_doubt.into_inner();
        ensure!(
            (least..=most).contains(&revision),
            "order {} is at {revision} after {least} to {most} updates",
            tally.key
        );
    }
    Ok(())
}
