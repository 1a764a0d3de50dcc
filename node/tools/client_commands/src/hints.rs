//! `starling hints`: the writes that stand-ins keep for owners that were down.

use bytesize::ByteSize;
use clap::Subcommand;
use serde_json::json;

use super::exit::Exit;
use super::output::{Output, TableCell};
use starling::Client;
use starling::wire::{HintStatus, MemberStatus};
use views::report::ClusterReport;
use views::text::{format_age, group_digits};

/// Show the writes that stand-ins keep for owners that were down.
#[derive(Debug, Clone, Copy, Subcommand)]
pub enum HintsCommand {
    /// List which node keeps writes for which owner, and how old they are.
    List,
}

impl HintsCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        let Self::List = self;
        let report = ClusterReport::collect(client).await?;
        print(report.members(), output)?;
        Ok(Exit::Done)
    }
}

fn print(members: &[MemberStatus], output: Output) -> anyhow::Result<()> {
    let hints: Vec<(&str, &HintStatus)> = members
        .iter()
        .flat_map(|stand_in| {
            let hints = stand_in.hints.iter();
            hints.map(|hint| (stand_in.name.as_str(), hint))
        })
        .collect();
    let name_of = |node: u64| {
        let mut members = members.iter();
        let member = members.find(|member| member.node == node);
        member.map_or_else(|| format!("{node:016x}"), |member| member.name.clone())
    };
    if output.is_json() {
        let to_json = |(stand_in, hint): &(&str, &HintStatus)| {
            json!({
                "stand_in": stand_in,
                "owner": name_of(hint.node),
                "writes": hint.events,
                "bytes": hint.bytes,
                "age_ms": hint.age_ms,
            })
        };
        let hints: Vec<_> = hints.iter().map(to_json).collect();
        output.json(&json!({ "v": 1, "hints": hints }))?;
        return Ok(());
    }
    if hints.is_empty() {
        output
            .note("there are no hints: every owner has all writes that stand-ins accepted for it");
        return Ok(());
    }
    let row = |(stand_in, hint): &(&str, &HintStatus)| -> Vec<TableCell> {
        vec![
            (*stand_in).into(),
            name_of(hint.node).into(),
            group_digits(hint.events).into(),
            ByteSize(hint.bytes).to_string().into(),
            format_age(hint.age_ms).into(),
        ]
    };
    let headings = ["STAND-IN", "FOR", "WRITES", "BYTES", "OLDEST"];
    output.table(&headings, hints.iter().map(row).collect())?;
    Ok(())
}
