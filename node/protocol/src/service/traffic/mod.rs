//! Finds the busiest buckets, clients and keys of a node from a sample of its requests.
//!
//! Each shard samples about 200 requests a second, however many there are. A request that is taken
//! with the probability 1/k counts k times, so the sums are unbiased. All others cost a comparison
//! and a random number.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use common::time::Time;
use wire::{
    HotKey, Key, ReadManyRequest, Request, Response, Role, SessionWork, TrafficReport, Usage,
    WriteRequest,
};

/// Decides which requests of one shard are sampled.
#[derive(Debug)]
pub struct Sampler {
    random: fastrand::Rng,
    /// One request in so many is taken.
    stride: u64,
    period_end: Time,
    /// The requests of this period, and how many of them were taken.
    seen: u64,
    taken: u64,
}

/// A sampled request.
#[derive(Debug, Clone)]
pub struct SampledRequest {
    weight: u64,
    client: String,
    bucket: String,
    key: Option<Key>,
    usage: Usage,
}

/// The latest samples of all shards.
#[derive(Debug, Default)]
pub struct Samples {
    /// With the time of the response, the oldest first.
    all: VecDeque<(Time, SampledRequest)>,
    /// No sample after this time was dropped.
    complete_since: Time,
}

impl Sampler {
    /// Returns a sampler that takes every request until there are many.
    pub fn new(random: fastrand::Rng) -> Self {
        Self {
            random,
            stride: 1,
            period_end: Time::default(),
            seen: 0,
            taken: 0,
        }
    }

    /// Counts a request. If it is to be sampled, returns for how many requests it stands.
    pub fn take(&mut self, now: Time) -> Option<u64> {
        if now >= self.period_end {
            let has_paused = now.since(self.period_end) > PERIOD;
            self.stride = if has_paused {
                1
            } else {
                (self.seen / PER_PERIOD).max(1)
            };
            self.period_end = now.after(PERIOD);
            self.seen = 0;
            self.taken = 0;
        }
        self.seen += 1;
        let weight = self.stride;
        if self.random.u64(..weight) != 0 {
            return None;
        }
        self.taken += 1;
        // A burst must not push the other samples out.
        if self.taken.is_multiple_of(PER_PERIOD) {
            self.stride *= 2;
        }
        Some(weight)
    }

    /// Lets a random key stand for all keys of a read, so that the sums of each key stay unbiased.
    pub fn choose_key(&mut self, sampled: &mut SampledRequest, read: &ReadManyRequest) {
        let keys = read.keys().count();
        let key = read.keys().nth(self.random.usize(..keys));
        sampled.key = key.filter(|key| key.check().is_ok()).cloned();
        sampled.usage.reads = sampled.weight.saturating_mul(keys as u64);
    }
}

impl SampledRequest {
    /// Describes a request of so many bytes. `None` if it does not concern the data of a bucket.
    pub fn of(request: &Request, client: &Role, bytes: usize, weight: u64) -> Option<Self> {
        let (is_write, key) = access_of(request);
        let client = match client {
            Role::Client(name) => name.clone(),
            Role::Admin(_) | Role::Node(_) => client.to_string(),
        };
        Some(Self {
            weight,
            client,
            bucket: request.bucket()?.to_owned(),
            // The API has not checked its size yet.
            key: key.filter(|key| key.check().is_ok()),
            usage: Usage {
                reads: if is_write { 0 } else { weight },
                writes: if is_write { weight } else { 0 },
                failures: 0,
                bytes: weight.saturating_mul(bytes as u64),
            },
        })
    }

    /// Returns the same request with its response.
    #[must_use]
    pub fn answered(&self, response: &Response, bytes: usize) -> Self {
        let mut answered = self.clone();
        answered.usage += Usage {
            failures: if matches!(response, Response::Failed(_)) {
                self.weight
            } else {
                0
            },
            bytes: self.weight.saturating_mul(bytes as u64),
            ..Usage::default()
        };
        answered
    }
}

