//! A region joins a running cluster, leaves it, or is lost. `chaos/regions.rs` cuts the link.

#![cfg(feature = "rocksdb")]

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tokio::task::JoinSet;

use starling::{Client, Kind, Scope};
use starling_tests::cluster::{Cluster, CommandOutput, Options, PATIENCE, fetch, until};
use starling_tests::workload::{BUCKETS, Session, Shared, check_history, clients, make_bucket};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_joins_under_load_and_takes_over_from_one_that_leaves() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options {
        partition_bits: 5,
        ..Options::default()
    })
    .await?;
    let east = cluster.client().await?;
    for (bucket, kind) in BUCKETS {
        make_bucket(&cluster, &east, bucket, *kind).await?;
    }
    east.bucket("values").put("old", "x").await?;
    let shared = Arc::new(Shared::new(""));
    let mut sessions = JoinSet::new();
    for number in 0..4 {
        let clients = clients(&cluster).await?;
        sessions.spawn(Session::new(number, 1, clients, Arc::clone(&shared)).run());
    }
    start_west(&mut cluster).await?;
    let west = cluster.client_builder_in(Some("west")).connect().await?;
    ensure!(!uses_west(&west), "it has no data yet");
    succeed(&cluster, "ring join west.1", "region west is added").await?;
    until_says(&cluster, "ring apply", "to 1 node only").await?;
    succeed(&cluster, "ring join west.2 west.3 --apply", "").await?;
    succeed(&cluster, "ring transfers --wait 200s", "").await?;
    shared.attempts_more(200, PATIENCE).await;
    shared.stop();
    while let Some(ended) = sessions.join_next().await {
        ended?;
    }
    check_history(&cluster, &east, &shared)
        .await?
        .ensure_correct(1)?;

    wait_for_move(&west).await?;
    east.refresh().await?;
    ensure!(!uses_west(&east), "a client has left its region");
    succeed(&cluster, "status", "BEHIND").await?;
    succeed(&cluster, "put values each x --scope each", "").await?;
    until_says(&cluster, "watch values --scope each", "omit --scope").await?;
    ensure!(west.bucket("values").get("each").await?.single()?.is_some());
    let metrics = fetch(cluster.nodes()[0].http(), "/metrics").await?.1;
    ensure!(metrics.contains("starling_region_lag_seconds{region=\"west\"}"));

    succeed(&cluster, "ring leave n1 n2 n3 --apply", "").await?;
    succeed(&cluster, "ring transfers --wait 200s", "").await?;
    wait_for_move(&east).await?;
    ensure!(east.bucket("values").get("old").await?.single()?.is_some());
    check_history(&cluster, &east, &shared)
        .await?
        .ensure_correct(1)?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_region_is_omitted_from_a_backup_and_removed() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let east = cluster.client().await?;
    make_bucket(&cluster, &east, "values", Kind::Value).await?;
    make_bucket(&cluster, &east, "stock", Kind::BoundedCounter).await?;
    east.create_bucket("jobs").strong().await?;
    start_west(&mut cluster).await?;
    succeed(&cluster, "ring join west.1 west.2 west.3 --apply", "").await?;
    succeed(&cluster, "ring transfers --wait 200s", "").await?;
    let west = cluster.client_builder_in(Some("west")).connect().await?;
    let roaming = cluster
        .client_builder_in(Some("west"))
        .failover(true)
        .connect()
        .await?;
    wait_for_move(&west).await?;
    check_named_region(&cluster).await?;
    index_a_document(&east).await?;
    west.bucket("stock")
        .bounded_counter("lamp")
        .add(60)
        .scope(Scope::Each)
        .await?;
    until("a strong key is written", || async {
        west.strong("jobs").put("owner", "ada").await.ok()
    })
    .await?;
    west.bucket("values").put("local", "x").await?;
    succeed(&cluster, "backup create copies", "").await?;
    succeed(&cluster, "restore copies --bucket values --into copy", "").await?;
    ensure!(east.bucket("copy").get("local").await?.single()?.is_some());

    for at in 3..6 {
        cluster.node(at).kill()?;
    }
    until_says(
        &cluster,
        "status",
        "Region west has been unreachable from default",
    )
    .await?;
    for command in ["put values each x", "get values local"] {
        until_says(
            &cluster,
            &format!("{command} --scope each --timeout 2s"),
            "in region west",
        )
        .await?;
    }
    let read = until("a client fails over", || async {
        roaming.bucket("values").get("local").await.ok()
    });
    ensure!(read.await?.single()?.is_some());
    let local = west.bucket("values").get("local");
    ensure!(local.timeout(Duration::from_secs(2)).await.is_err());
    check_finds(&east, &west).await?;
    let incomplete = back_up_without_west(&cluster).await?;
    remove_west(&cluster, &east).await?;
    let restore = format!("restore copies --bucket jobs --into kept --backup {incomplete}");
    succeed(&cluster, &restore, "1 created").await?;
    cluster.finish()
}

