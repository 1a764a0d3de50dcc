//! Sends the pings that [`Liveness`] asks for, and lets calls wait for its verdicts.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::ClientCore;
use super::connections::{ANSWER_TIMEOUT, Connections, fetch};
use ring::NodeId;
use transport::Connection;
use wire::Request;
use wire::call::{Cause, Liveness, Ranking, SilenceTimer};

impl ClientCore {
    /// Runs a step of the machines, and then sends their pings and tells waiting calls their news.
    pub(super) fn drive<T>(self: &Arc<Self>, step: impl FnOnce(&mut Ranking) -> T) -> T {
        self.drive_over(&self.connections, step)
    }

    /// Works like [`Self::drive`], but sends the pings over these connections.
    pub(super) fn drive_over<T>(
        self: &Arc<Self>,
        connections: &Arc<Connections>,
        step: impl FnOnce(&mut Ranking) -> T,
    ) -> T {
        let mut ranking = self.ranking();
        let result = step(&mut ranking);
        let pings = Vec::from_iter(std::iter::from_fn(|| ranking.liveness.poll_ping()));
        let has_news = ranking.liveness.take_news();
        drop(ranking);
        for node in pings {
            let ping = Arc::clone(self).ping(Arc::clone(connections), node);
            self.runtime.spawn(ping);
        }
        if has_news {
            self.news.send_replace(());
        }
        result
    }

    /// Waits until a condition holds, which is checked again at each change of liveness.
    pub(super) async fn until(
        self: &Arc<Self>,
        connections: &Arc<Connections>,
        mut holds: impl FnMut(&mut Liveness) -> bool,
    ) {
        let mut news = self.news.subscribe();
        while !self.drive_over(connections, |ranking| holds(&mut ranking.liveness)) {
            // `self` owns the sender, so this cannot fail.
            news.changed().await.ok();
        }
    }

    /// Waits until a node for which something has waited since `begun` is silent.
    pub(super) async fn until_silent(self: &Arc<Self>, node: NodeId, begun: Duration) {
        let mut timer = SilenceTimer::new(begun, Duration::ZERO);
        let mut news = self.news.subscribe();
        loop {
            let now = self.clock.now();
            if self.drive(|ranking| timer.handle_timeout(now, &[node], &mut ranking.liveness)) {
                return;
            }
            let left = timer.poll_timeout().saturating_sub(now);
            timeout(left, news.changed()).await.ok();
        }
    }

    /// The task that pings a node, until that answers or the ping fails.
    async fn ping(self: Arc<Self>, connections: Arc<Connections>, node: NodeId) {
        let mut answer = pin!(self.answers_ping(&connections, node));
        let open = connections.open(&self.map(), node);
        let packets = || open.as_ref().map(Connection::packets_received);
        let before = packets();
        let is_answered = loop {
            // The answer may be queued behind a large page, or the node may have stopped reading.
            if packets() > before && open.as_ref().is_some_and(|open| !open.is_closed()) {
                break true;
            }
            let (now, link) = (self.clock.now(), connections.link(node));
            let wait = self.drive(|ranking| ranking.liveness.handle_ping_timeout(now, node, link));
            let Some(wait) = wait else { return };
            let check_port = async {
                if wait.checks_port && connections.is_port_closed(&self.map(), node).await {
                    self.drive(|ranking| ranking.liveness.handle_refused(node));
                }
                pending::<()>().await;
            };
            tokio::select! {
                biased;
                is_answered = &mut answer => break is_answered,
                () = self.clock.sleep_until(wait.until) => {}
                () = check_port => {}
            }
        };
        let now = self.clock.now();
        let has_failed = self.drive(|ranking| {
            if is_answered {
                ranking.liveness.handle_heard(now, node);
            }
            ranking.liveness.handle_ping_end(now, node)
        });
        if has_failed && self.check_open().is_ok() {
            self.ranking().handle_unreachable(node);
            self.avoid(node);
        }
    }

    async fn answers_ping(&self, connections: &Arc<Connections>, node: NodeId) -> bool {
        let Ok(connection) = connections
            .connection(&self.map(), node, ANSWER_TIMEOUT)
            .await
        else {
            return false;
        };
        // Nodes answer this request from memory.
        match fetch(&connection, &Request::Forming).await {
            Ok(_) => true,
            Err(error) => matches!(error.cause, Cause::Failed(_) | Cause::Unreadable),
        }
    }
}
