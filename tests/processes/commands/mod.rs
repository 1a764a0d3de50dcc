//! The `starling` command against three real nodes: checks the output and the exit code of commands
//! for every kind of data.

mod bench;
mod buckets;
mod certificates;
mod lost_writes;
mod messages;
mod on_call;
mod package;
mod ring_changes;
mod size_limits;
mod status;
mod tables;
mod terminal;
mod values;

use anyhow::{Context, ensure};
use serde_json::Value;

use starling_tests::cluster::{Cluster, Engine, Options, until};

/// A command line, its expected exit code, and its expected output (`*` for any).
type Case = (&'static str, i32, &'static str);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_can_be_written_and_read_from_the_command_line() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    for kind in [
        "value",
        "counter",
        "bounded-counter",
        "set",
        "grow-set",
        "remove-set",
        "register",
        "max",
        "min",
        "flag",
        "disable-flag",
        "hll",
        "list",
        "map",
    ] {
        let line = format!("bucket create {kind} --kind {kind}");
        ensure!(cluster.run_line(&line).await?.code == 0, "{line}");
    }
    expect(&cluster, tables::SIMPLE).await?;
    expect(&cluster, tables::SETS).await?;
    expect(&cluster, tables::MAPS).await?;
    expect(&cluster, tables::EXPIRING).await?;
    expect(&cluster, tables::REMAINING).await?;
    inspected(&cluster, tables::INSPECTED).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_scrub_all_vnodes_report_agreement() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let scrubbed = cluster.run_line("repair scrub --wait 1min").await?;
    ensure!(scrubbed.code == 0, "{}{}", scrubbed.out, scrubbed.err);
    let shown = cluster.run_line("repair status --vnodes --json").await?;
    let shown: Value = serde_json::from_str(&shown.out)?;
    let vnodes = shown["vnodes"].as_array().context("vnodes")?;
    ensure!(vnodes.len() == 3 * 16, "{shown}");
    for vnode in vnodes {
        let is_sound = vnode["damage"] == "" && vnode["catching_up"] == false;
        let has_agreed = vnode["other_owners"] == 2 && vnode["agreed_ms_ago"].is_u64();
        ensure!(is_sound && has_agreed, "{vnode}");
    }
    let table = cluster.run_line("repair status --vnodes").await?;
    ensure!(table.out.lines().count() == 1 + 3 * 16, "{}", table.out);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_items_can_be_changed_by_index_and_by_position() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    expect(
        &cluster,
        &[("bucket create list --kind list --json", 0, "*")],
    )
    .await?;
    expect(&cluster, tables::LISTS).await?;
    let shown = cluster.run_line("list show list k --json").await?;
    let last = shown.out.lines().last().context("a list with items")?;
    let position = serde_json::from_str::<Value>(last)?["position"].to_string();
    for (line, list) in [
        (
            format!("list insert list k --before {position} y"),
            "a\ny\ne\n",
        ),
        (
            format!("list insert list k --after {position} z"),
            "a\ny\ne\nz\n",
        ),
        (format!("list remove list k {position}"), "a\ny\nz\n"),
    ] {
        let line = line.replace('"', "");
        let output = cluster.run_line(&line).await?;
        ensure!(output.code == 0, "{line}: {}", output.err);
        let now = cluster.run_line("get list k").await?.out;
        ensure!(now == list, "{line}: {now}");
    }
    cluster.finish()
}

