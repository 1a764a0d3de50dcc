//! The care of a repository: interruptions, damage, and its format.

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, ensure};
use tokio::process::Command;

use super::contents::{dump, expect, fill, write};
use super::{back_up, run, single_node};
use starling_tests::cluster::{Cluster, starling, until};

/// Returns the files in the folders of a directory.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = |path: &Path| {
        fs::read_dir(path)
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
    };
    entries(directory)
        .flat_map(|entry| entries(&entry))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_run_is_continued_and_damage_is_named_and_mended() -> anyhow::Result<()> {
    let cluster = single_node(4).await?;
    let client = cluster.client().await?;
    let root = cluster.directory().join("r");
    client.create_bucket("blobs").await?;
    for key in 0..160 {
        client
            .bucket("blobs")
            .put(key.to_string(), vec![7; 1_000])
            .await?;
    }
    let mut slow = Command::new(starling()?);
    slow.args([
        "--seed",
        &cluster.url(),
        "backup",
        "create",
        "--rate",
        "10kB",
    ])
    .arg(&root);
    let mut slow = slow.kill_on_drop(true).spawn()?;
    until("some partitions are stored", async || {
        (files(&root.join("data")).len() >= 4).then_some(())
    })
    .await?;
    slow.kill().await?;
    cluster
        .run_line("backup list r --max-age 1h")
        .await?
        .expect(2, &["no backup"])?;
    let (first, changes) = back_up(&cluster, "r").await?;
    ensure!((1..160).contains(&changes), "{changes}");
    run(
        &cluster,
        &["backup list r --max-age 1h", "backup verify r --read"],
    )
    .await?;

    finds_damage(&cluster, &first).await?;
    for (line, code) in [
        ("backup prune r", 64),
        ("backup list nowhere", 1),
        ("backup verify .", 1),
        ("backup create s3:/x", 64),
        ("backup create r --key k", 64),
    ] {
        cluster.run_line(line).await?.expect(code, &[])?;
    }
    cluster.finish()
}

async fn finds_damage(cluster: &Cluster, first: &str) -> anyhow::Result<()> {
    let root = cluster.directory().join("r");
    let chunks = files(&root.join("data")).into_iter();
    let mut chunks =
        chunks.filter(|chunk| chunk.parent().is_some_and(|parent| parent.ends_with(first)));
    let (flipped, lost) = chunks.next().zip(chunks.next()).context("too few chunks")?;
    let name = |path: &Path| path.file_name().unwrap().to_string_lossy().into_owned();
    let mut bytes = fs::read(&flipped)?;
    bytes[20] ^= 1;
    fs::write(&flipped, bytes)?;
    run(cluster, &["backup verify r"]).await?;
    cluster
        .run_line("backup prune r --keep-last 1")
        .await?
        .expect(1, &["is damaged"])?;
    fs::remove_file(&lost)?;
    let damaged = format!("{} is damaged", name(&flipped));
    let missing = format!("{} is missing", name(&lost));
    cluster
        .run_line("backup verify r --read")
        .await?
        .expect(1, &[&damaged, &missing, first])?;
    let restore = "restore r --bucket blobs --into rest";
    cluster.run_line(restore).await?.expect(1, &[&missing])?;
    let skipped = cluster
        .run_line(&format!("{restore} --skip-damaged"))
        .await?;
    skipped.expect(1, &[&damaged, &missing, " created"])?;
    is_mended(cluster, &missing).await
}

async fn is_mended(cluster: &Cluster, missing: &str) -> anyhow::Result<()> {
    cluster
        .run_line("backup create r")
        .await?
        .expect(0, &[missing, "stored again"])?;
    run(
        cluster,
        &[
            "backup create r --full",
            "backup prune r --keep-last 1",
            "backup verify r --read",
        ],
    )
    .await?;
    cluster
        .run_line("restore r --bucket blobs --into copy")
        .await?
        .expect(0, &["160 created"])?;
    Ok(())
}

/// The repository has two backups, and is encrypted. A later format gets a folder of its own, which
/// `STARLING_WRITE_REPOSITORY=DIRECTORY` writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repository_of_format_1_is_restored() -> anyhow::Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("processes/backups/format-1");
    let named = |path: &Path| {
        format!(
            "{} --key-file {}",
            path.display(),
            folder.join("secret").display()
        )
    };
    let (original, restored) = tokio::try_join!(single_node(1), single_node(2))?;
    let client = original.client().await?;
    let back_up_if_asked = async || match env::var_os("STARLING_WRITE_REPOSITORY") {
        Some(path) => back_up(&original, &named(path.as_ref())).await.map(drop),
        None => Ok(()),
    };
    fill(&client).await?;
    back_up_if_asked().await?;
    client.bucket("map").delete(("small", "sort\0")).await?;
    write(&client, "later", 3, 1).await?;
    back_up_if_asked().await?;
    run(
        &restored,
        &[
            &format!("backup verify {} --read", named(&folder)),
            &format!("restore {}", named(&folder)),
        ],
    )
    .await?;
    expect(&restored.client().await?, &dump(&client).await?).await?;
    original.finish().and(restored.finish())
}
