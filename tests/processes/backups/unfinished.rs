//! What backups, prunes and `status` make of an unfinished restore.

use anyhow::ensure;
use serde_json::{Value, json};

use super::{back_up, run, says, single_node};
use starling::Right;
use starling_tests::access::everywhere;
use starling_tests::cluster::{Cluster, Options, until};

/// Restores the first three of four parts of a dropped bucket. Returns the name of the backup.
async fn three_quarters() -> anyhow::Result<(Cluster, String)> {
    let cluster = single_node(2).await?;
    let client = cluster.client().await?;
    client.create_bucket("orders").await?;
    for key in 0..100 {
        client.bucket("orders").put(key.to_string(), "v").await?;
    }
    let (good, _) = back_up(&cluster, "r").await?;
    client.create_bucket("other").await?;
    back_up(&cluster, "r").await?;
    client.drop_bucket("orders").await?;
    for part in 1..=3 {
        let line = format!("restore r --backup {good} --part {part}/4");
        run(&cluster, &[&line]).await?;
    }
    Ok((cluster, good))
}

async fn json_of(cluster: &Cluster, line: &str) -> anyhow::Result<Value> {
    let output = cluster.run_line(&format!("--json {line}")).await?;
    output.expect(0, &[])?;
    Ok(serde_json::from_str(&output.out)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_between_two_parts_is_incomplete_and_keeps_the_restored_one() -> anyhow::Result<()>
{
    let (cluster, good) = three_quarters().await?;
    let half = json_of(&cluster, "backup create r").await?;
    ensure!(half["complete"] == false, "{half}");
    ensure!(half["incomplete_buckets"] == json!(["orders"]));
    ensure!(half["restored_backups"] == json!([good]));
    let gap = format!("bucket orders (incomplete: unfinished restore of backup {good})");
    let named = format!("--backup {}", half["backup"].as_str().unwrap());
    for line in [
        "backup create r",
        "backup list r",
        "backup verify r",
        &format!("restore r --bucket orders --into copy {named}"),
    ] {
        says(&cluster, line, 0, &[&gap]).await?;
    }
    // Only the bucket that was being restored may lack keys.
    run(&cluster, &["put other k v", "put copy k v"]).await?;
    let exact = "restore r --replace --delete-extra --bucket";
    says(&cluster, &format!("{exact} other"), 0, &["1 deleted"]).await?;
    let copy = format!("{exact} orders --into copy {named}");
    says(&cluster, &copy, 1, &["was not deleted"]).await?;

    let prune = "backup prune r --keep-last 1 --accept-shrinkage";
    says(&cluster, prune, 0, &[&format!("{good} stays")]).await?;
    let last = format!("restore r --backup {good} --part 4/4");
    says(&cluster, &last, 0, &["is complete"]).await?;
    ensure!(json_of(&cluster, "backup create r").await?["complete"] == true);
    says(&cluster, prune, 0, &[&format!("deleted {good}")]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incomplete_backup_is_restored_only_by_its_name() -> anyhow::Result<()> {
    let (cluster, _) = three_quarters().await?;
    let listed = json_of(&cluster, "backup list r").await?;
    let complete = format!(
        "--backup {}",
        listed["backups"][1]["backup"].as_str().unwrap()
    );
    let (half, _) = back_up(&cluster, "r").await?;
    let drop = "bucket drop orders --accept-data-loss";
    run(&cluster, &["backup abandon-restore orders", drop]).await?;
    let named = format!("--backup {half}");
    for options in ["", "--missing", "--at 2999-01-01", "--bucket orders"] {
        let line = format!("restore r {options}");
        says(&cluster, &line, 1, &[&named, &complete]).await?;
    }
    let client = cluster.client().await?;
    ensure!(client.bucket_details("orders").await.is_err());
    says(&cluster, &format!("restore r {named}"), 0, &["may lack"]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_complete_backup_is_recent_enough() -> anyhow::Result<()> {
    let (cluster, _) = three_quarters().await?;
    back_up(&cluster, "r").await?;
    back_up(&cluster, "halves").await?;
    says(&cluster, "backup list r --max-age 1h", 0, &[]).await?;
    let line = "backup list halves --max-age 1h";
    says(&cluster, line, 2, &["no complete backup"]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_is_degraded_during_a_restore_and_names_it_to_those_who_may_know()
-> anyhow::Result<()> {
    let (cluster, good) = three_quarters().await?;
    let status = cluster.run_line("--json status").await?;
    status.expect(2, &["degraded"])?;
    let status: Value = serde_json::from_str(&status.out)?;
    says(&cluster, "status --nodes", 0, &["has not finished"]).await?;
    let restore = &status["unfinished_restores"][0];
    ensure!(restore["backup"] == good, "{status}");
    ensure!(restore["buckets"] == json!(["orders"]) && restore["unfinished_parts"] == json!([4]));

    let admin = cluster.client().await?;
    everywhere(|| admin.grant("timer", &[Right::Backup], &[])).await?;
    everywhere(|| admin.grant("shop", &[Right::Manage], &["orders"])).await?;
    for client in ["shop", "monitor"] {
        everywhere(|| admin.grant(client, &[Right::Monitor], &[])).await?;
    }
    everywhere(|| admin.enforce_access(true)).await?;
    let timer = cluster.certificates().client("timer")?;
    let shop = cluster.certificates().client("shop")?;
    let monitor = cluster.certificates().client("monitor")?;
    let monitor_gets = async |code| {
        let status = cluster.run_line_as(&monitor, "status").await.ok()?;
        (status.code == code).then_some(())
    };
    until("a monitor sees the restore", || monitor_gets(2)).await?;
    for (files, line, code, is_told) in [
        (&timer, "backup create r", 0, true),
        (&shop, "status", 2, true),
        (&monitor, "status", 2, false),
    ] {
        let output = cluster.run_line_as(files, line).await?;
        output.expect(code, &[])?;
        let text = format!("{output:?}");
        let names = [text.contains(&good), text.contains("orders")];
        ensure!(names == [is_told; 2], "{line}: {text}");
    }

    let next = format!("--backup {good} --part 4/4");
    ensure!(restore["next"].to_string().contains(&next));
    run(&cluster, &[&format!("restore r {next}")]).await?;
    ensure!(json_of(&cluster, "status").await?["unfinished_restores"] == json!([]));
    until("a monitor sees the end", || monitor_gets(0)).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prune_keeps_the_backup_of_an_unfinished_restore_without_a_new_backup()
-> anyhow::Result<()> {
    let (cluster, good) = three_quarters().await?;
    let prune = "backup prune r --keep-last 1 --accept-shrinkage";
    says(&cluster, prune, 0, &[&format!("{good} stays")]).await?;
    let last = format!("restore r --backup {good} --part 4/4");
    says(&cluster, &last, 0, &["is complete"]).await?;
    let keys = cluster.run_line("keys orders").await?;
    ensure!(keys.out.lines().count() == 100, "{keys:?}");
    says(&cluster, prune, 0, &[&format!("deleted {good}")]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_that_cannot_pin_its_backup_says_so() -> anyhow::Result<()> {
    let (cluster, good) = three_quarters().await?;
    // A file in place of the folder refuses writes even to root.
    let running = cluster.directory().join("r/running");
    std::fs::remove_dir_all(&running)?;
    std::fs::write(&running, "")?;
    let last = format!("restore r --backup {good} --part 4/4");
    says(&cluster, &last, 0, &["cannot be protected", "is complete"]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_owners_tells_a_backup_which_bucket_is_being_restored() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options {
        nodes: 2,
        partition_bits: 1,
        ..Options::default()
    })
    .await?;
    let part = "restore r --bucket b --into copy --part 1/2";
    run(&cluster, &["bucket create b", "backup create r", part]).await?;
    cluster.node(1).kill()?;
    let backup = json_of(&cluster, "backup create r").await?;
    ensure!(backup["incomplete_buckets"] == json!(["copy"]), "{backup}");
    cluster.finish()
}
