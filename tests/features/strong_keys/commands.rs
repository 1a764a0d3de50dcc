//! The commands for strong keys.

use std::time::Duration;

use anyhow::ensure;

use super::{BUCKET, start, wait_for_status};
use starling_tests::cluster::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_work_on_strong_keys_and_refuse_what_does_not_apply() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let version = client.strong(BUCKET).put("7", "new").await?.version();
    let file = cluster.directory().join("jobs.jsonl");
    let file = file.display();
    for (line, code, says) in [
        (
            "get jobs 7 --json",
            0,
            &*format!(r#""version":"{version}""#),
        ),
        ("put jobs 7 x --if-absent", 4, "had a value with version"),
        (
            &format!("put jobs 7 running --if-version {version}"),
            0,
            "version: ",
        ),
        (
            &format!("delete jobs 7 --if-version {version}"),
            4,
            "nothing was written",
        ),
        ("put jobs gone x", 0, ""),
        ("delete jobs gone", 0, ""),
        ("put jobs 7 x -w 1", 64, "does not apply to a strong key"),
        ("put jobs 7 x --ttl 400d", 1, "time to live"),
        (
            "put jobs 7 x --element-ttl 1h",
            64,
            "does not apply to a strong key",
        ),
        ("get jobs 7 -r 1", 64, "does not apply to a strong key"),
        ("incr jobs 7", 1, "has kind strong"),
        ("bucket set jobs -w 1", 1, "has no defaults"),
        ("bucket create jobs", 1, "strong"),
        ("bucket create weak", 0, ""),
        ("put weak 7 x --if-version 1", 1, "not strong"),
        ("put weak new x --if-absent", 0, ""),
        (
            "put weak new y --if-absent",
            4,
            "the condition does not hold",
        ),
        ("lock weak 7 -- true", 1, "not strong"),
        ("bucket show jobs", 0, "strong"),
        (&format!("export jobs --output {file}"), 0, ""),
        (&format!("import {file} --bucket copy --kind strong"), 0, ""),
        (
            &format!("import {file} --bucket copy"),
            0,
            "1 of them already present",
        ),
        ("get copy 7", 0, "running"),
        ("bench --workload strong-get --keys 5 --count 20", 0, "get"),
        ("bench --workload lock --keys 5 --count 20", 0, "lock"),
        ("bench --workload strong-put -w 1", 64, "do not apply"),
    ] {
        cluster.run_line(line).await?.expect(code, &[says])?;
    }
    let agreed = async || {
        cluster
            .run_line("inspect jobs 7")
            .await
            .ok()
            .filter(|output| output.code == 0)
    };
    until("all owners have the key", agreed)
        .await?
        .expect(0, &["running"])?;
    for bucket in ["jobs", "copy"] {
        let keys = cluster.run_line(&format!("keys {bucket}")).await?;
        ensure!(keys.out == "7\n", "{keys:?}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_and_leases_move_to_a_new_node() -> anyhow::Result<()> {
    let (mut cluster, client) = start().await?;
    let jobs = client.strong(BUCKET);
    // A holder that stalls for most of the time to live loses its lease.
    let lease = jobs.lease("nightly").ttl(Duration::from_secs(600)).await?;
    let mut versions = Vec::new();
    for key in 0..20 {
        versions.push(jobs.create(key.to_string(), "new").await?.version());
    }
    cluster.add("n4").await?;
    cluster.node(0).kill()?;
    starling_tests::cluster::until("the plan", async || {
        let replaced = cluster.run_line("ring replace n1 n4 --apply").await.ok()?;
        (replaced.code == 0).then_some(())
    })
    .await?;
    cluster
        .run_line("ring transfers --wait 50s")
        .await?
        .expect(0, &[])?;
    wait_for_status(&cluster, 0, "").await?;
    cluster.node(1).kill()?;
    for (key, version) in versions.into_iter().enumerate() {
        jobs.compare_and_set(key.to_string(), version, "moved")
            .await?;
    }
    let holder = jobs.holder("nightly").await?;
    ensure!(
        lease.is_held() && holder.map(|holder| holder.fencing_token) == Some(lease.fencing_token())
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_without_a_majority_says_that_the_job_was_not_run() -> anyhow::Result<()> {
    let (mut cluster, _) = start().await?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    let refused = cluster
        .run_line("lock jobs nightly --wait 0s --timeout 2s -- echo ran")
        .await?;
    refused.expect(3, &["was not acquired", "the command was not run"])?;
    ensure!(
        refused.out.is_empty() && !refused.err.contains("take effect"),
        "{refused:?}"
    );
    cluster.finish()
}
