//! A rolling upgrade from the previous release, back and forth, and then `upgrade finish` and
//! `access enforce`, all while clients write. The history is checked afterwards. Also the programs
//! of that release beside new nodes, and the start on data of a retired format.
//!
//! `make upgrade` builds the previous release and runs the ignored tests. `STARLING_PREDECESSOR` is
//! the path of its binary.
#![cfg(feature = "rocksdb")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{env, fs};

use anyhow::{Context, ensure};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::redis::Front;
use protocol::cluster::Gate;
use starling::field::Counter;
use starling::{FailureCode, Kind};
use starling_tests::cluster::{Cluster, Node, Options, starling, timeout_variable};
use starling_tests::environment::number;
use starling_tests::workload::{
    BUCKETS, Bank, Session, Shared, check_history, clients, make_bucket,
};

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
    for expected in ["is turned on", "turned on already"] {
        let finished = cluster.run_line("upgrade finish").await?;
        finished.expect(0, &[expected])?;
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
        log.contains("running with format 8") && log.contains("upgrade finish"),
        "{log}"
    );
    assert_eq!(files_in(node.data_directory())?, before);
    node.set_binary(Some(old.clone()))?;
    node.start()?;
    cluster.wait_ready().await?;
    let refused = cluster.run_line("bucket list").await?;
    refused.expect(1, &["a format before 9", "upgrade finish"])?;

    // The advice of both refusals works.
    run_script(&cluster, &old, "s upgrade finish", "is turned on").await?;
    let node = cluster.node(0);
    node.stop().await?;
    node.set_binary(None)?;
    node.start()?;
    cluster.wait_ready().await?;
    assert_eq!(format_of(&cluster).await?, Gate::OLDEST);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of an earlier release: make upgrade"]
async fn the_programs_of_the_previous_release_work_with_new_nodes() -> anyhow::Result<()> {
    let old = predecessor()?;
    let cluster = Cluster::start(Options::default()).await?;
    for (script, expected) in OLD_COMMANDS {
        run_script(&cluster, &old, script, expected).await?;
    }
    use_fronts_of_both_releases(&cluster, &old).await?;
    use_the_old_gateway(&cluster, &old).await?;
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
    let bank = Bank::open(&cluster, "branch", &shared).await?;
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
        }
    }
    finish_and_enforce(&mut cluster, &old).await?;
    use_a_document(&client, "finished").await?;
    back_up(&cluster, [&new, &old, &new]).await?;
    shared.attempts_more(ATTEMPTS, MAX_WAIT).await;
    shared.stop();
    while let Some(ended) = sessions.join_next().await {
        ended?;
    }

    let result = check_history(&cluster, &client, &shared).await?;
    println!("{}\n{}", result.summary, shared.failures());
    result.ensure_correct(seed)?;
    ensure!(bank.audit().await? > 20, "too few transfers");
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

/// Finishes the upgrade, and enforces the rules. Then the old command works within them, and the
/// old node no longer starts.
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
    for bucket in ["accounts", Bank::BUCKET] {
        make_bucket(cluster, &client, bucket, Kind::Map).await?;
    }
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
    update().keep_ttl().await?;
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
    // Nodes of 0.7.0 do not know the conditions of these two writes.
    let tolerant = accounts.edit(key, |account| account.age = 35);
    tolerant.allow_other_changes().await?;
    let mut account = accounts.get_or_default(key).await?;
    account.age += 1;
    account.save().await?;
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

async fn find_within_a_key(client: &starling::Client, key: &str) -> anyhow::Result<()> {
    let find = client.bucket("accounts").find_within(key, "age").eq(37);
    ensure!(find.timeout(Duration::from_secs(60)).count(9).await? == 1);
    let index = client.create_index("accounts", "age").numbers();
    index.named("within").within_partition_key().await?;
    let listed = client.indexes("accounts").await?;
    ensure!(listed.iter().any(|index| index.is_within_partition_key));
    Ok(())
}

/// Runs a shell script in the cluster's directory. Its function `s` is the binary.
async fn run_script(
    cluster: &Cluster,
    binary: &Path,
    script: &str,
    expected: &str,
) -> anyhow::Result<()> {
    let mut command = Command::new("sh");
    command.arg("-ec");
    command.arg(format!("s() {{ \"$0\" \"$@\"; }}; {script}"));
    command.arg(binary).current_dir(cluster.directory());
    command.env("STARLING_URL", cluster.url());
    let output = command.envs(timeout_variable()).output().await?;
    let has_it = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(expected);
    let is_expected = has_it(&output.stdout) || has_it(&output.stderr);
    ensure!(
        output.status.success() && is_expected,
        "{script}: {output:?}"
    );
    Ok(())
}

