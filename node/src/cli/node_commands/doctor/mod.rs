//! `starling doctor`: finds what will cause trouble, and says how to fix it.

mod bundle;
mod cluster;
mod machine;

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use super::config::ConfigPath;
use super::local_node::{as_node, reachable};
use crate::cli::block_on;
use client_commands::backup::newest_age;
use client_commands::connect::GlobalOptions;
use client_commands::exit::Exit;
use client_commands::output::{Output, Style};

/// What to check.
#[derive(Debug, Clone, Args)]
pub(crate) struct DoctorOptions {
    #[command(flatten)]
    file: ConfigPath,
    /// Check that this directory or `s3://BUCKET/PREFIX` has a backup from the last two days.
    #[arg(long, value_name = "REPOSITORY")]
    backups: Option<String>,
    /// Also write what a bug report needs to this new file: findings, versions, configuration,
    /// status and metrics. It has the names of nodes, buckets and clients, but no private keys, and
    /// no stored keys or values.
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
}

/// The results, in the order of the checks.
#[derive(Debug, Default)]
struct Report {
    checks: Vec<(&'static str, Vec<Finding>)>,
    /// What was not checked, and why.
    skipped: Vec<&'static str>,
}

/// Something that is wrong, and what fixes it.
#[derive(Debug)]
struct Finding {
    what: String,
    next: String,
}

pub(crate) fn run(options: &DoctorOptions, global: &GlobalOptions) -> anyhow::Result<Exit> {
    let mut report = Report::default();
    let config = if options.file.exists() {
        machine::check(&options.file, &mut report)
    } else {
        report
            .skipped
            .push("this machine: it has no node, or --config must name its file");
        None
    };
    let builder = match &config {
        // Its silence would only add a guess about the network to a known cause.
        Some(_) if global.seeds.is_empty() && report.has_problem("service") => None,
        Some(config) if global.seeds.is_empty() => Some(as_node(global, config).builder()?),
        None if global.seeds.is_empty() && options.file.exists() => None,
        _ => Some(global.builder()?),
    };
    let output = global.output();
    block_on(async {
        let mut status = None;
        match builder {
            Some(builder) => status = cluster::check(builder, &mut report).await,
            None => report.skipped.push("the cluster: pass --seed"),
        }
        match &options.backups {
            Some(repository) => report.add("backups", check_backups(repository).await),
            None => report.skipped.push("backups: pass --backups REPOSITORY"),
        }
        report.print(output)?;
        if let Some(file) = &options.bundle {
            bundle::write(file, &report, config.as_ref(), status).await?;
            output.note(format_args!("wrote {}", file.display()));
        }
        let is_clean = report
            .checks
            .iter()
            .all(|(_, findings)| findings.is_empty());
        Ok(if is_clean { Exit::Done } else { Exit::Degraded })
    })?
}

async fn check_backups(repository: &str) -> Option<Finding> {
    let what = match newest_age(repository).await {
        Ok(Some(age)) if age < Duration::from_hours(48) => return None,
        Ok(Some(age)) => format!(
            "the newest complete backup is {} days old",
            age.as_secs() / DAY
        ),
        Ok(None) => "there is no complete backup".to_owned(),
        Err(error) => format!("{error:#}"),
    };
    Some(Finding::new(
        what,
        "starling backup create REPOSITORY, and check the job that should run it",
    ))
}

impl Finding {
    fn new(what: impl Display, next: impl Display) -> Self {
        Self {
            what: what.to_string(),
            next: next.to_string(),
        }
    }
}

impl Report {
    fn add(&mut self, check: &'static str, findings: impl IntoIterator<Item = Finding>) {
        self.checks.push((check, findings.into_iter().collect()));
    }

    fn has_problem(&self, check: &str) -> bool {
        let mut checks = self.checks.iter();
        checks.any(|(name, findings)| *name == check && !findings.is_empty())
    }

    fn to_json(&self) -> Value {
        let check = |(name, findings): &(_, Vec<Finding>)| {
            let findings = findings
                .iter()
                .map(|finding| json!({ "what": finding.what, "next": finding.next }));
            json!({ "check": name, "findings": findings.collect::<Value>() })
        };
        let checks: Value = self.checks.iter().map(check).collect();
        json!({ "v": 1, "checks": checks, "skipped": self.skipped })
    }

    fn print(&self, output: Output) -> std::io::Result<()> {
        if output.is_json() {
            return output.json(&self.to_json());
        }
        for (check, findings) in &self.checks {
            if findings.is_empty() {
                output.line(format_args!(
                    "{}       {check}",
                    output.styled(Style::Good, "ok")
                ))?;
            }
            for Finding { what, next } in findings {
                output.line(format_args!(
                    "{}  {check}: {what}",
                    output.styled(Style::Warning, "problem")
                ))?;
                output.line(format_args!("         Next: {next}"))?;
            }
        }
        let skipped = output.styled(Style::Dim, "skipped");
        self.skipped
            .iter()
            .try_for_each(|reason| output.line(format_args!("{skipped}  {reason}")))
    }
}

const DAY: u64 = 86_400;
