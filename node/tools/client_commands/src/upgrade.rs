//! `starling upgrade`: shows the formats of the nodes, and turns the new ones on.

use clap::Subcommand;
use serde_json::json;

use super::confirmation::{confirmed_by_all, report_change};
use super::exit::Exit;
use super::output::{Output, TableCell};
use ring::NodeId;
use starling::Client;
use starling::wire::MemberStatus;
use views::report::ClusterReport;

/// Show the nodes' formats, and turn the new ones on after an upgrade.
#[derive(Debug, Clone, Copy, Subcommand)]
pub enum UpgradeCommand {
    /// Show which format each node uses, and which one it supports.
    Status,
    /// Turn on the newest format, and the features that need it. This cannot be undone.
    ///
    /// It needs an admin, and every node with a role must answer that it supports the format. Until
    /// then you can go back to the previous version. Afterwards that version refuses to start.
    ///
    /// A new cluster starts with the newest format that its nodes support.
    Finish,
}

impl UpgradeCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        match self {
            Self::Status => status(&ClusterReport::collect(client).await?, output)?,
            Self::Finish => finish(client, output).await?,
        }
        Ok(Exit::Done)
    }
}

fn status(cluster: &ClusterReport, output: Output) -> anyhow::Result<()> {
    let formats = |member: &MemberStatus| cluster.formats_of(member.node);
    let mut members: Vec<_> = cluster.members().iter().collect();
    members.sort_by_key(|member| &member.name);
    if output.is_json() {
        let node = |member: &&MemberStatus| {
            json!({
                "name": member.name,
                "format": formats(member).map(|formats| formats.in_use),
                "supports": formats(member).map(|formats| formats.supported),
            })
        };
        let nodes: Vec<_> = members.iter().map(node).collect();
        let status = json!({ "v": 1, "format": cluster.format(), "nodes": nodes });
        return Ok(output.json(&status)?);
    }
    let row = |member: &&MemberStatus| {
        let [in_use, supported] = match formats(member) {
            Some(formats) => [formats.in_use, formats.supported].map(|format| format.to_string()),
            None => ["-", "no answer"].map(str::to_owned),
        };
        Vec::from([member.name.clone(), in_use, supported].map(TableCell::from))
    };
    let rows = members.iter().map(row).collect();
    output.table(&["NAME", "FORMAT", "SUPPORTS"], rows)?;
    let note = cluster.upgrade_note();
    Ok(output.line(note.as_deref().unwrap_or("no upgrade is under way"))?)
}

async fn finish(client: &Client, output: Output) -> anyhow::Result<()> {
    // In a mixed cluster, a newer node can name the older ones.
    let cluster = ClusterReport::collect(client).await.ok();
    let newest = cluster.iter().flat_map(|cluster| {
        let supported = |&node| Some((cluster.formats_of(node)?.supported, node));
        cluster.reports.keys().filter_map(supported)
    });
    let newest = newest.max();
    let request = || match newest {
        Some((_, node)) => client.finish_upgrade().on_node(NodeId(node)),
        None => client.finish_upgrade(),
    };
    let done = confirmed_by_all(request).await?;
    let what = match done.is_new {
        true => "the new format is turned on; earlier versions can no longer run in this cluster",
        false => "the newest format was turned on already",
    };
    report_change(client, &done, what, output)
}
