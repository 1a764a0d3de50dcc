//! Imports that are interrupted, corrected or repeated.

use std::process::Stdio;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::{cluster, expect, file};
use starling::Kind;
use starling_tests::cluster::{starling, until};
use starling_tests::workload::make_bucket;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_that_wrote_nothing_can_be_corrected_and_repeated() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let path = file(&cluster, "stock.csv", "sku,quantity\nA-100,12\n")?;
    let path = path.display();
    let line = format!("import {path} --bucket stock --kind counter --value-field quantity");
    for (key, code) in [("item", 1), ("sku", 0)] {
        let output = cluster
            .run_line(&format!("{line} --key-field {key}"))
            .await?;
        ensure!(output.code == code, "{key}: {}{}", output.out, output.err);
    }
    ensure!(cluster.run_line("get stock A-100").await?.out == "12\n");
    let other = line.replace("counter", "max");
    let output = cluster
        .run_line(&format!("{other} --key-field sku"))
        .await?;
    let is_named = output
        .err
        .contains("bucket stock has kind counter, not max");
    ensure!(output.code == 1 && is_named, "{}", output.err);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_sent_too_long_ago_are_not_sent_again() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let path = file(&cluster, "hits.csv", "page,n\n/a,1\n/b,x\n/a,1\n")?;
    let options = "--bucket hits --kind counter --key-field page --value-field n";
    let line = format!("import {} {options}", path.display());
    let output = cluster.run_line(&line).await?;
    ensure!(
        output.code == 1 && output.err.contains("hits.csv:3:"),
        "{}",
        output.err
    );
    // As if the process had ended right after the last write, a day ago.
    let file = path.with_extension("csv.starling-progress");
    let mut progress: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
    let progress = progress
        .as_object_mut()
        .context("the progress file is not an object")?;
    for (name, value) in [
        ("through", json!(0)),
        ("failed", json!([])),
        ("begun", json!(3)),
        ("since_ms", json!(1)),
    ] {
        ensure!(progress.insert(name.to_owned(), value).is_some(), "{name}");
    }
    std::fs::write(&file, serde_json::to_vec(progress)?)?;
    let output = cluster.run_line(&line).await?;
    ensure!(
        output.code == 1 && output.err.contains("--force"),
        "{}",
        output.err
    );
    ensure!(cluster.run_line("get hits /a").await?.out == "2\n");
    // The writes are recent in truth, so the cluster recognises them as retries.
    let output = cluster.run_line(&format!("{line} --force")).await?;
    ensure!(output.err.contains("hits.csv:3:"), "{}", output.err);
    ensure!(cluster.run_line("get hits /a").await?.out == "2\n");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_rows_are_ordered_by_their_sort_keys() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let path = file(
        &cluster,
        "orders.csv",
        "who,day,what\nc7,21,b\nc7,20,a\nc8,20,c\n",
    )?;
    let options = "--kind value --key-field who --sort-field day --value-field what";
    let line = format!("import {} --bucket orders {options}", path.display());
    let output = cluster.run_line(&line).await?;
    ensure!(output.code == 0, "{}", output.err);
    let rows = cluster.run_line("scan orders c7").await?.out;
    ensure!(rows == "20\ta\n21\tb\n", "{rows}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_into_an_existing_bucket_needs_no_majority_of_nodes() -> anyhow::Result<()> {
    let mut cluster = cluster(3).await?;
    let path = file(&cluster, "hits.csv", "page\n/a\n")?;
    make_bucket(&cluster, &cluster.client().await?, "hits", Kind::Counter).await?;
    for at in [1, 2] {
        cluster.node(at).stop().await?;
    }
    let options = "--bucket hits --kind counter --key-field page -w 1";
    let output = cluster
        .run_line(&format!("import {} {options}", path.display()))
        .await?;
    ensure!(output.code == 0, "{}{}", output.out, output.err);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_new_import_writes_its_records() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    for name in ["monday.csv", "tuesday.csv"] {
        file(&cluster, name, "page\n/a\n")?;
        let line = format!("import {name} --bucket hits --kind counter --key-field page");
        expect(&cluster, &line).await?;
    }
    ensure!(expect(&cluster, "get hits /a").await?.out == "2\n");
    for flags in ["", "--restart", "--replace"] {
        let line =
            format!("import monday.csv --bucket pages --kind value --key-field page {flags}");
        expect(&cluster, &line).await?;
        expect(&cluster, "get pages /a").await?;
        expect(&cluster, "delete pages /a").await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_that_is_killed_again_and_again_counts_once() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let client = cluster.client().await?;
    let rows: String = (0..400).map(|number| format!("{number},1\n")).collect();
    for kind in [Kind::Value, Kind::Counter] {
        // The last record is wrong, so no run completes the import, however late it is killed.
        file(&cluster, &format!("{kind}.csv"), format!("id,n\n{rows}x\n"))?;
        client.create_bucket(kind.name()).kind(kind).await?;
        let line = format!("import {kind}.csv --bucket {kind} --key-field id --value-field n");
        for key in ["0", "100", "399"] {
            let mut import = tokio::process::Command::new(starling()?)
                .args(line.split(' '))
                .args(["--concurrency", "2", "--seed", &cluster.url()])
                .current_dir(cluster.directory())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .kill_on_drop(true)
                .spawn()?;
            until("the key is written", || async {
                let mut contents = client.bucket(kind.name()).contents(key, kind);
                contents.next_page().await.ok()??.pop()
            })
            .await?;
            import.kill().await?;
        }
        ensure!(cluster.run_line(&line).await?.out.contains(" 1 error\n"));
        let table = expect(&cluster, &format!("export {kind} --format csv"))
            .await?
            .out;
        let right = table.lines().filter(|row| row.ends_with(",1,"));
        ensure!(right.count() == 400, "{table}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_and_advice_fit_the_file() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    for (number, (rows, code, expected)) in [
        ("a,1\nb,2\nc,3\n", 0, None),
        ("", 0, Some("has no records")),
        (
            "a,1\nb,2\nTotal,3\n",
            1,
            Some(":4: the last record, with the key \"Total\""),
        ),
        ("a,1\nb,2\nc,4\nSumme,7\n", 1, Some("looks like the total")),
        ("a,1\nb,2\nc,4\n,7\n", 1, Some("--skip-footer 1")),
        ("a,1\na ,2\n", 1, Some("--accept similar-keys")),
        ("e\u{301},1\n\u{e9},2\n", 1, Some("--accept similar-keys")),
        ("e\u{301},1\ne\u{301},2\n x,1\n", 0, None),
        ("a,1\nb,many\n", 1, Some("correct them in a new file")),
    ]
    .into_iter()
    .enumerate()
    {
        let path = file(&cluster, &format!("{number}.csv"), format!("sku,n\n{rows}"))?;
        let options = "--bucket stock --kind counter --key-field sku --value-field n";
        let line = format!("import {} {options}", path.display());
        let output = cluster.run_line(&line).await?;
        let err = output.err;
        let fits = expected.map_or(err.is_empty(), |expected| err.contains(expected));
        ensure!(output.code == code && fits, "{rows:?}: {err}");
        ensure!(
            !err.contains("strong") && !err.contains("same command"),
            "{err}"
        );
    }
    cluster.finish()
}
