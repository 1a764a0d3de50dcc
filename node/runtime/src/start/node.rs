//! A running node: its threads, and the handle that stops it.
//!
//! The `network` thread runs the event loop, the connections and the HTTP server on one
//! current-thread runtime, because a runtime with several threads costs three times the CPU. The
//! `committer` thread writes what the network thread does not commit inline. With several shards,
//! each has both. Nothing is global, so several nodes can run in one process.

use std::net::SocketAddr;
use std::sync::{Arc, mpsc as threads};
use std::thread::{self, JoinHandle};

use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, mpsc, watch};

use super::assemble::{Assembled, Started, assemble};
use super::error::StartError;
use super::open::Opened;
use crate::commit::Committer;
use crate::config::Config;
use crate::net::{CLOSE_TIMEOUT, Closing};
use crate::shard::LoopEvent;
use ring::NodeId;
use store::{DirectoryError, MemoryEngine, StoreError};
use transport::CloseCode;

/// A running node. Dropping the handle stops it like [`Node::shutdown`].
#[derive(Debug)]
pub struct Node {
    id: NodeId,
    quic: SocketAddr,
    http: SocketAddr,
    stopper: Stopper,
    reload: Arc<Notify>,
    config: watch::Sender<Arc<Config>>,
    thread: Option<JoinHandle<Result<(), StopError>>>,
}

/// Stops a node, from any thread. It may be used more than once.
#[derive(Clone, Debug)]
pub struct Stopper {
    inbox: mpsc::UnboundedSender<LoopEvent>,
}

/// Keeps a node paused.
#[derive(Debug)]
pub struct Paused {
    _resume: threads::Sender<()>,
}

/// Why the shutdown of a node was not clean. Writes that were acknowledged as `wal` or `synced` are
/// on the disk, and the next start recovers as after a crash.
#[derive(Debug, thiserror::Error)]
pub enum StopError {
    /// The store could not be synced.
    #[error("{0}")]
    Store(StoreError),
    /// The data directory could not be marked as clean.
    #[error("{0}")]
    Directory(DirectoryError),
    /// The network thread failed.
    #[error(
        "the network thread failed; what was acknowledged as `wal` or `synced` is on the disk: \
         start the node again, and report what its log says"
    )]
    Failed,
}

impl Node {
    /// Starts a node. Returns when its ports are open.
    ///
    /// # Errors
    /// When something that the configuration names cannot be used. No part of the node runs then.
    pub fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, Arc::new(MemoryEngine::new()))
    }

    /// Starts a node that uses `memory` if its store is in memory. So a test can restart a node
    /// without losing its data.
    pub fn start_with(config: Config, memory: Arc<MemoryEngine>) -> Result<Self, StartError> {
        let opened = Opened::new(config, memory)?;
        let id = opened.node();
        let (ready, started) = threads::sync_channel(1);
        let thread = thread::Builder::new().name("network".to_owned());
        let thread = thread
            .spawn(move || run(opened, &ready))
            .map_err(StartError::system)?;
        match started.recv() {
            Ok(Ok(Started {
                quic,
                http,
                inbox,
                reload,
                config,
            })) => {
                let stopper = Stopper { inbox };
                Ok(Self {
                    id,
                    quic,
                    http,
                    stopper,
                    reload,
                    config,
                    thread: Some(thread),
                })
            }
            Ok(Err(error)) => {
                // The thread ends by itself.
                thread.join().ok();
                Err(error)
            }
            Err(threads::RecvError) => Err(StartError::System {
                reason: "the network thread failed".to_owned(),
            }),
        }
    }

    /// Returns the node's id, from its certificate.
    pub fn node_id(&self) -> NodeId {
        self.id
    }

    /// Returns the address for clients and nodes.
    pub fn quic_address(&self) -> SocketAddr {
        self.quic
    }

    /// Returns the address of the HTTP server.
    pub fn http_address(&self) -> SocketAddr {
        self.http
    }

    /// Returns a handle that stops this node, for a signal handler.
    pub fn stopper(&self) -> Stopper {
        self.stopper.clone()
    }

    /// Returns a function for a signal handler. It makes this node read its certificates at once,
    /// and apply what it can of a new configuration. The node logs the results.
    pub fn reloader(&self) -> impl Fn(Option<&Config>) + Send + use<> {
        let reload = Arc::clone(&self.reload);
        let running = self.config.clone();
        move |new| {
            reload.notify_one();
            let Some(new) = new else { return };
            let config = Arc::new(running.borrow().reloaded(new));
            let old = running.send_replace(Arc::clone(&config));
            for key in old.differences(&config) {
                tracing::info!("{key} has changed, and applies from now on");
            }
            for key in config.differences(new) {
                match key
                    .strip_prefix("node.")
                    .filter(|key| ["zone", "weight"].contains(key))
                {
                    Some(role) => tracing::warn!(
                        "{key} has changed; for a member, only `starling ring {role}` applies that"
                    ),
                    None => tracing::warn!("{key} has changed; restart the node to apply it"),
                }
            }
        }
    }

    /// Makes a node with one shard silent until the result is dropped, as SIGSTOP would. Drop the
    /// result before the node.
    pub fn pause(&self) -> Paused {
        let (paused, is_paused) = threads::channel();
        let (resume, resumed) = threads::channel();
        // The send and the receive fail only if the node has ended, and then it is silent too.
        self.stopper
            .inbox
            .send(LoopEvent::Pause { paused, resumed })
            .ok();
        is_paused.recv().ok();
        Paused { _resume: resume }
    }

    /// Stops the node at once. Requests in progress get no answer.
    pub fn kill(self) {
        // Dropping the node waits for its end.
        self.stopper.inbox.send(LoopEvent::Kill).ok();
    }

    /// Stops the node: it is no longer ready, refuses new connections and requests, finishes the
    /// requests in progress (for at most `limits.drain`), syncs its store and ends.
    ///
    /// # Errors
    /// When the shutdown was not clean.
    pub fn shutdown(self) -> Result<(), StopError> {
        self.stopper.stop();
        self.wait()
    }

    /// Waits until the node has ended.
    ///
    /// # Errors
    /// When the shutdown was not clean.
    pub fn wait(mut self) -> Result<(), StopError> {
        self.join()
    }

    fn join(&mut self) -> Result<(), StopError> {
        let Some(thread) = self.thread.take() else {
            return Ok(());
        };
        thread.join().unwrap_or(Err(StopError::Failed))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stopper.stop();
        if let Err(error) = self.join() {
            tracing::error!(%error, "the shutdown of a node was not clean");
        }
    }
}

