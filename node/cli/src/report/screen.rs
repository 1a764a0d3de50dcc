//! Prints the state of the cluster as a table, or as JSON.

use bytesize::ByteSize;
use serde_json::{Value, json};

use super::advice::{advice, bucket_notes};
use super::members::{full_zone, region_of};
use super::{ClusterReport, RegionSummary, phi, state_name, suspecting_json};
use crate::output::{Output, Style, TableCell};
use crate::text::{group_digits, hex};
use protocol::health::{BucketHealth, Coverage, Fraction, Verdict, is_urgent, overdue};
use ring::MemberState;
use starling::wire::{ForeignNode, MemberStatus, MemberView, Reason};

impl ClusterReport {
    /// Prints everything. `change` says what a change of the ring waits for.
    pub(crate) fn print(&self, change: Option<&str>, output: Output) -> anyhow::Result<()> {
        let members = &self.status.members;
        let reachable = members.iter().filter(|member| member.reachable).count();
        let cluster = hex(&self.status.cluster);
        let (style, health) = self.health_word();
        output.line(format_args!(
            "cluster {}   {}   layout {}   {} partitions   {} nodes, {reachable} reachable",
            cluster.get(..8).unwrap_or(&cluster),
            output.styled(style, health),
            self.status.layout,
            self.status.partitions,
            members.len()
        ))?;
        let rows = members
            .iter()
            .map(|member| row(member, self.status.node, self.reasons(member.node)))
            .collect();
        output.table(&HEADINGS, rows)?;
        self.print_regions(output)?;
        self.print_partitions(output)?;
        if let Some(change) = change {
            output.line(format_args!("the ring is changing: {change}"))?;
        }
        for note in self.notes() {
            output.line(note)?;
        }
        for advice in advice(self) {
            output.line(output.styled(Style::Warning, advice))?;
        }
        Ok(())
    }

    /// Returns what is worth knowing, and is no problem.
    pub(crate) fn notes(&self) -> Vec<String> {
        let settings = [self.upgrade_note(), self.access_note()]
            .into_iter()
            .flatten();
        settings.chain(bucket_notes(&self.health)).collect()
    }

    /// Returns a paragraph for each problem, with what to do about it.
    pub(crate) fn advice(&self) -> Vec<String> {
        advice(self)
    }

    /// Returns the state of a member in a word or two.
    pub(crate) fn state_of(&self, member: &MemberStatus) -> (Style, String) {
        state(member, self.reasons(member.node))
    }

    fn print_regions(&self, output: Output) -> anyhow::Result<()> {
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
        let rows: Vec<_> = self.regions().iter().map(row).collect();
        if !rows.is_empty() {
            output.table(&["REGION", "STATE", "REACHABLE", "BEHIND"], rows)?;
        }
        Ok(())
    }

