//! What `/readyz` answers. It needs no token, so it shows the last probe and causes no requests.

use std::convert::Infallible;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::Throttle;

/// What a server has last found out about its cluster.
#[derive(Debug)]
pub struct Readiness {
    reaches_node: AtomicBool,
    has_quorums: AtomicBool,
    is_stopping: AtomicBool,
    failures: Throttle,
}

/// Why a server is not ready, as a line for the body of the answer.
pub type NotReady = &'static str;

impl Readiness {
    /// Creates that of a server which has just reached a node.
    pub fn new(has_quorums: bool) -> Self {
        Self {
            reaches_node: AtomicBool::new(true),
            has_quorums: AtomicBool::new(has_quorums),
            is_stopping: AtomicBool::new(false),
            failures: Throttle::new(Duration::from_secs(60)),
        }
    }

    /// Asks the cluster again and again, and never returns. `reach` asks any node, and
    /// `has_quorums` tells whether most keys can be served.
    pub async fn probe<E: Display, Reached, Served>(
        &self,
        reach: impl Fn() -> Reached,
        has_quorums: impl Fn() -> Served,
    ) -> Infallible
    where
        Reached: Future<Output = Result<(), E>>,
        Served: Future<Output = bool>,
    {
        loop {
            sleep(PROBE_EVERY).await;
            let (reached, has_quorums) =
                tokio::join!(timeout(PROBE_TIMEOUT, reach()), has_quorums());
            let failure = match reached {
                Ok(reached) => reached.err().map(|error| error.to_string()),
                Err(_) => Some("none has answered in time".to_owned()),
            };
            self.update(failure, has_quorums);
        }
    }

    /// Logs what has changed. `failure` is why no node has answered.
    fn update(&self, failure: Option<String>, has_quorums: bool) {
        let has_reached = self.reaches_node.swap(failure.is_none(), Relaxed);
        let had_quorums = self.has_quorums.swap(has_quorums, Relaxed);
        match failure {
            // The first failure is often a lost connection, and only the next one names the cause.
            Some(why) => {
                let kind = why
                    .chars()
                    .filter(|letter| letter.is_alphabetic())
                    .take(KIND_WIDTH);
                if self.failures.admit(kind.collect()).is_some() {
                    tracing::error!("no node accepts this server, so all requests fail: {why}");
                }
            }
            None if has_quorums && !(has_reached && had_quorums) => {
                tracing::info!("the cluster serves again");
            }
            None if !has_quorums && (had_quorums || !has_reached) => {
                tracing::warn!("{}", NO_QUORUMS.trim_end());
            }
            None => {}
        }
    }

    /// Notes that the server stops.
    pub fn stop(&self) {
        self.is_stopping.store(true, Relaxed);
    }

    /// Answers a request with this query.
    pub fn check(&self, query: Option<&str>) -> Result<(), NotReady> {
        let parameters = query
            .unwrap_or_default()
            .split('&')
            .filter(|parameter| !parameter.is_empty());
        let names = Vec::from_iter(parameters.filter_map(|parameter| parameter.split('=').next()));
        let asks_for_quorums = !names.is_empty();
        if names.iter().any(|&name| name != "quorum") {
            Err("not checked: the only parameter of /readyz is `quorum`\n")
        } else if self.is_stopping.load(Relaxed) {
            Err("not ready: the server is stopping\n")
        } else if !self.reaches_node.load(Relaxed) {
            Err(NO_NODE)
        } else if asks_for_quorums && !self.has_quorums.load(Relaxed) {
            Err(NO_QUORUMS)
        } else {
            Ok(())
        }
    }
}

/// How often the cluster is asked.
pub const PROBE_EVERY: Duration = Duration::from_secs(2);
/// Longer than a client tries, so that its error arrives.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(6);
const KIND_WIDTH: usize = 40;
const NO_NODE: &str = "not ready: no node answers. Next: check the nodes, and whether this \
                       server's certificate has expired or was revoked\n";
const NO_QUORUMS: &str = "not ready: most keys have too few owners within reach to be read and \
                          written. Next: use a server in another zone, and see `starling status`\n";

#[cfg(test)]
mod tests {
    #[test]
    fn a_misspelt_parameter_is_not_ready() {
        let readiness = super::Readiness::new(true);
        assert!(readiness.check(Some("quorum=1")).is_ok() && readiness.check(Some("")).is_ok());
        assert!(readiness.check(Some("qourum")).is_err());
    }
}
