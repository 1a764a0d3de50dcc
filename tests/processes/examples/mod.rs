//! Everything that new users try first must work: the examples of the client library, the commands
//! and programs in the README and in the pages for users, and `starling demo` in a script and on a
//! terminal.

mod demo;
mod manual;
pub mod page;
mod production;
mod readme;
mod terminal;

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, ensure};
use tokio::process::Command;

use starling_tests::cluster::{Cluster, Engine, Options, PATIENCE, example};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_example_of_the_client_library_runs() -> anyhow::Result<()> {
    let sources = sources()?;
    ensure!(sources.len() >= 5, "examples are missing: {sources:?}");
    let cluster = Cluster::start(Options {
        engine: Engine::Memory,
        ..Options::default()
    })
    .await?;
    for name in sources {
        let program = example(&name)?;
        // Each example runs twice, because its own data must not make it fail.
        for _ in 0..2 {
            let mut command = Command::new(&program);
            command.env("STARLING_URL", cluster.url());
            command.stdin(Stdio::null()).kill_on_drop(true);
            let output = tokio::time::timeout(PATIENCE, command.output()).await;
            let output = output.with_context(|| format!("{name} does not end"))??;
            let errors = String::from_utf8_lossy(&output.stderr);
            ensure!(
                output.status.success(),
                "{name}: {}: {errors}",
                output.status
            );
            ensure!(!output.stdout.is_empty(), "{name} prints nothing");
        }
    }
    cluster.finish()
}

/// Returns the names of all examples.
fn sources() -> anyhow::Result<Vec<String>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/examples");
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "rs") {
            names.extend(
                path.file_stem()
                    .map(|stem| stem.to_string_lossy().into_owned()),
            );
        }
    }
    names.sort();
    Ok(names)
}
