//! Imports and exports that are given the name of a file that is not theirs.

use std::fs;

use anyhow::ensure;

use super::{cluster, expect, file};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_progress_file_replaces_no_other_file() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let import = "import hits.csv --bucket hits --kind counter --key-field page --restart";
    for (name, progress) in [("hits.csv", "hits.csv"), ("a", "a"), ("b.tmp", "b")] {
        let path = file(&cluster, name, "page\n/a\n")?;
        let output = cluster
            .run_line(&format!("{import} --progress-file {progress}"))
            .await?;
        ensure!(
            output.code == 1 && output.err.contains("would be overwritten"),
            "{output:?}"
        );
        ensure!(fs::read(path)? == b"page\n/a\n", "{name}");
    }
    // An empty file, as `mktemp` makes it, and then the progress of an incomplete import.
    file(&cluster, "own", "")?;
    file(&cluster, "hits.csv", "page\n/a\n/b,c\n")?;
    for _ in 0..2 {
        let output = cluster
            .run_line(&format!("{import} --progress-file own"))
            .await?;
        ensure!(output.out.starts_with("1 record written"), "{output:?}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_overwrites_another_file_only_on_request() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    for line in ["bucket create b", "put b k one", "put b k two"] {
        expect(&cluster, line).await?;
    }
    // A table cannot hold siblings, so this export leaves its progress file behind.
    ensure!(cluster.run_line("export b -o out --format csv").await?.code == 1);
    let path = file(&cluster, "out", "my notes")?;
    for flags in ["--format csv", "--restart"] {
        let output = cluster
            .run_line(&format!("export b -o out {flags}"))
            .await?;
        ensure!(
            output.code == 1 && output.err.contains("--overwrite"),
            "{output:?}"
        );
        ensure!(fs::read(&path)? == b"my notes", "{flags}");
    }
    expect(&cluster, "export b -o out --overwrite").await?;
    expect(&cluster, "export b -o out --restart").await?;
    ensure!(fs::read_to_string(&path)?.lines().count() == 2);
    cluster.finish()
}