/// The fronts share their keys, and the old one takes the name that the new one has begun as
/// strict.
async fn use_fronts_of_both_releases(cluster: &Cluster, old: &Path) -> anyhow::Result<()> {
    let new_front = Front::start(cluster).await?;
    let old_front = Front::start_binary(old, cluster, "", "--strong lock:").await?;
    let (mut new, mut old) = (new_front.connect().await?, old_front.connect().await?);
    for (line, expected) in [
        ("RPUSH jobs a b c", ":3"),
        ("LLEN jobs", ":3"),
        ("INCR visits", ":1"),
        ("SETNX lock:job 1", ":1"),
        ("SETNX mutex 1", "-REFUSED"),
    ] {
        old.expect(line, expected).await?;
    }
    new.expect("RPUSH jobs d", ":4").await?;
    new.expect("INCR visits", ":2").await?;
    new.expect("SETNX lock:job 1", ":0").await?;
    old.expect("LLEN jobs", ":4").await
}

/// Replaces a value on the condition of its tag, which the gateway takes from a context token.
async fn use_the_old_gateway(cluster: &Cluster, old: &Path) -> anyhow::Result<()> {
    let token = "the-token-of-the-old-gateway";
    fs::write(cluster.directory().join("gateway-token"), token)?;
    let user = cluster.certificates().client("gateway")?;
    let mut gateway = Command::new(old)
        .args("gateway --listen 127.0.0.1:0 --token-file gateway-token".split(' '))
        .args(["--seed", &cluster.url_as(&user)])
        .envs(timeout_variable())
        .current_dir(cluster.directory())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(gateway.stdout.take().context("no output")?).lines();
    let line = lines.next_line().await?.context("the gateway has ended")?;
    let url = line.trim_start_matches("listening on ");
    let url = format!("{url}/v1/buckets/values/keys/a");
    let http = reqwest::Client::builder().no_proxy().build()?;
    let read = http.get(&url).bearer_auth(token).send().await?;
    let tag = read.headers().get("etag").context("the read has no tag")?;
    for status in [200, 412] {
        let put = http.put(&url).bearer_auth(token).header("if-match", tag);
        let put = put.header("content-type", "text/plain").body("third");
        let answer = put.send().await?;
        ensure!(answer.status() == status, "{answer:?}");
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

/// Stops all nodes, and makes their states those of format 8, which differ only in the first byte.
async fn stop_in_retired_format(cluster: &mut Cluster) -> anyhow::Result<()> {
    for at in 0..cluster.nodes().len() {
        cluster.node(at).stop().await?;
        let file = state_file(cluster.node(at));
        let mut state = fs::read(&file)?;
        state[0] = 8;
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

/// Scripts that build on each other, each with a part of its output.
const OLD_COMMANDS: &[(&str, &str)] = &[
    ("s bucket create values; s put values a first", ""),
    (
        "token=$(s get values a --json | sed 's/.*\"context\": *\"\\([^\"]*\\)\".*/\\1/'); \
         s put values a second --if-unchanged --context \"$token\"",
        "",
    ),
    (
        "s put values b other; s mget values a b c || true",
        "second",
    ),
    ("s put values p x --sort one; s scan values p", "one"),
    ("s keys values", "b"),
    ("s delete values b; s get values b || echo gone", "gone"),
    (
        "printf 'id,city,age\\nada,London,36\\nbob,Paris,41\\n' >people.csv; \
         s import people.csv --bucket people --kind map --key-field id",
        "",
    ),
    ("s map update people ada 'incr visits 5'", ""),
    ("s get people ada --field visits --kind counter", "5"),
    ("s index create people city", ""),
    ("s find people city Paris -r 3", "bob"),
    ("s index create people age --numbers", ""),
    ("s find people age --from 40 -r 3", "bob"),
    (
        "s index create people age --name inner --numbers --within-partition-key; s index list",
        "within a partition key",
    ),
    ("s find people inner --within ada --from 30 -r 3", "London"),
    ("s export people --format csv --records", "Paris"),
    (
        "s export values -o values.jsonl; s import values.jsonl --bucket loaded --kind value; \
         s get loaded a",
        "second",
    ),
    (
        "s bucket create jobs --kind strong; s put jobs j first --if-absent --ttl 48h; \
         s put jobs j second --if-version $(s get jobs j 2>&1 | sed -n 's/^version: //p'); \
         s get jobs j",
        "second",
    ),
    ("s lock jobs report -- echo held", "held"),
    (
        "s backup create backups; s restore backups --bucket people --into copy; \
         s find copy city London -r 3",
        "ada",
    ),
    ("s upgrade status", "no upgrade is under way"),
];
/// Operations of the sessions between two restarts.
const ATTEMPTS: usize = 300;
const MAX_WAIT: Duration = Duration::from_secs(10);
const SESSIONS: usize = 8;
