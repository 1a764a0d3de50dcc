//! Real libraries, unchanged, at two fronts. `make redis` installs them and runs these tests.
//!
//! The fronts have the options of the package, and those that the manual gives for the libraries.

use std::fs;
use std::path::Path;

use anyhow::ensure;
use tokio::process::Command;

use super::{Front, TOKEN};
use starling_tests::cluster::{Cluster, Options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make redis` runs it"]
async fn those_of_go_work_or_are_refused() -> anyhow::Result<()> {
    run("go").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make redis` runs it"]
async fn those_of_java_work_or_are_refused() -> anyhow::Result<()> {
    run("java").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make redis` runs it"]
async fn those_of_node_work_or_are_refused() -> anyhow::Result<()> {
    run("node").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make redis` runs it"]
async fn those_of_php_work_or_are_refused() -> anyhow::Result<()> {
    run("php").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make redis` runs it"]
async fn those_of_python_work_or_are_refused() -> anyhow::Result<()> {
    run("python").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make redis` runs it"]
async fn those_of_ruby_work_or_are_refused() -> anyhow::Result<()> {
    run("ruby").await
}

async fn run(language: &str) -> anyhow::Result<()> {
    let libraries = Path::new(env!("CARGO_MANIFEST_DIR")).join("processes/redis/libraries");
    let folder = libraries.join(language);
    let options = fs::read_to_string(folder.join("front-options"))?;
    let cluster = Cluster::start(Options::default()).await?;
    let first = Front::start_with(&cluster, "", &options).await?;
    let second = Front::start_with(&cluster, "", &options).await?;
    let status = Command::new(folder.join("run.sh"))
        .args([&first, &second].map(|front| format!("redis://:{TOKEN}@{}/1", front.address)))
        .status()
        .await?;
    ensure!(status.success(), "the checks in {language} have failed");
    cluster.finish()
}
