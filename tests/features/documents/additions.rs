//! Additions without a read, and closures beside them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::cluster_with_orders;
use starling::ErrorKind;
use starling::field::{Counter, DisableFlag, Flag, List, Max, Min, Set};
use starling_tests::cluster::block_on;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Player {
    level: u32,
    visits: Counter,
    friends: Set<u16>,
    moves: List<(String, u8)>,
    is_seen: Flag,
    is_allowed: DisableFlag,
    best: Max,
    fastest: Min,
    scores: BTreeMap<u8, Counter>,
}

#[derive(Serialize, Deserialize)]
struct Credits {
    #[serde(default = "hundred")]
    left: Counter,
}

fn hundred() -> Counter {
    Counter(100)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_takes_additions_and_a_tolerant_closure_passes_them() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let players = client.documents::<Player>("orders");
    let ada = players.at("ada");
    let missing = ada.counter("visits").add(1).only_if_exists().await.err();
    ensure!(missing.is_some_and(|error| error.kind() == ErrorKind::NotFound));
    let add_to_all = async |number: u8| {
        ada.counter("visits").add(2).await?;
        ada.set("friends").add(number).only_if_exists().await?;
        ada.set("friends").add(0).await?;
        ada.list("moves").push_back(("up", number)).await?;
        ada.flag("is_seen").enable().await?;
        ada.flag("is_allowed").enable().await?;
        ada.max("best").offer(number.into()).await?;
        ada.min("fastest").offer(-i64::from(number)).await?;
        let score = ada.map("scores").counter(number.to_string());
        score.add(1).idempotency_key(&number.to_string()).await?;
        score.add(1).idempotency_key(&number.to_string()).await
    };
    add_to_all(1).await?;
    let mut runs = 0;
    let level_up = players.update("ada", |player| {
        runs += 1;
        block_on(add_to_all(2)).unwrap();
        player.level += 1;
        player.visits += 1;
    });
    level_up.allow_other_changes().await?;
    let mut expected = Player {
        level: 1,
        visits: Counter(5),
        friends: Set::from_iter([0, 1, 2]),
        moves: List(vec![("up".into(), 1), ("up".into(), 2)]),
        is_seen: Flag(true),
        is_allowed: DisableFlag(true),
        scores: BTreeMap::from([(1, Counter(1)), (2, Counter(1))]),
        ..Player::default()
    };
    expected.best.offer(2);
    expected.fastest.offer(-2);
    ensure!(runs == 1 && *players.get_or_default("ada").await? == expected);

    let removals: [fn(&mut Player); 5] = [
        |player| _ = player.friends.remove(&1),
        |player| _ = player.moves.pop(),
        |player| player.is_allowed.disable(),
        |player| player.best = Max::default(),
        |player| _ = player.scores.remove(&1),
    ];
    let other = cluster.client().await?.documents::<Player>("orders");
    for removal in removals {
        let mut rival = Some(other.update("ada", removal));
        let mut runs = 0;
        let level_up = players.update("ada", |player| {
            rival.take().map(block_on).transpose().unwrap();
            runs += 1;
            player.level += 1;
        });
        level_up.allow_other_changes().await?;
        ensure!(runs == 2);
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_addition_that_the_type_would_not_read_is_refused() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let players = client.documents::<Player>("orders");
    let ada = players.at("ada");
    for (addition, reason) in [
        (ada.counter("vists").add(1), "`visits`"),
        (ada.counter("scores.1").add(1), "with `map`"),
        (ada.counter("level").add(1), "`level` as a register"),
        (ada.min("best").offer(1), "as a max"),
        (ada.set("friends").add("bob"), "`bob`"),
        (ada.set("friends").add(70_000), "70000"),
        (ada.map("scores").counter("ten").add(1), "`ten`"),
        (ada.map("level").counter("1").add(1), "as a register"),
    ] {
        let error = addition.await.err().context(reason)?;
        ensure!(error.kind() == ErrorKind::BadRequest, "{error}");
        ensure!(error.to_string().contains(reason), "{error}");
    }
    let credits = client.documents::<Credits>("orders").at("ada");
    let refused = credits.counter("left").add(1).await.err();
    ensure!(refused.is_some_and(|error| error.to_string().contains("default")));
    ensure!(players.get("ada").await?.is_none());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tolerant_closures_are_serial_beside_a_flood_of_additions() -> anyhow::Result<()> {
    let (cluster, client) = cluster_with_orders().await?;
    let players = client.documents::<Player>("orders");
    players.create("ada", Player::default()).await?;
    let is_over = AtomicBool::new(false);
    let flood = async |_| {
        let mut added = 0;
        while !is_over.load(Ordering::Relaxed) {
            players.at("ada").counter("visits").add(1).await?;
            added += 1;
        }
        anyhow::Ok(added)
    };
    let level_up = async |_| {
        let players = cluster.client().await?.documents::<Player>("orders");
        for _ in 0..10 {
            let update = players.update("ada", |player| player.level += 1);
            update.allow_other_changes().await?;
        }
        anyhow::Ok(())
    };
    let closures = async {
        let result = try_join_all((0..2).map(level_up)).await;
        is_over.store(true, Ordering::Relaxed);
        result
    };
    let (added, _) = tokio::try_join!(try_join_all((0..32).map(flood)), closures)?;
    let ada = players.get_or_default("ada").await?;
    ensure!(ada.level == 20 && ada.visits == added.iter().sum::<i64>());
    cluster.finish()
}
