//! Imports and exports that meet an absent owner, another job, or a bucket that has changed.

use std::fs;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::time::UNIX_EPOCH;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};

use super::{cluster, expect, file};
use starling::{BucketSetting, Kind, Right};
use starling_tests::access::everywhere;
use starling_tests::cluster::{Cluster, Options, starling, timeout_variable, until};
use starling_tests::history::Subject;
use starling_tests::workload::make_bucket;

/// The invalid record keeps the progress file in place, as an interruption does.
const ROWS: &str = "id,n\na,7\nx\n";
const IMPORT: &str = "import a.csv --bucket b --kind counter --key-field id --value-field n";
const EMPTY: &str = "bucket empty b --accept-data-loss";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_is_not_resumed_in_a_bucket_that_has_lost_its_records() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "a.csv", ROWS)?;
    let drop = "bucket drop b --accept-data-loss";
    let create = "bucket create b --kind counter";
    for mishap in [&[EMPTY][..], &[drop, create], &[drop]] {
        let restarted = cluster.run_line(&format!("{IMPORT} --restart")).await?;
        restarted.expect(1, &["1 record written"])?;
        cluster.run_line(IMPORT).await?.expect(1, &["1 skipped"])?;
        ensure!(expect(&cluster, "get b a").await?.out == "7\n");
        for line in mishap {
            expect(&cluster, line).await?;
        }
        let resumed = cluster.run_line(&format!("{IMPORT} --force")).await?;
        resumed.expect(1, &["since this import began", "--restart"])?;
    }
    edit_progress(&cluster, "a.csv", json!({ "generation": null }))?;
    let refused = cluster.run_line(IMPORT).await?;
    refused.expect(1, &["before 0.6.0", "--restart"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_import_keeps_other_jobs_from_its_files() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "a.csv", ROWS)?;
    let import = BlockedImport::start(&cluster).await?;
    for line in [
        IMPORT,
        &format!("{IMPORT} --restart"),
        "export b -o a.csv --overwrite",
    ] {
        let second = cluster.run_line(line).await?;
        second.expect(1, &["another import or export is running"])?;
    }
    import.finish().await?;
    ensure!(expect(&cluster, "get b a").await?.out == "7\n");
    ensure!(!cluster.directory().join("a.csv.starling-lock").exists());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_notices_that_its_bucket_is_emptied_meanwhile() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "a.csv", ROWS)?;
    let import = BlockedImport::start(&cluster).await?;
    expect(&cluster, EMPTY).await?;
    let said = import.finish().await?;
    ensure!(said.contains("during the import"), "{said}");
    cluster.run_line(IMPORT).await?.expect(1, &["--restart"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_notices_that_its_file_is_cut_off_meanwhile() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    // The rest is longer than what the import reads ahead.
    let rest = format!("k,1,{}\n", "x".repeat(50_000)).repeat(60);
    file(&cluster, "a.csv", format!("id,n,note\na,7,\na,x,\n{rest}"))?;
    let import = BlockedImport::start(&cluster).await?;
    file(&cluster, "a.csv", "")?;
    let said = import.finish().await?;
    ensure!(said.contains("of its 62 records"), "{said}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_resumption_does_not_forget_what_may_have_been_written() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "a.csv", ROWS)?;
    cluster.run_line(IMPORT).await?;
    edit_progress(&cluster, "a.csv", unanswered())?;
    edit_progress(&cluster, "a.csv", json!({ "since_ms": 1 }))?;
    let admin = cluster.client().await?;
    everywhere(|| admin.grant("team", &[Right::Read], &["b"])).await?;
    everywhere(|| admin.enforce_access(true)).await?;
    let team = cluster.certificates().client("team")?;
    let refused = cluster.run_line_as(&team, IMPORT).await?;
    refused.expect(1, &["2 errors"])?;
    edit_progress(&cluster, "a.csv", forgotten())?;
    cluster.run_line(IMPORT).await?.expect(1, &["--force"])?;
    ensure!(expect(&cluster, "get b a").await?.out == "7\n");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_that_is_resumed_late_does_not_become_its_own_sibling() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "a.csv", "id,n\na,7\nlost,8\nx\n")?;
    let import = IMPORT.replace("counter", "value");
    cluster.run_line(&import).await?;
    expect(&cluster, "delete b lost").await?;
    edit_progress(&cluster, "a.csv", unanswered())?;
    edit_progress(&cluster, "a.csv", json!({ "since_ms": 1 }))?;
    edit_progress(&cluster, "a.csv", forgotten())?;
    cluster.run_line(&import).await?.expect(1, &[" 1 error"])?;
    let values = cluster.client().await?.bucket("b");
    ensure!(values.get("a").await?.siblings() == ["7"]);
    ensure!(values.get("lost").await?.siblings() == ["8"]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_items_that_expire_are_resumed_once_each() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let row = |item| format!("a,,list,{item},2036-01-01T00:01:00Z\n");
    let rows = format!("key,sort,kind,value,expires\n{}x\n{}", row(1), row(2));
    file(&cluster, "a.csv", rows)?;
    let import = "import a.csv --bucket b --concurrency 1";
    cluster
        .run_line(&format!("{import} --max-errors 1"))
        .await?;
    edit_progress(&cluster, "a.csv", unanswered())?;
    let earlier = UNIX_EPOCH.elapsed()?.as_secs() - 300;
    edit_progress(&cluster, "a.csv", json!({ "since_ms": earlier * 1_000 }))?;
    let resumed = cluster.run_line(import).await?;
    resumed.expect(1, &["2 records written", "1 of them already present"])?;
    let list = cluster.client().await?.bucket("b").list("a").read().await?;
    ensure!(list.len() == 2, "{list:?}");
    let table = expect(&cluster, "export b --format csv").await?.out;
    ensure!(!table.contains("2035-"), "an item expires early: {table}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_only_an_absent_owner_has_counts_once() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    let document = "--key-field id --counter-field n";
    // A bucket, its kind, its options, and whether the two runs send different writes.
    let cases = [
        (
            "hits",
            Kind::Counter,
            "--key-field id --value-field n",
            false,
        ),
        ("fresh", Kind::Map, document, false),
        ("changed", Kind::Map, document, true),
        ("items", Kind::List, "", true),
    ];
    let table = "key,sort,kind,value,expires\na,,list,item,2036-01-01T00:00:00Z\nx\n";
    for (name, kind, ..) in cases {
        make_bucket(&cluster, &client, name, kind).await?;
        let alone = [BucketSetting::R(Some(1)), BucketSetting::W(Some(1))];
        everywhere(|| client.set_bucket(name, &alone)).await?;
        let rows = if kind == Kind::List { table } else { ROWS };
        file(&cluster, &format!("{name}.csv"), rows)?;
    }
    let import = |name, options| format!("import {name}.csv --bucket {name} {options}");
    for at in [1, 2] {
        cluster.node(at).stop().await?;
    }
    for (name, _, options, _) in cases {
        let first = cluster.run_line(&import(name, options)).await?;
        first.expect(1, &["1 record written"])?;
        edit_progress(&cluster, &format!("{name}.csv"), unanswered())?;
    }
    // A document is resumed even after the retry window.
    edit_progress(&cluster, "fresh.csv", json!({ "since_ms": 1 }))?;
    cluster.node(0).stop().await?;
    for at in [1, 2] {
        cluster.node(at).start()?;
    }
    for at in [1, 2] {
        cluster.node(at).wait_ready().await?;
    }
    let client = cluster.client().await?;
    client
        .bucket("changed")
        .map("a")
        .counter("n")
        .add(1)
        .await?;
    for (name, _, options, differs) in cases {
        let line = import(name, options);
        if differs {
            let refused = cluster.run_line(&format!("{line} --timeout 3s")).await?;
            refused.expect(3, &["a node that does not answer", "--force"])?;
        } else {
            cluster.run_line(&line).await?.expect(1, &[" 1 error"])?;
        }
    }
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    for (name, _, options, _) in cases {
        let resumed = cluster.run_line(&import(name, options)).await?;
        resumed.expect(1, &[" 1 error"])?;
    }
    let subjects = cases.map(|(name, ..)| Subject::new(name, "a"));
    cluster.wait_equal(&client, &subjects).await?;
    ensure!(expect(&cluster, "get hits a").await?.out == "7\n");
    for (name, count) in [("fresh", 7), ("changed", 8)] {
        let stored = client.bucket(name).map("a").read().await?;
        ensure!(stored.value().counter("n") == count, "{name}: {stored:?}");
    }
    ensure!(
        expect(&cluster, "export items")
            .await?
            .out
            .matches("item\"")
            .count()
            == 1
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfinished_export_is_not_imported() -> anyhow::Result<()> {
    let cluster = interrupted_export().await?;
    for flags in ["", "--restart", "--progress-file own"] {
        let line = format!("import a.csv --bucket copy {flags}");
        let refused = cluster.run_line(&line).await?;
        refused.expect(1, &["an export that has not finished"])?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_is_not_resumed_from_another_generation() -> anyhow::Result<()> {
    let cluster = interrupted_export().await?;
    let bucket = cluster.client().await?.bucket("b");
    // A single key may lie in the last partition, behind which there is no cursor.
    for key in 0..20 {
        bucket.put(key.to_string(), "more").await?;
    }
    let mut keys = bucket.keys();
    keys.try_next().await?;
    let cursor = keys.cursor().context("the listing has no cursor")?;
    edit_progress(&cluster, "a.csv", json!({ "cursor": cursor }))?;
    expect(&cluster, EMPTY).await?;
    let refused = cluster.run_line("export b -o a.csv").await?;
    refused.expect(1, &["was emptied", "--restart"])?;
    edit_progress(&cluster, "a.csv", json!({ "generation": null }))?;
    let refused = cluster.run_line("export b -o a.csv").await?;
    refused.expect(1, &["before 0.6.0", "--restart"])?;
    expect(&cluster, "export b -o a.csv --restart").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_notices_that_its_bucket_is_emptied_meanwhile() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let client = cluster.client().await?;
    client.create_bucket("b").await?;
    // The listing has ended when the bucket is emptied, or has to go on afterwards.
    for keys in [1, 8] {
        for sort in 0..keys {
            let key = starling::Key::new("k", sort.to_string());
            client.bucket("b").put(key, "x".repeat(500_000)).await?;
        }
        let mut export = command(&cluster, "export b --concurrency 1")?;
        let mut export = export.stderr(Stdio::piped()).spawn()?;
        // The export waits here, because its first value does not fit into the pipe.
        let output = export.stdout.as_mut().context("no output")?;
        output.read_u8().await?;
        expect(&cluster, EMPTY).await?;
        let ended = export.wait_with_output().await?;
        let said = String::from_utf8(ended.stderr)?;
        ensure!(
            !ended.status.success() && said.contains("during the export"),
            "{said}"
        );
    }
    cluster.finish()
}

/// A run of [`IMPORT`] that has written its first record, and waits to report its second.
struct BlockedImport {
    process: Child,
    notes: tokio::net::UnixStream,
}

impl BlockedImport {
    async fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let (notes, mut full) = UnixStream::pair()?;
        full.set_nonblocking(true)?;
        while full.write(&[b' '; 4_096]).is_ok() {}
        full.set_nonblocking(false)?;
        let process = command(cluster, &format!("{IMPORT} --concurrency 1"))?
            .stderr(OwnedFd::from(full))
            .spawn()?;
        until("the first record is written", async || {
            let read = cluster.run_line("get b a").await.ok()?;
            (read.out == "7\n").then_some(())
        })
        .await?;
        notes.set_nonblocking(true)?;
        let notes = tokio::net::UnixStream::from_std(notes)?;
        Ok(Self { process, notes })
    }

    /// Lets the import end, and returns its notes and errors.
    async fn finish(mut self) -> anyhow::Result<String> {
        let mut notes = String::new();
        self.notes.read_to_string(&mut notes).await?;
        self.process.wait().await?;
        Ok(notes.trim_start().to_owned())
    }
}

pub(super) fn command(cluster: &Cluster, line: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(starling()?);
    command
        .args(line.split(' '))
        .args(["--seed", &cluster.url()])
        .envs(timeout_variable())
        .current_dir(cluster.directory())
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    Ok(command)
}

/// A table cannot hold siblings, so the export of `b` to `a.csv` stops.
async fn interrupted_export() -> anyhow::Result<Cluster> {
    let cluster = cluster(1).await?;
    for line in ["bucket create b", "put b k one", "put b k two"] {
        expect(&cluster, line).await?;
    }
    ensure!(cluster.run_line("export b -o a.csv").await?.code == 1);
    Ok(cluster)
}

/// Returns the progress of an import that was killed before it heard of any write.
pub(super) fn unanswered() -> Value {
    json!({ "through": 0, "failed": [], "begun": 9 })
}

/// Returns other operation ids, which stand for those that the cluster has forgotten.
pub(super) fn forgotten() -> Value {
    json!({ "run": [1, 2] })
}

/// Sets fields of a file's progress, and removes those that are null.
pub(super) fn edit_progress(cluster: &Cluster, name: &str, changes: Value) -> anyhow::Result<()> {
    let path = cluster
        .directory()
        .join(format!("{name}.starling-progress"));
    let mut progress: serde_json::Map<_, _> = serde_json::from_slice(&fs::read(&path)?)?;
    progress.extend(serde_json::from_value::<serde_json::Map<_, _>>(changes)?);
    progress.retain(|_, value| !value.is_null());
    Ok(fs::write(path, serde_json::to_vec(&progress)?)?)
}
