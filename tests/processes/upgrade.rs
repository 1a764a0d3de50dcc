//! A rolling upgrade from the previous release, back and forth, and then `upgrade finish` and
//! `access enforce`, all while clients write. The history is checked afterwards. Also the start on
//! data of a retired format.
//!
//! `make upgrade` builds the previous release and runs the ignored tests. `STARLING_PREDECESSOR` is
//! the path of its binary.
#![cfg(feature = "rocksdb")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{env, fs};

use anyhow::{Context, ensure};
use tokio::process::Command;
use tokio::task::JoinSet;

use protocol::cluster::Gate;
use starling::field::Counter;
use starling::{FailureCode, Kind};
use starling_tests::cluster::{Cluster, Node, Options, starling};
use starling_tests::environment::number;
use starling_tests::workload::{BUCKETS, Session, Shared, check_history, clients, make_bucket};

#[tokio::test]
async fn nodes_that_start_together_on_a_retired_format_raise_it_although_a_member_is_down()
-> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    assert_eq!(format_of(&cluster).await?, Gate::SUPPORTED);
    for line in ["bucket create commands", "put commands key x -w 3"] {
        cluster.run_line(line).await?.expect(0, &[])?;
    }
    stop_in_retired_format(&mut cluster).await?;
    let before = files_in(cluster.node(0).data_directory())?;
    let line = format!(
        "config check -c {}",
        cluster.node(0).config_file().display()
    );
    let checked = cluster.run(&Vec::from_iter(line.split(' '))).await?;
    ensure!(checked.status.success(), "{checked:?}");
    assert_eq!(files_in(cluster.node(0).data_directory())?, before);

    cluster.node(0).start()?;
    cluster.node(1).start()?;
    for at in 0..3 {
        if at == 2 {
            cluster.node(at).start()?;
        }
        cluster.node(at).wait_alive().await?;
        assert_eq!(fs::read(state_file(cluster.node(at)))?[0], Gate::OLDEST);
    }
    cluster.wait_ready().await?;
    cluster
        .run_line("get commands key -r 3")
        .await?
        .expect(0, &["x"])?;
    let index = "index create maps age --within-partition-key";
    for (line, code, text) in [
        ("bucket create maps --kind map", 0, ""),
        (index, 1, "upgrade finish"),
        ("upgrade finish", 0, "is turned on"),
        (index, 0, "within a partition key"),
    ] {
        cluster.run_line(line).await?.expect(code, &[text])?;
    }
    cluster.finish()
}

