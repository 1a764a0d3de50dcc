//! Runs the `starling` command against a cluster.

use anyhow::{Context, ensure};

use super::Cluster;
use starling_node::authority::CertificateFiles;

/// The result of a command.
#[derive(Debug)]
pub struct CommandOutput {
    /// The exit code.
    pub code: i32,
    /// The standard output.
    pub out: String,
    /// The standard error.
    pub err: String,
}

impl CommandOutput {
    /// Checks the exit code, and that each text is in the standard output or the standard error.
    ///
    /// # Errors
    /// If the code is another one or a text is missing.
    pub fn expect(&self, code: i32, texts: &[&str]) -> anyhow::Result<()> {
        let has = |text: &&str| self.out.contains(text) || self.err.contains(text);
        let is_expected = self.code == code && texts.iter().all(has);
        ensure!(
            is_expected,
            "expected code {code} and {texts:?}, got {self:?}"
        );
        Ok(())
    }
}

impl Cluster {
    /// Runs a command line with the cluster's URL. Text in single quotes is one argument.
    ///
    /// # Errors
    /// If the command cannot be started, does not end in time, or is killed by a signal.
    pub async fn run_line(&self, line: &str) -> anyhow::Result<CommandOutput> {
        self.run_line_as(self.certificates.user(), line).await
    }

    /// Does the same with another certificate.
    ///
    /// # Errors
    /// As for [`Cluster::run_line`].
    pub async fn run_line_as(
        &self,
        user: &CertificateFiles,
        line: &str,
    ) -> anyhow::Result<CommandOutput> {
        self.run_line_at(self.url_as(user), line).await
    }

    /// Does the same with another URL.
    ///
    /// # Errors
    /// As for [`Cluster::run_line`].
    pub async fn run_line_at(&self, url: String, line: &str) -> anyhow::Result<CommandOutput> {
        let mut words = vec!["--seed".to_owned(), url];
        for (at, piece) in line.split('\'').enumerate() {
            if at % 2 == 1 {
                words.push(piece.to_owned());
            } else {
                words.extend(piece.split_whitespace().map(str::to_owned));
            }
        }
        let output = self.run(&words).await?;
        Ok(CommandOutput {
            code: output.status.code().context("the command was killed")?,
            out: String::from_utf8(output.stdout)?,
            err: String::from_utf8(output.stderr)?,
        })
    }
}
