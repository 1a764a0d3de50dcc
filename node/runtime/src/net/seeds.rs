//! Finds the cluster through its seeds while this node reaches no peer.
//!
//! A node needs seeds for the first contact, and if all addresses that it knew have changed. One
//! task resolves their names each time it tries, because the nodes behind a name may change, and
//! dials the addresses. The pause between two tries doubles from a second to about a minute, with
//! jitter. The task does nothing while any peer can be reached.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::event::NetEvent;
use super::peers::Dialler;
use ring::{Address, NodeId};
use transport::{Alpn, ConnectError, Expect};

/// The task that looks for the cluster. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Seeds {
    is_isolated: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Seeds {
    /// Starts the task. Must run inside of a tokio runtime.
    pub(crate) fn start(dialler: Dialler, seeds: Vec<Address>) -> Self {
        let (is_isolated, watched) = watch::channel(true);
        let task = tokio::spawn(seek(dialler, seeds, watched));
        Self { is_isolated, task }
    }

    /// Sets whether this node reaches no peer.
    pub(crate) fn set_isolated(&self, is_isolated: bool) {
        self.is_isolated.send_replace(is_isolated);
    }
}

impl Drop for Seeds {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn seek(dialler: Dialler, mut seeds: Vec<Address>, mut isolated: watch::Receiver<bool>) {
    if seeds.is_empty() {
        return;
    }
    let mut pause = SHORTEST_PAUSE;
    loop {
        if !*isolated.borrow_and_update() {
            pause = SHORTEST_PAUSE;
        }
        if isolated.wait_for(|isolated| *isolated).await.is_err() {
            return;
        }
        // Nodes that start together should not all dial the first seed.
        fastrand::shuffle(&mut seeds);
        if let Some((peer, address)) = find(&dialler, &seeds).await {
            tracing::info!(%peer, %address, "a seed has answered");
            if !dialler.inbox.send(NetEvent::SeedFound { peer, address }) {
                return;
            }
        }
        tokio::time::sleep(pause.mul_f64(0.75 + fastrand::f64() / 2.0)).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

/// Returns the first seed that answers and belongs to this cluster, with its address.
async fn find(dialler: &Dialler, seeds: &[Address]) -> Option<(NodeId, Address)> {
    let expect = Expect {
        cluster: dialler.cluster,
        node: None,
    };
    for seed in seeds {
        let connecting = dialler
            .connector
            .connect(seed.as_str(), Alpn::Peer, Some(expect));
        match connecting.await {
            Ok(connection) => {
                let node = connection.peer().and_then(|peer| peer.node());
                // The text of a socket address is always a valid address.
                let address = Address::new(connection.peer_address().to_string()).ok();
                return node.zip(address);
            }
            Err(error @ ConnectError::Unresolved { .. }) => {
                tracing::warn!(%seed, %error, "a seed's name cannot be resolved; trying again");
            }
            Err(error) => tracing::info!(%seed, %error, "a seed does not answer"),
        }
    }
    None
}

const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
