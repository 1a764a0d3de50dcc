//! `starling node`: what a node reports about itself, and how the other nodes see it.
//!
//! The command asks every node, because each has its own view. If only one node does not hear
//! another, the fault is between these two.

use std::time::Duration;

use bytesize::ByteSize;
use clap::Subcommand;
use serde_json::{Value, json};

use super::connect::find_node;
use super::exit::Exit;
use super::output::{Output, Style, TableCell};
use super::text::date;
use crdt::Hlc;
use ring::{MemberState, NodeId};
use starling::Client;
use starling::wire::{EdgeInfo, MemberInfo, MemberView, RecordInfo, Vitals};
use views::fan_out::{NodeAnswer, ask_all_nodes, require_one};
use views::report::{ClusterReport, phi, phi_text, state_name};
use views::text::format_age;

/// Show how the cluster sees a node, drain a node, or acknowledge a loss.
#[derive(Debug, Clone, Subcommand)]
pub enum NodeCommand {
    /// Show what a node reports about itself, and how the other nodes see it.
    ///
    /// Also shows how regularly they receive its heartbeats, where its memory goes, and when its
    /// certificates expire. Exit code 0 if all nodes that answer consider it up, otherwise 2.
    ///
    /// If the `MEAN` time between heartbeats is far above 500 ms, or its deviation, `SIGMA`, is
    /// above 200 ms, the node's CPU or network is overloaded.
    Info {
        /// The node's name, or the first digits of its id.
        node: String,
    },
    /// Send clients to the other nodes before maintenance. The node keeps its data up to date.
    Drain {
        /// The node's name, or the first digits of its id.
        node: String,
        /// Let clients use it again. A restart also ends the drain.
        #[arg(long)]
        undo: bool,
        /// Drain it even if it is the last owner that serves some keys. Requests for those keys
        /// then fail.
        #[arg(long, conflicts_with = "undo")]
        accept_outage: bool,
    },
    /// Stop all nodes from reporting that acknowledged writes may be lost.
    ///
    /// Run it once you have checked or restored the data, so that `status` says OK again. No key
    /// changes. Strong keys that are refused after a loss still need `ring accept-loss`.
    AcknowledgeLoss,
}

impl NodeCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        let node = match self {
            Self::Info { node } => node,
            Self::AcknowledgeLoss => return crate::acknowledge_loss::run(client, output).await,
            Self::Drain {
                node, undo: true, ..
            } => {
                client
                    .drain(false)
                    .on_node(find_node(client, &node)?)
                    .await?;
                output.note("clients can use the node again");
                return Ok(Exit::Done);
            }
            Self::Drain {
                node,
                accept_outage,
                ..
            } => {
                return drain(client, find_node(client, &node)?, accept_outage, output).await;
            }
        };
        let id = find_node(client, &node)?;
        let answers = require_one(ask_all_nodes(client, |client| client.member_info(id)).await)?;
        // A node that has not answered would only make the command wait again.
        let has_answered = answers
            .iter()
            .any(|(_, answer)| answer.as_ref().is_ok_and(|info| info.asked == id.0));
        let status = match has_answered {
            true => client.node_status().on_node(id).await.ok(),
            false => None,
        };
        let vitals = status.and_then(|status| status.vitals);
        let memory = vitals.as_ref().and_then(memory_of);
        let certificates = vitals.iter().flat_map(|vitals| &vitals.certificates);
        let certificates = certificates.map(|(name, at)| (name, date(Duration::from_secs(*at))));
        if output.is_json() {
            output.json(&json!({
                "v": 1,
                "node": id.to_string(),
                "memory": memory.map(|parts| {
                    Value::from_iter(parts.map(|(_, field, bytes)| (field, bytes)))
                }),
                "certificates": Value::from_iter(certificates.map(|(name, expiry)| {
                    json!({ "name": name, "valid_until": expiry })
                })),
                "asked": answers.iter().map(answer_json).collect::<Vec<_>>(),
            }))?;
        } else {
            print(&answers, id, output)?;
            if let Some(parts) = memory {
                let parts = parts.map(|(label, _, bytes)| format!("{label} {}", ByteSize(bytes)));
                output.line(format_args!("memory   {}", parts.join("   ")))?;
            }
            for (name, expiry) in certificates {
                output.line(format_args!("{name} is valid until {expiry}"))?;
            }
        }
        let mut views = answers
            .iter()
            .filter_map(|(_, answer)| answer.as_ref().ok());
        let is_up = views.all(|info| info.view.state == MemberState::Alive);
        Ok(if is_up { Exit::Done } else { Exit::Degraded })
    }
}

