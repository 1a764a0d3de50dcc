//! Sends the requests of a backup to the nodes.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde_bytes::ByteBuf;
use tokio::time::{Instant, timeout};

use super::feed::{Feed, FeedError, FeedMap, FeedStep};
use super::survey::{Silent, Survey, TIMEOUT, note_result};
use crate::clock;
use crate::error::Error;
use ring::{NodeId, Region};
use starling::wire::{
    AccessList, BackupBucket, BackupPage, BackupRead, BackupRequest, BackupResponse, RevokedKey,
    WatchStart,
};
use starling::{Client, ClusterMap, NodeInfo};

/// A run's access to the cluster, which remembers unresponsive nodes.
pub(super) struct Nodes<'a> {
    pub(super) client: &'a Client,
    pub(super) keep_ms: u64,
    /// The regions that are not asked.
    without: &'a BTreeSet<String>,
    silent: RefCell<Silent>,
    began: Instant,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(client: &'a Client, keep_ms: u64, without: &'a BTreeSet<String>) -> Self {
        Self {
            client,
            keep_ms,
            without,
            silent: RefCell::default(),
            began: clock::now(),
        }
    }

    /// Merges the nodes' lists of buckets. If nodes disagree on a bucket's generation, the latest
    /// wins.
    pub(super) async fn buckets(&self) -> Result<Vec<BackupBucket>, Error> {
        let mut all = Vec::new();
        for answer in self.ask_all(BackupRequest::BucketsWithDefinitions).await? {
            if let BackupResponse::Buckets(buckets) = answer {
                all.extend(buckets);
            }
        }
        // A node may not have heard of a new index or field. The second sort is stable.
        let shape_bytes = |bucket: &BackupBucket| bucket.shape.as_ref().map(String::len);
        all.sort_by_key(|bucket| Reverse((bucket.all_indexes().count(), shape_bytes(bucket))));
        all.sort_by(|a, b| a.name.cmp(&b.name).then(b.id.cmp(&a.id)));
        all.dedup_by(|a, b| a.name == b.name);
        Ok(all)
    }

    /// Unites the nodes' lists of revoked keys.
    pub(super) async fn revoked_keys(&self) -> Result<Vec<RevokedKey>, Error> {
        let mut all = BTreeMap::new();
        for answer in self.ask_all(BackupRequest::RevokedKeys).await? {
            if let BackupResponse::RevokedKeys(keys) = answer {
                all.extend(keys.into_iter().map(|key| (key.id, key)));
            }
        }
        Ok(all.into_values().collect())
    }

    /// Returns the grants and quotas from the first node that lists them. During an upgrade, the
    /// nodes of 0.7.0 refuse, which must not fail the backup.
    pub(super) async fn access_rules(&self) -> Option<AccessList> {
        let map = self.client.topology();
        let ask = |node: &NodeInfo| self.ask(0, node.node, BackupRequest::AccessRules, TIMEOUT);
        let mut pending = map.nodes().map(ask).collect::<FuturesUnordered<_>>();
        while let Some((_, result)) = pending.next().await {
            if let Ok(Some(BackupResponse::AccessRules(rules))) = result {
                let revoked = Vec::new();
                return Some(AccessList { revoked, ..rules });
            }
        }
        None
    }

    /// Asks the nodes of all regions that are not omitted, and returns the answers that arrive in
    /// time.
    async fn ask_all(&self, request: BackupRequest) -> Result<Vec<BackupResponse>, Error> {
        let map = self.client.topology();
        let is_omitted = |node| {
            map.all_regions()
                .region_of(node)
                .is_some_and(|region| self.without.contains(region.as_str()))
        };
        let nodes = map.nodes().map(|node| node.node);
        let nodes: Vec<_> = nodes.filter(|node| !is_omitted(*node)).collect();
        let ask = |&node: &NodeId| self.ask(0, node, request.clone(), TIMEOUT);
        let mut pending: FuturesUnordered<_> = nodes.iter().map(ask).collect();
        let mut survey = Survey::new(self.now(), vec![nodes]);
        let mut answers = Vec::new();
        let mut last = None;
        while let Some(left) = self.with_silent(|is_silent| survey.time_left(self.now(), is_silent))
        {
            let Ok(Some(((_, node), result))) = timeout(left, pending.next()).await else {
                continue;
            };
            let answer = unless_transient(result, &mut last)?;
            self.with_silent(|silent| note_result(silent, node, answer.is_some()));
            survey.handle_result(self.now(), node, answer.is_some());
            answers.extend(answer);
        }
        match last {
            Some(error) if answers.is_empty() => Err(error.into()),
            _ => Ok(answers),
        }
    }

    /// Returns whether the cluster can open a partition's cursor. The first node to answer decides.
    pub(super) async fn can_open(
        &self,
        cursor: ByteBuf,
        (n, partition): (u8, u32),
    ) -> Result<bool, Error> {
        let request = BackupRequest::Read(BackupRead {
            n,
            partition,
            start: WatchStart::Now,
            covers: vec![cursor],
            keep_ms: self.keep_ms,
            timeout_ms: 0,
        });
        let map = self.client.topology();
        let ask = |node: &NodeInfo| self.ask(0, node.node, request.clone(), TIMEOUT);
        let mut pending = map.nodes().map(ask).collect::<FuturesUnordered<_>>();
        let mut source = None;
        while let Some((_, result)) = pending.next().await {
            match result {
                Ok(Some(answer)) => return Ok(answer != BackupResponse::Gap),
                Ok(None) => {}
                Err(error) => source = Some(error),
            }
        }
        Err(explain(FeedError::Exhausted, &map, (n, partition), source))
    }

    /// Drives `feed` until the next page arrives. Returns `None` if the feed restarts with a full
    /// scan.
    pub(super) async fn next_page(
        &self,
        feed: &mut Feed,
        (n, partition): (u8, u32),
    ) -> Result<Option<BackupPage>, Error> {
        let mut pending = FuturesUnordered::new();
        let mut last = None;
        loop {
            let topology = self.client.topology();
            let map = FeedMap {
                layout: topology.all_regions().layout(),
                home: home_region(&topology),
                without: self.without,
            };
            match self.with_silent(|silent| feed.poll(self.now(), map, silent)) {
                Ok(FeedStep::Ask(number, nodes, read)) => {
                    let request = || BackupRequest::Read(read.clone());
                    let ask = |node| self.ask(number, node, request(), feed.timeout());
                    pending = nodes.into_iter().map(ask).collect();
                }
                Ok(FeedStep::Wait(time)) if pending.is_empty() => tokio::time::sleep(time).await,
                Ok(FeedStep::Wait(time)) => {
                    if let Ok(Some((asked, result))) = timeout(time, pending.next()).await {
                        let answer = unless_transient(result, &mut last)?;
                        self.with_silent(|is_silent| {
                            feed.handle_result(self.now(), asked, answer, is_silent);
                        });
                    }
                }
                // Errors are ignored: the next round notices if no node answers.
                Ok(FeedStep::Refresh) => drop(self.client.refresh().await),
                Ok(FeedStep::Page(page)) => return Ok(Some(page)),
                Ok(FeedStep::Restart) => return Ok(None),
                Err(error) => return Err(explain(error, &topology, (n, partition), last)),
            }
        }
    }

    async fn ask(
        &self,
        number: u64,
        node: NodeId,
        request: BackupRequest,
        time: Duration,
    ) -> Asked {
        let call = self.client.read_for_backup(request).on_node(node);
        let result = match call.timeout(time).await {
            // A removed node stays an owner in the layout until the others have its data.
            Err(_) if self.client.topology().node(node).is_none() => Ok(None),
            result => result.map(Some),
        };
        ((number, node), result)
    }

    fn with_silent<T>(&self, decide: impl FnOnce(&mut Silent) -> T) -> T {
        decide(&mut self.silent.borrow_mut())
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }
}

