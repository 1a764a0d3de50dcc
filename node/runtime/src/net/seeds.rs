//! Finds the cluster through its seeds while this node reaches no peer, or knows no cluster.
//!
//! A node needs seeds for the first contact, and if all addresses that it knew have changed. One
//! task resolves their names each time it tries, because the nodes behind a name may change, and
//! dials the addresses. The pause between two tries doubles from a second to about a minute, with
//! jitter. Otherwise the task does nothing.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::event::NetEvent;
use super::peers::Dialler;
use crate::config::Config;
use ring::{Address, NodeId};
use transport::{Alpn, ConnectError, Expect, race};

/// The task that looks for the cluster. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Seeds {
    is_isolated: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Seeds {
    /// Starts the task. Must run inside of a tokio runtime.
    pub(crate) fn start(dialler: Dialler, config: watch::Receiver<Arc<Config>>) -> Self {
        let (is_isolated, watched) = watch::channel(true);
        let task = tokio::spawn(seek(dialler, config, watched));
        Self { is_isolated, task }
    }

    /// Sets whether this node needs its seeds.
    pub(crate) fn set_isolated(&self, is_isolated: bool) {
        self.is_isolated.send_replace(is_isolated);
    }
}

impl Drop for Seeds {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn seek(
    dialler: Dialler,
    mut config: watch::Receiver<Arc<Config>>,
    mut isolated: watch::Receiver<bool>,
) {
    let mut pause = SHORTEST_PAUSE;
    let mut has_answered = false;
    loop {
        if !*isolated.borrow_and_update() {
            pause = SHORTEST_PAUSE;
            has_answered = false;
        }
        if isolated.wait_for(|isolated| *isolated).await.is_err() {
            return;
        }
        let seeds = config.borrow_and_update().node.seeds.clone();
        if let Some((peer, address)) = find(&dialler, &seeds).await {
            if !std::mem::replace(&mut has_answered, true) {
                tracing::info!(%peer, %address, "a seed has answered");
            }
            if !dialler.inbox.send(NetEvent::SeedFound { peer, address }) {
                return;
            }
        }
        tokio::select! {
            () = tokio::time::sleep(pause.mul_f64(0.75 + fastrand::f64() / 2.0)) => {}
            Ok(()) = config.changed() => {}
        }
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

/// Returns the first other node of this cluster that answers, with its address.
async fn find(dialler: &Dialler, seeds: &[Address]) -> Option<(NodeId, Address)> {
    let expect = Some(Expect {
        cluster: dialler.cluster,
        node: None,
    });
    let mut addresses = Vec::new();
    for seed in seeds {
        match dialler.connector.resolve(seed.as_str()).await {
            Ok(found) => addresses.extend(found.iter().map(ToString::to_string)),
            Err(error) => {
                tracing::warn!(%seed, %error, "a seed's name cannot be resolved; trying again");
            }
        }
    }
    // Nodes that start together should not all dial the first seed.
    fastrand::shuffle(&mut addresses);
    let attempts = addresses.into_iter().map(|seed| async move {
        let connection = dialler.connector.connect(&seed, Alpn::Peer, expect).await;
        let connection = connection.map_err(Some)?;
        let node = connection.peer().and_then(|peer| peer.node());
        node.zip(Address::new(seed).ok())
            .ok_or(None::<ConnectError>)
    });
    let found = race::first_success(attempts.collect::<Vec<_>>()).await;
    for error in found.as_ref().err().into_iter().flatten().flatten() {
        // All nodes usually share one list of seeds, so a node may well find itself in it.
        if !matches!(error, ConnectError::Failed { error, .. } if error.is_own_address()) {
            tracing::info!(%error, "a seed does not answer");
        }
    }
    found.ok()
}

/// Short, because nodes that start together may miss each other at the first try.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
/// Each try resolves and dials all seeds, so an isolated node backs off to this pause. It is also
/// about how late the node finds seeds that have returned.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