/// The label, the JSON field and the bytes of a part of a node's memory.
type MemoryPart = (&'static str, &'static str, u64);

fn memory_of(vitals: &Vitals) -> Option<[MemoryPart; 5]> {
    let (process, memory) = vitals.process.as_ref().zip(vitals.memory.as_ref())?;
    Some([
        ("resident", "resident_bytes", process.memory_bytes),
        ("cache", "cache_bytes", memory.cache_bytes),
        (
            "write buffers",
            "write_buffer_bytes",
            memory.write_buffer_bytes,
        ),
        ("requests", "request_bytes", memory.request_bytes),
        ("records", "record_bytes", memory.record_bytes),
    ])
}

/// Drains a node, and says whether it can be stopped.
async fn drain(
    client: &Client,
    node: NodeId,
    accepts_outage: bool,
    output: Output,
) -> anyhow::Result<Exit> {
    let request = match accepts_outage {
        true => client.drain_accepting_outage(),
        false => client.drain(true),
    };
    request.on_node(node).await?;
    let failing = ClusterReport::collect(client).await?.failing_without(node);
    let failing: Vec<String> = failing.iter().map(ToString::to_string).collect();
    if failing.is_empty() {
        output.note(
            "clients use the other nodes; this node can be stopped as long as all others are \
             running",
        );
    } else {
        output.note(format_args!(
            "the node is drained, but requests to {} fail if it stops now: see `starling status`",
            failing.join(" and ")
        ));
    }
    Ok(Exit::Done)
}

fn print(answers: &[NodeAnswer<MemberInfo>], id: NodeId, output: Output) -> anyhow::Result<()> {
    let known = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok());
    let newest = known.max_by_key(|info| {
        let RecordInfo {
            boot,
            refutations,
            version,
            ..
        } = info.record;
        (boot, refutations, version)
    });
    if let Some(newest) = newest {
        print_record(&newest.record, id, output)?;
    }
    let rows = answers.iter().map(|answer| row(answer, id)).collect();
    output.table(&HEADINGS, rows)?;
    for (name, answer) in answers {
        if let Ok(MemberInfo {
            edge: Some(edge), ..
        }) = answer
        {
            print_history(name, edge, output)?;
        }
    }
    Ok(())
}

fn print_record(record: &RecordInfo, id: NodeId, output: Output) -> anyhow::Result<()> {
    let http = match &record.http[..] {
        "" => String::new(),
        http => format!("   http {http}"),
    };
    output.line(format_args!(
        "{}   {id}   zone {}   weight {}   {}{http}",
        output.styled(Style::Bold, &record.name),
        record.zone,
        record.weight,
        record.addresses.join(" ")
    ))?;
    let since = match Hlc::from_bits(record.boot).milliseconds() {
        0 => "no record of its own yet".to_owned(),
        ms => format!("since {}", date(Duration::from_millis(ms))),
    };
    output.line(format_args!(
        "{since}   suspicions refuted since then {}   record version {}",
        record.refutations, record.version
    ))?;
    Ok(())
}

