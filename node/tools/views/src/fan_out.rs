//! Sends the same request to every node.

use std::future::IntoFuture;
use std::time::Duration;

use anyhow::anyhow;
use tokio::task::JoinSet;

use ring::{Layout, NodeId, NodeState};
use starling::{AdminRequest, Client, Error};

/// A node's name, and its answer or the error.
pub type NodeAnswer<T> = (String, Result<T, Error>);

/// Sends a request to all nodes at once, and returns their answers in the order of their names.
/// A node that has left the ring may have been stopped, so its failure is omitted.
pub async fn ask_all_nodes<T: Send + 'static>(
    client: &Client,
    request: impl Fn(&Client) -> AdminRequest<T>,
) -> Vec<NodeAnswer<T>> {
    let mut requests = JoinSet::new();
    for node in client.topology().nodes() {
        let request = request(client).on_node(node.node).timeout(TIMEOUT);
        let (id, name) = (node.node, node.name.clone());
        let answer = request.into_future();
        requests.spawn(async move { (id, (name, answer.await)) });
    }
    let all = requests.join_all().await;
    let answered = all.iter().filter(|(_, (_, answer))| answer.is_ok()).count();
    if (1..all.len()).contains(&answered) {
        // The map of a client that runs for long may be from before the node left. A ping
        // renews the map.
        drop(tokio::time::timeout(TIMEOUT, client.ping()).await);
    }
    let map = client.topology();
    let layout = map.all_regions().layout();
    let kept = all
        .into_iter()
        .filter(|(node, (_, answer))| answer.is_ok() || !has_left(layout, *node));
    let mut answers = Vec::from_iter(kept.map(|(_, answer)| answer));
    answers.sort_by(|(a, _), (b, _)| a.cmp(b));
    answers
}

/// Returns the answers, or an error if no node has answered.
pub fn require_one<T>(answers: Vec<NodeAnswer<T>>) -> anyhow::Result<Vec<NodeAnswer<T>>> {
    if answers.iter().any(|(_, answer)| answer.is_ok()) {
        return Ok(answers);
    }
    let mut errors = answers.into_iter().filter_map(|(_, answer)| answer.err());
    let error = errors.next().map(anyhow::Error::from);
    Err(error.unwrap_or_else(|| anyhow!("the cluster has no nodes")))
}

fn has_left(layout: &Layout, node: NodeId) -> bool {
    match layout.roles().role(node).map(|role| role.state) {
        Some(NodeState::Removed) => true,
        Some(NodeState::Draining) => layout.owning_nodes().all(|owner| owner != node),
        Some(NodeState::Joining | NodeState::Normal) | None => false,
    }
}

/// A node that takes longer is shown as not answering.
const TIMEOUT: Duration = Duration::from_secs(1);
