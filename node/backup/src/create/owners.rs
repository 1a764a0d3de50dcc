//! Reads pages from the owners of a partition.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde_bytes::ByteBuf;

use crate::clock;
use crate::error::{Error, may_pass};
use ring::{NodeId, PartitionId, ReplicaCount};
use starling::Client;
use starling::wire::{
    BackupBucket, BackupPage, BackupRead, BackupRequest, BackupResponse, WatchStart,
};

/// The cluster, and what a run has learnt about its nodes.
pub(super) struct Nodes<'a> {
    pub(super) client: &'a Client,
    pub(super) keep_ms: u64,
    /// Those that did not answer their last request. Nobody waits for them while enough others do.
    silent: RefCell<BTreeSet<NodeId>>,
}

/// The pages of one partition.
pub(super) struct Feed<'a> {
    nodes: &'a Nodes<'a>,
    read: BackupRead,
    /// The owner that answered last.
    preferred: Option<NodeId>,
    /// The owners whose clocks are not among those that each page covers.
    pub(super) unheard: Vec<NodeId>,
}

type Answers = Vec<(NodeId, BackupResponse)>;

impl<'a> Nodes<'a> {
    pub(super) fn new(client: &'a Client, keep_ms: u64) -> Self {
        Self {
            client,
            keep_ms,
            silent: RefCell::default(),
        }
    }

    /// Returns all buckets. Of two generations, the later one counts.
    pub(super) async fn buckets(&self) -> Result<Vec<BackupBucket>, Error> {
        let nodes: Vec<_> = self.client.topology().nodes().map(|it| it.node).collect();
        let (answers, error) = self.ask_all(&nodes, &BackupRequest::Buckets).await?;
        if let Some(error) = error.filter(|_| answers.is_empty()) {
            return Err(error.into());
        }
        let mut all = Vec::new();
        for (_, answer) in answers {
            if let BackupResponse::Buckets(buckets) = answer {
                all.extend(buckets);
            }
        }
        all.sort_by(|a, b| a.name.cmp(&b.name).then(b.id.cmp(&a.id)));
        all.dedup_by(|a, b| a.name == b.name);
        Ok(all)
    }

    /// Asks several nodes at once. Returns their answers, and the last error.
    async fn ask_all(
        &self,
        nodes: &[NodeId],
        request: &BackupRequest,
    ) -> Result<(Answers, Option<starling::Error>), Error> {
        let ask = async |&node| (node, self.ask(node, request.clone()).await);
        let mut pending: FuturesUnordered<_> = nodes.iter().map(ask).collect();
        let (mut awaited, mut answers, mut last) =
            (BTreeSet::from_iter(nodes.iter().copied()), Vec::new(), None);
        loop {
            let patience = if answers.len() < overlap(nodes.len()) {
                2 * TIMEOUT
            } else if awaited.is_subset(&self.silent.borrow()) {
                Duration::from_millis(5)
            } else {
                Duration::from_secs(1)
            };
            let Ok(Some((node, result))) = tokio::time::timeout(patience, pending.next()).await
            else {
                self.silent.borrow_mut().extend(awaited);
                return Ok((answers, last));
            };
            awaited.remove(&node);
            match result {
                Ok(BackupResponse::Behind | BackupResponse::Gap) => {}
                Ok(answer) => answers.push((node, answer)),
                Err(error) if may_pass(&error) => last = Some(error),
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn ask(
        &self,
        node: NodeId,
        request: BackupRequest,
    ) -> Result<BackupResponse, starling::Error> {
        let result = self
            .client
            .read_for_backup(request)
            .on_node(node)
            .timeout(TIMEOUT)
            .await;
        if result.is_ok() {
            self.silent.borrow_mut().remove(&node);
        } else {
            self.silent.borrow_mut().insert(node);
        }
        result
    }

    fn owners(&self, read: &BackupRead) -> Vec<NodeId> {
        let n = ReplicaCount::new(read.n).ok();
        let owners = n.and_then(|n| {
            self.client
                .topology()
                .ring()
                .owners(n, PartitionId(read.partition))
        });
        owners.iter().flat_map(|it| it.iter()).collect()
    }

    /// Waits before the next round, and learns of a change of the ring.
    async fn pause(&self, waited: Duration) {
        tokio::time::sleep(waited.clamp(Duration::from_millis(5), Duration::from_millis(500)))
            .await;
        if waited > Duration::from_millis(100) {
            // If no node answers, the next round says so.
            self.client.refresh().await.ok();
        }
    }
}

impl<'a> Feed<'a> {
    /// Collects the clocks of so many owners that one of them has each acknowledged write.
    pub(super) async fn open(nodes: &'a Nodes<'a>, n: u8, partition: u32) -> Result<Self, Error> {
        let mut read = BackupRead {
            n,
            partition,
            start: WatchStart::Now,
            covers: Vec::new(),
            keep_ms: nodes.keep_ms,
            timeout_ms: 0,
        };
        let began = clock::now();
        loop {
            let mut unheard = nodes.owners(&read);
            let (answers, source) = nodes
                .ask_all(&unheard, &BackupRequest::Read(read.clone()))
                .await?;
            if answers.len() >= overlap(unheard.len()) {
                for (node, answer) in answers {
                    if let BackupResponse::Page(page) = answer {
                        unheard.retain(|&it| it != node);
                        read.covers.push(page.cursor);
                    }
                }
                return Ok(Self {
                    nodes,
                    read,
                    preferred: None,
                    unheard,
                });
            } else if began.elapsed() > PATIENCE {
                return Err(Error::Unavailable {
                    n,
                    partition,
                    source,
                });
            }
            nodes.pause(began.elapsed()).await;
        }
    }

    /// Returns the page after a cursor, or the first one of a scan. `None` if no owner has one
    /// within `patience`, or none knows the changes.
    pub(super) async fn page(
        &mut self,
        cursor: Option<ByteBuf>,
        patience: Duration,
    ) -> Result<Option<BackupPage>, Error> {
        self.read.start = cursor.map_or(WatchStart::Snapshot, WatchStart::Cursor);
        let began = clock::now();
        loop {
            let (mut owners, mut gaps, mut behind) = (self.nodes.owners(&self.read), 0, 0);
            let is_silent = |node: &NodeId| self.nodes.silent.borrow().contains(node);
            owners.sort_by_key(|node| (is_silent(node), self.preferred != Some(*node)));
            for node in owners {
                if is_silent(&node) && gaps + behind > 0 {
                    break;
                }
                match self
                    .nodes
                    .ask(node, BackupRequest::Read(self.read.clone()))
                    .await
                {
                    Ok(BackupResponse::Page(page)) => {
                        self.preferred = Some(node);
                        return Ok(Some(page));
                    }
                    Ok(BackupResponse::Gap) => gaps += 1,
                    Ok(BackupResponse::Behind | BackupResponse::Buckets(_)) => behind += 1,
                    Err(error) if may_pass(&error) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            if (gaps > 0 && behind == 0) || began.elapsed() > patience {
                return Ok(None);
            }
            self.nodes.pause(began.elapsed()).await;
        }
    }
}

/// Returns how many nodes include one of every majority.
fn overlap(nodes: usize) -> usize {
    nodes.div_ceil(2).max(1)
}

const TIMEOUT: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(30);
