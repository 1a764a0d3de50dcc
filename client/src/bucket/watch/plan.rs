//! The options of a watch, and the state that all followers share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_bytes::ByteBuf;
use tokio::sync::Semaphore;

use crate::call::ClientCore;
use crate::clock::random_fraction;
use crate::context::hash;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, cursor};
use crate::lock::lock;
use wire::{Bucket, WatchScope, WatchStart, validate_bucket_name};

/// What a program has asked for.
#[derive(Debug, Clone)]
pub(super) struct Options {
    pub(super) target: KeyTarget,
    /// `None` for the whole bucket.
    pub(super) scope: Option<WatchScope>,
    pub(super) share: (u32, u32),
    pub(super) cursors: Vec<String>,
    /// The cursors may be those of another cluster.
    pub(super) may_have_moved: bool,
    pub(super) checkpoints: Option<KeyTarget>,
    pub(super) is_from_now: bool,
    /// Large maps are read, instead of being reported in parts.
    pub(super) reads_large_maps: bool,
    pub(super) r: Option<u8>,
    pub(super) keep: Duration,
}

/// What the followers of a watch share.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) options: Options,
    /// How many owners must hold a state.
    pub(super) quorum: u8,
    /// How many owners a read needs in order to overlap with every `quorum`.
    pub(super) overlapping_r: u8,
    /// Limits the full pages in flight and in memory.
    pub(super) backlog: Semaphore,
    outages: Arc<Outages>,
    /// When the polls so far would have been sent at the highest steady rate.
    paced_until: Mutex<Duration>,
}

/// A partition whose changes do not arrive. The watch keeps trying.
#[derive(Debug, Clone)]
pub struct Outage {
    /// How long the outage has lasted.
    pub duration: Duration,
    /// The last error.
    pub error: Error,
}

/// Since when each partition fails, and why.
#[derive(Debug, Default)]
pub(in crate::bucket) struct Outages(Mutex<BTreeMap<u32, Failing>>);

type Failing = (Duration, Error);

impl Options {
    pub(super) fn new(mut target: KeyTarget, scope: Option<WatchScope>) -> Self {
        // A watch has its own guarantee against steps back.
        target.session = None;
        Self {
            target,
            keep: if scope.is_some() {
                SHORT_KEEP
            } else {
                LONG_KEEP
            },
            scope,
            share: (0, 1),
            cursors: Vec::new(),
            may_have_moved: false,
            checkpoints: None,
            is_from_now: false,
            reads_large_maps: false,
            r: None,
        }
    }

    /// Checks the options. Returns the plan, and where each partition starts.
    pub(super) async fn plan(
        &self,
        outages: &Arc<Outages>,
    ) -> Result<(Arc<Plan>, BTreeMap<u32, WatchStart>), Error> {
        let bucket = self.bucket().await?;
        if self
            .checkpoints
            .as_ref()
            .is_some_and(|checkpoints| checkpoints.bucket == bucket.name)
        {
            return Err(Error::local(ErrorKind::BadRequest, OWN_CHECKPOINTS));
        }
        let mut options = self.clone();
        let default = self.target.client.profile().default_r();
        options.r = self.r.or_else(|| default.filter(|_| !bucket.is_strong()));
        options.cursors = Vec::new();
        let majority = if bucket.is_strong() {
            bucket.w
        } else {
            bucket.r
        };
        let quorum = options.r.unwrap_or(majority);
        // A small cluster has fewer owners than n.
        let owners = self
            .target
            .client
            .map()
            .owners_of(&bucket.name, b"")
            .iter()
            .count();
        let owners = u8::try_from(owners).unwrap_or(bucket.n);
        let plan = Plan {
            quorum,
            overlapping_r: owners.saturating_sub(quorum) + 1,
            options,
            backlog: Semaphore::new(BACKLOG_POLLS),
            outages: Arc::clone(outages),
            paced_until: Mutex::default(),
        };
        Ok((Arc::new(plan), self.starts()?))
    }

