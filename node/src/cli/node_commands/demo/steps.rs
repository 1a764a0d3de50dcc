//! Prints the progress of the demo: each step with a tick and its duration.

use std::fmt::Display;
use std::time::Duration;

use super::Output;
use client_commands::output::Style;
use views::clock::Stopwatch;
use views::text::{quantity, seconds};

/// Prints the steps of the demo.
#[derive(Debug, Clone, Copy)]
pub(super) struct Steps {
    output: Output,
    to_stderr: bool,
    watch: Stopwatch,
}

impl Steps {
    /// With `to_stderr`, standard output remains free for the line that scripts read.
    pub(super) fn new(output: Output, to_stderr: bool) -> Self {
        Self {
            output,
            to_stderr,
            watch: Stopwatch::start(),
        }
    }

    /// Returns how to print.
    pub(super) fn output(&self) -> Output {
        self.output
    }

    /// Prints a heading.
    pub(super) fn title(&self, text: &str) -> anyhow::Result<()> {
        self.plain(self.output.styled(Style::Bold, text))
    }

    /// Prints a completed step and its duration.
    pub(super) fn done(&self, text: impl Display, took: Duration) -> anyhow::Result<()> {
        let tick = self.output.styled(Style::Good, "✓");
        let took = self.output.styled(Style::Dim, seconds(took));
        self.plain(format_args!("{tick} {text}   {took}"))
    }

    /// Prints an event.
    pub(super) fn event(&self, text: impl Display) -> anyhow::Result<()> {
        let mark = self.output.styled(Style::Warning, "!");
        self.plain(format_args!("{mark} {text}"))
    }

    /// Prints a line without a mark.
    pub(super) fn plain(&self, text: impl Display) -> anyhow::Result<()> {
        if self.to_stderr {
            self.output.note(text);
            return Ok(());
        }
        Ok(self.output.line(text)?)
    }

    /// Prints the final result: success, or the first differences.
    pub(super) fn verdict(&self, differences: &[String]) -> anyhow::Result<()> {
        let took = seconds(self.watch.elapsed());
        if differences.is_empty() {
            let word = self.output.styled(Style::Good, "Everything is equal.");
            return self.plain(format_args!("{word} {took} in all."));
        }
        let count = quantity(differences.len() as u64, "difference");
        let word = self.output.styled(Style::Error, format_args!("{count}."));
        self.plain(format_args!("{word} The first of them:"))?;
        for difference in differences.iter().take(MAX_SHOWN) {
            self.plain(format_args!("  {difference}"))?;
        }
        Ok(())
    }
}

/// How many differences are printed.
const MAX_SHOWN: usize = 10;
