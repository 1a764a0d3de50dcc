//! Reads strong keys through consensus. Copying their rows would not work, because rows also hold
//! proposals that were never chosen.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::owners::Nodes;
use crate::clock::millis;
use crate::cluster_time::ClusterTime;
use crate::error::{Error, persist};
use starling::wire::{BackupEntry, Content, Edit, Kind, Mutation};

/// The state shared by a run's strong reads.
pub(super) struct StrongReads {
    /// A cache of bucket names by id. `None` for an emptied or dropped bucket.
    names: RefCell<BTreeMap<u64, Option<String>>>,
    /// Whether to use a short timeout, because a region is omitted or a read has already found no
    /// majority.
    is_impatient: Cell<bool>,
}

impl StrongReads {
    pub(super) fn new(is_impatient: bool) -> Self {
        Self {
            names: RefCell::default(),
            is_impatient: Cell::new(is_impatient),
        }
    }

    /// Reads the strong key of `entry`. Returns `None` if no majority is available.
    pub(super) async fn read(
        &self,
        nodes: &Nodes<'_>,
        entry: &BackupEntry,
        time: ClusterTime,
    ) -> Result<Option<Vec<Content>>, Error> {
        let Some(name) = self.name_of(nodes, entry.bucket).await? else {
            return Ok(Some(Vec::new()));
        };
        let get = |_| nodes.client.strong(&name).get_with_ttl(&entry.key);
        let found = if self.is_impatient.get() {
            get(Duration::ZERO)
                .timeout(SHORT_WAIT)
                .await
                .map_err(Error::from)
        } else {
            persist(get).await
        };
        if matches!(&found, Err(Error::Cluster(error)) if error.is_transient()) {
            self.is_impatient.set(true);
            return Ok(None);
        }
        let contents = found?.map(|(found, ttl)| Content {
            edit: Edit::of_key(Kind::Value, Mutation::Put(ByteBuf::from(found.value))),
            expires_ms: ttl.map(|ttl| time.now_ms().saturating_add(millis(ttl))),
        });
        Ok(Some(contents.into_iter().collect()))
    }

    /// Returns a strong bucket's name. A majority knows a bucket before its first row is written,
    /// so an unknown id means that the bucket was emptied or dropped.
    async fn name_of(&self, nodes: &Nodes<'_>, id: u64) -> Result<Option<String>, Error> {
        if !self.names.borrow().contains_key(&id) {
            let buckets = nodes
                .buckets()
                .await?
                .into_iter()
                .filter(|bucket| bucket.is_strong);
            let mut names = self.names.borrow_mut();
            names.extend(buckets.map(|bucket| (bucket.id, Some(bucket.name))));
            names.entry(id).or_default();
        }
        Ok(self.names.borrow().get(&id).cloned().flatten())
    }
}

/// Long enough for a proposer failover across regions.
const SHORT_WAIT: Duration = Duration::from_secs(3);
