//! What one node of a cluster answers, reports and stores.

use std::os::unix::fs::PermissionsExt;

use anyhow::{bail, ensure};

use super::in_memory;
use starling::wire::{CreateBucket, FailureKind, Request, Response};
use starling::{Kind, NodeStatus, Outcome, Siblings};
use starling_tests::cluster::{Cluster, fetch, until};
use starling_tests::raw::Raw;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_cluster_says_so() -> anyhow::Result<()> {
    let cluster = Cluster::start_uninitialised(in_memory()).await?;
    let (status, text) = fetch(cluster.nodes()[0].http(), "/readyz").await?;
    ensure!(
        status == 503 && text.contains("starling init"),
        "{status} {text}"
    );
    let failure = Raw::client(&cluster)
        .await?
        .failure(&create("users"))
        .await?;
    ensure!(failure.kind == FailureKind::NotInitialised, "{failure:?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reads_and_counts_what_one_has_written() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let users = client.bucket("users");
    users.put("ada", "Ada").w(3).await?;
    let mut writes = 0;
    for node in cluster.nodes() {
        let get = || users.get("ada").on_node(node.id());
        for read in [get().r(2), get().local(), get().monotonic()] {
            ensure!(read.await?.single()? == Some(&"Ada".into()));
        }
        let (_, metrics) = fetch(node.http(), "/metrics").await?;
        ensure!(metrics.contains("starling_peers_reachable 2"), "{metrics}");
        let write = r#"starling_operations_total{kind="write",outcome="ok"} 1"#;
        writes += metrics.matches(write).count();
        ensure!(!node.data_directory().join("UNJOINED").exists());
        let state = node.data_directory().join("cluster.state").metadata()?;
        ensure!(
            state.permissions().mode() & 0o077 == 0,
            "others may read the secret"
        );
    }
    ensure!(writes == 1, "{writes} nodes have coordinated the write");
    until("all members report the row", || async {
        let members = client.status().await.ok()?.members;
        let reporting = members
            .iter()
            .filter(|member| member.reachable && member.rows > 0);
        (reporting.count() == 3).then_some(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_its_own_status_without_its_peers() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory()).await?;
    let client = cluster.client().await?;
    let first = cluster.node(0).id();
    let status_with = async |reachable: usize| -> Option<NodeStatus> {
        let own = client.node_status().on_node(first).await.ok()?;
        let members = own.status.members.iter();
        (members.filter(|member| member.reachable).count() == reachable).then_some(own)
    };
    until("all is well", || async {
        status_with(3).await.filter(|own| own.reasons.is_empty())
    })
    .await?;
    cluster.node(1).stop().await?;
    cluster.node(2).stop().await?;
    let own = until("the others are missed", || status_with(1)).await?;
    ensure!(
        own.ready && own.reasons.is_empty() && own.status.node == first.0,
        "{own:?}"
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_bucket_has_reached_a_majority_or_does_not_exist() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory()).await?;
    let first = Raw::client(&cluster).await?;
    ensure!(matches!(
        first.ask(&create("early")).await?,
        Response::Bucket(_)
    ));
    ensure!(knows(&cluster, 1, "early").await? || knows(&cluster, 2, "early").await?);

    cluster.node(1).stop().await?;
    cluster.node(2).stop().await?;
    let failure = first.failure(&create("late")).await?;
    ensure!(failure.kind == FailureKind::Unavailable, "{failure:?}");
    ensure!(failure.outcome == Outcome::NotApplied, "{failure:?}");
    ensure!(!knows(&cluster, 0, "late").await?);

    cluster.node(2).start()?;
    until("the bucket is acknowledged", || async {
        matches!(first.ask(&create("late")).await, Ok(Response::Bucket(_))).then_some(())
    })
    .await?;
    ensure!(knows(&cluster, 2, "late").await?);
    cluster.finish()
}

#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_restarts_with_other_shards_and_reads_each_large_row_from_disk_once()
-> anyhow::Result<()> {
    let options = starling_tests::cluster::Options {
        nodes: 1,
        ..Default::default()
    };
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let users = client.bucket("users");
    let large = vec![7; 10_000];
    users.put("read", large.clone()).await?;
    users.put("changed", large.clone()).await?;
    let small: Vec<String> = (0..40).map(|number| format!("k{number}")).collect();
    for key in &small {
        users.put(key.as_str(), "v").await?;
    }

    for shards in [3, 2] {
        let node = cluster.node(0);
        node.stop().await?;
        let mut config = node.config().clone();
        config.shards = shards;
        config.write(&node.config_file())?;
        node.start()?;
        node.wait_ready().await?;
        // The scrub may have brought small rows into memory. Large ones stay in their files.
        let http = node.http();
        let has_read = async |times: u64| {
            let (_, metrics) = fetch(http, "/metrics").await?;
            ensure!(
                metrics.contains(&format!("starling_disk_reads_total {times}\n")),
                "{metrics}"
            );
            anyhow::Ok(())
        };
        ensure!(users.get("read").await?.single()? == Some(&large.clone().into()));
        has_read(1).await?;
        // The row that a write changes is read before the committer needs it.
        for _ in 0..2 {
            users.put("changed", "v").await?;
            has_read(2).await?;
        }
        // Each connection belongs to the next shard, and reaches the vnodes of all of them.
        for _ in 0..shards {
            let users = cluster.client().await?.bucket("users");
            for key in &small {
                ensure!(
                    users.get(key.as_str()).await?.single()? == Some(&"v".into()),
                    "{key}"
                );
            }
        }
    }
    cluster.finish()
}

fn create(name: &str) -> Request {
    Request::CreateBucket(CreateBucket {
        name: name.to_owned(),
        kind: Kind::Value,
        n: 3,
        siblings: Siblings::default(),
        sloppy: false,
        settings: Vec::new(),
        key_expiry: None,
    })
}

/// Returns whether a node knows a bucket now.
async fn knows(cluster: &Cluster, node: usize, bucket: &str) -> anyhow::Result<bool> {
    match Raw::client_of(cluster, node)
        .await?
        .ask(&Request::Topology)
        .await?
    {
        Response::Topology(topology) => {
            Ok(topology.buckets.iter().any(|known| known.name == bucket))
        }
        other => bail!("{other:?}"),
    }
}