    async fn bucket(&self) -> Result<Bucket, Error> {
        let KeyTarget {
            client,
            bucket: name,
            ..
        } = &self.target;
        validate_bucket_name(name)?;
        client.check_open()?;
        client.find_bucket(name).await?.ok_or_else(|| {
            let message = format!(
                "bucket {name} does not exist, or this client has no right on it; nothing was \
                 read: create it, or ask for the right to read it"
            );
            Error::local(ErrorKind::UnknownBucket, message)
        })
    }

    fn starts(&self) -> Result<BTreeMap<u32, WatchStart>, Error> {
        let map = self.target.client.map();
        let (worker, workers) = self.share;
        let all = match &self.scope {
            Some(WatchScope::Key(key) | WatchScope::Range { from: key, .. }) => {
                key.check()?;
                let only = map.ring_partition(&self.target.bucket, &key.partition);
                only..only + 1
            }
            Some(WatchScope::Partition(_)) | None => 0..map.partitions(),
        };
        if worker >= workers || workers > all.end - all.start {
            let message = format!(
                "there is no worker {worker} of {workers}; nothing was read: number the workers \
                 from 0, and use at most {} of them",
                all.len()
            );
            return Err(Error::local(ErrorKind::BadRequest, message));
        }
        let has_moved = !self.moved_partitions().is_empty();
        let first = if self.is_from_now && !has_moved {
            WatchStart::Now
        } else {
            WatchStart::Snapshot
        };
        let own = all
            .clone()
            .filter(|partition| partition % workers == worker);
        let mut starts: BTreeMap<_, _> = own.map(|partition| (partition, first.clone())).collect();
        for text in self.cursors.iter().filter(|_| !has_moved) {
            let (partition, start) = self.parse_cursor(text)?;
            if !all.contains(&partition) {
                return Err(cursor::damaged());
            }
            starts.entry(partition).and_modify(|saved| *saved = start);
        }
        Ok(starts)
    }

    /// Returns the text of a cursor: the partition, a colon, and the bytes that a node has made.
    pub(super) fn cursor_text(&self, partition: u32, start: &WatchStart) -> String {
        let WatchStart::Cursor(bytes) = start else {
            return format!("{partition}:");
        };
        let bound = cursor::encode(self.binding(), bytes.iter().copied());
        format!("{partition}:{bound}")
    }

    pub(super) fn parse_cursor(&self, text: &str) -> Result<(u32, WatchStart), Error> {
        let (partition, bound) = text.split_once(':').ok_or_else(cursor::damaged)?;
        let start = match bound {
            "" => WatchStart::Snapshot,
            bound => WatchStart::Cursor(ByteBuf::from(cursor::decode(bound, self.binding())?)),
        };
        let partition = partition.parse().ok().ok_or_else(cursor::damaged)?;
        Ok((partition, start))
    }

    /// Returns the partitions of the cursors to resume from, if those are of another cluster.
    pub(super) fn moved_partitions(&self) -> BTreeSet<u32> {
        let cursors = self.cursors.iter().filter(|_| self.may_have_moved);
        let numbered =
            cursors.filter_map(|text| Some((text.split_once(':')?.0.parse().ok()?, text)));
        let has_moved = numbered
            .clone()
            .any(|(partition, text)| self.is_foreign(partition, text));
        let partitions = numbered.map(|(partition, _)| partition);
        partitions.filter(|_| has_moved).collect()
    }

    /// Returns whether the cursor of a partition is that of another watch or cluster.
    pub(super) fn is_foreign(&self, partition: u32, text: &str) -> bool {
        let bound = text.split_once(':').map_or("", |(_, bound)| bound);
        partition >= self.target.client.map().partitions()
            || cursor::split(bound).is_some_and(|(binding, _)| binding != self.binding())
    }

    /// Lets the client refuse the cursor of another watch before any partition is read.
    fn binding(&self) -> u64 {
        let (key, end) = match &self.scope {
            None | Some(WatchScope::Partition(_)) => (&self.target.key, vec![0]),
            Some(WatchScope::Key(key)) => (key, vec![1]),
            Some(WatchScope::Range { from, to: None }) => (from, vec![2]),
            Some(WatchScope::Range { from, to: Some(to) }) => (from, [&[3], &to[..]].concat()),
        };
        let cluster = self.target.client.map().cluster().to_string();
        let more = [cluster.as_bytes(), &end].concat();
        hash(CURSORS, &self.target.bucket, key, &more)
    }
}

