//! `starling status` against real nodes, with the exit codes that scripts rely on.

use anyhow::{Context, ensure};
use serde_json::Value;

use super::in_memory;
use starling_tests::cluster::{Cluster, CommandOutput, Options, fetch, until};

/// The result of `status --json`.
#[derive(Debug)]
struct Shown {
    code: i32,
    json: Value,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_reports_no_problem_during_an_import() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let file = cluster.directory().join("people.csv");
    let people = (0..PEOPLE).map(|number| format!("p{number},{number}\n"));
    std::fs::write(&file, format!("key,value\n{}", people.collect::<String>()))?;
    wait_for(&cluster, "the cluster is healthy", |shown| shown.code == 0).await?;
    let import = format!(
        "import {} --bucket people --kind value --key-field key --value-field value --restart",
        file.display()
    );
    let mut looks = 0;
    while looks < LOOKS {
        looks += watch(&cluster, cluster.run_line(&import)).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_never_reports_an_outage_while_one_of_three_nodes_is_down() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory()).await?;
    wait_for(&cluster, "the cluster is healthy", |shown| shown.code == 0).await?;
    cluster.node(2).kill()?;
    loop {
        let shown = show(&cluster).await?;
        ensure!(shown.code == 2, "{:#}", shown.json);
        if member(&shown, "n3")?["state"] == "down" {
            break;
        }
    }
    cluster.node(2).start()?;
    loop {
        let shown = show(&cluster).await?;
        match shown.code {
            0 => break,
            2 => {}
            _ => anyhow::bail!("{:#}", shown.json),
        }
    }
    cluster.finish()
}

/// Needs RocksDB: only a store on disk checks the free space.
#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_is_reported_with_advice_and_changes_the_exit_code() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    wait_for(&cluster, "the cluster is healthy", |shown| shown.code == 0).await?;
    for (at, code) in [(0, 2), (1, 3)] {
        // No disk has that much free space.
        restart(&mut cluster, at, "reserve = \"1000TiB\"\n").await?;
        let name = format!("n{}", at + 1);
        let is_reported = |shown: &Shown| {
            let reasons = member(shown, &name).map(|member| member["reasons"].to_string());
            shown.code == code && reasons.is_ok_and(|reasons| reasons.contains("disk_full"))
        };
        // Other reasons, such as catching up, can end between the two questions.
        until("/readyz has the same reasons", async || {
            let shown = wait_for(&cluster, "the full disk is reported", &is_reported)
                .await
                .ok()?;
            let member = member(&shown, &name).ok()?;
            let (status, text) = fetch(cluster.nodes()[at].http(), "/readyz").await.ok()?;
            let is_there = |reason: &Value| {
                let mut parts = [&reason["what"], &reason["next"]].into_iter();
                parts.all(|part| text.contains(part.as_str().unwrap_or("no text")))
            };
            let are_there = member["reasons"].as_array()?.iter().all(is_there);
            (member["ready"] == false && status == 503 && are_there).then_some(())
        })
        .await?;
        let screen = cluster.run_line("status").await?;
        ensure!(
            screen.out.contains("free up space on its disk"),
            "{}",
            screen.out
        );
    }
    for at in [0, 1] {
        restart(&mut cluster, at, "").await?;
    }
    wait_for(&cluster, "the cluster is healthy again", |shown| {
        shown.code == 0
    })
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_processes_with_one_certificate_are_reported_until_one_ends() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    wait_for(&cluster, "the cluster is healthy", |shown| shown.code == 0).await?;
    let mut twin = cluster.nodes()[2].twin(cluster.directory())?;
    twin.set_seeds(vec![cluster.nodes()[0].quic().to_string()])?;
    twin.start()?;
    let is_reported = |shown: &Shown| {
        let reasons = member(shown, "n3").map(|member| member["reasons"].to_string());
        shown.code == 2 && reasons.is_ok_and(|reasons| reasons.contains("duplicate"))
    };
    wait_for(&cluster, "the duplicate of n3 is reported", is_reported).await?;
    twin.kill()?;
    wait_for(&cluster, "the cluster is healthy again", |shown| {
        shown.code == 0
    })
    .await?;
    cluster.finish()
}

/// Restarts a node with additional lines in the `[storage]` section.
#[cfg(feature = "rocksdb")]
async fn restart(cluster: &mut Cluster, at: usize, storage: &str) -> anyhow::Result<()> {
    let node = cluster.node(at);
    node.stop().await?;
    node.configure(storage)?;
    node.start()?;
    node.wait_alive().await
}

/// Checks the status repeatedly while an import runs. Returns the number of checks.
async fn watch(
    cluster: &Cluster,
    import: impl Future<Output = anyhow::Result<CommandOutput>>,
) -> anyhow::Result<u32> {
    tokio::pin!(import);
    let mut looks = 0;
    loop {
        tokio::select! {
            imported = &mut import => {
                let imported = imported?;
                ensure!(imported.code == 0, "{}", imported.err);
                return Ok(looks);
            }
            shown = show(cluster) => {
                let shown = shown?;
                looks += 1;
                // If the machine suspends a node for seconds, the other nodes rightly suspect it.
                let is_doubted = |member: &Value| member["state"] != "up";
                let mut members = members(&shown)?.iter();
                ensure!(shown.code == 0 || members.any(is_doubted), "{:#}", shown.json);
            }
        }
    }
}

async fn show(cluster: &Cluster) -> anyhow::Result<Shown> {
    let output = cluster.run_line("status --json").await?;
    let json = serde_json::from_str(&output.out).with_context(|| output.err.clone())?;
    let code = output.code;
    Ok(Shown { code, json })
}

/// Waits until the output of `status` satisfies a condition.
async fn wait_for(
    cluster: &Cluster,
    what: &str,
    is_shown: impl Fn(&Shown) -> bool,
) -> anyhow::Result<Shown> {
    let is_shown = &is_shown;
    until(
        what,
        || async move { show(cluster).await.ok().filter(is_shown) },
    )
    .await
}

fn members(shown: &Shown) -> anyhow::Result<&Vec<Value>> {
    shown.json["members"]
        .as_array()
        .context("the output has no members")
}

fn member<'a>(shown: &'a Shown, name: &str) -> anyhow::Result<&'a Value> {
    let mut members = members(shown)?.iter();
    members
        .find(|member| member["name"] == name)
        .context("the member is missing from the output")
}

/// The number of rows of one import, which is repeated until there were enough checks.
const PEOPLE: u32 = 1_000;
const LOOKS: u32 = 8;