    fn print_partitions(&self, output: Output) -> anyhow::Result<()> {
        let coverage = self.health.partitions;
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

    fn health_word(&self) -> (Style, &'static str) {
        match self.health.verdict {
            Verdict::Healthy => (Style::Good, "OK"),
            Verdict::Degraded => (Style::Warning, "DEGRADED"),
            Verdict::Unavailable => (Style::Error, "UNAVAILABLE"),
        }
    }

    pub(crate) fn to_json(&self, change: Option<&str>) -> Value {
        let member = |member: &MemberStatus| {
            json!({
                "node": format!("{:016x}", member.node),
                "name": member.name,
                "zone": member.zone,
                "region": region_of(member),
                "address": member.address,
                "state": state_name(member.view.state),
                "state_for_ms": member.view.for_ms,
                "phi": member.view.phi_hundredths.map(|phi| f64::from(phi) / 100.0),
                "suspected_by": suspecting_json(&member.view),
                "quarantined": member.view.is_quarantined,
                "reachable": member.reachable,
                "note": member.note,
                "rtt_us": member.rtt_us,
                "vnodes": member.vnodes,
                "catching_up": member.catching_up,
                "vnodes_quarantined": member.vnodes_quarantined,
                "clock_ahead_ms": member.clock_ahead_ms,
                "rows": member.rows,
                "disk_bytes": member.disk_bytes,
                "reads": member.reads,
                "writes": member.writes,
                "missing_here": member.missing_here,
                "missing_there": member.missing_there,
                "hints": hint_count(member),
                "hints_damaged": member.hints_damaged,
                "overdue": overdue(&self.reports, member.node),
                "ready": self.reports.get(&member.node).and_then(|report| report.ready),
                "reasons": self.reasons(member.node).iter().map(reason).collect::<Vec<_>>(),
            })
        };
        json!({
            "v": 1,
            "cluster": hex(&self.status.cluster),
            "forming": self.forming.map(|forming| forming.to_string()),
            "foreign_nodes": self.foreign.values().map(foreign_node).collect::<Vec<_>>(),
            "node": format!("{:016x}", self.status.node),
            "layout": self.status.layout,
            "verdict": self.health_word().1.to_lowercase(),
            "partitions": coverage(self.health.partitions),
            "buckets": self.health.buckets.iter().flat_map(buckets).collect::<Vec<_>>(),
            "regions": self.regions().iter().map(RegionSummary::to_json).collect::<Vec<_>>(),
            "ring_change": change,
            "format": self.format(),
            "access_enforced": self.enforces_access(),
            "members": self.status.members.iter().map(member).collect::<Vec<_>>(),
        })
    }
}

fn coverage(coverage: Coverage) -> Value {
    json!({
        "all": coverage.all,
        "complete": coverage.complete,
        "below_n": coverage.below_n,
        "below_quorum": coverage.below_quorum,
        "unavailable": coverage.unavailable,
    })
}

fn buckets(buckets: &BucketHealth) -> impl Iterator<Item = Value> {
    buckets.group.names.iter().map(|name| {
        json!({
            "name": name,
            "n": u8::from(buckets.group.n),
            "copies": buckets.copies,
            "partitions": coverage(buckets.partitions),
        })
    })
}

fn foreign_node(foreign: &ForeignNode) -> Value {
    json!({
        "node": format!("{:016x}", foreign.node),
        "name": foreign.name,
        "forming": foreign.forming.to_string(),
    })
}

fn reason(reason: &Reason) -> Value {
    json!({
        "code": reason.code,
        "what": reason.what,
        "next": reason.next,
        "refuses_writes": reason.refuses_writes,
    })
}

fn row(member: &MemberStatus, viewer: u64, reasons: &[Reason]) -> Vec<TableCell> {
    let id = format!("{:016x}", member.node);
    let (style, state) = state(member, reasons);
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

fn state(member: &MemberStatus, reasons: &[Reason]) -> (Style, String) {
    let MemberView {
        state,
        is_quarantined,
        ..
    } = member.view;
    match (state, member.reachable) {
        (MemberState::Removed, _) => (Style::Dim, "removed".to_owned()),
        (MemberState::Down, _) => (Style::Error, "down".to_owned()),
        (MemberState::Alive | MemberState::Suspect, false) => {
            (Style::Error, "unreachable".to_owned())
        }
        (MemberState::Suspect, true) => (Style::Warning, "suspect".to_owned()),
        (MemberState::Alive, true) if reasons.iter().any(is_urgent) => {
            let worst = reasons.first().map_or("", |reason| reason.code.as_str());
            match worst {
                "damaged" => {
                    let count = member.vnodes_quarantined;
                    (Style::Error, format!("damaged ({count})"))
                }
                "catching_up" => {
                    let count = member.catching_up;
                    (Style::Warning, format!("catching up ({count})"))
                }
                other => (Style::Error, other.replace('_', " ")),
            }
        }
        (MemberState::Alive, true) if is_quarantined => (Style::Warning, "flapping".to_owned()),
        (MemberState::Alive, true) => (Style::Good, "up".to_owned()),
    }
}

/// Returns how many writes a member keeps for owners that were down. A write that several owners
/// lack counts for each.
fn hint_count(member: &MemberStatus) -> u64 {
    member.hints.iter().map(|hint| hint.events).sum()
}

const HEADINGS: [&str; 14] = [
    "ID", "NAME", "ZONE", "ADDRESS", "STATE", "PHI", "VNODES", "ROWS", "DISK", "READS", "WRITES",
    "RTT", "LACKS", "HINTS",
];
