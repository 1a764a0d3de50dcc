//! Imports of values, which write many keys with one request.

use std::collections::BTreeMap;
use std::process::Stdio;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::mishaps::{command, edit_progress, forgotten, unanswered};
use super::{cluster, expect, file, records};
use starling::{Kind, Quota, Right};
use starling_tests::access::everywhere;
use starling_tests::cluster::{Cluster, Options, fetch, until};
use starling_tests::history::Subject;
use starling_tests::workload::make_bucket;

const KEYS: usize = 320;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loads_have_the_effect_of_single_puts() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let admin = cluster.client().await?;
    expect(&cluster, "bucket create a --siblings 2 --ttl 1h").await?;
    for (key, value) in [("k7", "one"), ("k7", "two"), ("k8", "one")] {
        admin.bucket("a").put(key, value).await?;
    }
    everywhere(|| admin.grant("team", &[Right::Write], &["a", "limited"])).await?;
    everywhere(|| admin.enforce_access(true)).await?;
    let team = cluster.certificates().client("team")?;

    // The full key and the invalid record fail alone, each with its line.
    let import = table(&cluster, "a", KEYS)?;
    let before = writes(&cluster).await?;
    let first = cluster.run_line_as(&team, &import).await?;
    let full = "a.csv:9: the key has reached its limit of 2";
    first.expect(1, &["319 records written", "2 errors", full, "a.csv:322:"])?;
    ensure!(writes(&cluster).await? - before < KEYS / 4);
    expect(&cluster, "delete a k7").await?;
    let second = cluster.run_line_as(&team, &import).await?;
    second.expect(1, &["1 record written", "319 skipped, 1 error"])?;
    let exported = records(&cluster, "export a").await?;
    ensure!(exported.len() == KEYS + 1);
    ensure!(exported.iter().all(|line| line["expires"].is_string()));

    // An export keeps its siblings and its own times, and its other keys share requests.
    expect(&cluster, "bucket create b").await?;
    let import = table(&cluster, "b", KEYS)?;
    cluster.run_line(&import).await?.expect(1, &[" 1 error"])?;
    for line in ["put b k1 sibling", "put b expiring value --ttl 2h"] {
        expect(&cluster, line).await?;
    }
    expect(&cluster, "export b -o b.jsonl").await?;
    expect(&cluster, "bucket create copy --ttl 1h").await?;
    let before = writes(&cluster).await?;
    expect(&cluster, "import b.jsonl --bucket copy").await?;
    ensure!(writes(&cluster).await? - before < KEYS / 4);
    let copied = records(&cluster, "export copy").await?;
    let expiring = copied.iter().filter(|line| line["expires"].is_string());
    ensure!(expiring.count() == 1);
    ensure!(values(&cluster, "copy").await? == values(&cluster, "b").await?);

    // The few loads would fit into the quota, but their keys do not.
    let quota = Quota {
        requests_per_second: 100,
        bytes_per_second: 0,
    };
    expect(&cluster, "bucket create limited").await?;
    everywhere(|| admin.set_quota("team", Some(quota))).await?;
    let import = table(&cluster, "limited", KEYS)?;
    let limited = cluster.run_line_as(&team, &import).await?;
    limited.expect(1, &["320 records written", " 1 error"])?;
    ensure!(count(&cluster, r#"kind="refused",outcome="overloaded""#).await? > 0);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_import_of_values_writes_each_once() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let late = json!({ "since_ms": 1 });
    let present = "320 of them already present";
    // The options of the first and the second run, what happened in between, and the result.
    let cases = [
        ("", "", vec![], present),
        ("", "--ttl 1h", vec![], present),
        ("", "--ttl 1h --force", vec![], present),
        ("", "--replace", vec![], "began without --replace"),
        ("", "--skip-footer 2", vec![], "options of its first run"),
        ("", "", vec![late, forgotten()], present),
        // This import begins with single writes.
        ("--replace", "", vec![], present),
    ];
    for (case, (first, second, changes, result)) in cases.into_iter().enumerate() {
        let name = format!("b{case}");
        let import = table(&cluster, &name, KEYS)?;
        let begun = cluster.run_line(&format!("{import} {first}")).await?;
        begun.expect(1, &["320 records written"])?;
        doubt_all(&cluster, &name)?;
        for change in changes {
            edit_progress(&cluster, &format!("{name}.csv"), change)?;
        }
        let resumed = cluster.run_line(&format!("{import} {second}")).await?;
        resumed.expect(1, &[result])?;
        has_each_once(&cluster, &name, KEYS).await?;
    }

    // An option that the nodes refuse does not settle the doubt about the first run.
    let import = table(&cluster, "b0", KEYS)?;
    doubt_all(&cluster, "b0")?;
    let refused = cluster.run_line(&format!("{import} -w 9")).await?;
    refused.expect(1, &["321 errors"])?;
    cluster.run_line(&import).await?.expect(1, &[present])?;

    // After the retry window, only the values that the keys lack are written.
    expect(&cluster, "delete b0 k5").await?;
    doubt_all(&cluster, "b0")?;
    edit_progress(&cluster, "b0.csv", json!({ "since_ms": 1, "run": [3, 4] }))?;
    let resumed = cluster.run_line(&import).await?;
    resumed.expect(1, &["319 of them already present"])?;
    has_each_once(&cluster, "b0", KEYS).await?;
    expect(&cluster, &format!("{import} --skip-footer 1")).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loads_count_once_although_the_command_and_nodes_are_killed() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    let keys = 4_000;
    make_bucket(&cluster, &client, "killed", Kind::Value).await?;
    let import = table(&cluster, "killed", keys)?;
    for (at, key) in ["k0", "k1500", "k3000"].into_iter().enumerate() {
        let mut running = command(&cluster, &format!("{import} --concurrency 2"))?;
        let mut running = running.stderr(Stdio::null()).spawn()?;
        until("the key is written", async || {
            let read = client.bucket("killed").get(key).await.ok()?;
            read.siblings().first().cloned()
        })
        .await?;
        cluster.node(at).kill()?;
        running.kill().await?;
        cluster.node(at).start()?;
        cluster.wait_ready().await?;
    }
    cluster.run_line(&import).await?.expect(1, &[" 1 error"])?;
    has_each_once(&cluster, "killed", keys).await?;

    // Only an absent owner has the loads, and the others refuse one of them for a full key.
    make_bucket(&cluster, &client, "full", Kind::Value).await?;
    expect(&cluster, "bucket set full --siblings 2").await?;
    let import = table(&cluster, "full", KEYS)?;
    for at in [1, 2] {
        cluster.node(at).stop().await?;
    }
    let alone = cluster.run_line(&format!("{import} -w 1")).await?;
    alone.expect(1, &["320 records written"])?;
    doubt_all(&cluster, "full")?;
    cluster.node(0).stop().await?;
    for at in [1, 2] {
        cluster.node(at).start()?;
    }
    for at in [1, 2] {
        cluster.node(at).wait_ready().await?;
    }
    for line in ["put full k7 one", "put full k7 two"] {
        expect(&cluster, line).await?;
    }
    let refused = cluster.run_line(&format!("{import} --timeout 3s")).await?;
    refused.expect(3, &["a node that does not answer", "--force"])?;
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    let client = cluster.client().await?;
    let subjects = Vec::from_iter((0..KEYS).map(|key| Subject::new("full", &format!("k{key}"))));
    cluster.wait_equal(&client, &subjects).await?;
    cluster.run_line(&import).await?.expect(1, &[" 1 error"])?;
    let mut stored = values(&cluster, "full").await?;
    ensure!(stored.remove("k7").context("k7 is missing")? == ["one", "two", "v7"]);
    ensure!(stored.len() == KEYS - 1 && stored.values().all(|all| all.len() == 1));
    cluster.finish()
}

/// Writes a table for a bucket, and returns its import. The last record is invalid, which keeps the
/// progress file in place.
fn table(cluster: &Cluster, bucket: &str, keys: usize) -> anyhow::Result<String> {
    let rows: String = (0..keys).map(|key| format!("k{key},v{key}\n")).collect();
    file(
        cluster,
        &format!("{bucket}.csv"),
        format!("id,v\n{rows}x\n"),
    )?;
    let options = "--kind value --key-field id --value-field v";
    Ok(format!("import {bucket}.csv --bucket {bucket} {options}"))
}

/// Leaves the progress of an import that was killed before it heard of any write.
fn doubt_all(cluster: &Cluster, bucket: &str) -> anyhow::Result<()> {
    let name = format!("{bucket}.csv");
    edit_progress(cluster, &name, unanswered())?;
    edit_progress(cluster, &name, json!({ "begun": 20_000 }))
}

/// Returns the sorted siblings of each key.
async fn values(cluster: &Cluster, bucket: &str) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let text = |value: &Value| value.as_str().map(str::to_owned).context("no text");
    for line in records(cluster, &format!("export {bucket}")).await? {
        let siblings = all.entry(text(&line["key"])?).or_default();
        siblings.push(text(&line["value"])?);
        siblings.sort();
    }
    Ok(all)
}

async fn has_each_once(cluster: &Cluster, bucket: &str, keys: usize) -> anyhow::Result<()> {
    let stored = values(cluster, bucket).await?;
    ensure!(stored.len() == keys, "{bucket} has {} keys", stored.len());
    for (key, siblings) in stored {
        ensure!(
            siblings == [key.replace('k', "v")],
            "{bucket} {key}: {siblings:?}"
        );
    }
    Ok(())
}

async fn writes(cluster: &Cluster) -> anyhow::Result<usize> {
    count(cluster, r#"kind="write",outcome="ok""#).await
}

/// Returns how many requests with these labels the first node has answered.
async fn count(cluster: &Cluster, labels: &str) -> anyhow::Result<usize> {
    let (_, metrics) = fetch(cluster.nodes()[0].http(), "/metrics").await?;
    let name = format!("starling_operations_total{{{labels}}} ");
    let found = metrics.lines().find_map(|line| line.strip_prefix(&name));
    Ok(found.context("the metric is missing")?.parse()?)
}
