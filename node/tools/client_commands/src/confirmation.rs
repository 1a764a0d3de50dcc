//! Reports a change that every node must learn, and the nodes that have not confirmed it.

use serde_json::json;

use crate::output::Output;
use ring::NodeId;
use starling::{AdminRequest, Client, Confirmation, Error};

/// Sends a change, and repeats it a few times while some nodes have not confirmed it. A node waits
/// only a second for the others, which a busy disk can exceed.
pub(crate) async fn confirmed_by_all(
    request: impl Fn() -> AdminRequest<Confirmation>,
) -> Result<Confirmation, Error> {
    let mut done = request().await?;
    for _ in 0..REPETITIONS {
        if done.unconfirmed.is_empty() {
            break;
        }
        // The change is made, so a repetition that fails only leaves the list as it is.
        if let Ok(again) = request().await {
            done.unconfirmed
                .retain(|node| again.unconfirmed.contains(node));
        }
    }
    Ok(done)
}

/// Prints what was done, and warns of the nodes that may not know it.
pub(crate) fn report_change(
    client: &Client,
    done: &Confirmation,
    what: &str,
    output: Output,
) -> anyhow::Result<()> {
    let map = client.topology();
    let name = |&node: &u64| match map.node(NodeId(node)) {
        Some(info) => info.name.clone(),
        None => NodeId(node).to_string(),
    };
    let mut names: Vec<_> = done.unconfirmed.iter().map(name).collect();
    names.sort();
    if output.is_json() {
        output.json(&json!({ "v": 1, "changed": done.is_new, "unconfirmed": names }))?;
    } else {
        output.line(what)?;
    }
    if !names.is_empty() {
        output.note(format_args!(
            "warning: not confirmed by {}. The change is in effect at the other nodes, which tell \
             the missing nodes as soon as they can",
            names.join(", ")
        ));
    }
    Ok(())
}

const REPETITIONS: usize = 2;
