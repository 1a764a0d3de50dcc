//! Callers have a key each, and use it at two Redis fronts in turns, while one node after the other
//! is paused or killed, also between a write and its replication. Every reply must be that of a
//! plain map.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use fastrand::Rng;
use futures_util::future::try_join_all;

use crate::redis::{Connection, Front};
use starling_tests::cluster::{Cluster, Options, Signal, until};
use starling_tests::environment::number;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_that_is_alone_on_its_key_sees_one_copy() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let fronts = [Front::start(&cluster).await?, Front::start(&cluster).await?];
    let progress = Progress::default();
    let callers = (0..CALLERS).map(|caller| take_turns(caller, &fronts, &progress));
    tokio::try_join!(try_join_all(callers), inject(&mut cluster, &progress))?;
    println!("{progress:?}");
    cluster.finish()
}

#[derive(Debug, Default)]
struct Progress {
    /// The checked replies of each caller.
    checked: [AtomicU64; CALLERS],
    failed: AtomicU64,
    is_over: AtomicBool,
}

impl Progress {
    /// Waits until every caller has got so many more replies.
    async fn wait_for(&self, more: u64) -> anyhow::Result<()> {
        let counts = || self.checked.iter().map(|checked| checked.load(SeqCst));
        let before: Vec<u64> = counts().collect();
        let has_enough = || counts().zip(&before).all(|(now, then)| now >= then + more);
        until("the callers go on", async || has_enough().then_some(())).await
    }
}

async fn inject(cluster: &mut Cluster, progress: &Progress) -> anyhow::Result<()> {
    let time = Duration::from_secs(number("STARLING_CHAOS_SECONDS").unwrap_or(0));
    let began = Instant::now();
    for round in (0..).take_while(|&round| round < 6 || began.elapsed() < time) {
        progress.wait_for(8).await?;
        if round % 2 == 0 {
            die_before_replicating(cluster, round % 3, progress).await?;
            continue;
        }
        let node = cluster.node(round % 3);
        node.signal(Signal::Stop)?;
        // The callers have given up on it, and have gone on at the others.
        progress.wait_for(8).await?;
        if round % 4 == 3 {
            node.kill()?;
            node.start()?;
            node.wait_ready().await?;
        } else {
            node.signal(Signal::Continue)?;
        }
    }
    progress.wait_for(8).await?;
    progress.is_over.store(true, SeqCst);
    Ok(())
}

/// Lets a node apply writes that no other gets, and keeps it down until the callers have gone on.
async fn die_before_replicating(
    cluster: &mut Cluster,
    at: usize,
    progress: &Progress,
) -> anyhow::Result<()> {
    let others = [(at + 1) % 3, (at + 2) % 3];
    for other in others {
        cluster.node(other).signal(Signal::Stop)?;
    }
    // It answers this after the writes that have reached it.
    cluster.node(at).wait_alive().await?;
    cluster.node(at).kill()?;
    // What it has sent to them is lost with their sockets.
    for other in others {
        cluster.node(other).kill()?;
        cluster.node(other).start()?;
    }
    progress.wait_for(8).await?;
    cluster.node(at).start()?;
    cluster.wait_ready().await
}

async fn take_turns(caller: usize, fronts: &[Front; 2], progress: &Progress) -> anyhow::Result<()> {
    let mut connections = [fronts[0].connect().await?, fronts[1].connect().await?];
    let mut random = Rng::with_seed(super::first_seed() ^ caller as u64);
    let mut key = Key::new(caller);
    while !progress.is_over.load(SeqCst) {
        let connection = &mut connections[random.usize(..2)];
        let (line, expected) = key.draw(&mut random);
        if check(connection, &line, &expected, &mut key.history).await? {
            progress.checked[caller].fetch_add(1, SeqCst);
        } else {
            // A write whose outcome is unknown overlaps all later ones.
            progress.failed.fetch_add(1, SeqCst);
            key = Key::new(key.number + CALLERS);
        }
    }
    Ok(())
}