#[tokio::test]
#[ignore = "needs the binary of an earlier release: make upgrade"]
async fn a_node_does_not_raise_its_format_beside_members_with_a_retired_one() -> anyhow::Result<()>
{
    let old = predecessor()?;
    let mut cluster = start_with(&old).await?;
    stop_in_retired_format(&mut cluster).await?;
    for at in [1, 2] {
        cluster.node(at).start()?;
        cluster.node(at).wait_alive().await?;
    }
    let node = cluster.node(0);
    let before = files_in(node.data_directory())?;
    node.set_binary(None)?;
    node.start()?;
    ensure!(!node.wait_end().await?.success());
    let log = node.log()?;
    ensure!(
        log.contains("running with format 7") && log.contains("stop all nodes"),
        "{log}"
    );
    assert_eq!(files_in(node.data_directory())?, before);
    node.set_binary(Some(old))?;
    node.start()?;
    cluster.wait_ready().await?;
    assert_eq!(format_of(&cluster).await?, 7);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of an earlier release: make upgrade"]
async fn a_rolling_upgrade_and_its_reversal_lose_nothing() -> anyhow::Result<()> {
    let old = predecessor()?;
    let new = starling()?;
    let seed = number("STARLING_UPGRADE_SEED").unwrap_or(1);
    println!("STARLING_UPGRADE_SEED={seed}");
    let mut cluster = start_with(&old).await?;
    assert_eq!(format_of(&cluster).await?, Gate::OLDEST);
    let client = make_buckets(&cluster).await?;
    back_up(&cluster, [&old, &new, &old]).await?;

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
            change_a_bucket(&cluster, &format!("b-{round}-{at}")).await?;
            use_a_document(&client, &format!("{round}-{at}")).await?;
            if (round, at) == (0, 0) {
                let refused = cluster.run_line("upgrade finish").await?;
                refused.expect(1, &["nothing was changed", "n2", "n3"])?;
            }
        }
    }
    use_the_old_command(&cluster, &old, "2-2").await?;
    finish_and_enforce(&mut cluster, &old).await?;
    use_a_document(&client, "finished").await?;
    use_the_old_command(&cluster, &old, "finished").await?;
    back_up(&cluster, [&new, &old, &new]).await?;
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
/// no longer starts.
async fn finish_and_enforce(cluster: &mut Cluster, old: &Path) -> anyhow::Result<()> {
    for (line, expected) in [
        ("upgrade status", "until then you can go back"),
        ("upgrade finish", "is turned on"),
        ("access grant shop read,write commands", "granted"),
        ("access enforce", "enforced"),
    ] {
        cluster.run_line(line).await?.expect(0, &[expected])?;
    }
    assert_eq!(format_of(cluster).await?, Gate::SUPPORTED);
    change_a_bucket(cluster, "finished").await?;
    let shop = cluster.url_as(&cluster.certificates().client("shop")?);
    write_and_read(old, &shop, "enforced").await?;
    let mut command = Command::new(old);
    let denied = command
        .env("STARLING_URL", shop)
        .args(["get", "other", "key"]);
    let denied = String::from_utf8(denied.output().await?.stderr)?;
    println!("the old command says: {denied}");
    ensure!(denied.contains("starling access grant shop read other"));

    let node = cluster.node(0);
    node.stop().await?;
    node.set_binary(Some(old.to_owned()))?;
    node.start()?;
    ensure!(!node.wait_end().await?.success());
    ensure!(node.log()?.contains(&format!("format {}", Gate::SUPPORTED)));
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

/// Each command continues the repository of the other without a flag.
async fn back_up(cluster: &Cluster, commands: [&Path; 3]) -> anyhow::Result<()> {
    for command in commands {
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
async fn format_of(cluster: &Cluster) -> anyhow::Result<u8> {
    let status = cluster.run_line("upgrade status --json").await?;
    let status: serde_json::Value = serde_json::from_str(&status.out)?;
    Ok(serde_json::from_value(status["format"].clone())?)
}

/// Creates a bucket, deletes a set in it, changes it and drops it.
async fn change_a_bucket(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let lines = [
        format!("bucket create {name} --kind set"),
        format!("sadd {name} key a b"),
        format!("delete {name} key"),
        format!("bucket set {name} -w 3"),
        format!("bucket empty {name} --accept-data-loss"),
        format!("bucket drop {name} --accept-data-loss"),
    ];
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
        let is_mixed = key != "finished";
        ensure!(
            is_mixed && refusal.to_string().contains("runs 0.6.0"),
            "{refusal}"
        );
    }
    update().no_ttl().await?;
    Ok(())
}

async fn use_a_document(client: &starling::Client, key: &str) -> anyhow::Result<()> {
    #[derive(Default, serde::Serialize, serde::Deserialize)]
    #[serde(default)]
    struct Account {
        age: u8,
        newsletter: bool,
        visits: Counter,
    }

    let accounts = client.documents::<Account>("accounts");
    accounts.edit(key, |account| account.visits += 1).await?;
    accounts.edit(key, |account| account.age = 36).await?;
    let reset = accounts.edit(key, |account| account.visits = Counter(0));
    ensure!(reset.await?.visits == 0);
    update_an_expiring_value(client, key).await?;
    let stored = accounts.raw().map(key).read().await?.into_value();
    ensure!(stored.contains("age") && stored.is_default("newsletter"));
    accounts.update(key, |account| account.age += 1).await?;
    client.create_index("accounts", "age").numbers().await?;
    let find = accounts.find("age").eq(37).r(3);
    ensure!(find.timeout(Duration::from_secs(60)).count(1).await? == 1);
    client
        .create_index("accounts", "age")
        .named("years")
        .await?;
    find_within_a_key(client, key).await
}

/// A find within a key is exact, or names the release that refuses it.
async fn find_within_a_key(client: &starling::Client, key: &str) -> anyhow::Result<()> {
    let (accounts, is_mixed) = (client.bucket("accounts"), key != "finished");
    let find = accounts.find_within(key, "age").eq(37);
    match find.timeout(Duration::from_secs(60)).count(9).await {
        Ok(count) => ensure!(count == 1),
        Err(refusal) => ensure!(
            is_mixed && refusal.to_string().contains("runs 0.6.0"),
            "{refusal}"
        ),
    }
    let index = client
        .create_index("accounts", "age")
        .numbers()
        .named("within");
    match index.within_partition_key().await {
        Ok(_) => ensure!(!is_mixed),
        Err(refusal) => {
            ensure!(
                is_mixed && refusal.to_string().contains("upgrade finish"),
                "{refusal}"
            );
        }
    }
    let listed = client.index_definitions("accounts").await?;
    ensure!(listed.iter().any(|index| index.is_within_partition_key) != is_mixed);
    Ok(())
}

/// The programs of the previous release work with documents, strong keys and backups.
async fn use_the_old_command(cluster: &Cluster, old: &Path, key: &str) -> anyhow::Result<()> {
    let backups = cluster.directory().join(format!("backups-{key}"));
    let backups = backups.display();
    let version = format!("$(\"$0\" get jobs {key} 2>&1 | sed -n 's/^version: //p')");
    for (line, expected) in [
        (format!("get accounts {key}"), "newsletter"),
        (format!("map update accounts {key} 'incr visits 5'"), ""),
        (
            format!("get accounts {key} --field visits --kind counter"),
            "5",
        ),
        ("find accounts age 37 -r 3 --timeout 60s".to_owned(), key),
        ("bucket create jobs --kind strong".to_owned(), ""),
        (format!("put jobs {key} first --if-absent --ttl 48h"), ""),
        (format!("put jobs {key} second --if-version {version}"), ""),
        (format!("get jobs {key}"), "second"),
        ("keys jobs".to_owned(), key),
        ("lock jobs report -- echo held".to_owned(), "held"),
        (format!("backup create {backups}"), ""),
        (
            format!("restore {backups} --bucket accounts --into copy-{key}"),
            "",
        ),
        (format!("get copy-{key} {key}"), "newsletter"),
        ("index list | grep -c within; true".to_owned(), "0"),
        (
            "find accounts within 37 2>&1; true".to_owned(),
            "nothing was read",
        ),
    ] {
        let mut command = Command::new("sh");
        command.env("STARLING_URL", cluster.url());
        command.arg("-c").arg(format!("\"$0\" {line}")).arg(old);
        let output = command.output().await?;
        let is_expected = String::from_utf8_lossy(&output.stdout).contains(expected);
        ensure!(output.status.success() && is_expected, "{line}: {output:?}");
    }
    Ok(())
}

fn predecessor() -> anyhow::Result<PathBuf> {
    let binary = env::var_os("STARLING_PREDECESSOR").map(PathBuf::from);
    binary.context("STARLING_PREDECESSOR is not set: run `make upgrade`")
}

async fn start_with(binary: &Path) -> anyhow::Result<Cluster> {
    Cluster::start(Options {
        binary: Some(binary.to_owned()),
        ..Options::default()
    })
    .await
}

/// Stops all nodes, and makes their states those of format 7, which differ only in the first byte.
async fn stop_in_retired_format(cluster: &mut Cluster) -> anyhow::Result<()> {
    for at in 0..cluster.nodes().len() {
        cluster.node(at).stop().await?;
        let file = state_file(cluster.node(at));
        let mut state = fs::read(&file)?;
        state[0] = 7;
        fs::write(file, state)?;
    }
    Ok(())
}

fn state_file(node: &Node) -> PathBuf {
    node.data_directory().join("cluster.state")
}

/// Returns when each file and folder below a directory was last changed.
fn files_in(directory: &Path) -> anyhow::Result<BTreeMap<PathBuf, SystemTime>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_in(&path)?);
        }
        let modified = path.metadata()?.modified()?;
        files.insert(path, modified);
    }
    Ok(files)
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