fn row((name, answer): &NodeAnswer<MemberInfo>, id: NodeId) -> Vec<TableCell> {
    let mut row = vec![TableCell::from(name.clone())];
    let Ok(info) = answer else {
        row.push(TableCell::styled(Style::Error, "does not answer"));
        row.extend(std::iter::repeat_n(
            TableCell::from("-"),
            HEADINGS.len() - 2,
        ));
        return row;
    };
    let is_itself = info.asked == id.0;
    row.extend([
        if is_itself {
            TableCell::from("itself")
        } else {
            state(&info.view)
        },
        format_age(info.view.for_ms).into(),
        phi(&info.view, is_itself).into(),
    ]);
    match &info.edge {
        Some(edge) => row.extend([
            format!("{} ago", format_age(edge.heard_ms_ago)).into(),
            format!("{} ms", edge.mean_us / 1_000).into(),
            format!("{} ms", edge.sigma_us / 1_000).into(),
        ]),
        None => row.extend(std::iter::repeat_n(TableCell::from("-"), 3)),
    }
    row.push(match info.asked_health {
        0 => "good".into(),
        score => TableCell::styled(Style::Warning, format!("slow ({score} of 8)")),
    });
    let names = info.view.suspected_by.iter();
    let names: Vec<String> = names
        .map(|observer| format!("{} {}", observer.name, phi_text(observer.phi_hundredths)))
        .collect();
    row.push(match names.len() {
        0 => "-".into(),
        _ => TableCell::styled(Style::Warning, names.join(", ")),
    });
    row
}

/// Prints the last heartbeat intervals, the newest first.
fn print_history(name: &str, edge: &EdgeInfo, output: Output) -> anyhow::Result<()> {
    let last = edge.intervals_us.iter().rev().take(MAX_INTERVALS);
    let last: Vec<String> = last.map(|us| (us / 1_000).to_string()).collect();
    output.line(format_args!(
        "{name} received heartbeats at these intervals (ms, newest first, {} of {}): {}",
        last.len(),
        edge.intervals_us.len(),
        last.join(" ")
    ))?;
    Ok(())
}

fn answer_json((name, answer): &NodeAnswer<MemberInfo>) -> Value {
    let Ok(info) = answer else {
        return json!({ "name": name, "error": "it does not answer" });
    };
    let RecordInfo {
        addresses,
        http,
        zone,
        weight,
        boot,
        refutations,
        version,
        ..
    } = &info.record;
    json!({
        "name": name,
        "node": format!("{:016x}", info.asked),
        "health": info.asked_health,
        "record": {
            "name": info.record.name,
            "addresses": addresses,
            "http": http,
            "zone": zone,
            "weight": weight,
            "boot": boot,
            "refutations": refutations,
            "version": version,
        },
        "state": state_name(info.view.state),
        "state_for_ms": info.view.for_ms,
        "phi": info.view.phi_hundredths.map(|phi| f64::from(phi) / 100.0),
        "suspected_by": views::status::Observer::all_in(&info.view),
        "quarantined": info.view.is_quarantined,
        "edge": info.edge.as_ref().map(|edge| json!({
            "heard_ms_ago": edge.heard_ms_ago,
            "mean_us": edge.mean_us,
            "sigma_us": edge.sigma_us,
            "intervals_us": edge.intervals_us,
        })),
    })
}

fn state(view: &MemberView) -> TableCell {
    let name = state_name(view.state);
    match view.state {
        MemberState::Alive => TableCell::styled(Style::Good, name),
        MemberState::Suspect => TableCell::styled(Style::Warning, name),
        MemberState::Down => TableCell::styled(Style::Error, name),
        MemberState::Removed => TableCell::styled(Style::Dim, name),
    }
}

const HEADINGS: [&str; 9] = [
    "ASKED",
    "STATE",
    "FOR",
    "PHI",
    "HEARD",
    "MEAN",
    "SIGMA",
    "OBSERVER'S HEALTH",
    "SUSPECTED BY",
];
/// Heartbeat intervals that are printed for each node. JSON has all.
const MAX_INTERVALS: usize = 16;
