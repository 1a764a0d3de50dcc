//! Commands that read only a part of a key get the replies that the whole key would give.

use anyhow::{Context, ensure};
use fastrand::Rng;

use super::{Connection, Front, Reply, start};
use starling_tests::cluster::{Cluster, fetch};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parts_of_a_key_give_the_replies_of_the_whole_key() -> anyhow::Result<()> {
    let (cluster, first) = start(3).await?;
    let second = Front::start(&cluster).await?;
    let mut fronts = [first.connect().await?, second.connect().await?];
    compare_with_whole_key(&mut fronts).await?;
    push_at_once(&mut fronts).await?;
    send_little(&cluster, &mut fronts[0]).await?;
    read_in_a_pipeline(&mut fronts[0]).await?;
    cluster.finish()
}

/// Runs the same commands on two keys. `STRLEN` makes a transaction read all of the second one.
async fn compare_with_whole_key(fronts: &mut [Connection; 2]) -> anyhow::Result<()> {
    let seed = std::env::var("STARLING_REDIS_SEED").map_or(Ok(1), |seed| seed.parse())?;
    let mut random = Rng::with_seed(seed);
    for round in 0..360 {
        let forms = [LISTS, LISTS, SORTED_SETS, HASHES, SETS, SORTED_SETS][round / 20 % 6];
        let mut lines = Vec::new();
        if round % 20 == 0 {
            lines.extend(["DEL key".to_owned(), fill(forms[0], &mut random)]);
        }
        for _ in 0..random.usize(1..4) {
            let forms = match random.u8(..20) {
                0 => [LISTS, HASHES, SETS, SORTED_SETS, KEYS][random.usize(..5)],
                _ => forms,
            };
            lines.push(fill(forms[random.usize(..forms.len())], &mut random));
        }
        let redis = &mut fronts[random.usize(..2)];
        let mut replies = Vec::new();
        if random.bool() {
            if random.bool() {
                redis.expect("WATCH part", "+OK").await?;
            }
            replies = transact(redis, "part", &lines).await?;
        } else {
            for line in &lines {
                let line = line.replace("key", "part");
                replies.push(redis.call(&Vec::from_iter(line.split(' '))).await?);
            }
        }
        lines.push("STRLEN key".to_owned());
        let mut expected = transact(redis, "whole", &lines).await?;
        expected.pop();
        ensure!(replies == expected, "{lines:?}: {replies:?}, {expected:?}");
        if round % 5 == 4 {
            let all = [
                "LRANGE key 0 -1",
                "HGETALL key",
                "SMEMBERS key",
                "ZRANGE key 0 -1",
            ];
            let all = all.map(str::to_owned);
            let own = transact(redis, "part", &all).await?;
            ensure!(own == transact(redis, "whole", &all).await?, "{round}");
        }
    }
    Ok(())
}

async fn transact(
    redis: &mut Connection,
    key: &str,
    lines: &[String],
) -> anyhow::Result<Vec<Reply>> {
    redis.expect("MULTI", "+OK").await?;
    for line in lines {
        redis.expect(&line.replace("key", key), "+QUEUED").await?;
    }
    match redis.call(&["EXEC"]).await? {
        Reply::Many(_, replies) => Ok(replies),
        other => anyhow::bail!("{lines:?}: {other:?}"),
    }
}

/// Replaces the placeholders of a form. `names` and `pairs` stand for up to 60 entries.
fn fill(form: &str, random: &mut Rng) -> String {
    let mut words = Vec::new();
    for word in form.split(' ') {
        match word {
            "name" => words.push(random.u32(..60).to_string()),
            "names" | "pairs" => {
                let count = random.usize(1..60) * if word == "pairs" { 2 } else { 1 };
                words.extend((0..count).map(|_| random.u32(..60).to_string()));
            }
            "near" => words.push(random.i64(-6..6).to_string()),
            "index" if random.u8(..10) == 0 => {
                let odd = ["x", "9223372036854775807", "-9223372036854775808"];
                words.push(odd[random.usize(..odd.len())].to_owned());
            }
            "index" => words.push(random.i64(-70..70).to_string()),
            _ => words.push(word.to_owned()),
        }
    }
    words.join(" ")
}

