//! `starling status`: the state of the cluster, and the next command to type.

use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use serde::Serialize;

use crate::backup::unfinished;
use crate::exit::Exit;
use crate::output::{Output, Style, TableCell};
use backup::UnfinishedRestores;
use common::health::{Fraction, Verdict};
use starling::Client;
use starling::wire::MemberStatus;
use views::bytes::hex;
use views::report::{ClusterReport, RegionSummary, full_zone, hint_count, phi};
use views::ring_view::under_way;
use views::status::{ClusterStatus, collect_with_seeds, progress_notes};
use views::text::{group_digits, quantity};

/// The options of `status`.
#[derive(Debug, Clone, Copy, Args)]
pub struct StatusOptions {
    /// Also show the layout, and each node's id, address, vnodes, requests and round-trip time.
    #[arg(long)]
    wide: bool,
    /// Judge only the nodes: a possible loss or an unfinished restore does not change the verdict.
    #[arg(long)]
    nodes: bool,
}

/// The output of `status --json`.
#[derive(Serialize)]
struct Document {
    #[serde(flatten)]
    status: ClusterStatus,
    unfinished_restores: Vec<serde_json::Value>,
    /// The buckets that may have an unfinished restore which the list lacks.
    unchecked_for_restores: Vec<String>,
}

/// Prints the state of the cluster. The exit code tells its health.
pub async fn run(client: &Client, options: StatusOptions, output: Output) -> anyhow::Result<Exit> {
    let (cluster, restores) = tokio::join!(
        collect_with_seeds(client),
        backup::unfinished_restores(client, RESTORES_PATIENCE)
    );
    let mut cluster = cluster?;
    // What this client has just read itself is newer than the nodes' reports, and says more.
    (cluster.restoring).retain(|bucket| !restores.checked.contains(bucket));
    cluster.may_lack_data =
        !options.nodes && (cluster.reports_missing_data() || !restores.found.is_empty());
    if output.is_json() {
        output.json(&Document {
            status: ClusterStatus::of(&cluster),
            unfinished_restores: unfinished::to_json(&restores),
            unchecked_for_restores: restores.unchecked.into_iter().collect(),
        })?;
    } else {
        print(&cluster, options, output)?;
        print_restores(&restores, cluster.health.verdict, output)?;
    }
    Ok(match cluster.verdict() {
        Verdict::Healthy => Exit::Done,
        Verdict::Degraded => Exit::Degraded,
        Verdict::Unavailable => Exit::Unavailable,
    })
}

fn print(cluster: &ClusterReport, options: StatusOptions, output: Output) -> anyhow::Result<()> {
    let members = &cluster.status.members;
    let reachable = members.iter().filter(|member| member.reachable).count();
    let id = hex(&cluster.status.cluster);
    let (style, health) = cluster.health_word();
    let layout = options
        .wide
        .then(|| format!("layout {}   ", cluster.status.layout));
    output.line(format_args!(
        "cluster {}   {}   {}{} partitions   {}, {reachable} reachable",
        id.get(..8).unwrap_or(&id),
        output.styled(style, health),
        layout.unwrap_or_default(),
        cluster.status.partitions,
        quantity(members.len() as u64, "node")
    ))?;
    let rows = members.iter().map(|member| row(member, cluster));
    if options.wide {
        output.table(&HEADINGS, rows.collect())?;
    } else {
        output.narrow_table(&narrow(HEADINGS), rows.map(narrow).collect(), 3)?;
    }
    print_regions(cluster, output)?;
    print_partitions(cluster, output)?;
    if let Some(change) = under_way(cluster) {
        output.paragraph(None, &format!("the ring is changing: {change}"))?;
    }
    for note in progress_notes(cluster).chain(cluster.notes()) {
        output.paragraph(None, &note)?;
    }
    for advice in cluster.advice() {
        output.paragraph(Some(Style::Warning), &advice)?;
    }
    Ok(())
}

