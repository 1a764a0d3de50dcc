//! A map with more fields than fit into one message or one write: scanned in pages, counted, and
//! cleared.

use std::time::Duration;

use anyhow::{Context, ensure};

use super::in_memory;
use starling::{ErrorKind, Kind, Map, Profile};
use starling_tests::cluster::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_map_of_twelve_thousand_fields_is_paged_counted_and_cleared() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    // Pages of thousands of fields are slow on a busy machine.
    let patient = Profile::new().timeout(Duration::from_secs(60));
    let client = cluster
        .client_builder()
        .default_profile(patient)
        .connect()
        .await?;
    client.create_bucket("maps").kind(Kind::Map).await?;
    let map = client.bucket("maps").map("large");
    fill(&map).await?;
    ensure!(map.len().await? == FIELDS + 1);
    ensure!(map.len().page_size(700).r(3).await? == FIELDS + 1);

    let mut scan = map.scan().prefix("f").page_size(3_000);
    for number in 0..FIELDS / 2 {
        let entry = scan.try_next().await?.context("the scan ended too early")?;
        ensure!(entry.name == name(number), "{entry:?}");
        ensure!(
            entry.fields.register(&entry.name) == Some(&"x".into()),
            "{entry:?}"
        );
    }
    // The tolerance is four standard errors, because the sample depends on the position of the key.
    let estimate = map.approximate_len().await?;
    ensure!(
        estimate.abs_diff(FIELDS + 1) < FIELDS / 6,
        "estimated {estimate} fields"
    );
    let cursor = scan.cursor().context("the scan has no cursor")?;
    let rest = map.scan().prefix("f").resume(&cursor).collect().await?;
    ensure!(rest.len() as u64 == FIELDS - FIELDS / 2);
    let last = map.scan().prefix("f").reverse().try_next().await?;
    ensure!(last.context("the scan is empty")?.name == name(FIELDS - 1));

    // One field is a set that does not fit into a page. The error names it, and all other fields
    // can be read.
    let error = map.scan().collect().await.unwrap_err();
    ensure!(error.kind() == ErrorKind::TooLarge, "{error}");
    ensure!(error.to_string().contains("field crowd "), "{error}");
    let after = map.scan().range("crowd\0"..).collect().await?;
    ensure!(after.len() as u64 == FIELDS);

    let commands = [
        ("map len maps large", "12001\n"),
        (
            "map scan maps large --from f00000001 --to f00000002",
            "f00000001  register  x\n",
        ),
    ];
    for (command, expected) in commands {
        let output = cluster.run_line(command).await?.out;
        ensure!(output == expected, "{command}: {output}");
    }

    map.counter("hits").add(3).await?;
    map.clear().await?;
    ensure!(map.len().await? == 0);
    ensure!(map.read().await?.value().is_empty());
    map.counter("hits").add(1).await?;
    ensure!(map.read().await?.value().counter("hits") == 1);
    cluster.finish()
}

/// Assigns a register in each field, and adds more elements to one set than fit into a page.
async fn fill(map: &Map) -> anyhow::Result<()> {
    for first in (0..FIELDS).step_by(1_000) {
        let write = map.update(|fields| {
            for number in first..first + 1_000 {
                fields.register(name(number)).set("x");
            }
        });
        write.w(3).await?;
    }
    for first in (0..6_000).step_by(1_000) {
        let elements = (first..first + 1_000).map(name);
        map.set("crowd").add_all(elements).w(3).await?;
    }
    Ok(())
}

fn name(number: u64) -> String {
    format!("f{number:08}")
}

const FIELDS: u64 = 12_000;
