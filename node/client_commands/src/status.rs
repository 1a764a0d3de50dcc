//! `starling status`: the state of the cluster, and the next command to type.

use bytesize::ByteSize;

use crate::exit::Exit;
use crate::output::{Output, Style, TableCell};
use common::health::{Fraction, Verdict};
use starling::Client;
use starling::wire::MemberStatus;
use views::bytes::hex;
use views::report::{ClusterReport, RegionSummary, full_zone, hint_count, phi};
use views::ring_view::under_way;
use views::status::{ClusterStatus, collect_with_seeds};
use views::text::group_digits;

/// Prints the state of the cluster. The exit code tells its health.
pub async fn run(client: &Client, output: Output) -> anyhow::Result<Exit> {
    let cluster = collect_with_seeds(client).await?;
    if output.is_json() {
        output.json(&ClusterStatus::of(&cluster))?;
    } else {
        print(&cluster, output)?;
    }
    Ok(match cluster.health.verdict {
        Verdict::Healthy => Exit::Done,
        Verdict::Degraded => Exit::Degraded,
        Verdict::Unavailable => Exit::Unavailable,
    })
}

fn print(cluster: &ClusterReport, output: Output) -> anyhow::Result<()> {
    let members = &cluster.status.members;
    let reachable = members.iter().filter(|member| member.reachable).count();
    let id = hex(&cluster.status.cluster);
    let (style, health) = cluster.health_word();
    let nodes = if members.len() == 1 { "node" } else { "nodes" };
    output.line(format_args!(
        "cluster {}   {}   layout {}   {} partitions   {} {nodes}, {reachable} reachable",
        id.get(..8).unwrap_or(&id),
        output.styled(style, health),
        cluster.status.layout,
        cluster.status.partitions,
        members.len()
    ))?;
    let rows = members.iter().map(|member| row(member, cluster)).collect();
    output.table(&HEADINGS, rows)?;
    print_regions(cluster, output)?;
    print_partitions(cluster, output)?;
    if let Some(change) = under_way(cluster) {
        output.line(format_args!("the ring is changing: {change}"))?;
    }
    for note in cluster.notes() {
        output.line(note)?;
    }
    for advice in cluster.advice() {
        output.line(output.styled(Style::Warning, advice))?;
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
    output.line(format_args!(
        "partitions   complete {}   below n {}   below quorum {}   unavailable {}",
        share(coverage.complete),
        share(coverage.below_n),
        share(coverage.below_quorum),
        share(coverage.unavailable)
    ))?;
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
            group_digits(member.missing_there),
            group_digits(hint_count(member)),
        ];
        row.extend(numbers.map(TableCell::from));
    } else {
        row.extend(std::iter::repeat_n(TableCell::from("-"), 7));
    }
    row
}

const HEADINGS: [&str; 14] = [
    "ID", "NAME", "ZONE", "ADDRESS", "STATE", "PHI", "VNODES", "ROWS", "DISK", "READS", "WRITES",
    "RTT", "LACKS", "HINTS",
];
