//! The life of a client: connecting, perhaps in the background, and closing.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::runtime::Handle;

use super::map_refresh::refresh_regularly;
use super::seeds::{FirstMap, first_map};
use super::{ClientCore, other_region};
use crate::clock::random_fraction;
use crate::error::{Error, ErrorKind};
use crate::lock::lock;

#[derive(Debug)]
pub(super) enum Phase {
    /// No seed has sent a map yet. The error is that of the last attempt.
    Connecting(Option<Error>),
    Connected,
    Closed(&'static str),
}

/// Closes the client when its background task is dropped, which happens when the runtime ends.
struct RuntimeGuard(Weak<ClientCore>);

impl ClientCore {
    /// Fetches the first map from the first seed that answers.
    pub(crate) async fn find_cluster(self: &Arc<Self>) -> Result<(), Error> {
        let region = self.place.region.as_ref();
        let FirstMap {
            map,
            mut unreachable,
            region_refusal,
        } = first_map(&self.connections, &self.seeds, region, &self.listener).await?;
        if let Some(refusal) = region_refusal {
            self.region_refusal.get_or_init(|| refusal);
        }
        if let Some(notice) = other_region(&map) {
            self.listener.report(&notice);
        }
        tracing::debug!(app = self.app_name, cluster = %map.cluster(), "connected");
        unreachable.retain(|&node| map.node(node).is_some());
        *self
            .map
            .write()
            .unwrap_or_else(std::sync::PoisonError::into_inner) = Arc::new(map);
        for node in unreachable {
            self.ranking().handle_unreachable(node);
            self.ask_last(node);
        }
        self.advance(Phase::Connected);
        Ok(())
    }

    /// Starts the task that connects if necessary, and then keeps the map current.
    pub(crate) fn start_background_task(self: &Arc<Self>) {
        let guard = RuntimeGuard(Arc::downgrade(self));
        let task = self.runtime.spawn(async move {
            keep_connecting(&guard.0).await;
            refresh_regularly(guard.0.clone()).await;
            drop(guard);
        });
        *lock(&self.refresh_task) = Some(task.abort_handle());
    }

    /// The runtime that created the client. All background tasks run there.
    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Waits for the first map. Returns what is left of `timeout`, where `None` is the default.
    pub(crate) async fn wait_until_connected(
        &self,
        timeout: Option<Duration>,
    ) -> Result<Option<Duration>, Error> {
        if matches!(*self.phase.borrow(), Phase::Connected) {
            return Ok(timeout);
        }
        let (began, timeout) = (self.clock.now(), timeout.unwrap_or(self.profile.timeout));
        let mut phase = self.phase.subscribe();
        // Boxed, because every call would otherwise reserve the memory of this future.
        Box::pin(tokio::time::timeout(
            timeout,
            phase.wait_for(|phase| !matches!(phase, Phase::Connecting(_))),
        ))
        .await
        .ok();
        match &*self.phase.borrow() {
            Phase::Connected => Ok(Some(
                timeout.saturating_sub(self.clock.now().saturating_sub(began)),
            )),
            Phase::Connecting(Some(error)) => Err(error.clone()),
            Phase::Connecting(None) => Err(Error::local(ErrorKind::Unreachable, NO_ANSWER_YET)),
            Phase::Closed(message) => Err(closed(message)),
        }
    }

    /// Fails if the client is closed, or if its runtime has ended.
    pub(crate) fn check_open(&self) -> Result<(), Error> {
        match *self.phase.borrow() {
            Phase::Closed(message) => Err(closed(message)),
            Phase::Connecting(_) | Phase::Connected => Ok(()),
        }
    }

    /// Runs a task that [`close`](Self::close) waits for.
    pub(crate) fn spawn_cleanup(&self, cleanup: impl Future + Send + 'static) {
        let pending = Arc::clone(&self.cleanups).try_read_owned();
        self.runtime.spawn(async move {
            cleanup.await;
            drop(pending);
        });
    }

    /// Closes all connections and opens no new ones.
    pub(crate) async fn close(&self) {
        tokio::time::timeout(self.profile.timeout, self.cleanups.write())
            .await
            .ok();
        self.advance(Phase::Closed(CLOSED));
        lock(&self.refresh_task).take().inspect(|task| task.abort());
        self.poll_pools.close().await;
        self.connections.close().await;
    }

    fn advance(&self, next: Phase) {
        self.phase.send_modify(|phase| {
            if !matches!(phase, Phase::Closed(_)) {
                *phase = next;
            }
        });
    }
}

impl Drop for RuntimeGuard {
    fn drop(&mut self) {
        if let Some(client) = self.0.upgrade() {
            client.advance(Phase::Closed(RUNTIME_ENDED));
        }
    }
}

async fn keep_connecting(client: &Weak<ClientCore>) {
    while let Some(client) = client.upgrade()
        && matches!(*client.phase.borrow(), Phase::Connecting(_))
    {
        let Err(error) = client.find_cluster().await else {
            return;
        };
        // A cluster that is still forming needs no action from the caller, so a retry may succeed.
        let error = error.with(|details| {
            if details.kind == ErrorKind::NotInitialised {
                details.kind = ErrorKind::Unavailable;
            }
        });
        client.advance(Phase::Connecting(Some(error)));
        drop(client);
        tokio::time::sleep(RECONNECT_PAUSE.mul_f64(0.5 + random_fraction())).await;
    }
}

fn closed(message: &str) -> Error {
    Error::local(ErrorKind::Unreachable, message).of_closed_client()
}

/// The mean pause between attempts to reach the seeds. Waiting calls see a returning cluster this
/// late, while a much shorter pause would flood starting nodes with handshakes.
const RECONNECT_PAUSE: Duration = Duration::from_millis(300);

const NO_ANSWER_YET: &str =
    "no seed has answered yet; nothing was sent: check the seeds, or try again";
const CLOSED: &str = "the client is closed; nothing was sent: connect a new client";
const RUNTIME_ENDED: &str = "the runtime that connected this client has ended; nothing was sent: \
    connect a new client";
