//! The cases of the Redis front. The commands under way share one connection, as in a pipeline.

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, FromRedisValue, RedisResult, Value};

use super::client::{GET, LISTED, PUT};
use super::data::{KEYS, LARGE, SMALL, any_key, fill, key, text};
use super::meter::{Case, Meter};
use crate::cluster::Cluster;

pub struct Front {
    /// Database 0, with [`KEYS`] strings.
    strings: Database,
    /// Database 1, with collections and the keys that the cases write.
    others: Database,
}

struct Database(MultiplexedConnection);

impl Front {
    pub async fn start(cluster: &mut Cluster, token: &str) -> anyhow::Result<Self> {
        let url = format!("redis://:{token}@{}", cluster.serve("redis", token).await?);
        let strings = Database::open(format!("{url}/0")).await?;
        let others = Database::open(format!("{url}/1")).await?;
        let set = |at| strings.run(format!("SET {} {}", key(at), text(100)));
        fill(KEYS, set).await?;
        for (size, count) in [("small", SMALL), ("large", LARGE)] {
            let words = |word: fn(usize) -> String| Vec::from_iter((0..count).map(word)).join(" ");
            let scored = words(|at| format!("{} {}", fastrand::u32(..), key(at)));
            let fields = words(|at| format!("{} {}", key(at), text(20)));
            for line in [
                format!("RPUSH list-{size} {}", words(key)),
                format!("RPUSH log-{size} {}", words(key)),
                format!("SADD set-{size} {}", words(key)),
                format!("ZADD scores-{size} {scored}"),
                format!("HSET hash-{size} {fields}"),
            ] {
                others.run(line).await?;
            }
        }
        Ok(Self { strings, others })
    }

    pub async fn measure(&self, meter: &mut Meter) -> anyhow::Result<()> {
        let Self { strings, others } = self;
        let get = |_| strings.run(format!("GET {}", any_key(KEYS)));
        meter.measure(Case::new("Redis GET", GET), get).await?;

        let keys = || Vec::from_iter((0..100).map(|_| any_key(KEYS))).join(" ");
        let case = Case::new("a key of MGET", GET).each_of(100);
        let get_many = |_| strings.run(format!("MGET {}", keys()));
        meter.measure(case, get_many).await?;

        let case = Case::new("a key of SCAN", LISTED).each_of(KEYS);
        meter.measure(case, |_| strings.scan()).await?;
        for (name, line) in [("a key of KEYS", "KEYS *"), ("a key of DBSIZE", "DBSIZE")] {
            let case = Case::new(name, LISTED).each_of(KEYS);
            meter.measure(case, |_| strings.run(line.into())).await?;
        }

        for (large, small, line) in ON_COLLECTIONS {
            let run = |size| others.run(line.replace("SIZE", size));
            let case = Case::floor(small).few();
            meter.measure(case, |_| run("small")).await?;
            let case = Case::new(large, small).few();
            meter.measure(case, |_| run("large")).await?;
        }

        // The list keeps its length, as a log of the latest events does.
        let push = async |size, length| {
            others.run(format!("LPUSH log-{size} event")).await?;
            others.run(format!("LTRIM log-{size} 0 {length}")).await
        };
        let case = Case::floor("LPUSH and LTRIM at 20").few();
        meter.measure(case, |_| push("small", SMALL)).await?;
        let case = Case::new("LPUSH and LTRIM at 5,000", "LPUSH and LTRIM at 20").few();
        meter.measure(case, |_| push("large", LARGE)).await?;

        for (name, line) in WRITES {
            let line = |number| line.replace("KEY", &key(number));
            let write = |number| others.run(line(number).replace("TEXT", &text(100)));
            meter.measure(Case::new(name, PUT), write).await?;
        }
        Ok(())
    }
}

impl Database {
    async fn open(url: String) -> RedisResult<Self> {
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let client = redis::Client::open(url)?;
        let connection = client.get_multiplexed_async_connection_with_config(&config);
        Ok(Self(connection.await?))
    }

    async fn run(&self, line: String) -> RedisResult<Value> {
        self.ask(&line).await
    }

    async fn scan(&self) -> RedisResult<()> {
        let mut cursor = "0".to_owned();
        loop {
            let line = format!("SCAN {cursor} COUNT 500");
            (cursor, _) = self.ask::<(String, Value)>(&line).await?;
            if cursor == "0" {
                return Ok(());
            }
        }
    }

    async fn ask<T: FromRedisValue>(&self, line: &str) -> RedisResult<T> {
        let mut command = redis::Cmd::new();
        command.arg(Vec::from_iter(line.split(' ')));
        command.query_async(&mut self.0.clone()).await
    }
}

/// The names for a large and a small key, and the command.
const ON_COLLECTIONS: [(&str, &str, &str); 8] = [
    (
        "LRANGE 0 9 of 5,000",
        "LRANGE of 20",
        "LRANGE list-SIZE 0 9",
    ),
    ("LLEN of 5,000", "LLEN of 20", "LLEN list-SIZE"),
    ("SCARD of 5,000", "SCARD of 20", "SCARD set-SIZE"),
    ("SADD to 5,000", "SADD to 20", "SADD set-SIZE key-0000001"),
    (
        "ZRANGE 0 9 of 5,000",
        "ZRANGE of 20",
        "ZRANGE scores-SIZE 0 9",
    ),
    (
        "ZADD to 5,000",
        "ZADD to 20",
        "ZADD scores-SIZE 1 key-0000001",
    ),
    ("HGET of 5,000", "HGET of 20", "HGET hash-SIZE key-0000001"),
    (
        "HSET of 5,000",
        "HSET of 20",
        "HSET hash-SIZE key-0000001 value",
    ),
];
const WRITES: [(&str, &str); 4] = [
    ("Redis SET", "SET KEY TEXT"),
    ("Redis SET with an expiry", "SET KEY TEXT EX 3600"),
    ("Redis INCR", "INCR KEY"),
    ("Redis HSET", "HSET KEY field TEXT"),
];
