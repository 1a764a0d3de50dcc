//! Numbers and times as sort keys. They scan in their order, or the file is refused.

use anyhow::ensure;

use super::{cluster, expect, file};
use starling_tests::cluster::Cluster;

/// Writes a table with these sort keys, and returns its import into a bucket of the same name.
fn table(cluster: &Cluster, name: &str, sort_keys: &[&str]) -> anyhow::Result<String> {
    let rows = sort_keys.iter().map(|sort| format!("k,{sort},x\n"));
    let content = format!("id,at,v\n{}", Vec::from_iter(rows).concat());
    file(cluster, &format!("{name}.csv"), content)?;
    let options = "--kind register --key-field id --sort-field at --value-field v";
    Ok(format!("import {name}.csv --bucket {name} {options}"))
}

async fn scanned(cluster: &Cluster, bucket: &str) -> anyhow::Result<Vec<String>> {
    let rows = expect(cluster, &format!("scan {bucket} k")).await?.out;
    let sort_keys = rows.lines().filter_map(|row| row.split_whitespace().next());
    Ok(sort_keys.map(str::to_owned).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numbers_of_several_widths_are_padded_or_refused() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let import = table(&cluster, "padded", &["8", "11", "100"])?;
    let says = ["padded.csv:3: ", "--sort-digits 10", "--accept sort-order"];
    cluster.run_line(&import).await?.expect(1, &says)?;
    let narrow = format!("{import} --sort-digits 2");
    cluster.run_line(&narrow).await?.expect(1, &["\"100\""])?;
    expect(&cluster, &format!("{narrow} --sort-digits 4")).await?;
    ensure!(scanned(&cluster, "padded").await? == ["0008", "0011", "0100"]);

    let import = table(&cluster, "kept", &["8", "11"])?;
    expect(&cluster, &format!("{import} --accept sort-order")).await?;
    ensure!(scanned(&cluster, "kept").await? == ["11", "8"]);
    let import = table(&cluster, "signed", &["-2", "-1"])?;
    cluster.run_line(&import).await?.expect(1, &["negative"])?;
    let import = table(&cluster, "names", &["7", "42", "ada", "bob", "eve"])?;
    expect(&cluster, &import).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dates_and_hours_that_do_not_sort_as_text_are_converted_or_refused() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let import = table(&cluster, "days", &["14.03.2027", "02.04.2027"])?;
    let says = ["--time-field at", "--accept sort-order"];
    cluster.run_line(&import).await?.expect(1, &says)?;
    expect(&cluster, &format!("{import} --time-field at")).await?;
    let days = scanned(&cluster, "days").await?;
    ensure!(days[0].starts_with("2027-03-14"), "{days:?}");

    let import = table(&cluster, "hours", &["9:05", "10:00"])?;
    cluster
        .run_line(&import)
        .await?
        .expect(1, &["two digits"])?;
    expect(&cluster, &table(&cluster, "even", &["09:05", "10:00"])?).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn times_with_fractions_get_one_width_or_are_refused() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let times = ["2027-05-01T08:00:00.000Z", "2027-05-01T08:00:00.125Z"];
    expect(&cluster, &table(&cluster, "written", &times)?).await?;
    let import = table(&cluster, "converted", &times)? + " --time-field at";
    let says = ["--sort-digits 3", "--accept sort-order"];
    cluster.run_line(&import).await?.expect(1, &says)?;
    expect(&cluster, &format!("{import} --sort-digits 3")).await?;
    for bucket in ["written", "converted"] {
        ensure!(scanned(&cluster, bucket).await? == times, "{bucket}");
    }

    let times = ["2027-10-31T02:30:00+02:00", "2027-10-31T02:10:00+01:00"];
    let import = table(&cluster, "zones", &times)?;
    let refused = cluster.run_line(&import).await?;
    refused.expect(1, &["--time-field at"])?;
    expect(&cluster, &format!("{import} --time-field at")).await?;
    let in_utc = ["2027-10-31T00:30:00Z", "2027-10-31T01:10:00Z"];
    ensure!(scanned(&cluster, "zones").await? == in_utc);
    cluster.finish()
}