/// Each push of two fronts gets a length of its own, and its item ends up at that place.
async fn push_at_once([first, second]: &mut [Connection; 2]) -> anyhow::Result<()> {
    let push = async |redis: &mut Connection, front: &str| {
        let mut pushed = Vec::new();
        for number in 0..25 {
            let item = format!("{front}{number}");
            let length = redis.ask(&format!("RPUSH shared {item}")).await?;
            pushed.push((length[1..].parse::<usize>().context(length)?, item));
        }
        anyhow::Ok(pushed)
    };
    let both = tokio::try_join!(push(first, "a"), push(second, "b"))?;
    let mut pushed = [both.0, both.1].concat();
    pushed.sort();
    ensure!(pushed.iter().map(|it| it.0).eq(1..=50), "{pushed:?}");
    let items = Vec::from_iter(pushed.into_iter().map(|it| it.1)).join(" ");
    first
        .expect("LRANGE shared 0 -1", &format!("[{items}]"))
        .await
}

/// The reads of a pipeline wait together, so they may share a request.
async fn read_in_a_pipeline(redis: &mut Connection) -> anyhow::Result<()> {
    for key in 0..8 {
        let line = format!("RPUSH list{key} {key} a b c d e f g h {key}");
        redis.expect(&line, ":10").await?;
    }
    for (line, expected) in [
        ("LRANGE list# 0 1", "[# a]"),
        ("LINDEX list# -1", "#"),
        ("LLEN list#", ":10"),
    ] {
        let keys = (0..8).map(|key| key.to_string());
        let lines = keys.clone().map(|key| line.replace('#', &key) + "\r\n");
        redis.write(lines.collect::<String>()).await?;
        for key in keys {
            let reply = redis.receive().await?.text();
            ensure!(reply == expected.replace('#', &key), "{line}: {reply}");
        }
    }
    Ok(())
}

/// The nodes answer with a small part of a key of 100 KB.
async fn send_little(cluster: &Cluster, redis: &mut Connection) -> anyhow::Result<()> {
    let sent = async || {
        let mut sum = 0;
        for node in cluster.nodes() {
            let (_, text) = fetch(node.http(), "/metrics").await?;
            let mut lines = text.lines();
            let bytes = lines.find_map(|line| line.strip_prefix("starling_sent_bytes_total "));
            sum += bytes.context("the metric")?.parse::<u64>()?;
        }
        anyhow::Ok(sum)
    };
    let names = Vec::from_iter((0..500).map(|number| format!("{number:0200}")));
    for (command, before_name, lines) in [
        ("RPUSH", " ", &["LRANGE k 0 9", "LINDEX k -2", "LLEN k"][..]),
        ("RPUSH", " ", &["LPUSH k a", "LTRIM k 0 499", "WATCH k"]),
        ("SADD", " ", &["SCARD k"]),
        (
            "ZADD",
            " 1 ",
            &["ZCARD k", "ZRANGE k 0 9", "ZREVRANGE k 1 5"],
        ),
    ] {
        redis.ask("DEL k").await?;
        let entries = names.join(before_name);
        let line = format!("{command} k{before_name}{entries}");
        redis.expect(&line, ":500").await?;
        for line in lines {
            // An owner that lacks the last write makes the front read the whole key.
            let mut tries = 0..50;
            loop {
                let before = sent().await?;
                let reply = redis.ask(line).await?;
                ensure!(!reply.starts_with('-'), "{line}: {reply}");
                if sent().await? - before < 20_000 {
                    break;
                }
                ensure!(tries.next().is_some(), "{line} reads the whole key");
            }
        }
        redis.expect("UNWATCH", "+OK").await?;
    }
    Ok(())
}

/// The first form of each type fills a key.
const LISTS: &[&str] = &[
    "RPUSH key names",
    "LPUSH key name name",
    "RPUSH key name",
    "LLEN key",
    "LRANGE key near near",
    "LRANGE key index index",
    "LRANGE key 0 name",
    "LRANGE key index -1",
    "LINDEX key near",
    "LINDEX key index",
    "LTRIM key 0 name",
    "LTRIM key 2 -2",
    "LTRIM key index -1",
    "PERSIST key",
];
const HASHES: &[&str] = &[
    "HSET key pairs",
    "HINCRBY key name near",
    "HINCRBY key near 1",
    "HDEL key name near",
    "HDEL key names",
    "HLEN key",
    "HLEN key",
];
const SETS: &[&str] = &[
    "SADD key names",
    "SADD key name",
    "SREM key names",
    "SCARD key",
];
const SORTED_SETS: &[&str] = &[
    "ZADD key pairs",
    "ZADD key 1 name",
    "ZREM key names",
    "ZCARD key",
    "ZADD key near name -inf name",
    "ZRANGE key near near WITHSCORES",
    "ZRANGE key index index REV",
    "ZREVRANGE key near near",
    "ZRANGE key 0 name",
    "ZSCORE key name",
];
const KEYS: &[&str] = &[
    "DEL key",
    "SET key 1",
    "EXPIRE key 0",
    "EXPIRE key 1000",
    "TYPE key",
];
