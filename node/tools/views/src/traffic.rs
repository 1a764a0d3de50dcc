//! The load of a cluster by node, bucket, client and key: what `starling top` prints, and what the
//! dashboard shows.

use std::collections::BTreeMap;

use bytesize::ByteSize;
use serde::Serialize;

use crate::bytes::JsonBytes;
use crate::fan_out::{NodeAnswer, ask_all_nodes, require_one};
use crate::text::{excerpt, group_digits};
use starling::wire::{TrafficReport, Usage};
use starling::{Client, Key};

/// The requests of the last ten seconds, estimated from samples. The busiest entries come first.
#[derive(Debug, Default, Serialize)]
pub struct Traffic {
    /// The version of this form: 1.
    pub v: u8,
    /// By the node that has coordinated them.
    pub nodes: Vec<Load>,
    /// By bucket.
    pub buckets: Vec<Load>,
    /// By certificate.
    pub clients: Vec<Load>,
    /// By key.
    pub keys: Vec<KeyLoad>,
    /// The nodes whose requests are not included.
    pub missing: Vec<MissingNode>,
}

/// The requests of a node, a bucket or a client.
#[derive(Debug, Serialize)]
pub struct Load {
    /// Its name.
    pub name: String,
    /// Its requests.
    #[serde(flatten)]
    pub rates: Rates,
}

/// The requests for a key.
#[derive(Debug, Serialize)]
pub struct KeyLoad {
    /// Its bucket.
    pub bucket: String,
    /// Its partition key; `None` without the right to read the bucket.
    pub key: Option<JsonBytes>,
    /// Its sort key.
    pub sort: Option<JsonBytes>,
    /// The client that sends the most of them to the busiest node.
    pub client: String,
    /// The requests of all clients.
    #[serde(flatten)]
    pub rates: Rates,
}

/// A node that has not reported.
#[derive(Debug, Serialize)]
pub struct MissingNode {
    /// Its name.
    pub name: String,
    /// Why not.
    pub error: String,
}

/// Requests per second.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Rates {
    /// Those that change nothing.
    pub reads_per_second: f64,
    /// The others.
    pub writes_per_second: f64,
    /// Those of both that were refused or have failed.
    pub failures_per_second: f64,
    /// The bytes of the requests and of their responses.
    pub bytes_per_second: f64,
}

impl Traffic {
    /// Asks all nodes, and keeps at most `limit` buckets, clients and keys.
    pub async fn collect(client: &Client, limit: usize) -> anyhow::Result<Self> {
        let answers = ask_all_nodes(client, Client::traffic).await;
        let mut traffic = Self::of(require_one(answers)?);
        traffic.buckets.truncate(limit);
        traffic.clients.truncate(limit);
        traffic.keys.truncate(limit);
        Ok(traffic)
    }

    fn of(answers: Vec<NodeAnswer<TrafficReport>>) -> Self {
        let mut traffic = Self {
            v: 1,
            ..Self::default()
        };
        let mut buckets = BTreeMap::<String, Rates>::new();
        let mut clients = BTreeMap::<String, Rates>::new();
        let mut keys = Vec::new();
        for (name, answer) in answers {
            let report = match answer {
                Ok(report) => report,
                Err(error) => {
                    let error = error.to_string();
                    traffic.missing.push(MissingNode { name, error });
                    continue;
                }
            };
            let rates = |usage| Rates::of(usage, report.window_ms);
            traffic.nodes.push(Load {
                name,
                rates: rates(report.total),
            });
            for (sums, named) in [
                (&mut buckets, report.buckets),
                (&mut clients, report.clients),
            ] {
                for (name, usage) in named {
                    sums.entry(name).or_default().add(rates(usage));
                }
            }
            keys.extend(report.keys.into_iter().map(|hot| (rates(hot.usage), hot)));
        }
        keys.sort_by(|a, b| a.0.busiest_first(b.0));
        let mut places = BTreeMap::<(String, Key), usize>::new();
        for (rates, hot) in keys {
            // Hidden keys cannot be told apart, so each node's entry stands alone.
            let next = traffic.keys.len();
            let named = hot.key.clone().map(|key| (hot.bucket.clone(), key));
            let place = named.map_or(next, |named| *places.entry(named).or_insert(next));
            match traffic.keys.get_mut(place) {
                Some(known) => known.rates.add(rates),
                None => traffic.keys.push(KeyLoad {
                    bucket: hot.bucket,
                    key: hot.key.as_ref().map(|key| JsonBytes::of(&key.partition)),
                    sort: hot.key.as_ref().map(|key| JsonBytes::of(&key.sort)),
                    client: hot.client,
                    rates,
                }),
            }
        }
        traffic.keys.sort_by(|a, b| a.rates.busiest_first(b.rates));
        let loads = |sums: BTreeMap<String, Rates>| {
            Vec::from_iter(sums.into_iter().map(|(name, rates)| Load { name, rates }))
        };
        traffic.buckets = loads(buckets);
        traffic.clients = loads(clients);
        for list in [
            &mut traffic.nodes,
            &mut traffic.buckets,
            &mut traffic.clients,
        ] {
            list.sort_by(|a, b| a.rates.busiest_first(b.rates));
        }
        traffic
    }
}

impl KeyLoad {
    /// Returns the key, unless it is hidden.
    pub fn to_key(&self) -> Option<Key> {
        let bytes = |part: &Option<JsonBytes>| part.as_ref()?.decode().ok();
        Some(Key::new(bytes(&self.key)?, bytes(&self.sort)?))
    }

    /// Returns the key on one line. The sort key follows a slash.
    pub fn key_text(&self) -> String {
        match self.to_key() {
            None => "(hidden)".to_owned(),
            Some(key) if key.sort.is_empty() => excerpt(&key.partition, KEY_WIDTH),
            Some(key) => format!(
                "{}/{}",
                excerpt(&key.partition, KEY_WIDTH),
                excerpt(&key.sort, KEY_WIDTH)
            ),
        }
    }
}

impl Rates {
    /// The headings for [`Rates::texts`].
    pub const HEADINGS: [&str; 4] = ["Reads/s", "Writes/s", "Failed/s", "Bytes/s"];

    fn of(usage: Usage, window_ms: u64) -> Self {
        let rate = |count: u64| (count as f64 * 10_000.0 / window_ms.max(1) as f64).round() / 10.0;
        Self {
            reads_per_second: rate(usage.reads),
            writes_per_second: rate(usage.writes),
            failures_per_second: rate(usage.failures),
            bytes_per_second: rate(usage.bytes),
        }
    }

    /// Returns the rates as people read them.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a rate is not negative, and its fraction is not shown"
    )]
    pub fn texts(self) -> [String; 4] {
        let text = |rate: f64| match rate {
            0.05..10.0 => format!("{rate:.1}"),
            _ => group_digits(rate.round() as u64),
        };
        [
            text(self.reads_per_second),
            text(self.writes_per_second),
            text(self.failures_per_second),
            ByteSize(self.bytes_per_second as u64).to_string(),
        ]
    }

    fn add(&mut self, other: Self) {
        self.reads_per_second += other.reads_per_second;
        self.writes_per_second += other.writes_per_second;
        self.failures_per_second += other.failures_per_second;
        self.bytes_per_second += other.bytes_per_second;
    }

    fn busiest_first(self, other: Self) -> std::cmp::Ordering {
        let requests = |rates: Self| rates.reads_per_second + rates.writes_per_second;
        requests(other).total_cmp(&requests(self))
    }
}

const KEY_WIDTH: usize = 60;
