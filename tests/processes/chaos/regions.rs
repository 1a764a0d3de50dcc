//! Two regions of three nodes are cut apart and healed under load.
//!
//! Four histories are recorded at once: that of each region on its own keys, that of both on the
//! same keys, and that of both with a quorum in each region. Only in the third may a read miss a
//! write. Strong keys are used from both regions.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use super::{is_inside, strong_keys};
use starling::{Client, ErrorKind, Kind, Scope};
use starling_tests::cluster::{
    Certificates, Cluster, Engine, LaunchOptions, Node, PATIENCE, until,
};
use starling_tests::netns::{Endpoint, Links, Network};
use starling_tests::workload::{BUCKETS, Session, Shared, check_history, clients_in, make_bucket};

type Page = BTreeMap<String, u32>;

#[test]
fn two_regions_take_writes_during_a_cut_and_converge_afterwards() -> anyhow::Result<()> {
    if !is_inside("regions::two_regions_take_writes_during_a_cut_and_converge_afterwards")? {
        return Ok(());
    }
    let mut builder = Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).enable_all().build()?;
    runtime.block_on(run())
}

async fn run() -> anyhow::Result<()> {
    let seed = super::first_seed();
    let mut network = Network::make(NODES.len())?;
    let cluster = start(&network).await?;
    let [east, _] = clients_in(&cluster, Some("east"), Scope::Local).await?;
    let [west, _] = clients_in(&cluster, Some("west"), Scope::Local).await?;
    for (bucket, kind) in BUCKETS {
        make_bucket(&cluster, &east, bucket, *kind).await?;
    }
    east.create_bucket(strong_keys::BUCKET).strong().await?;
    east.create_bucket("pages").kind(Kind::Map).await?;
    let page = Page::from([("draft".to_owned(), 0)]);
    let pages = east.documents::<Page>("pages");
    pages.create("home", page).scope(Scope::Each).await?;
    let mut sessions = JoinSet::new();
    let histories = start_sessions(&cluster, seed, &mut sessions).await?;
    let both = [east.clone(), west.clone()];
    let strong = tokio::spawn(strong_keys::run(both, seed, Arc::clone(&histories[0])));
    work(&histories).await;

    network.set(&cut_between_regions())?;
    check_cut(&cluster, [&east, &west]).await?;
    work(&histories[..3]).await;
    network.set(&Links::default())?;
    until("both regions are up and current", || async {
        let regions = regions(&cluster).await.ok()?;
        let is_current =
            |region: &Value| region["state"] == "up" && region["lag_seconds"].as_u64() < Some(3);
        regions.iter().all(is_current).then_some(())
    })
    .await?;
    work(&histories).await;

    histories.iter().for_each(|shared| shared.stop());
    while let Some(ended) = sessions.join_next().await {
        ended?;
    }
    println!("{:?}", strong.await??);
    for shared in &histories {
        let result = check_history(&cluster, &east, shared).await?;
        print!("{}\n{}", result.summary, shared.failures());
        result.ensure_correct(seed)?;
        ensure!(result.summary.acknowledged > 20, "{}", result.summary);
    }
    cluster.finish()
}

pub(super) fn cut_between_regions() -> Links {
    let mut links = Links::default();
    for (a, b) in (0..3).flat_map(|a| (3..6).map(move |b| (a, b))) {
        links.cut_both(Endpoint::Node(a), Endpoint::Node(b));
    }
    links
}

pub(super) async fn start(network: &Network) -> anyhow::Result<Cluster> {
    let directory = tempfile::Builder::new().prefix("cluster-").tempdir()?;
    let path = directory.path();
    let mut nodes = Vec::new();
    let certificates = Certificates::make(path)?;
    for (at, name) in NODES.into_iter().enumerate() {
        let launch = LaunchOptions::at(network.address(at), path.join(name).join("data"));
        let launch = launch.launcher(network.launcher(at));
        nodes.push(Node::at(launch, path, name, &certificates, Engine::Rocks)?);
    }
    let mut cluster = Cluster::from_nodes(directory, certificates, nodes).await?;
    cluster.init(4).await?;
    cluster.wait_ready().await?;
    Ok(cluster)
}

async fn start_sessions(
    cluster: &Cluster,
    seed: u64,
    sessions: &mut JoinSet<()>,
) -> anyhow::Result<Vec<Arc<Shared>>> {
    let mut histories = Vec::new();
    for (name, regions, scope) in [
        ("east-", ["east", "east"], Scope::Local),
        ("west-", ["west", "west"], Scope::Local),
        ("both-", ["east", "west"], Scope::Local),
        ("each-", ["east", "west"], Scope::Each),
    ] {
        let mut shared = Shared::new(name);
        shared.spans_regions = name == "both-";
        let shared = Arc::new(shared);
        for (number, region) in regions.into_iter().enumerate() {
            let clients = clients_in(cluster, Some(region), scope).await?;
            sessions.spawn(Session::new(number, seed, clients, Arc::clone(&shared)).run());
        }
        histories.push(shared);
    }
    Ok(histories)
}

/// Waits until each history has grown.
async fn work(histories: &[Arc<Shared>]) {
    for shared in histories {
        shared.attempts_more(150, PATIENCE).await;
    }
}

/// Checks what operators and clients see during the cut.
async fn check_cut(cluster: &Cluster, clients: [&Client; 2]) -> anyhow::Result<()> {
    until(
        "status shows the cut, and a region that is behind",
        || async {
            let regions = regions(cluster).await.ok()?;
            let is_behind = |region: &Value| {
                region["state"] == "unreachable" && region["lag_seconds"].as_u64() >= Some(5)
            };
            regions.iter().any(is_behind).then_some(())
        },
    )
    .await?;
    let status = cluster.run_line("status").await?;
    ensure!(
        status.out.matches("has been unreachable from").count() == 1,
        "{status:?}"
    );
    for (client, lacking) in clients
        .into_iter()
        .zip(["in region west", "in region east"])
    {
        let values = client.bucket("values");
        until("a local write succeeds", || async {
            values.put("cut", "x").await.ok()
        })
        .await?;
        until("a read of each region is refused", || async {
            let refused = values.get("cut").scope(Scope::Each).await.err()?;
            refused.to_string().contains(lacking).then_some(())
        })
        .await?;
        let refused = client
            .strong(strong_keys::BUCKET)
            .put("cut", "x")
            .await
            .err();
        let kind = refused
            .context("a strong key was written during the cut")?
            .kind();
        ensure!(kind != ErrorKind::BadRequest, "{kind:?}");
        let publish = |page: &mut Page| {
            let draft = page.remove("draft").ok_or("no draft")?;
            page.insert("published".to_owned(), draft);
            Ok::<_, &str>(())
        };
        let pages = client.documents::<Page>("pages");
        ensure!(pages.try_update("home", publish).await?.is_ok());
        let revise = |page: &mut Page| *page.entry("published".to_owned()).or_default() += 1;
        ensure!(pages.update("home", revise).await?["published"] == 1);
    }
    Ok(())
}

async fn regions(cluster: &Cluster) -> anyhow::Result<Vec<Value>> {
    let status: Value = serde_json::from_str(&cluster.run_line("status --json").await?.out)?;
    let regions = status["regions"]
        .as_array()
        .filter(|regions| regions.len() == 2);
    regions.cloned().context("status lacks the regions")
}

const NODES: [&str; 6] = ["east.1", "east.2", "east.3", "west.1", "west.2", "west.3"];
