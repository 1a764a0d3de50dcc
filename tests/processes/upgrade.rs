//! A rolling upgrade from an earlier release, back and forth, and then `upgrade finish` and `access
//! enforce`, all while clients write. The history is checked afterwards.
//!
//! `make upgrade` builds the earlier release and runs this test. `STARLING_PREDECESSOR` is the path
//! of its binary.
#![cfg(feature = "rocksdb")]

use std::env;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::process::Command;
use tokio::task::JoinSet;

use starling::field::Counter;
use starling::{FailureCode, Kind};
use starling_tests::cluster::{Cluster, Options, starling};
use starling_tests::environment::number;
use starling_tests::workload::{BUCKETS, Session, Shared, check_history, clients, make_bucket};

const NEWEST: u64 = protocol::cluster::Gate::SUPPORTED as u64;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of an earlier release: make upgrade"]
async fn a_rolling_upgrade_and_its_reversal_lose_nothing() -> anyhow::Result<()> {
    let old = env::var_os("STARLING_PREDECESSOR").map(PathBuf::from);
    let old = old.context("STARLING_PREDECESSOR is not set: run `make upgrade`")?;
    let new = starling()?;
    let seed = number("STARLING_UPGRADE_SEED").unwrap_or(1);
    println!("STARLING_UPGRADE_SEED={seed}");
    let mut cluster = Cluster::start(Options {
        binary: Some(old.clone()),
        ..Options::default()
    })
    .await?;
    let format = format_of(&cluster).await?;
    let client = make_buckets(&cluster).await?;
    back_up(&cluster, [&old, &new, &old], format).await?;

    let shared = Arc::new(Shared::new(""));
    let mut sessions = JoinSet::new();
    for number in 0..SESSIONS {
        let clients = clients(&cluster).await?;
        let session = Session::new(number, seed, clients, Arc::clone(&shared));
        sessions.spawn(session.run());
    }
    for (round, binary) in [&new, &old, &new].into_iter().enumerate() {
        for at in 0..cluster.nodes().len() {
            shared.attempts_more(ATTEMPTS, MAX_WAIT).await;
            cluster.node(at).stop().await?;
            cluster.node(at).set_binary(Some(binary.clone()))?;
            cluster.node(at).start()?;
            cluster.wait_ready().await?;
            // Both commands understand a mixed cluster.
            for (command, name) in [(&old, "old"), (&new, "new")] {
                let key = format!("{name}-{round}-{at}");
                write_and_read(command, &cluster.url(), &key).await?;
            }
            change_a_bucket(&cluster, &format!("b-{round}-{at}"), format).await?;
            use_a_document(&client, &format!("{round}-{at}"), format).await?;
            if (round, at) == (0, 0) && format < NEWEST {
                let refused = cluster.run_line("upgrade finish").await?;
                refused.expect(1, &["nothing was changed", "n2", "n3"])?;
            }
        }
    }
    finish_and_enforce(&mut cluster, &old, format).await?;
    use_a_document(&client, "finished", format_of(&cluster).await?).await?;
    let mut get = Command::new(&old);
    get.env("STARLING_URL", cluster.url())
        .args(["get", "accounts", "finished"]);
    let output = get.output().await?;
    ensure!(
        String::from_utf8_lossy(&output.stdout).contains("newsletter"),
        "{output:?}"
    );
    back_up(&cluster, [&new, &old, &new], format).await?;
    shared.attempts_more(ATTEMPTS, MAX_WAIT).await;
    shared.stop();
    while let Some(ended) = sessions.join_next().await {
        ended?;
    }

    let result = check_history(&cluster, &client, &shared).await?;
    println!("{}\n{}", result.summary, shared.failures());
    result.ensure_correct(seed)?;
    ensure!(
        shared.refused_retries() == 0,
        "a retry was refused permanently"
    );
    ensure!(
        result.summary.acknowledged > 500,
        "too few writes: {}",
        result.summary
    );
    cluster.finish()
}

/// Opens the gate and enforces the rules. Then the old command works within them, and the old node
/// no longer starts, unless it has the newest format.
async fn finish_and_enforce(cluster: &mut Cluster, old: &Path, format: u64) -> anyhow::Result<()> {
    let grant = "access grant shop read,write commands";
    if format < 3 {
        let refused = cluster.run_line(grant).await?;
        refused.expect(1, &["run `starling upgrade finish`"])?;
    }
    let finish: &[_] = match format {
        NEWEST => &[("upgrade finish", "turned on already")],
        _ => &[
            ("upgrade status", "until then you can go back"),
            ("upgrade finish", "is turned on"),
        ],
    };
    let enforce = [(grant, "granted"), ("access enforce", "enforced now")];
    for (line, expected) in finish.iter().chain(&enforce) {
        cluster.run_line(line).await?.expect(0, &[expected])?;
    }
    assert_eq!(format_of(cluster).await?, NEWEST);
    change_a_bucket(cluster, "finished", NEWEST).await?;
    let shop = cluster.url_as(&cluster.certificates().client("shop")?);
    write_and_read(old, &shop, "enforced").await?;
    let mut command = Command::new(old);
    let denied = command
        .env("STARLING_URL", shop)
        .args(["get", "other", "key"]);
    let denied = String::from_utf8(denied.output().await?.stderr)?;
    println!("the old command says: {denied}");
    ensure!(denied.contains("starling access grant shop read other"));
    if format == NEWEST {
        return Ok(());
    }

    let node = cluster.node(0);
    node.stop().await?;
    node.set_binary(Some(old.to_owned()))?;
    node.start()?;
    ensure!(!node.wait_end().await?.success());
    ensure!(node.log()?.contains(&format!("format {NEWEST}")));
    node.set_binary(None)?;
    node.start()?;
    cluster.wait_ready().await
}

