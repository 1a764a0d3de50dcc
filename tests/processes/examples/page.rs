//! Pages of the documentation, and shell scripts with the `starling` of this build.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use anyhow::{Context, ensure};
use tokio::process::Command;

use starling_tests::cluster::{PATIENCE, starling, timeout_variable};

/// A page of the documentation.
pub struct Page {
    pub name: String,
    pub text: String,
}

/// A code block.
#[derive(Debug, Clone, Copy)]
pub struct Block<'a> {
    pub language: &'a str,
    pub text: &'a str,
}

impl Page {
    pub fn read(name: &str) -> anyhow::Result<Self> {
        let path = root().join(name);
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        let name = name.to_owned();
        Ok(Self { name, text })
    }

    /// Reads the README and all pages of the manual, without the generated references.
    pub fn manual() -> anyhow::Result<Vec<Self>> {
        let mut pages = vec![Self::read("README.md")?];
        for entry in fs::read_dir(root().join("docs"))? {
            let name = entry?.file_name();
            if Path::new(&name).extension() == Some("md".as_ref()) {
                pages.push(Self::read(&format!("docs/{}", name.display()))?);
            }
        }
        Ok(pages)
    }

    /// Returns all code blocks in their order.
    pub fn blocks(&self) -> Vec<Block<'_>> {
        blocks(&self.text)
    }

    /// Returns the code blocks in the section below a heading.
    pub fn blocks_below(&self, heading: &str) -> anyhow::Result<Vec<Block<'_>>> {
        let (_, section) = self
            .text
            .split_once(&format!("\n## {heading}\n"))
            .with_context(|| format!("{} has no heading {heading:?}", self.name))?;
        Ok(blocks(section.split("\n## ").next().unwrap_or_default()))
    }

    /// Returns the only code block of a language in the section below a heading.
    pub fn block(&self, heading: &str, language: &str) -> anyhow::Result<&str> {
        let mut blocks = self.blocks_below(heading)?;
        blocks.retain(|block| block.language == language);
        let [block] = blocks[..] else {
            anyhow::bail!("{heading:?} must have one block of {language}: {blocks:?}");
        };
        Ok(block.text)
    }
}

fn blocks(text: &str) -> Vec<Block<'_>> {
    // Every second part stands between two fences.
    let between = text.split("\n```").skip(1).step_by(2);
    let blocks = between.filter_map(|block| block.split_once('\n'));
    blocks
        .map(|(language, text)| Block { language, text })
        .collect()
}

/// Prepares a script that stops at the first error and uses the `starling` of this build.
pub fn shell(script: &str, directory: &Path) -> anyhow::Result<Command> {
    let mut command = Command::new("sh");
    command
        .args(["-ec", script])
        .current_dir(directory)
        .env("PATH", path()?)
        .env("TMPDIR", directory)
        .envs(timeout_variable())
        .env_remove("STARLING_URL")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    Ok(command)
}

/// Returns the search path, with the `starling` of this build before all others.
pub fn path() -> anyhow::Result<String> {
    let binary = starling()?;
    let folder = binary.parent().context("the binary has no directory")?;
    let others = std::env::var("PATH").unwrap_or_default();
    Ok(format!("{}:{others}", folder.display()))
}

/// Runs a script and returns its output.
pub async fn run(script: &str, directory: &Path) -> anyhow::Result<String> {
    let mut command = shell(script, directory)?;
    let output = tokio::time::timeout(PATIENCE, command.output()).await??;
    succeeded(script, output)
}

/// Runs the lines of a block one after the other, and returns their output. The exit codes 2
/// (degraded) and 4 (siblings) are no errors. `connect` sets `STARLING_URL`.
pub async fn run_lines(connect: &str, block: &str, directory: &Path) -> anyhow::Result<String> {
    let commands = block.lines().map(|line| {
        // A comment stands behind at least two spaces.
        let command = line.split("  #").next().unwrap_or_default().trim_end();
        format!("{command} || is_no_error $?\n")
    });
    let commands: String = commands.collect();
    let script = format!("is_no_error() {{ [ $1 = 2 ] || [ $1 = 4 ]; }}\n{connect}\n{commands}");
    run(&script, directory).await
}

pub fn succeeded(script: &str, output: Output) -> anyhow::Result<String> {
    let errors = String::from_utf8_lossy(&output.stderr);
    let printed = String::from_utf8_lossy(&output.stdout);
    let status = output.status;
    ensure!(status.success(), "{script}: {status}: {errors}{printed}");
    Ok(String::from_utf8(output.stdout)?)
}

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}