/// A request's round number and node, and the result. `Ok(None)` means that the node was removed.
type Asked = (
    (u64, NodeId),
    Result<Option<BackupResponse>, starling::Error>,
);

/// Turns a transient error into `Ok(None)`, and saves the error in `last`.
fn unless_transient(
    result: Result<Option<BackupResponse>, starling::Error>,
    last: &mut Option<starling::Error>,
) -> Result<Option<BackupResponse>, Error> {
    match result {
        Err(error) if error.is_transient() => {
            *last = Some(error);
            Ok(None)
        }
        result => Ok(result?),
    }
}

fn explain(
    error: FeedError,
    map: &ClusterMap,
    (n, partition): (u8, u32),
    source: Option<starling::Error>,
) -> Error {
    let region = match error {
        FeedError::RegionLeft(region) => {
            return Error::Refused(format!(
                "region {region} has left during the backup; no backup was made: run the command \
                 again"
            ));
        }
        FeedError::Unheard(region) if map.all_regions().has_regions() => Some(region.to_string()),
        FeedError::Unheard(_) | FeedError::Exhausted => None,
    };
    Error::Unavailable {
        n,
        partition,
        region,
        source,
    }
}

/// Returns the region whose nodes serve the client.
fn home_region(map: &ClusterMap) -> Option<&Region> {
    let owner = map.ring().layout().owning_nodes().next()?;
    map.all_regions().region_of(owner)
}

/// Refuses to omit an unknown region, or the client's own region, which sends the pages.
pub(super) fn check_omitted(client: &Client, without: &BTreeSet<String>) -> Result<(), Error> {
    let map = client.topology();
    let all = map.all_regions();
    let own = home_region(&map);
    let others = all.layout().regions().filter(|region| Some(*region) != own);
    let others: Vec<&str> = others.map(Region::as_str).collect();
    let wrong = without.iter().find(|name| !others.contains(&name.as_str()));
    wrong.map_or(Ok(()), |name| {
        Err(Error::Refused(format!(
            "region {name} cannot be omitted; nothing was done: the regions other than the seed's \
             are [{}]",
            others.join(", ")
        )))
    })
}
