//! `starling bench` against real nodes.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::Value;

use super::{in_memory, one_node};
use starling_tests::cluster::{Cluster, PATIENCE, starling, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_benchmark_warns_of_gets_that_find_no_value() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    for (flags, not_found) in [
        ("--prefix a", 0),
        ("--prefix a --no-load", 0),
        ("--no-load", 50),
    ] {
        let line = format!("bench --workload get --keys 20 --count 50 --json {flags}");
        let output = cluster.run_line(&line).await?;
        ensure!(output.code == 0, "{line}: {}", output.err);
        let report: Value = serde_json::from_str(&output.out)?;
        ensure!(report["operations"] == 50, "{line}: {report}");
        ensure!(report["not_found"] == not_found, "{line}: {report}");
        let warns = output.err.contains("50 of 50 gets found no value");
        ensure!(warns == (not_found > 0), "{line}: {}", output.err);
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_and_orders_are_documents_with_a_register_for_each_field() -> anyhow::Result<()> {
    fn registers(record: &Value) -> usize {
        (record.as_object()).map_or(1, |map| map.values().map(registers).sum())
    }
    let cluster = Cluster::start(one_node()).await?;
    for (workload, fields) in [("ycsb-a", 10), ("order-create", 41), ("order-get", 41)] {
        let line = format!("bench --workload {workload} --bucket {workload} --prefix k --keys 3");
        // The second run recognises the data of the first.
        for _ in 0..2 {
            let output = cluster
                .run_line(&format!("{line} --count 6 --json"))
                .await?;
            output.expect(0, &[])?;
            let report: Value = serde_json::from_str(&output.out)?;
            ensure!(
                report["operations"] == 6 && report["not_found"] == 0,
                "{report}"
            );
        }
        let export = cluster
            .run_line(&format!("export {workload} --records"))
            .await?;
        let first: Value = serde_json::from_str(export.out.lines().next().unwrap_or_default())?;
        // A record also has its key.
        ensure!(registers(&first) == fields + 1, "{first}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overwrites_leave_one_random_value_and_only_a_seed_repeats_the_keys() -> anyhow::Result<()>
{
    let cluster = Cluster::start(in_memory()).await?;
    let mut written = Vec::new();
    for (run, seed) in ["", "", "--random-seed 7", "--random-seed 7"]
        .iter()
        .enumerate()
    {
        let line = format!(
            "bench --workload overwrite --bucket b{run} --prefix k --keys 40 --count 60 \
             --concurrency 1 --no-load {seed}"
        );
        cluster.run_line(&line).await?.expect(0, &[])?;
        let export = cluster.run_line(&format!("export b{run}")).await?.out;
        let lines = export.lines().map(serde_json::from_str);
        let lines = lines.collect::<Result<Vec<Value>, _>>()?;
        let distinct = |name| BTreeSet::from_iter(lines.iter().map(|it| it[name].to_string()));
        ensure!([distinct("key").len(), distinct("value").len()] == [lines.len(); 2]);
        written.push(distinct("key"));
    }
    ensure!(written[0] != written[1] && written[2] == written[3]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn updates_replace_the_values_of_an_earlier_run() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let mut exports = Vec::new();
    for _ in 0..2 {
        let line = "bench --workload update --bucket b --prefix k --keys 8 --count 40";
        cluster.run_line(line).await?.expect(0, &["update"])?;
        exports.push(cluster.run_line("export b").await?.out);
    }
    ensure!(exports[0] != exports[1] && exports[1].lines().count() == 8);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_benchmark_refuses_values_that_nodes_do_not_accept() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let line = |size| format!("bench --workload put --keys 1 --count 1 --value-size {size}");
    let largest = cluster.run_line(&line("1MiB")).await?;
    ensure!(largest.code == 0, "{}", largest.err);
    let refused = cluster.run_line(&line("1025KiB")).await?;
    ensure!(refused.code != 0, "{}", refused.out);
    ensure!(refused.err.contains("at most 1.0 MiB"), "{}", refused.err);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_benchmark_uses_an_existing_bucket_of_its_kind() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let created = cluster
        .run_line("bucket create own --n 2 --siblings latest")
        .await?;
    ensure!(created.code == 0, "{}", created.err);
    let line = |flags| format!("bench --bucket own --keys 1 --count 1 --workload {flags}");
    // A minority of the nodes may not know the bucket yet.
    until("a benchmark of the bucket", || async {
        let output = cluster.run_line(&line("put")).await.ok()?;
        (output.code == 0).then_some(())
    })
    .await?;
    for flags in ["counter", "put --n 3"] {
        let refused = cluster.run_line(&line(flags)).await?;
        ensure!(refused.code != 0, "{flags}: {}", refused.out);
        ensure!(
            refused.err.contains("bucket own exists"),
            "{flags}: {}",
            refused.err
        );
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_benchmark_at_a_rate_ends_although_the_nodes_are_gone() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(one_node()).await?;
    let client = cluster.client().await?;
    client.create_bucket("b").await?;
    // Neither the backlog nor the timeout of a single operation would end within `PATIENCE`.
    let flags = "--rate 1000000 --duration 3s --concurrency 2 --keys 2 --timeout 1h --json";
    let running = tokio::process::Command::new(starling()?)
        .args([
            "bench",
            "--workload",
            "put",
            "--bucket",
            "b",
            "--seed",
            &cluster.url(),
        ])
        .args(flags.split(' '))
        .kill_on_drop(true)
        .output();
    let killing = async {
        let has_key = || async { client.bucket("b").keys().try_next().await.ok()? };
        until("the first put", has_key).await?;
        cluster.node(0).kill()
    };
    let (output, killed) = tokio::join!(tokio::time::timeout(PATIENCE, running), killing);
    let output = output??;
    let () = killed?;
    let report: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(report["missed"].as_u64() > Some(0), "{report}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_benchmark_changes_only_its_own_data_unless_told_to_overwrite() -> anyhow::Result<()> {
    let cluster = Cluster::start(one_node()).await?;
    for (workload, write) in [
        ("mixed", "put mixed user-00000001 Ada"),
        ("queue", "put queue user-00000001 Ada --sort a"),
        ("set-remove", "sadd set-remove user-00000001 Ada"),
        (
            "map-remove",
            "sadd map-remove user-00000001 --field names Ada",
        ),
    ] {
        let flags = "--prefix user --keys 2 --elements 3 --count 2";
        let bench = format!("bench --workload {workload} --bucket {workload} {flags}");
        for (line, code) in [
            (&*bench, 0),
            (&format!("{bench} --value-size 7B"), 0),
            (write, 0),
            (&bench, 1),
        ] {
            let output = cluster.run_line(line).await?;
            ensure!(output.code == code, "{line}: {output:?}");
        }
        let kept = cluster.run_line(&format!("export {workload}")).await?;
        ensure!(kept.out.contains("Ada"), "{workload}: {kept:?}");
        let output = cluster.run_line(&format!("{bench} --overwrite")).await?;
        ensure!(output.code == 0, "{workload}: {output:?}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn benchmarks_find_their_documents_and_refill_their_queue() -> anyhow::Result<()> {
    let cluster = Cluster::start(one_node()).await?;
    for (flags, reads, jobs) in [
        ("find --prefix a", 123, 0),
        ("document-get --prefix a --no-load", 123, 0),
        ("indexed-update --prefix a --bucket bench-indexed", 0, 0),
        ("document-update", 0, 0),
        // Each of the 100 teams has one open ticket among the first 100.
        ("find-page", 123, 123),
        // Each round has one find, and two writes for each of its twenty jobs.
        ("find-queue --concurrency 1", 3, 60),
    ] {
        let line = format!("bench --keys 100 --count 123 --json --workload {flags}");
        let output = cluster.run_line(&line).await?;
        ensure!(output.code == 0, "{line}: {output:?}");
        let report: Value = serde_json::from_str(&output.out)?;
        ensure!(report["reads"]["operations"] == reads, "{line}: {report}");
        ensure!(report["elements_read"] == jobs, "{line}: {report}");
        ensure!(report["not_found"] == 0, "{line}: {report}");
    }
    cluster.finish()
}
