//! Batches the small keys of empty buckets into bulk writes, called loads.

use std::cell::Cell;
use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_bytes::ByteBuf;

use super::claims::WRITE_TIMEOUT;
use super::job::Job;
use super::plan::Step;
use super::targets::TargetIndex;
use super::{Event, Outcome, Restore, in_flight};
use crate::clock::millis;
use crate::error::{Error, persist};
use starling::wire::{Edit, LoadRequest, NO_TTL, WriteItem, WriteRequest};
use starling::{ErrorKind, Key, Scope};

/// The loads being filled, grouped by target, live ring partition, and whether the keys expire.
#[derive(Default)]
pub(super) struct Loads<'a> {
    open: BTreeMap<(TargetIndex, u32, bool), Load<'a>>,
    bytes: usize,
}

/// Keys of one bucket in one partition of the ring.
#[derive(Default)]
pub(super) struct Load<'a> {
    jobs: Vec<Job<'a>>,
    edits: Vec<Vec<Edit>>,
    /// When the versions of each key expire. Empty if none do.
    expires_ms: Vec<u64>,
    pieces: usize,
    bytes: usize,
}

impl<'a> Loads<'a> {
    /// Returns whether a key's write is small enough to be batched.
    pub(super) fn takes(step: &Step) -> bool {
        step.pieces <= MAX_PIECES && step.bytes <= MAX_BYTES
    }

    /// Adds a key to its load. Returns the load for sending if a size limit is reached.
    pub(super) fn add(&mut self, partition: u32, job: Job<'a>, step: Step) -> Option<Load<'a>> {
        let place = (job.index, partition, step.expires_ms.is_some());
        let bytes = step.bytes + step.pieces * size_of::<Edit>();
        let load = self.open.entry(place).or_default();
        load.jobs.push(job);
        load.edits.push(step.edits);
        load.expires_ms.extend(step.expires_ms);
        debug_assert!(
            load.expires_ms.is_empty() || load.expires_ms.len() == load.jobs.len(),
            "a load mixes expiring and permanent keys"
        );
        load.pieces += step.pieces;
        load.bytes += bytes;
        self.bytes += bytes;
        if load.pieces >= FULL_PIECES || load.bytes >= MAX_BYTES || self.bytes >= MAX_OPEN_BYTES {
            self.bytes -= load.bytes;
            return self.open.remove(&place);
        }
        None
    }

    pub(super) fn into_rest(self) -> impl Iterator<Item = Load<'a>> {
        debug_assert_eq!(
            self.bytes,
            self.open.values().map(|load| load.bytes).sum::<usize>(),
            "the size of the open loads is miscounted"
        );
        self.open.into_values()
    }
}

impl Load<'_> {
    pub(super) async fn send(mut self) -> Result<(), Error> {
        let Some(restore) = self.jobs.first().map(|job| job.restore) else {
            return Ok(());
        };
        let _turn = restore.load_turns.acquire().await;
        if self.write().await? {
            return Ok(());
        }
        // Where an interrupted run has ended, some keys exist. The others still share one write.
        let reads = stream::iter(&mut self.jobs).map(Job::is_missing);
        let are_missing: Vec<bool> = reads.buffered(KEYS_AT_ONCE).collect().await;
        let mut missing = Self::default();
        let mut jobs = Vec::new();
        for (at, (job, edits)) in self.jobs.into_iter().zip(self.edits).enumerate() {
            if are_missing[at] {
                missing.jobs.push(job);
                missing.edits.push(edits);
                missing.expires_ms.extend(self.expires_ms.get(at));
            } else {
                jobs.push(job);
            }
        }
        if !missing.write().await? {
            jobs.extend(missing.jobs);
        }
        let jobs = stream::iter(jobs).map(Job::run);
        jobs.buffer_unordered(KEYS_AT_ONCE).try_collect().await
    }

    /// Writes all keys or none. Returns false if a key exists.
    async fn write(&self) -> Result<bool, Error> {
        let mut keys = self.jobs.iter().zip(self.edits.iter().cloned());
        let Some((
            Job {
                restore,
                index,
                key,
                ..
            },
            edits,
        )) = keys.next()
        else {
            return Ok(true);
        };
        let item = WriteItem {
            sort: key.sort.clone(),
            edits,
            context: ByteBuf::new(),
            only_if_current: true,
            fingerprint: None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
        };
        let others = keys.map(|(job, edits)| (job.key.clone(), edits)).collect();
        (restore.observer)(Event::Writing);
        match restore
            .load(*index, key, item, others, &self.expires_ms)
            .await
        {
            Err(error) if error.is(ErrorKind::NotCurrent) => return Ok(false),
            written => written?,
        }
        for job in &self.jobs {
            restore.report(job.index, &job.key, &Outcome::Created);
        }
        Ok(true)
    }
}

impl Restore<'_> {
    /// Writes `key` and `others` as a single operation, with retries. `expires_ms` is empty or has
    /// an entry for each key, starting with `key`.
    pub(super) async fn load(
        &self,
        index: TargetIndex,
        key: &Key,
        item: WriteItem,
        others: Vec<(Key, Vec<Edit>)>,
        expires_ms: &[u64],
    ) -> Result<(), Error> {
        debug_assert!(!self.options.is_dry_run, "a dry run must not write");
        debug_assert!(
            expires_ms.is_empty() || expires_ms.len() == others.len() + 1,
            "the expiry times do not match the keys"
        );
        let now_ms = self.time.now_ms();
        let mut ttls_ms = expires_ms
            .iter()
            .map(|at_ms| at_ms.saturating_sub(now_ms).max(1));
        let first = WriteRequest {
            bucket: self.target(index).name.clone(),
            partition: key.partition.clone(),
            items: vec![item],
            operation: self.client.next_operation(),
            age_ms: 0,
            ttl_ms: ttls_ms.next().or(Some(NO_TTL)),
            w: Some(self.majority(index, key)),
            durability: None,
            return_value: false,
            timeout_ms: u32::try_from(millis(WRITE_TIMEOUT)).unwrap_or(0),
            sloppy: Some(false),
            pw: None,
            scope: Scope::Local,
            finished: None,
        };
        let load = LoadRequest {
            first,
            others,
            ttls_ms: ttls_ms.collect(),
            is_plain: false,
        };
        let is_retried = Cell::new(false);
        let written = persist(async |age| {
            self.renew_claim(index).await?;
            is_retried.set(!age.is_zero());
            let mut load = load.clone();
            load.first.age_ms = millis(age);
            self.client.load(load).await?;
            Ok::<_, Error>(())
        })
        .await;
        // After a refusal, the keys are written by other operations. An earlier attempt of this one
        // may be stored at an owner that the refusing node has not heard.
        if let Err(Error::Cluster(error)) = &written
            && !error.is_transient()
            && (is_retried.get() || error.outcome() != starling::Outcome::NotApplied)
        {
            in_flight::await_partition(self.client, &self.target(index).name, key).await?;
        }
        written
    }
}

/// How many keys of a refused load are read or written at once.
const KEYS_AT_ONCE: usize = 8;
/// The most pieces of a key that is batched.
const MAX_PIECES: usize = 128;
/// A load is sent once it has this many pieces. A live write may wait for two loads at a node.
const FULL_PIECES: usize = 64;
const MAX_BYTES: usize = 64 << 10;
const MAX_OPEN_BYTES: usize = 16 << 20;