fn print_restores(
    restores: &UnfinishedRestores,
    verdict: Verdict,
    output: Output,
) -> anyhow::Result<()> {
    for advice in unfinished::advice(restores) {
        output.paragraph(Some(Style::Warning), &advice)?;
    }
    // An outage explains the missing answers, and matters more.
    if !restores.unchecked.is_empty() && verdict != Verdict::Unavailable {
        let buckets = backup::list_buckets(restores.unchecked.iter());
        let note = format!("note: {buckets} could not be checked for unfinished restores");
        output.paragraph(None, &note)?;
    }
    Ok(())
}

fn print_regions(cluster: &ClusterReport, output: Output) -> anyhow::Result<()> {
    let row = |region: &RegionSummary| {
        let (style, state) = region.state_word();
        let nodes = format!("{} of {}", region.reachable, region.nodes);
        let state = TableCell::styled(style, state);
        vec![
            region.name.clone().into(),
            state,
            nodes.into(),
            region.lag_text().into(),
        ]
    };
    let rows: Vec<_> = cluster.regions().iter().map(row).collect();
    if !rows.is_empty() {
        output.table(&["REGION", "STATE", "REACHABLE", "BEHIND"], rows)?;
    }
    Ok(())
}

fn print_partitions(cluster: &ClusterReport, output: Output) -> anyhow::Result<()> {
    let coverage = cluster.health.partitions;
    let share = |part| Fraction {
        part,
        whole: coverage.all,
    };
    let impaired = [
        ("below n", coverage.below_n),
        ("below quorum", coverage.below_quorum),
        ("unavailable", coverage.unavailable),
    ];
    let impaired = impaired.into_iter().filter(|&(_, count)| count > 0);
    let impaired =
        String::from_iter(impaired.map(|(state, count)| format!("   {state} {}", share(count))));
    let line = format!(
        "partitions   complete {}{impaired}",
        share(coverage.complete)
    );
    output.paragraph(None, &line)?;
    Ok(())
}

fn row(member: &MemberStatus, cluster: &ClusterReport) -> Vec<TableCell> {
    let viewer = cluster.status.node;
    let id = format!("{:016x}", member.node);
    let (style, state) = cluster.state_of(member);
    let mut row = vec![
        format!("{}…", id.get(..6).unwrap_or(&id)).into(),
        member.name.clone().into(),
        full_zone(member).into(),
        member.address.clone().into(),
        TableCell::styled(style, state),
        phi(&member.view, member.node == viewer).into(),
        member.vnodes.to_string().into(),
    ];
    if member.reachable {
        let rtt = match (member.node == viewer, member.rtt_us) {
            (true, _) | (false, 0) => "-".to_owned(),
            (false, rtt) => format!("{rtt} µs"),
        };
        let numbers = [
            group_digits(member.rows),
            ByteSize(member.disk_bytes).to_string(),
            group_digits(member.reads),
            group_digits(member.writes),
            rtt,
            group_digits(cluster.writes_lacked_by(member.node)),
            group_digits(hint_count(member)),
        ];
        row.extend(numbers.map(TableCell::from));
    } else {
        row.extend(std::iter::repeat_n(TableCell::from("-"), 7));
    }
    row
}

/// Returns the cells of a row that fit into 80 columns.
fn narrow<T>(row: impl IntoIterator<Item = T>) -> Vec<T> {
    let cells = row.into_iter().zip(HEADINGS);
    let kept = cells.filter(|(_, heading)| !ONLY_WIDE.contains(heading));
    kept.map(|(cell, _)| cell).collect()
}

/// Bounds the time of `status` with thousands of buckets, or with owners that do not answer.
const RESTORES_PATIENCE: Duration = Duration::from_secs(1);
const ONLY_WIDE: [&str; 6] = ["ID", "ADDRESS", "VNODES", "READS", "WRITES", "RTT"];
const HEADINGS: [&str; 14] = [
    "ID", "NAME", "ZONE", "ADDRESS", "STATE", "PHI", "VNODES", "ROWS", "DISK", "READS", "WRITES",
    "RTT", "LACKS", "HINTS",
];
