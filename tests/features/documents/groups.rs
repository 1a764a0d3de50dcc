//! Edits of one document that share a write, and edits that are repeated under a name.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::{join_all, try_join_all};
use futures_util::{FutureExt, poll};

use super::cluster_with_orders;
use super::races::{Order, rivals};
use starling::{Documents, ErrorKind, Outcome};
use starling_tests::cluster::{Signal, block_on, until};

async fn revision(orders: &Documents<Order>) -> anyhow::Result<u32> {
    Ok(orders.get("17").await?.context("no order")?.revision)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn four_crowds_increment_one_counter_without_a_failure() -> anyhow::Result<()> {
    let (cluster, _) = cluster_with_orders().await?;
    let crowds = rivals::<4>(&cluster).await?;
    let count = async |orders: &Documents<Order>| {
        let mut seen = Vec::new();
        for _ in 0..5 {
            seen.push(orders.edit("17", |order| order.views += 1).await?.views.0);
        }
        anyhow::Ok(seen)
    };
    let callers = crowds.iter().flat_map(|orders| [orders; 64]).map(count);
    let mut seen = try_join_all(callers).await?.concat();
    seen.sort_unstable();
    ensure!(seen == Vec::from_iter(1..=4 * 64 * 5));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_refuses_fails_panics_or_is_dropped_leaves_nothing() -> anyhow::Result<()> {
    let (cluster, _) = cluster_with_orders().await?;
    let [orders] = rivals(&cluster).await?;
    let run = |role: u8| {
        let edit = orders.try_update("17", move |order| {
            order.revision += 1;
            match role {
                2 => return Err("refused"),
                3 => panic!("this closure panics on purpose"),
                4 => _ = order.lines.entry("x".repeat(300)).or_default(),
                _ => {}
            }
            Ok(())
        });
        AssertUnwindSafe(edit).catch_unwind()
    };
    let results = join_all((0..7).map(run)).await;
    ensure!(matches!(results[2], Ok(Ok(Err("refused")))) && results[3].is_err());
    ensure!(matches!(&results[4], Ok(Err(error)) if error.outcome() == Outcome::NotApplied));
    let revisions = results.into_iter().flatten().flatten().flatten();
    let mut revisions = Vec::from_iter(revisions.map(|order| order.revision));
    revisions.sort_unstable();
    ensure!(revisions == [1, 2, 3, 4] && revision(&orders).await? == 4);

    // The second edit leads the others, and is dropped before its closure has run.
    let mut edits = Vec::from_iter((0..5).map(|_| orders.update("17", |it| it.revision += 1)));
    for edit in &mut edits {
        ensure!(poll!(edit).is_pending());
    }
    edits.remove(0).await?;
    ensure!(poll!(edits.remove(0)).is_pending());
    try_join_all(edits).await?;
    ensure!((8..=9).contains(&revision(&orders).await?));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_of_a_write_in_doubt_resend_the_same_write() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let [orders] = rivals(&cluster).await?;
    let last = client.owners("orders", "17")[2].node;
    let last = cluster.nodes().iter().find(|node| node.id() == last);
    let last = last.context("no owner")?;
    // It has other options, and so only makes the others wait together.
    let first = orders.update("17", |order| order.views += 1);
    let runs = AtomicU32::new(0);
    let member = |_| {
        let edit = orders.update("17", |order| {
            if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                last.signal(Signal::Stop).unwrap();
            }
            order.revision += 1;
        });
        edit.w(3).timeout(Duration::from_secs(4))
    };
    let (first, results) = tokio::join!(biased; first, join_all((0..4).map(member)));
    first?;
    last.signal(Signal::Continue)?;
    let mut applied = 0;
    for result in results {
        let error = result.err().context("three owners have answered")?;
        ensure!(error.operation().is_none() || error.outcome() == Outcome::NotApplied);
        if error.outcome() != Outcome::NotApplied {
            let resend = async || orders.resend(&error)?.await.ok();
            until("the write is confirmed", resend).await?;
            applied += 1;
        }
    }
    ensure!(revision(&orders).await? == applied);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_named_closure_applies_once_and_is_told_of_a_repetition() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let [orders, other] = rivals(&cluster).await?;
    let pay = |amount| {
        let pay = orders.try_update("17", move |order| {
            order.views += amount;
            if order.views.0 > 100 {
                Err("too much")
            } else {
                Ok(())
            }
        });
        pay.idempotency_key("payment")
    };
    let refused = pay(500).report_repetition().await?;
    ensure!(refused.value.is_err() && refused.is_repeated == Some(false));
    ensure!(pay(60).report_repetition().await?.is_repeated == Some(false));
    for amount in [60, 5, 0] {
        let again = pay(amount).report_repetition().await?;
        ensure!(again.is_repeated == Some(true) && again.value.is_ok_and(|it| it.views == 60));
        ensure!(pay(amount).await?.is_ok_and(|it| it.views == 60));
        let tolerant = pay(amount).allow_other_changes().await?;
        ensure!(tolerant.is_ok_and(|it| it.views == 60));
    }
    // The second half of these calls leaves a silent first owner, and so has attempts in doubt.
    let first = client.owners("orders", "17")[0].node;
    let first = cluster.nodes().iter().find(|node| node.id() == first);
    let first = first.context("no owner")?;
    for number in 0..20 {
        let name = number.to_string();
        let twin = |orders: &Documents<Order>| {
            let edit = orders.edit("17", |order| {
                if number >= 10 {
                    first.signal(Signal::Stop).unwrap();
                }
                order.revision += 1;
            });
            edit.idempotency_key(&name).report_repetition()
        };
        let (one, two) = tokio::try_join!(twin(&orders), twin(&other))?;
        ensure!(
            one.is_repeated
                .zip(two.is_repeated)
                .is_some_and(|(one, two)| one != two)
        );
        first.signal(Signal::Continue)?;
    }
    ensure!(revision(&orders).await? == 20);

    client.create_bucket("values").await?;
    client.create_bucket("strong").strong().await?;
    let (values, strong) = (client.bucket("values"), client.strong("strong"));
    for (text, is_repeated) in [("first", false), ("first", true), ("other", true)] {
        // The closures need not be `Send`.
        let text = std::rc::Rc::new(text);
        let of_value = values.update("k", |_| *text).idempotency_key("once");
        let of_strong = strong.update("k", |_| *text).idempotency_key("once");
        ensure!(of_value.report_repetition().await?.is_repeated != Some(!is_repeated));
        let updated = of_strong.report_repetition().await?;
        ensure!(updated.is_repeated != Some(!is_repeated) && updated.value.value == "first");
    }
    ensure!(values.get("k").await?.siblings() == ["first"]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beside_a_busy_counter_the_error_names_the_option_that_helps() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let [orders] = rivals(&cluster).await?;
    let views = client.bucket("orders").map("17").counter("views");
    let revise = || {
        orders.update("17", |order| {
            block_on(views.add(1)).unwrap();
            order.revision += 1;
        })
    };
    let starved = until("an edit is refused", async || {
        let error = revise().timeout(Duration::from_secs(2)).await.err()?;
        (error.kind() == ErrorKind::NotCurrent).then_some(error)
    });
    ensure!(starved.await?.to_string().contains("allow_other_changes()"));
    ensure!(revise().allow_other_changes().await?.revision == 1);
    cluster.finish()
}