/// Needs RocksDB: an addition can be spent only when every owner holds it on disk.
#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bounded_counter_can_spend_only_what_was_added() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let create = ("bucket create tickets --kind bounded-counter", 0, "*");
    expect(&cluster, &[create, ("incr tickets k 5", 0, "")]).await?;
    // Spends are refused until every owner holds the addition on its disk.
    let mut output = cluster.run_line("incr tickets k -3").await?;
    for _ in 0..100 {
        if output.code == 0 {
            break;
        }
        ensure!(output.err.contains("nothing was"), "{}", output.err);
        output = cluster.run_line("incr tickets k -3").await?;
    }
    ensure!(output.code == 0, "{}", output.err);
    expect(&cluster, &[("get tickets k -r 3", 0, "2\n")]).await?;
    let output = cluster.run_line("incr tickets k -3").await?;
    ensure!(
        output.code == 1
            && output
                .err
                .contains("nothing was spent: add to the counter first"),
        "{}",
        output.err
    );
    expect(&cluster, &[("delete tickets k", 1, "")]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_and_key_listings_can_be_resumed_with_a_cursor() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    expect(&cluster, &[("bucket create orders", 0, "*")]).await?;
    for day in 1..=5 {
        let line = format!("put orders c7 order-{day} --sort 11-0{day}");
        ensure!(cluster.run_line(&line).await?.code == 0, "{line}");
    }
    expect(&cluster, tables::SCANS).await?;
    let mut seen = String::new();
    let mut line = "scan orders c7 --limit 2".to_owned();
    loop {
        let page = cluster.run_line(&line).await?;
        seen.push_str(&page.out);
        let Some(cursor) = page.err.trim().strip_prefix("more with --cursor ") else {
            break;
        };
        line = format!("scan orders c7 --limit 2 --cursor {cursor}");
    }
    let all = cluster.run_line("scan orders c7").await?.out;
    ensure!(seen == all && all.lines().count() == 5, "{seen}");
    let first = cluster.run_line("keys orders --limit 1").await?;
    let mut rest = String::new();
    if let Some(cursor) = first.err.trim().strip_prefix("more with --cursor ") {
        rest = cluster
            .run_line(&format!("keys orders --cursor {cursor}"))
            .await?
            .out;
    }
    let keys = [first.out, rest].concat();
    ensure!(keys.lines().count() == 5, "{keys}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_options_are_checked_before_anything_is_written() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    expect(&cluster, tables::OPTIONS).await?;
    expect(&cluster, tables::SIBLINGS).await?;
    let output = cluster.run_line("get users eve --json").await?;
    ensure!(output.code == 4, "two siblings: {}", output.err);
    let read: Value = serde_json::from_str(&output.out)?;
    ensure!(read["state"].as_array().map(Vec::len) == Some(2), "{read}");
    let context = read["context"].as_str().context("a context")?;
    let line = format!("put users eve Eva --context {context} --if-current");
    let output = cluster.run_line(&line).await?;
    ensure!(output.code == 0, "{}", output.err);
    expect(&cluster, &[("get users eve", 0, "Eva\n")]).await?;
    let output = cluster.run_line(&line).await?;
    ensure!(
        output.code == 1 && output.err.contains("nothing was written"),
        "{}",
        output.err
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_with_the_same_session_file_read_each_others_writes() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    expect(&cluster, &[("bucket create words --kind counter", 0, "*")]).await?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("session");
    let with = |command: &str| format!("{command} --session {}", file.display());
    // Every read must include all earlier increments, whichever owner answers.
    for count in 1..=20 {
        let output = cluster.run_line(&with("incr words the -w 1")).await?;
        ensure!(output.code == 0, "{}", output.err);
        let output = cluster.run_line(&with("get words the -r 1")).await?;
        ensure!(
            output.out == format!("{count}\n"),
            "{}{}",
            output.out,
            output.err
        );
    }
    ensure!(std::fs::read_to_string(&file)?.len() > 50);
    let output = cluster.run_line(&with("keys words")).await?;
    ensure!(
        output.code == 1 && output.err.contains("cannot be listed in a session"),
        "{}",
        output.err
    );
    let output = cluster.run_line(&with("status")).await?;
    ensure!(
        output.code == 64 && output.err.contains("--session"),
        "{}",
        output.err
    );

    std::fs::write(&file, "no token")?;
    let output = cluster.run_line(&with("incr words the")).await?;
    let names_it = output.err.contains("session holds no session");
    ensure!(
        names_it && output.err.contains("nothing was sent"),
        "{}",
        output.err
    );
    let nowhere = format!("incr words the --session {}", directory.path().display());
    let output = cluster.run_line(&nowhere).await?;
    ensure!(
        output.code == 1 && output.err.contains("nothing was sent"),
        "{}",
        output.err
    );
    expect(&cluster, &[("get words the", 0, "20\n")]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inspect_shows_the_fields_of_a_map_with_decoded_values() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    expect(&cluster, &[("bucket create map --kind map", 0, "*")]).await?;
    let changes = "'incr a.logins 2' 'register set city London' 'flag on vip' 'sadd tags x' \
                   'max offer best -7' 'hll add seen one'";
    let line = format!("map update map k {changes} -w 3");
    ensure!(cluster.run_line(&line).await?.code == 0, "{line}");
    let output = cluster.run_line("inspect map k").await?;
    ensure!(output.code == 0, "{}", output.err);
    for words in [
        "a.logins (share)  2 (added 2 up to",
        "city (register)  London   assigned 20",
        "vip (flag)  on",
        "tags (element)  x: in",
        "best (max)  -7",
        "seen (sketch)  block",
        ": 1 of 256 registers set",
        "all 3 replicas are equal",
    ] {
        ensure!(output.out.contains(words), "{words}: {}", output.out);
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_csv_file_can_be_imported_into_every_kind_except_lists() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let file = cluster.directory().join("people.csv");
    std::fs::write(
        &file,
        "name,city,best,vip\nada,London,7,true\nada,Paris,9,maybe\n",
    )?;
    let file = file.display();
    for (kind, field, errors, state) in [
        ("register", "city", 0, ""),
        ("max", "best", 0, "9\n"),
        ("min", "best", 0, "7\n"),
        ("flag", "vip", 1, "on\n"),
        ("hll", "city", 0, "2\n"),
        ("grow-set", "city", 0, "London\nParis\n"),
    ] {
        let line = format!(
            "import {file} --bucket {kind} --kind {kind} --key-field name --value-field {field} \
             --progress-file {file}.{kind} --accept repeated-keys"
        );
        let output = cluster.run_line(&line).await?;
        ensure!(
            output.code == errors,
            "{line}: {} {}",
            output.out,
            output.err
        );
        ensure!(
            errors == 0 || output.err.contains(":3: \"maybe\" is not a flag"),
            "{}",
            output.err
        );
        let held = cluster.run_line(&format!("get {kind} ada")).await?;
        ensure!(
            held.code == 0 && held.out.contains(state),
            "{kind}: {}",
            held.out
        );
    }
    let line = format!("import {file} --bucket lists --kind list --key-field name");
    ensure!(
        cluster.run_line(&line).await?.code == 64,
        "an import into a list was accepted"
    );
    cluster.finish()
}

async fn expect(cluster: &Cluster, cases: &[Case]) -> anyhow::Result<()> {
    for (line, code, out) in cases {
        let output = cluster.run_line(line).await?;
        let is_right = *out == "*" || output.out == *out;
        ensure!(
            output.code == *code && is_right,
            "{line}\nexited with {}, printed {:?} and the error {}",
            output.code,
            output.out,
            output.err
        );
    }
    Ok(())
}

/// Checks that `inspect` prints certain texts for the key `k` of each bucket.
async fn inspected(cluster: &Cluster, all: &[(&str, &[&str])]) -> anyhow::Result<()> {
    for (bucket, words) in all {
        let line = format!("inspect {bucket} k");
        // The exit code is 2 until the last owner has every write.
        let agreed = async || {
            cluster
                .run_line(&line)
                .await
                .ok()
                .filter(|output| output.code == 0)
        };
        let output = until(&line, agreed).await?;
        for words in *words {
            ensure!(output.out.contains(words), "{words}: {}", output.out);
        }
    }
    Ok(())
}

fn in_memory() -> Options {
    Options {
        engine: Engine::Memory,
        ..Options::default()
    }
}

fn one_node() -> Options {
    Options {
        nodes: 1,
        ..in_memory()
    }
}