impl Plan {
    /// Waits for the turn of a poll. Under many writes, fewer polls then bring more changes each.
    pub(super) async fn pace(&self) {
        let clock = self.options.target.client.clock();
        let now = clock.now();
        let until = {
            let mut paced = lock(&self.paced_until);
            *paced = (*paced).max(now) + POLL_INTERVAL;
            paced.saturating_sub(BURST)
        };
        if until > now {
            clock.sleep_until(until).await;
        }
    }

    /// Records that a partition fails, and pauses before its next try.
    pub(super) async fn handle_failure(&self, partition: u32, error: Error) {
        tracing::debug!(bucket = self.options.target.bucket, partition, %error, "a watch waits");
        let client = &self.options.target.client;
        self.outages.handle_failure(client, partition, error).await;
    }

    pub(super) fn handle_success(&self, partition: u32) {
        self.outages.handle_success(partition);
    }

    /// Repeats an operation for a partition while it may still succeed.
    pub(super) async fn persist<T, F: IntoFuture<Output = Result<T, Error>>>(
        &self,
        partition: u32,
        operation: impl Fn() -> F,
    ) -> Result<T, Error> {
        let mut has_failed = false;
        loop {
            match operation().await {
                Err(error) if !is_final(&error) => self.handle_failure(partition, error).await,
                result => {
                    if has_failed {
                        self.handle_success(partition);
                    }
                    return result;
                }
            }
            has_failed = true;
        }
    }
}

/// Returns whether an error ends a watch. Unlike a tool, a watch also outwaits a full disk.
pub(in crate::bucket) fn is_final(error: &Error) -> bool {
    !error.is_transient() && error.kind() != ErrorKind::DiskFull
}

impl Outages {
    /// Records that a partition fails, and pauses: the longer it has failed, the longer.
    pub(in crate::bucket) async fn handle_failure(
        &self,
        client: &Arc<ClientCore>,
        partition: u32,
        error: Error,
    ) {
        let now = client.clock().now();
        let since = {
            let mut outages = lock(&self.0);
            let since = outages.get(&partition).map_or(now, |(since, _)| *since);
            outages.insert(partition, (since, error));
            since
        };
        client.refresh_if_due(None).await;
        let pause = now
            .saturating_sub(since)
            .clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        tokio::time::sleep(pause.mul_f64(0.5 + random_fraction() / 2.0)).await;
    }

    pub(in crate::bucket) fn handle_success(&self, partition: u32) {
        lock(&self.0).remove(&partition);
    }

    pub(in crate::bucket) fn longest(&self, now: Duration) -> Option<Outage> {
        let outages = lock(&self.0);
        let (since, error) = outages.values().min_by_key(|(since, _)| *since)?;
        Some(Outage {
            duration: now.saturating_sub(*since),
            error: error.clone(),
        })
    }
}

/// How long changes are kept for a watch that is not expected to pause.
pub(super) const SHORT_KEEP: Duration = Duration::from_secs(600);
/// The default for a watch of a whole bucket, whose reset reads the entire bucket again. A longer
/// time lets the journals of the nodes grow larger.
const LONG_KEEP: Duration = Duration::from_secs(24 * 3_600);
/// The hash domain of these cursors.
const CURSORS: u128 = 8;
const BACKLOG_POLLS: usize = 16;
/// The steady time between two polls of a watch that has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How far polls may run ahead of `POLL_INTERVAL`: a burst of 256 polls is not delayed.
const BURST: Duration = Duration::from_millis(256);
/// The first pause after a failure: short, since most failures pass, but no busy loop.
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
/// Bounds how late a watch resumes after an outage. Every partition retries on its own, so a much
/// shorter pause would flood the nodes that remain.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
const OWN_CHECKPOINTS: &str = "each checkpoint would be a change of the watched bucket; nothing \
                               was read: keep the checkpoints in another bucket";
