//! `starling repair status --vnodes`: when each vnode last agreed with the other owners.

use std::cmp::Reverse;

use serde_json::json;

use crate::exit::Exit;
use crate::output::{Output, Style, TableCell};
use starling::Client;
use starling::wire::VnodeStatus;
use views::fan_out::{NodeAnswer, ask_all_nodes, require_one};
use views::text::format_age;

/// The name of a node, and one of its vnodes.
type NodeVnode = (String, VnodeStatus);

/// Shows the vnodes of all nodes. The result is degraded if a node does not answer.
pub(super) async fn show(client: &Client, output: Output) -> anyhow::Result<Exit> {
    let answers = require_one(ask_all_nodes(client, Client::vnodes).await)?;
    let is_complete = answers.iter().all(|(_, answer)| answer.is_ok());
    let vnodes = worst_first(answers, output);
    if output.is_json() {
        let vnodes: Vec<_> = vnodes.iter().map(to_json).collect();
        output.json(&json!({ "v": 1, "vnodes": vnodes }))?;
    } else {
        let headings = ["NODE", "PARTITION", "N", "AGREED", "STATE"];
        output.table(&headings, vnodes.iter().map(row).collect())?;
    }
    Ok(if is_complete {
        Exit::Done
    } else {
        Exit::Degraded
    })
}

/// Sorts the vnodes: damaged ones first, then those that agreed longest ago.
fn worst_first(answers: Vec<NodeAnswer<Vec<VnodeStatus>>>, output: Output) -> Vec<NodeVnode> {
    let mut all = Vec::new();
    for (name, answer) in answers {
        match answer {
            Ok(vnodes) => all.extend(vnodes.into_iter().map(|vnode| (name.clone(), vnode))),
            Err(error) => output.note(format_args!("{name} is not shown: {error}")),
        }
    }
    all.sort_by_key(|(_, vnode)| {
        let agreed = match vnode.agreed_ms_ago {
            _ if vnode.others == 0 => 0,
            Some(ago) => ago,
            None => u64::MAX,
        };
        (vnode.damage.is_empty(), Reverse(agreed))
    });
    all
}

fn row((name, vnode): &NodeVnode) -> Vec<TableCell> {
    vec![
        name.clone().into(),
        vnode.ring_partition.to_string().into(),
        vnode.n.to_string().into(),
        match vnode.agreed_ms_ago {
            _ if !vnode.damage.is_empty() => "".into(),
            _ if vnode.others == 0 => "no other owner".into(),
            Some(ago) => format!("{} ago", format_age(ago)).into(),
            None => TableCell::styled(Style::Warning, "never since it started"),
        },
        if !vnode.damage.is_empty() {
            TableCell::styled(Style::Error, vnode.damage.clone())
        } else if vnode.catching_up {
            TableCell::styled(Style::Warning, "catching up")
        } else {
            "".into()
        },
    ]
}

fn to_json((name, vnode): &NodeVnode) -> serde_json::Value {
    json!({
        "node": name,
        "partition": vnode.ring_partition,
        "n": vnode.n,
        "other_owners": vnode.others,
        "catching_up": vnode.catching_up,
        "damage": vnode.damage,
        "agreed_ms_ago": vnode.agreed_ms_ago,
    })
}
