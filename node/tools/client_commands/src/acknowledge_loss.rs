//! `starling node acknowledge-loss`: ends the nodes' reports that acknowledged writes may be lost.

use std::time::Duration;

use anyhow::bail;

use crate::exit::Exit;
use crate::output::Output;
use common::health::codes;
use starling::Client;
use starling::wire::NodeStatus;
use views::fan_out::{ask_all_nodes, require_one};

/// Tells each node that reports a possible loss to stop, and waits until none does.
pub(crate) async fn run(client: &Client, output: Output) -> anyhow::Result<Exit> {
    let mut has_told = false;
    for _ in 0..ROUNDS {
        let answers = require_one(ask_all_nodes(client, Client::node_status).await)?;
        let statuses = answers.iter().flat_map(|(_, answer)| answer);
        let reporting = statuses.filter(|status| reports_loss(status));
        let reporting = Vec::from_iter(reporting.map(|status| ring::NodeId(status.status.node)));
        if reporting.is_empty() {
            output.note(match has_told {
                true => "the possible loss is acknowledged; no key has changed",
                false => "no node that answers reports a possible loss; nothing was done",
            });
            for (name, _) in answers.iter().filter(|(_, answer)| answer.is_err()) {
                output.note(format_args!(
                    "note: {name} has not answered, and may report a loss when it is back"
                ));
            }
            return Ok(Exit::Done);
        }
        for node in reporting {
            client.acknowledge_loss().on_node(node).await?;
        }
        has_told = true;
        tokio::time::sleep(PAUSE).await;
    }
    bail!("a node still reports a possible loss; no key has changed: see `starling status`")
}

fn reports_loss(status: &NodeStatus) -> bool {
    (status.reasons.iter()).any(|reason| reason.code == codes::POSSIBLE_LOSS)
}

/// A node renews its status once a second.
const PAUSE: Duration = Duration::from_millis(500);
const ROUNDS: usize = 60;
