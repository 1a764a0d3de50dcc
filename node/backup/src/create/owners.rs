//! Reads pages from the owners of a partition.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use serde_bytes::ByteBuf;

use crate::clock;
use crate::error::{Error, may_pass};
use ring::{NodeId, PartitionId, Region, ReplicaCount};
use starling::Client;
use starling::wire::{
    BackupBucket, BackupPage, BackupRead, BackupRequest, BackupResponse, WatchStart,
};

/// The cluster, and what a run has learnt about its nodes.
pub(super) struct Nodes<'a> {
    pub(super) client: &'a Client,
    pub(super) keep_ms: u64,
    /// The regions that are not asked.
    without: &'a BTreeSet<String>,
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
    pub(super) fn new(client: &'a Client, keep_ms: u64, without: &'a BTreeSet<String>) -> Self {
        Self {
            client,
            keep_ms,
            without,
            silent: RefCell::default(),
        }
    }

    /// Returns all buckets. Of two generations, the later one counts.
    pub(super) async fn buckets(&self) -> Result<Vec<BackupBucket>, Error> {
        let map = self.client.topology();
        let is_omitted = |node| {
            map.all_regions()
                .region_of(node)
                .is_some_and(|it| self.without.contains(it.as_str()))
        };
        let nodes: Vec<_> = map
            .nodes()
            .map(|it| it.node)
            .filter(|it| !is_omitted(*it))
            .collect();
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

    /// Returns the owners in each region, first those of the client's.
    fn owners(&self, read: &BackupRead) -> Vec<(Region, Vec<NodeId>)> {
        let (map, partition) = (self.client.topology(), PartitionId(read.partition));
        let Ok(n) = ReplicaCount::new(read.n) else {
            return Vec::new();
        };
        let regions = map.all_regions().layout().owners_by_region(n, partition);
        let mut regions: Vec<_> = regions
            .filter(|(it, _)| !self.without.contains(it.as_str()))
            .collect();
        regions.sort_by_key(|(_, owners)| Some(*owners) != map.ring().owners(n, partition));
        let regions = regions.into_iter();
        regions
            .map(|(region, owners)| (region.clone(), owners.iter().collect()))
            .collect()
    }

    /// Collects the clocks of so many owners in one region that one of them has each write that was
    /// acknowledged there.
    async fn clocks(&self, read: &BackupRead, region: &Region) -> Result<Answers, Error> {
        let began = clock::now();
        loop {
            let Some((_, owners)) = self.owners(read).into_iter().find(|it| it.0 == *region) else {
                // The clocks of the others may be from before they got what it had.
                return Err(Error::Refused(format!(
                    "region {region} has left during the backup; no backup was made: run the \
                     command again"
                )));
            };
            let request = BackupRequest::Read(read.clone());
            let (answers, source) = self.ask_all(&owners, &request).await?;
            if answers.len() >= overlap(owners.len()) {
                return Ok(answers);
            } else if began.elapsed() > PATIENCE {
                let has_regions = self.client.topology().all_regions().has_regions();
                return Err(Error::Unavailable {
                    n: read.n,
                    partition: read.partition,
                    region: has_regions.then(|| region.to_string()),
                    source,
                });
            }
            self.pause(began.elapsed()).await;
        }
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
        let regions = nodes.owners(&read);
        let clocks = regions
            .iter()
            .map(|(region, _)| nodes.clocks(&read, region));
        let answers = try_join_all(clocks).await?;
        let mut unheard: Vec<NodeId> = regions.into_iter().flat_map(|it| it.1).collect();
        for (node, answer) in answers.into_iter().flatten() {
            if let BackupResponse::Page(page) = answer {
                unheard.retain(|&it| it != node);
                read.covers.push(page.cursor);
            }
        }
        Ok(Self {
            nodes,
            read,
            preferred: None,
            unheard,
        })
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
            // The pages come from one region, so that they do not cross a link if that can be
            // avoided.
            let nearest = self
                .nodes
                .owners(&self.read)
                .into_iter()
                .next()
                .unwrap_or_default();
            let (mut owners, mut gaps, mut behind) = (nearest.1, 0, 0);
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

/// Refuses to omit a region that does not exist, or the one whose nodes would send the pages.
pub(super) fn check_omitted(client: &Client, without: &BTreeSet<String>) -> Result<(), Error> {
    let map = client.topology();
    let all = map.all_regions();
    let own = map
        .ring()
        .layout()
        .owning_nodes()
        .next()
        .and_then(|it| all.region_of(it));
    let others = all.layout().regions().filter(|it| Some(*it) != own);
    let others: Vec<&str> = others.map(Region::as_str).collect();
    let wrong = without.iter().find(|it| !others.contains(&it.as_str()));
    wrong.map_or(Ok(()), |name| {
        Err(Error::Refused(format!(
            "region {name} cannot be omitted; nothing was done: the regions beside that of the \
             seed are [{}]",
            others.join(", ")
        )))
    })
}

const TIMEOUT: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(30);
