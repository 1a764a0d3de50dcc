//! Which server answers, and in which role. One server has many addresses, and one address can lead
//! to several servers over time.

use anyhow::ensure;
use redis::InfoDict;

use super::redis_server::{Database, figure};

/// A claim stores this as `RUN_ID/FLUSHES/REPLICATION_ID`. Earlier releases stored only the run id.
#[derive(Debug, Clone, Default)]
pub(super) struct Identity {
    /// Changes at every start of the server.
    pub(super) run_id: String,
    /// How many flushes and swaps of databases this process has run.
    flushes: Option<u64>,
    /// A primary shares these ids with its replicas, also after a failover.
    replication_ids: Vec<String>,
}

impl Identity {
    pub(super) async fn of(server: &Database) -> anyhow::Result<Self> {
        let general = server.info("default").await?;
        let ids = ["master_replid", "master_replid2"]
            .into_iter()
            .filter_map(|name| general.get::<String>(name));
        // Hosted servers may deny the statistics.
        let statistics = server.info("commandstats").await.ok();
        let flushes = |all: InfoDict| {
            ["flushall", "flushdb", "swapdb"]
                .iter()
                .filter_map(|name| figure(&all.get::<String>(&format!("cmdstat_{name}"))?, "calls"))
                .sum()
        };
        Ok(Self {
            run_id: general.get("run_id").unwrap_or_default(),
            flushes: statistics.map(flushes),
            replication_ids: ids
                .filter(|id| id.bytes().any(|digit| digit != b'0'))
                .collect(),
        })
    }

    pub(super) fn parse(stored: &str) -> Self {
        let mut parts = stored.split('/').map(str::to_owned);
        Self {
            run_id: parts.next().unwrap_or_default(),
            flushes: parts.next().and_then(|count| count.parse().ok()),
            replication_ids: parts.collect(),
        }
    }

    pub(super) fn to_text(&self) -> String {
        let flushes = self
            .flushes
            .map(|count| count.to_string())
            .unwrap_or_default();
        [&[self.run_id.clone(), flushes], &self.replication_ids[..]]
            .concat()
            .join("/")
    }

    /// Returns whether both identities belong to one process, or to servers that replicate the same
    /// data.
    pub(super) fn shares_data_with(&self, other: &Self) -> bool {
        (!self.run_id.is_empty() && self.run_id == other.run_id)
            || self
                .replication_ids
                .iter()
                .any(|id| other.replication_ids.contains(id))
    }

    pub(super) fn has_flushed_since(&self, earlier: &Self) -> bool {
        self.run_id == earlier.run_id && earlier.flushes.is_some() && self.flushes > earlier.flushes
    }
}

/// Returns how much a replica has received, or `None` for a primary. Fails for a replica whose link
/// is down, because that still answers with old data.
pub(super) async fn replica_offset(server: &Database) -> anyhow::Result<Option<u64>> {
    let replication = server.info("replication").await?;
    let Some(link) = replication.get::<String>("master_link_status") else {
        return Ok(None);
    };
    ensure!(link == "up", CUT_OFF);
    Ok(Some(replication.get("slave_repl_offset").unwrap_or(0)))
}

pub(super) const CUT_OFF: &str = "Redis is a replica that does not hear from its primary, so its \
    keys may be old; the move is not finished: repair the link, or name the primary";
