//! Runs the commands and programs of the pages for users: the tutorial, data types, the client
//! and guarantees.

use std::fs;

use anyhow::{Context, ensure};
use clap::error::ErrorKind;

use super::page::{Page, root, run, run_lines};
use super::terminal::Terminal;
use starling_node::cli::definition;
use starling_tests::cluster::{Cluster, Options, example};

/// Types the lines for the demo's shell into that shell, and runs all other commands in a second
/// one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tutorial_works_as_printed() -> anyhow::Result<()> {
    let page = Page::read("docs/tutorial.md")?;
    let mut blocks = page.blocks_below("Start a cluster")?;
    for heading in ["Merge siblings", "Kill a node"] {
        blocks.extend(page.blocks_below(heading)?);
    }
    let (demo, blocks) = blocks.split_first().context("there are no blocks")?;
    let mut terminal = Terminal::open(demo.text.trim_end())?;
    terminal.until_prompt("Try, one after the other:").await?;
    let directory = terminal.directory().to_owned();
    let mut out = String::new();
    for block in blocks {
        if block.language == "sh" {
            out.push_str(&run_lines(". ./demo.env", block.text, &directory).await?);
            continue;
        }
        for line in block.text.lines() {
            let line = line.strip_prefix("demo> ").context("a line for the demo")?;
            let answer = terminal.enter(line).await?;
            ensure!(!answer.contains("starling:"), "{line}: {answer}");
        }
    }
    for shown in [
        "3\n",
        "buy milk\n",
        "call Eve\n",
        "buy milk, call Eve\n",
        "4\n",
    ] {
        ensure!(out.contains(shown), "{shown:?} is missing from {out}");
    }
    let program = format!(". ./demo.env; {}", example("tutorial")?.display());
    let out = run(&program, &directory).await?;
    ensure!(out == "Eve: 5 visits\n", "{out}");
    terminal.quit().await
}

/// Replaces the reader's own tests in the script with a command that writes to the cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_script_for_a_test_cluster_works_as_printed() -> anyhow::Result<()> {
    let page = Page::read("docs/tutorial.md")?;
    let script = page.block("Use a cluster in your tests", "sh")?;
    ensure!(
        script.contains("\ncargo test "),
        "the script runs no tests: {script}"
    );
    let script = script.replace("\ncargo test ", "\nstarling bucket create tested ");
    let directory = tempfile::tempdir()?;
    let out = run(&script, directory.path()).await?;
    ensure!(out.contains("tested"), "{out}");
    ensure!(
        fs::read_dir(directory.path())?.count() == 0,
        "the script left files"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_for_data_and_guarantees_work_as_printed() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let connect = format!("export STARLING_URL='{}'", cluster.url());
    let directory = tempfile::tempdir()?;
    for page in [
        "docs/data-types.md",
        "docs/guarantees.md",
        "docs/strong-keys.md",
        "docs/watches.md",
        "docs/indexes.md",
        "docs/backup.md",
    ] {
        let page = Page::read(page)?;
        for block in page.blocks().iter().filter(|block| block.language == "sh") {
            run_lines(&connect, block.text, directory.path()).await?;
        }
    }
    let page = Page::read("docs/data-types.md")?;
    let commands = commands_for_kinds(&page.text);
    ensure!(commands.len() > 10, "{commands:?}");
    for (kind, command) in commands {
        let bucket = bucket_of(command).with_context(|| command.to_owned())?;
        let create = format!("starling bucket create {bucket} --kind {kind}\n{command}");
        run(&format!("{connect}\n{create}"), directory.path()).await?;
    }
    cluster.finish()
}

/// Returns the kind and the command in each row of the first table of the page.
fn commands_for_kinds(text: &str) -> Vec<(&str, &str)> {
    let intro = text.split("\n## ").next().unwrap_or_default();
    let rows = intro.lines().filter(|line| line.contains("| `starling "));
    rows.filter_map(|row| {
        let mut quoted = row.split('`').skip(1).step_by(2);
        Some((quoted.next()?, quoted.last()?))
    })
    .collect()
}

/// Returns the bucket of a command like `starling incr BUCKET` or `starling list push BUCKET`.
fn bucket_of(command: &str) -> Option<&str> {
    let mut words = command.split(' ').skip(1);
    let has_subcommand = !["put", "incr", "sadd"].contains(&words.next()?);
    words.nth(usize::from(has_subcommand))
}

/// Checks all commands, also those that need real machines: their options exist, and nothing is
/// missing.
#[test]
fn every_command_on_the_pages_is_valid() -> anyhow::Result<()> {
    let mut count = 0;
    for page in Page::manual()? {
        for block in page.blocks() {
            let text = block.text.replace("\\\n", " ");
            let lines = text
                .lines()
                .map(|line| line.trim().trim_start_matches("$ "));
            for line in lines.filter(|line| line.starts_with("starling ")) {
                let parsed = definition().try_get_matches_from(words(line));
                // Values may name files that are not here.
                let error = parsed.err().filter(|error| {
                    !matches!(
                        error.kind(),
                        ErrorKind::ValueValidation | ErrorKind::DisplayHelp
                    )
                });
                ensure!(
                    error.is_none(),
                    "{}: {line}\n{}",
                    page.name,
                    error.context("an error")?
                );
                count += 1;
            }
        }
    }
    ensure!(count > 10, "only {count} commands were found");
    Ok(())
}

/// Splits a command at the spaces outside of quotes, up to a comment or an operator of the shell.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let words = line.split(move |c| {
        is_quoted ^= QUOTES.contains(&c);
        c == ' ' && !is_quoted
    });
    words
        .filter(|word| !word.is_empty())
        .take_while(|word| !["#", "|", "&"].contains(word))
        .map(|word| word.trim_matches(QUOTES))
}

const QUOTES: [char; 2] = ['\'', '"'];

/// The examples of the client library are run by another test.
#[test]
fn every_program_on_the_pages_is_a_part_of_an_example() -> anyhow::Result<()> {
    let python = fs::read_to_string(root().join("node/fronts/gateway/examples/recipes.py"))?;
    let mut examples = vec![without_indentation(&python)];
    for entry in fs::read_dir(root().join("client/examples"))? {
        let path = entry?.path();
        if path.is_file() {
            examples.push(without_indentation(&fs::read_to_string(path)?));
        }
    }
    for page in Page::manual()? {
        for block in page
            .blocks()
            .iter()
            .filter(|block| ["rust", "python"].contains(&block.language))
        {
            let program = without_indentation(block.text);
            let is_run = examples.iter().any(|example| example.contains(&program));
            ensure!(is_run, "{}: no example contains\n{}", page.name, block.text);
        }
    }
    Ok(())
}

fn without_indentation(program: &str) -> String {
    let lines = program
        .lines()
        .map(|line| format!("{}\n", line.trim_start()));
    lines.collect()
}