/// Returns the name of the last backup.
async fn back_up_without_west(cluster: &Cluster) -> anyhow::Result<String> {
    // No strong key has changed, so this backup needs no majority of all owners.
    succeed(
        cluster,
        "backup create copies --without-region west",
        "region west",
    )
    .await?;
    succeed(cluster, "backup list copies", "in region west").await?;
    // A scan cannot confirm them, and takes them from the backup before.
    let scanned =
        cluster.run_line("backup create copies --without-region west --full --timeout 5s");
    let scanned = scanned.await?;
    scanned.expect(2, &["changes of strong keys"])?;
    let prune = "backup prune copies --keep-last 1";
    succeed(cluster, prune, "the newest complete backup").await?;
    until_says(
        cluster,
        "backup create copies --without-region default",
        "cannot be omitted",
    )
    .await?;
    Ok(scanned.out.trim().to_owned())
}

/// A client uses the region that its URL names, although a seed elsewhere answers.
async fn check_named_region(cluster: &Cluster) -> anyhow::Result<()> {
    let connect =
        async |region| Client::connect_url(&format!("{}&region={region}", cluster.url())).await;
    until("a client uses the region of its URL", || async {
        connect("west").await.ok().filter(uses_west)
    })
    .await?;
    let mistyped = connect("wset").await;
    ensure!(mistyped.is_err_and(|error| error.to_string().contains("are default, west")));
    Ok(())
}

async fn remove_west(cluster: &Cluster, east: &Client) -> anyhow::Result<()> {
    let remove = "ring remove west.1 west.2 west.3 --apply";
    until_says(cluster, remove, "--accept-data-loss").await?;
    succeed(cluster, &format!("{remove} --accept-data-loss"), "").await?;
    succeed(cluster, "ring transfers --wait 200s", "").await?;
    let owner = until("strong keys work again", || async {
        east.strong("jobs").get("owner").await.ok()
    });
    ensure!(owner.await?.is_some_and(|found| found.value == "ada"));
    let lamp = east.bucket("stock").bounded_counter("lamp");
    until("the rights of the lost region can be spent", || async {
        lamp.spend(60).await.ok()
    })
    .await?;
    Ok(())
}

async fn start_west(cluster: &mut Cluster) -> anyhow::Result<()> {
    for name in ["west.1", "west.2", "west.3"] {
        cluster.add(name).await?;
    }
    for node in cluster.nodes() {
        until("each node knows all others", || async {
            let client = cluster.client().await.ok()?;
            let status = client.status().on_node(node.id()).await.ok()?;
            (status
                .members
                .iter()
                .filter(|member| member.reachable)
                .count()
                == 6)
                .then_some(())
        })
        .await?;
    }
    Ok(())
}

fn uses_west(client: &Client) -> bool {
    let owners = client.owners("values", "any");
    owners.iter().all(|owner| owner.name.starts_with("west"))
}

async fn wait_for_move(client: &Client) -> anyhow::Result<()> {
    until("the client uses the west", || async {
        client.refresh().await.ok().filter(|()| uses_west(client))
    })
    .await
}

/// Runs a command until it succeeds, and checks that it prints a text.
async fn succeed(cluster: &Cluster, line: &str, text: &str) -> anyhow::Result<()> {
    let output = until(line, || async {
        let output = run_in_east(cluster, line).await?;
        (output.code == 0).then_some(output)
    });
    output.await?.expect(0, &[text])
}

/// Runs a command until it fails with a text.
async fn until_says(cluster: &Cluster, line: &str, text: &str) -> anyhow::Result<()> {
    until(text, || async {
        let output = run_in_east(cluster, line).await?;
        output
            .expect(output.code, &[text])
            .ok()
            .filter(|()| output.code != 0)
    })
    .await
}

/// Runs a command in the first region, and prints its output.
async fn run_in_east(cluster: &Cluster, line: &str) -> Option<CommandOutput> {
    let url = cluster.url() + "&region=default";
    let output = cluster.run_line_at(url, line).await.ok()?;
    println!("{line}: {}{}", output.out, output.err);
    Some(output)
}

async fn index_a_document(client: &Client) -> anyhow::Result<()> {
    client.create_bucket("users").kind(Kind::Map).await?;
    client.create_index("users", "city").await?;
    client
        .bucket("users")
        .map("ada")
        .register("city")
        .set("Paris")
        .scope(Scope::Each)
        .await?;
    Ok(())
}

/// A find needs the client's own region, and no other.
async fn check_finds(surviving: &Client, lost: &Client) -> anyhow::Result<()> {
    let find = |client: &Client| client.bucket("users").find("city").eq("Paris");
    ensure!(find(surviving).collect().await?.len() == 1);
    ensure!(
        find(lost)
            .timeout(Duration::from_secs(2))
            .first()
            .await
            .is_err()
    );
    Ok(())
}
