//! Users' text on a terminal, which `script` (util-linux) provides, and in a pipe.

use std::process::Stdio;

use anyhow::{Context, ensure};
use tokio::process::Command;

use super::one_node;
use starling_tests::cluster::{Cluster, PATIENCE, starling};

/// Sets the title, hides text, clears the screen by a C1 control, and reverses what follows.
const TEXT: &str = "a\u{1b}]0;title\u{7}\u{1b}[8m\u{9b}2J\u{202e}z";

const WRITES: &[&str] = &[
    "bucket create values",
    "bucket create sets --kind set",
    "bucket create lists --kind list",
    "bucket create maps --kind map",
    "put values TEXT TEXT",
    "sadd sets k TEXT 'two\nlines'",
    "list push lists k TEXT",
    "sadd maps k --field TEXT TEXT",
];

const PRINTS: &[&str] = &[
    "get values TEXT",
    "get values TEXT --json",
    "mget values TEXT",
    "mget sets TEXT k",
    "scan values TEXT",
    "keys values",
    "keys values --json",
    "smembers sets k",
    "sscan sets k",
    "sadd sets k x --return-value",
    "list show lists k",
    "get maps k",
    "inspect values TEXT",
    "inspect maps k",
    "export values",
    "export sets --format csv",
    // These fail, and quote the text.
    "mget values TEXT-missing",
    "export TEXT",
    "node info TEXT",
    "put values k --file TEXT",
    "get values k -r TEXT",
    "import table.csv --bucket sets --key-field TEXT --value-field id",
    "import table.csv --bucket sets --key-field id --value-field id",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_gets_text_and_a_pipe_gets_exact_bytes() -> anyhow::Result<()> {
    let cluster = Cluster::start(one_node()).await?;
    let quoted = |line: &str| line.replace("TEXT", &format!("'{TEXT}'"));
    for line in WRITES {
        let output = cluster.run_line(&quoted(line)).await?;
        ensure!(output.code == 0, "{line}: {output:?}");
    }
    let table = cluster.directory().join("table.csv");
    std::fs::write(table, format!("id\n\"{TEXT}\"x\n"))?;
    for line in PRINTS {
        let shown = on_terminal(&cluster, &quoted(line)).await?;
        let is_control = |c: char| (c.is_control() && !"\n\t".contains(c)) || c == '\u{202e}';
        ensure!(!shown.contains(is_control), "{line}: {shown:?}");
        ensure!(shown.contains("2J"), "{line}: {shown:?}");
    }
    let members = on_terminal(&cluster, "smembers sets k").await?;
    ensure!(members.contains("two\\nlines"), "{members:?}");
    let colored = on_terminal(&cluster, &quoted("export TEXT --color always")).await?;
    ensure!(
        colored.starts_with("\u{1b}[31;1mstarling:\u{1b}[0m"),
        "{colored:?}"
    );
    ensure!(colored.matches('\u{1b}').count() == 2, "{colored:?}");
    for line in [
        "get values TEXT",
        "smembers sets k",
        "export sets --format csv",
    ] {
        let piped = cluster.run_line(&quoted(line)).await?;
        ensure!(piped.out.contains(TEXT), "{line}: {piped:?}");
    }
    cluster.finish()
}

/// Returns what a command prints to a terminal, on stdout and stderr.
async fn on_terminal(cluster: &Cluster, line: &str) -> anyhow::Result<String> {
    let command = format!("'{}' {line}", starling()?.display());
    let running = Command::new("script")
        .args(["--quiet", "--command", &command, "/dev/null"])
        .current_dir(cluster.directory())
        .env("STARLING_URL", cluster.url())
        .env("NO_COLOR", "1")
        // There are no progress bars on such a terminal.
        .env("TERM", "dumb")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(PATIENCE, running).await?;
    let output = output.context("cannot run `script`: install util-linux (on Debian: bsdutils)")?;
    Ok(String::from_utf8(output.stdout)?.replace("\r\n", "\n"))
}