impl Samples {
    /// Keeps a request that was answered now. Beyond the limit, the report covers a shorter time.
    pub fn add(&mut self, now: Time, request: SampledRequest) {
        while let Some(&(time, _)) = self.all.front()
            && (self.all.len() >= MAX_SAMPLES || now.since(time) > WINDOW)
        {
            self.complete_since = time;
            self.all.pop_front();
        }
        self.all.push_back((now, request));
    }

    /// Sums up the last ten seconds.
    pub fn report(&self, now: Time) -> TrafficReport {
        let window = now.since(self.complete_since).min(WINDOW);
        let mut total = Usage::default();
        let mut buckets = BTreeMap::<&str, Usage>::new();
        let mut clients = BTreeMap::<&str, Usage>::new();
        let mut keys = BTreeMap::<(&str, &Key), BTreeMap<&str, Usage>>::new();
        for (_, request) in self
            .all
            .iter()
            .filter(|(time, _)| now.since(*time) <= window)
        {
            total += request.usage;
            *buckets.entry(&request.bucket).or_default() += request.usage;
            *clients.entry(&request.client).or_default() += request.usage;
            if let Some(key) = &request.key {
                let of_key = keys.entry((&request.bucket, key)).or_default();
                *of_key.entry(&request.client).or_default() += request.usage;
            }
        }
        let sum = |clients: &BTreeMap<&str, Usage>| {
            let mut usage = Usage::default();
            clients.values().for_each(|&of_client| usage += of_client);
            usage
        };
        let hottest = busiest(keys.iter().map(|entry| (entry, sum(entry.1))));
        let hottest = hottest.map(|((&(bucket, key), clients), usage)| {
            let first = clients.iter().max_by_key(|(_, usage)| usage.requests());
            HotKey {
                bucket: bucket.to_owned(),
                key: Some(key.clone()),
                client: first.map_or("", |(client, _)| client).to_owned(),
                usage,
            }
        });
        let owned = |(name, usage): (&str, Usage)| (name.to_owned(), usage);
        TrafficReport {
            window_ms: u64::try_from(window.as_millis()).unwrap_or(u64::MAX),
            total,
            buckets: busiest(buckets).map(owned).collect(),
            clients: busiest(clients).map(owned).collect(),
            keys: hottest.collect(),
        }
    }
}

fn busiest<T>(all: impl IntoIterator<Item = (T, Usage)>) -> impl Iterator<Item = (T, Usage)> {
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|(_, usage)| Reverse(usage.requests()));
    all.into_iter().take(MAX_REPORTED)
}

/// Returns whether a request is a write, and its key. A scan and a batch count for their partition
/// key.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other requests read no particular key"
)]
fn access_of(request: &Request) -> (bool, Option<Key>) {
    let written = |write: &WriteRequest| match &write.items[..] {
        [only] => Key::new(&write.partition, &only.sort),
        _ => Key::new(&write.partition, ""),
    };
    match request {
        Request::Read(read) => (false, Some(read.key.clone())),
        Request::Scan(scan) => (false, Some(Key::new(&scan.partition, ""))),
        Request::Contents(contents) => (false, Some(contents.key.clone())),
        Request::Write(write) => (true, Some(written(write))),
        Request::Load(_) | Request::Restore(_) => (true, None),
        Request::Strong(strong) => (!strong.action.is_read(), Some(strong.key.clone())),
        Request::InSession(session) => match &session.work {
            SessionWork::Read(read) => (false, Some(read.key.clone())),
            SessionWork::Scan(scan) => (false, Some(Key::new(&scan.partition, ""))),
            SessionWork::Write(write) => (true, Some(written(write))),
        },
        _ => (false, None),
    }
}

const PERIOD: Duration = Duration::from_millis(250);
const PER_PERIOD: u64 = 50;
const WINDOW: Duration = Duration::from_secs(10);
const MAX_SAMPLES: usize = 4_096;
/// The longest list of a report.
const MAX_REPORTED: usize = 100;
