//! `starling demo` on a terminal: types the lines that its shell suggests.
//!
//! `script` (util-linux) gives the demo a pseudo-terminal. This module is the other end of it and
//! must answer when the line editor asks for the position of the cursor.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, bail, ensure};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::page::path;
use starling_tests::cluster::PATIENCE;

/// A demo that runs on a pseudo-terminal.
pub struct Terminal {
    child: Child,
    keys: ChildStdin,
    screen: ChildStdout,
    /// The output since the last prompt, including escape sequences.
    shown: String,
    directory: TempDir,
}

impl Terminal {
    /// Runs a command that starts the demo, in a temporary directory.
    pub fn open(command: &str) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let mut child = Command::new("script")
            .args(["--quiet", "--return", "--command", command, "/dev/null"])
            .current_dir(directory.path())
            .env("PATH", path()?)
            .env("NO_COLOR", "1")
            .env("TMPDIR", directory.path())
            .env("TERM", "xterm")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("cannot run `script`: install util-linux (on Debian: bsdutils)")?;
        Ok(Self {
            keys: child.stdin.take().context("stdin is not piped")?,
            screen: child.stdout.take().context("stdout is not piped")?,
            child,
            shown: String::new(),
            directory,
        })
    }

    /// Types a line and returns the output of its command.
    pub async fn enter(&mut self, line: &str) -> anyhow::Result<String> {
        self.keys.write_all(format!("{line}\r").as_bytes()).await?;
        self.until_prompt(&format!("{line}\r\n")).await
    }

    /// Reads until the next prompt and returns the output after `begin`.
    pub async fn until_prompt(&mut self, begin: &str) -> anyhow::Result<String> {
        let reading = async {
            loop {
                let text = plain(&self.shown);
                if let Some((_, behind)) = text.split_once(begin)
                    && let Some(answer) = behind.strip_suffix(PROMPT)
                {
                    self.shown.clear();
                    return Ok(answer.to_owned());
                }
                self.read().await?;
            }
        };
        let read = tokio::time::timeout(PATIENCE, reading).await;
        read.with_context(|| format!("no prompt after {begin:?}"))?
    }

    /// Ends the demo, and checks that it has left no files.
    pub async fn quit(mut self) -> anyhow::Result<()> {
        self.keys.write_all(b"\\quit\r").await?;
        let status = tokio::time::timeout(PATIENCE, self.child.wait()).await??;
        ensure!(status.success(), "{status}");
        let left = fs::read_dir(self.directory())?.count();
        ensure!(left == 0, "the demo left files");
        Ok(())
    }

    /// The directory in which the demo was started.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    async fn read(&mut self) -> anyhow::Result<()> {
        let mut buffer = [0; 4096];
        let length = self.screen.read(&mut buffer).await?;
        if length == 0 {
            bail!("the demo exited: {}", self.shown);
        }
        let text = String::from_utf8_lossy(&buffer[..length]);
        self.shown.push_str(&text);
        // The request may arrive in two pieces.
        while let Some((before, after)) = self.shown.split_once(CURSOR_POSITION_REQUEST) {
            self.shown = [before, after].concat();
            self.keys.write_all(CURSOR_POSITION_REPORT).await?;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_that_the_demo_suggests_work() -> anyhow::Result<()> {
    let mut terminal = Terminal::open("starling demo --skip-job")?;
    let proposed = terminal.until_prompt("Try, one after the other:").await?;
    // Each line is a command, followed by spaces and its description.
    let lines = proposed.lines().map(str::trim);
    let lines: Vec<&str> = lines.filter_map(|line| line.split("   ").next()).collect();
    let lines: Vec<&str> = lines.into_iter().filter(|line| !line.is_empty()).collect();
    ensure!(lines.len() > 5, "{lines:?}");
    for line in lines.iter().chain(&["starling status"]) {
        let answer = terminal.enter(line).await?;
        // Error messages start with the name of the program.
        ensure!(!answer.contains("starling:"), "{line}: {answer}");
    }
    let refused = terminal.enter("no-command").await?;
    ensure!(refused.contains("starling:"), "{refused}");
    terminal.quit().await
}

/// Removes escape sequences from the text. The last one may be incomplete.
fn plain(shown: &str) -> String {
    let mut text = String::new();
    let mut rest = shown.chars();
    while let Some(c) = rest.next() {
        if c != '\u{1b}' {
            text.push(c);
        } else if rest.next() == Some('[') {
            rest.find(char::is_ascii_alphabetic);
        }
    }
    text
}

const PROMPT: &str = "demo> ";
const CURSOR_POSITION_REQUEST: &str = "\u{1b}[6n";
const CURSOR_POSITION_REPORT: &[u8] = b"\x1b[1;1R";
