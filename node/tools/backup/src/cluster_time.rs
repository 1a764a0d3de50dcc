//! The cluster's time. The clock of the machine that runs a backup or a restore may be wrong.

use tokio::time::Instant;

use crate::clock::{self, millis};
use crate::error::{Error, persist};
use starling::Client;

/// The cluster's time, sampled once and then advanced by the local monotonic clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClusterTime {
    set_at: Instant,
    set_ms: u64,
}

impl ClusterTime {
    /// Fetches the time from a node.
    pub(crate) async fn ask(client: &Client) -> Result<Self, Error> {
        let set_ms = millis(persist(|_| client.cluster_time()).await?);
        let set_at = clock::now();
        Ok(Self { set_at, set_ms })
    }

    /// Returns the milliseconds since the Unix epoch.
    pub(crate) fn now_ms(self) -> u64 {
        self.set_ms.saturating_add(millis(self.set_at.elapsed()))
    }
}
