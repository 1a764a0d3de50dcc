//! What users take from messages: operation ids, commands to paste, and word of missing data.

use std::fs;

use anyhow::{Context, ensure};
use tokio::process::Command;

use super::{in_memory, one_node};
use starling_node::store::StoreError;
use starling_tests::cluster::{Cluster, Options, Signal, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_printed_operation_counts_once_or_is_refused_as_too_late() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory()).await?;
    for line in ["hits --kind counter", "jobs --kind strong"] {
        let created = cluster.run_line(&format!("bucket create {line}")).await?;
        created.expect(0, &[])?;
    }
    let mut printed = None;
    for number in 0..20 {
        let line = format!("incr hits k{number} -w 3");
        cluster.node(2).signal(Signal::Stop)?;
        let failed = cluster.run_line(&format!("{line} --timeout 2s")).await?;
        cluster.node(2).signal(Signal::Continue)?;
        failed.expect(3, &[])?;
        // Without an id, the write was refused before anything was applied.
        if let Some((_, rest)) = failed.err.split_once("with --operation ") {
            let id = String::from_iter(rest.chars().take_while(char::is_ascii_hexdigit));
            printed = Some((number, id));
            break;
        }
        cluster.wait_ready().await?;
    }
    let (number, id) = printed.context("no write was left in doubt")?;
    let repeat = |id: &str| format!("incr hits k{number} -w 3 --operation {id}");
    until("the repetition succeeds", async || {
        let repeated = cluster.run_line(&repeat(&id)).await.ok()?;
        repeated.expect(0, &[]).ok()
    })
    .await?;

    let (bare, time) = id.split_at(48);
    let first_try = u64::from_str_radix(time, 16).context("the id has no time")?;
    let old = format!("{bare}{:012x}", first_try - 3_600_000);
    for line in [repeat(&old), format!("put jobs k v --operation {old}")] {
        let late = cluster.run_line(&line).await?;
        late.expect(1, &["too long ago", "this is a new write"])?;
        ensure!(!late.err.contains("counts once"), "{late:?}");
    }
    let of_program = cluster.run_line(&repeat(bare)).await?;
    of_program.expect(0, &["already applied"])?;
    let count = cluster.run_line(&format!("get hits k{number}")).await?;
    ensure!(count.out == "1\n", "{count:?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_shows_little_of_a_long_input() -> anyhow::Result<()> {
    let cluster = Cluster::start(one_node()).await?;
    let long = "é".repeat(50_000);
    let file = cluster.directory().join("long.toml");
    fs::write(&file, long.repeat(10))?;
    for line in [
        format!("incr hits k {long}"),
        format!("put users k --file {long}"),
        format!("node info {long}"),
        format!("config check --config {}", file.display()),
    ] {
        let refused = cluster.run_line(&line).await?;
        let length = refused.err.len();
        ensure!(refused.code != 0 && length < 2_000, "{line:.20}: {length}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_of_status_quotes_the_name_of_a_node() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    cluster.node(2).kill()?;
    let file = cluster.node(2).config_file();
    let renamed = fs::read_to_string(&file)?.replace("name = \"n3\"", "name = \"db (3)\"");
    fs::write(file, renamed)?;
    cluster.node(2).start()?;
    let status_has = async |cluster: &Cluster, text: &str| {
        until(text, async || {
            let status = cluster.run_line("status").await.ok()?;
            status.out.contains(text).then_some(())
        })
        .await
    };
    status_has(&cluster, "db (3)").await?;
    cluster.node(2).stop().await?;
    status_has(&cluster, "starling node info 'db (3)'").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_has_left_out_a_key_fails() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options {
        nodes: 2,
        ..Options::default()
    })
    .await?;
    let created = cluster.run_line("bucket create sums --kind counter");
    created.await?.expect(0, &[])?;
    // Neither node sees the increment of the other, so their sum is too large to be read.
    for (up, down) in [(0, 1), (1, 0)] {
        cluster.node(down).stop().await?;
        if !cluster.node(up).is_started() {
            cluster.node(up).start()?;
        }
        let add = format!("incr sums huge {} -w 1 --idempotency-key {up}", i64::MAX);
        until("one node takes the increment", async || {
            cluster.run_line(&add).await.ok()?.expect(0, &[]).ok()
        })
        .await?;
    }
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    let watched = until("the watch meets the sum", async || {
        let watched = cluster.run_line("watch sums --once").await.ok()?;
        watched.out.contains("unreadable").then_some(watched)
    });
    watched.await?.expect(1, &["could not be printed"])?;
    cluster.finish()
}

#[tokio::test]
async fn the_command_for_a_damaged_database_moves_it_whatever_its_name() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let name = "ada's $(echo data)";
    fs::create_dir(directory.path().join(name))?;
    let message = StoreError::Corruption {
        database: name.into(),
        file: "000007.sst".into(),
        detail: String::new(),
    }
    .to_string();
    let command = message.split('`').nth(1).context("there is no command")?;
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).current_dir(directory.path());
    ensure!(shell.status().await?.success());
    ensure!(directory.path().join(format!("{name}.damaged")).exists());
    Ok(())
}