/// Sends a command, and compares its reply. Returns false if it has failed.
async fn check(
    connection: &mut Connection,
    line: &str,
    expected: &str,
    history: &mut Vec<String>,
) -> anyhow::Result<bool> {
    let mut reply = connection.ask(line).await?;
    history.push(format!("{line} => {reply}"));
    if reply.starts_with("-ERR") || reply.starts_with("-TRYAGAIN") {
        return Ok(false);
    }
    if line.starts_with("TTL") && reply[1..].parse::<i64>().context(reply.clone())? > 0 {
        reply = EXPIRES.to_owned();
    }
    let recent = &history[history.len().saturating_sub(20)..];
    ensure!(reply == expected, "expected {expected}: {recent:#?}");
    Ok(true)
}

/// A string, a hash or a set, as one copy would have it. A string is a field without a name.
struct Key {
    number: usize,
    fields: BTreeMap<&'static str, i64>,
    expires: bool,
    history: Vec<String>,
}

impl Key {
    fn new(number: usize) -> Self {
        Self {
            number,
            fields: BTreeMap::new(),
            expires: false,
            history: Vec::new(),
        }
    }

    /// Draws a command and applies it. Returns it with its reply.
    fn draw(&mut self, random: &mut Rng) -> (String, String) {
        let key = format!("k{}", self.number);
        let exists = !self.fields.is_empty();
        let turn = match random.u32(..10) {
            0 | 1 => {
                self.fields.clear();
                (format!("DEL {key}"), flag(exists))
            }
            2 => {
                self.expires = true;
                (format!("EXPIRE {key} 100000"), flag(exists))
            }
            3 => (
                format!("PERSIST {key}"),
                flag(std::mem::take(&mut self.expires)),
            ),
            4 if self.expires => (format!("TTL {key}"), EXPIRES.to_owned()),
            4 => (format!("TTL {key}"), format!(":{}", i8::from(exists) - 2)),
            _ => self.draw_of_type(&key, random),
        };
        self.expires &= !self.fields.is_empty();
        turn
    }

    fn draw_of_type(&mut self, key: &str, random: &mut Rng) -> (String, String) {
        let kind = self.number % 3;
        let field = if kind == 0 {
            ""
        } else {
            ["a", "b"][random.usize(..2)]
        };
        let old = self.fields.get(field).copied();
        let shown = old.map_or("nil".to_owned(), |old| old.to_string());
        let (drawn, next) = (random.i64(1..1_000), old.unwrap_or(0) + 1);
        let (line, reply, new) = match (kind, random.u32(..4)) {
            (0, 0) => {
                self.expires = random.bool();
                let ttl = if self.expires { " EX 100000" } else { "" };
                (
                    format!("SET {key} {drawn}{ttl}"),
                    "+OK".to_owned(),
                    Some(drawn),
                )
            }
            (0, 1 | 2) => (format!("INCR {key}"), format!(":{next}"), Some(next)),
            (0, _) => (format!("GET {key}"), shown, old),
            (1, 0) => (
                format!("HSET {key} {field} {drawn}"),
                flag(old.is_none()),
                Some(drawn),
            ),
            (1, 1) => (
                format!("HINCRBY {key} {field} 1"),
                format!(":{next}"),
                Some(next),
            ),
            (1, 2) => (format!("HDEL {key} {field}"), flag(old.is_some()), None),
            (1, _) => (format!("HGET {key} {field}"), shown, old),
            (_, 0 | 1) => (format!("SADD {key} {field}"), flag(old.is_none()), Some(0)),
            (_, 2) => (format!("SREM {key} {field}"), flag(old.is_some()), None),
            (_, _) => (format!("SISMEMBER {key} {field}"), flag(old.is_some()), old),
        };
        self.fields.remove(field);
        self.fields.extend(new.map(|new| (field, new)));
        (line, reply)
    }
}

fn flag(is_set: bool) -> String {
    format!(":{}", u8::from(is_set))
}

/// A multiple of three, so that a caller stays with its type.
const CALLERS: usize = 24;

/// Stands for every time to live.
const EXPIRES: &str = "some seconds";
