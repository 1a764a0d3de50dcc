//! Sends the same request to every node.

use std::future::IntoFuture;
use std::time::Duration;

use anyhow::anyhow;
use tokio::task::JoinSet;

use starling::{AdminRequest, Client, Error};

/// A node's name, and its answer or the error.
pub type NodeAnswer<T> = (String, Result<T, Error>);

/// Sends a request to all nodes at once, and returns their answers in the order of their names.
pub async fn ask_all_nodes<T: Send + 'static>(
    client: &Client,
    request: impl Fn(&Client) -> AdminRequest<T>,
) -> Vec<NodeAnswer<T>> {
    let mut requests = JoinSet::new();
    for node in client.topology().nodes() {
        let request = request(client).on_node(node.node).timeout(TIMEOUT);
        let name = node.name.clone();
        let answer = request.into_future();
        requests.spawn(async move { (name, answer.await) });
    }
    let mut answers = requests.join_all().await;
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

/// A node that takes longer is shown as not answering.
const TIMEOUT: Duration = Duration::from_secs(1);
