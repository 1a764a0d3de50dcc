//! Guarded writes whose first owner stops before it answers.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;

use super::cluster_with_orders;
use super::races::{Order, rivals};
use starling::{Client, Documents, Error, ErrorKind, Outcome};
use starling_tests::cluster::{Cluster, Signal, block_on, until};

/// The timeout of a write that may have to wait for a stopped owner.
const PATIENCE: Duration = Duration::from_secs(5);

fn revise(order: &mut Order) {
    order.revision += 1;
    order.views += 1;
}

fn first_owner(cluster: &Cluster, client: &Client) -> anyhow::Result<usize> {
    let first = client.owners("orders", "17")[0].node;
    let mut nodes = cluster.nodes().iter();
    nodes
        .position(|node| node.id() == first)
        .context("no owner")
}

/// Resends a failed write until its outcome is known. Returns whether it was applied.
async fn settle(orders: &Documents<Order>, error: Error) -> anyhow::Result<bool> {
    if error.outcome() == Outcome::NotApplied {
        return Ok(false);
    }
    until("the outcome is known", async || {
        match orders.resend(&error)?.await {
            Ok(_) => Some(true),
            Err(error) => (error.outcome() == Outcome::NotApplied).then_some(false),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_is_final_while_the_first_owner_has_an_attempt_in_its_socket()
-> anyhow::Result<()> {
    let (mut cluster, client) = cluster_with_orders().await?;
    let at = first_owner(&cluster, &client)?;
    let revision = client.bucket("orders").map("17").register("revision");
    let [orders] = rivals(&cluster).await?;
    let mut order = orders.get("17").await?.context("no order")?;
    revise(&mut order);
    revision.set("7").w(3).await?;
    cluster.node(at).signal(Signal::Stop)?;
    let error = orders.within("17").batch().save_if_unchanged(order).await;
    let error = error.err().context("an outdated order was saved")?;
    ensure!((error.kind(), error.outcome()) == (ErrorKind::NotCurrent, Outcome::NotApplied));

    let mut runs = 0;
    let update = orders.update("17", |order| {
        runs += 1;
        if runs == 1 {
            block_on(revision.set("8")).unwrap();
        }
        revise(order);
    });
    ensure!(update.await?.revision == 9);
    cluster.node(at).signal(Signal::Continue)?;
    cluster.wait_ready().await?;
    let all = async || orders.get_or_default("17").r(3).await.ok();
    let order = until("the first owner is back", all).await?;
    ensure!(order.revision == 9 && order.views == 1, "{order:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counter_beside_a_guarded_field_counts_once_through_kills_and_pauses()
-> anyhow::Result<()> {
    let (mut cluster, client) = cluster_with_orders().await?;
    let at = first_owner(&cluster, &client)?;
    let writers = rivals::<4>(&cluster).await?;
    let (applied, is_over) = (AtomicI64::new(0), AtomicBool::new(false));
    let write = async |orders: &Documents<Order>| {
        while !is_over.load(Ordering::Relaxed) {
            let is_applied = match orders.update("17", revise).await {
                Ok(_) => true,
                Err(error) => settle(orders, error).await?,
            };
            applied.fetch_add(is_applied.into(), Ordering::Relaxed);
        }
        anyhow::Ok(())
    };
    // Every writer may be waiting for the stopped owner. So a further client shows the progress,
    // and settles its failures at the end.
    let (orders, mut failures) = (client.documents::<Order>("orders"), Vec::new());
    let mut make_progress = async || {
        for _ in 0..5 {
            while let Err(error) = orders.update("17", revise).timeout(PATIENCE).await {
                failures.push(error);
            }
            applied.fetch_add(1, Ordering::Relaxed);
        }
    };
    let strike = async {
        for is_killed in [false, true, false] {
            make_progress().await;
            if is_killed {
                cluster.node(at).kill()?;
                make_progress().await;
                cluster.node(at).start()?;
            } else {
                cluster.nodes()[at].signal(Signal::Stop)?;
                make_progress().await;
                cluster.nodes()[at].signal(Signal::Continue)?;
            }
            cluster.wait_ready().await?;
        }
        is_over.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    tokio::try_join!(try_join_all(writers.iter().map(write)), strike)?;
    let mut applied = applied.into_inner();
    for error in failures {
        applied += i64::from(settle(&orders, error).await?);
    }
    until("each applied update counts once", async || {
        let order = writers[0].get_or_default("17").r(3).await.ok()?;
        (order.views == applied).then_some(())
    })
    .await
}