async fn make_buckets(cluster: &Cluster) -> anyhow::Result<starling::Client> {
    let client = cluster.client().await?;
    client.create_bucket("commands").await?;
    make_bucket(cluster, &client, "accounts", Kind::Map).await?;
    for (bucket, kind) in BUCKETS {
        make_bucket(cluster, &client, bucket, *kind).await?;
    }
    Ok(client)
}

/// Each command continues the repository of the other without a flag. Backups came with format 3.
async fn back_up(cluster: &Cluster, commands: [&Path; 3], format: u64) -> anyhow::Result<()> {
    for command in commands.into_iter().filter(|_| format >= 3) {
        let mut command = Command::new(command);
        command.env("STARLING_URL", cluster.url());
        command
            .args(["backup", "create"])
            .arg(cluster.directory().join("backups"));
        let output = command.output().await?;
        ensure!(output.status.success(), "{output:?}");
    }
    Ok(())
}

/// Returns the format that a cluster has turned on.
async fn format_of(cluster: &Cluster) -> anyhow::Result<u64> {
    let status = cluster.run_line("upgrade status --json").await?;
    let status: serde_json::Value = serde_json::from_str(&status.out)?;
    status["format"].as_u64().context("the status has a format")
}

/// Creates a bucket, deletes a set in it, and changes it as far as the cluster's format allows.
async fn change_a_bucket(cluster: &Cluster, name: &str, format: u64) -> anyhow::Result<()> {
    let mut lines = vec![
        format!("bucket create {name} --kind set"),
        format!("sadd {name} key a b"),
        format!("delete {name} key"),
    ];
    if format >= 3 {
        lines.extend([
            format!("bucket set {name} -w 3"),
            format!("bucket empty {name} --accept-data-loss"),
            format!("bucket drop {name} --accept-data-loss"),
        ]);
    }
    for line in lines {
        cluster.run_line(&line).await?.expect(0, &[])?;
    }
    Ok(())
}

/// No update removes an expiry unasked, whichever release coordinates it.
async fn update_an_expiring_value(client: &starling::Client, key: &str) -> anyhow::Result<()> {
    let (values, hour) = (client.bucket("commands"), Duration::from_secs(3_600));
    let update = || values.update(key, |_| "seat");
    update().await?;
    update().ttl(hour).idempotency_key("hold").await?;
    let refusal = update().await.err().context("the expiry is gone")?;
    ensure!(
        refusal.code() == Some(&FailureCode::VALUE_EXPIRES),
        "{refusal}"
    );
    if let Err(refusal) = update().keep_ttl().await {
        ensure!(
            refusal.to_string().contains("upgrade all nodes"),
            "{refusal}"
        );
    }
    update().no_ttl().await?;
    Ok(())
}

/// A guarded edit needs format 4. Defaults, `update` and plain indexes begin with format 7.
async fn use_a_document(client: &starling::Client, key: &str, format: u64) -> anyhow::Result<()> {
    #[derive(Default, serde::Serialize, serde::Deserialize)]
    #[serde(default)]
    struct Account {
        age: u8,
        newsletter: bool,
        visits: Counter,
    }

    let accounts = client.documents::<Account>("accounts");
    accounts.edit(key, |account| account.visits += 1).await?;
    let edited = accounts.edit(key, |account| account.age = 36).await;
    ensure!(edited.is_ok() == (format >= 4));
    if format < 4 {
        return Ok(());
    }
    let reset = accounts.edit(key, |account| account.visits = Counter(0));
    ensure!(reset.await?.visits == 0);
    update_an_expiring_value(client, key).await?;
    let stored = accounts.raw().map(key).read().await?.into_value();
    ensure!(stored.contains("age") && stored.is_default("newsletter") == (format >= 7));
    let refusal = accounts.update(key, |account| account.age += 1).await.err();
    let expected = (format < 7).then_some(Some(FailureCode::UPGRADE_NOT_FINISHED));
    ensure!(refusal.map(|error| error.code().cloned()) == expected);
    if format >= 7 {
        client.create_index("accounts", "age").numbers().await?;
        let find = accounts
            .find("age")
            .eq(37)
            .r(3)
            .timeout(Duration::from_secs(60));
        ensure!(
            find.count(1).await? == 1 && !client.index_definitions("accounts").await?.is_empty()
        );
        let named = client.create_index("accounts", "age").named("years").await;
        ensure!(named.is_ok() == (format >= 8), "{named:?}");
    }
    Ok(())
}

/// Writes a value with a `starling` command, and reads it.
async fn write_and_read(binary: &Path, url: &str, key: &str) -> anyhow::Result<()> {
    for (action, value) in [("put", Some("x")), ("get", None)] {
        let mut command = Command::new(binary);
        command
            .env("STARLING_URL", url)
            .args([action, "commands", key]);
        let output = command.args(value).output().await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "{} {action}: {error}",
            binary.display()
        );
    }
    Ok(())
}

/// Operations of the sessions between two restarts.
const ATTEMPTS: usize = 300;
const MAX_WAIT: Duration = Duration::from_secs(10);
const SESSIONS: usize = 8;
