//! The cluster's time. The clock of the machine that runs a backup or a restore may be wrong.

use tokio::time::Instant;

use crate::clock::{self, millis};
use crate::error::{Error, is_of_older_node, persist};
use starling::Client;

/// A clock that was set by the cluster's.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClusterTime {
    set_at: Instant,
    set_ms: u64,
}

impl ClusterTime {
    /// Asks a node. One of version 0.1.0 does not tell, so this machine's clock counts then.
    pub(crate) async fn ask(client: &Client) -> Result<Self, Error> {
        let set_ms = match persist(|_| client.cluster_time()).await {
            Err(Error::Cluster(error)) if is_of_older_node(&error) => clock::wall_ms(),
            time => millis(time?),
        };
        let set_at = clock::now();
        Ok(Self { set_at, set_ms })
    }

    /// Returns the milliseconds since the Unix epoch.
    pub(crate) fn now_ms(self) -> u64 {
        self.set_ms.saturating_add(millis(self.set_at.elapsed()))
    }
}