impl Stopper {
    /// Begins the shutdown and returns at once.
    pub fn stop(&self) {
        // If this fails, the node has ended already.
        self.inbox.send(LoopEvent::Stop).ok();
    }
}

/// The network thread.
fn run(
    opened: Opened,
    ready: &threads::SyncSender<Result<Started, StartError>>,
) -> Result<(), StopError> {
    let runtime = match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            // If this fails, the caller of `Node::start` is gone.
            ready.send(Err(StartError::system(error))).ok();
            return Ok(());
        }
    };
    match runtime.block_on(assemble(opened)) {
        Ok((node, started)) => {
            ready.send(Ok(started)).ok();
            drive(&runtime, node)
        }
        Err(error) => {
            ready.send(Err(error)).ok();
            Ok(())
        }
    }
}

/// Runs the event loop until it ends. Then it closes the connections, the store and the directory.
fn drive(runtime: &Runtime, node: Assembled) -> Result<(), StopError> {
    let Assembled {
        connector,
        accepting,
        closing,
        event_loop,
        inbox,
        gossip,
        directory,
    } = node;
    let thread = Arc::clone(&event_loop.handler.thread);
    let committers = Arc::clone(&event_loop.handler.committers);
    let ended = thread.run(runtime, &committers, async move {
        let event_loop = event_loop.run(inbox, gossip, &closing).await;
        closing.send_replace(Closing::All);
        // Connections that do not take their last messages in time are cut off.
        tokio::time::timeout(CLOSE_TIMEOUT, accepting).await.ok();
        event_loop.others.end().await;
        connector.close(CloseCode::GOODBYE, "the node stops").await;
        (event_loop.handler, event_loop.state_writer)
    });
    let (handler, state_writer) = ended.ok_or(StopError::Failed)?;
    drop(handler);
    state_writer.stop();
    // The threads of the other shards have ended, so nobody else has the committers.
    let committers = Arc::into_inner(committers).ok_or(StopError::Failed)?;
    let stopped = committers.into_iter().map(Committer::stop);
    // Stop every committer, even after an error.
    stopped
        .fold(Ok(()), Result::and)
        .map_err(StopError::Store)?;
    // The committers were the last users of the store, so it is closed now.
    directory.mark_clean().map_err(StopError::Directory)?;
    tracing::info!("stopped");
    Ok(())
}
