//! Runs the commands in the README exactly as printed there.

use std::fs;
use std::path::Path;
use std::process::Output;

use anyhow::{Context, ensure};

use super::demo::Demo;
use super::page::{Page, root, run, shell, succeeded};
use starling_tests::cluster::{Cluster, Options, example, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_in_the_readme_work_as_printed() -> anyhow::Result<()> {
    let readme = Page::read("README.md")?;
    let [demo, commands] = readme.blocks_below("First write")?[..] else {
        anyhow::bail!("the section must have two blocks: the demo and the commands");
    };
    let directory = tempfile::tempdir()?;
    // With `exec` the demo itself is the process that receives the signal.
    let demo = shell(&format!("exec {}", demo.text), directory.path())?;
    let mut demo = Demo::start(demo)?;
    demo.ready().await?;
    let (connect, commands) = commands
        .text
        .split_once('\n')
        .context("the block has one line")?;
    let mut out = String::new();
    for command in commands.lines() {
        let script = format!("{connect}\n{command}");
        out.push_str(&when_replicas_agree(&script, directory.path()).await?);
    }
    ensure!(out.contains("kv\nrust\n"), "{out}");
    ensure!(out.contains("all 3 replicas are equal"), "{out}");
    demo.signal("TERM").await?;
    ensure!(demo.ended().await?.0.success());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_programs_work_with_fewer_nodes_than_replicas() -> anyhow::Result<()> {
    for nodes in [1, 2] {
        let cluster = Cluster::start(Options {
            nodes,
            ..Options::default()
        })
        .await?;
        for (name, shown) in [("readme", "1 visits\n"), ("tutorial", "Eve: 5 visits\n")] {
            let program = example(name)?;
            let line = format!("STARLING_URL='{}' {}", cluster.url(), program.display());
            let out = run(&line, cluster.directory()).await?;
            ensure!(out.contains(shown), "{name} on {nodes} nodes: {out}");
        }
        cluster.finish()?;
    }
    Ok(())
}

/// Runs `make` with `-n`, which only prints the commands: this test is itself run by `make`.
#[tokio::test]
async fn the_make_targets_in_the_readme_exist() -> anyhow::Result<()> {
    let readme = Page::read("README.md")?;
    let commands = readme.block("Run and test", "sh")?;
    let mut dry = shell(commands, &root())?;
    let output = dry.env("MAKEFLAGS", "n").output().await?;
    let output = succeeded(commands, output)?;
    for step in ["demo", "deploy/test_binaries.sh"] {
        ensure!(output.contains(step), "{step} is missing from {output}");
    }
    Ok(())
}

#[test]
fn the_readme_names_the_right_package_and_rust_version() -> anyhow::Result<()> {
    let readme = Page::read("README.md")?;
    let workspace = fs::read_to_string(root().join("Cargo.toml"))?;
    let version = workspace
        .lines()
        .find_map(|line| line.strip_prefix("rust-version = "))
        .context("Cargo.toml has no rust-version")?;
    let version = format!("[Rust](https://rustup.rs) {} ", version.trim_matches('"'));
    ensure!(readme.text.contains(&version), "{version}");

    let dependencies = readme.block("Install", "toml")?;
    let client = fs::read_to_string(root().join("client/Cargo.toml"))?;
    let (package, _) = dependencies
        .lines()
        .find_map(|line| line.split_once(" = { git = "))
        .context("the block has no git dependency")?;
    ensure!(
        client.contains(&format!("\nname = \"{package}\"\n")),
        "{package}"
    );
    let tutorial = Page::read("docs/tutorial.md")?;
    ensure!(tutorial.block("Write a program", "toml")? == dependencies);
    Ok(())
}

/// Runs a script, and repeats it while it exits with 2: after a write the replicas differ briefly.
async fn when_replicas_agree(script: &str, directory: &Path) -> anyhow::Result<String> {
    let output = until("the replicas are equal", || async {
        let output = match shell(script, directory) {
            Ok(mut command) => command.output().await.map_err(anyhow::Error::from),
            Err(error) => Err(error),
        };
        let do_replicas_differ = |output: &Output| output.status.code() == Some(2);
        (!output.as_ref().is_ok_and(do_replicas_differ)).then_some(output)
    });
    succeeded(script, output.await??)
}
