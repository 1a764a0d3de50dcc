//! Bad input, scripts that go too far, and a database that is full.

use std::time::Duration;

use anyhow::ensure;

use super::transactions::run;
use super::{Connection, Front, Reply, start};
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_input_gets_an_error_and_changes_nothing() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let mut slow = front.connect().await?;
    slow.write("*2\r\n$3\r\nDEL\r\n$1\r\n").await?;
    let long_line = "x".repeat(4_096);
    for input in [
        "*x\r\n",
        "*1\r\n+a\r\n",
        "*1\r\n$1\r\nabc",
        "*65\r\n",
        "*1\r\n$99999\r\n",
        &long_line,
    ] {
        let mut stranger = Connection::open(front.address).await?;
        stranger.write(input).await?;
        ensure!(
            stranger
                .receive()
                .await?
                .text()
                .starts_with("-ERR Protocol error")
        );
        ensure!(stranger.receive().await.is_err(), "it is still open");
    }
    let mut stranger = Connection::open(front.address).await?;
    stranger.expect("AUTH guess", "-WRONGPASS").await?;
    stranger.expect("HELLO 3", "-NOAUTH").await?;
    stranger.expect("GET k", "-NOAUTH").await?;

    let mut redis = front.connect().await?;
    let members: String = (0..10_001).map(|number| format!(" {number}")).collect();
    for (line, expected) in [
        ("SET k tea", "+OK"),
        (&format!("SET k {}", "x".repeat((1 << 20) + 1)), "-LIMIT"),
        (&format!("SET {} 1", "k".repeat(5_000)), "-LIMIT"),
        (&format!("HSET h {} 1", "f".repeat(256)), "-LIMIT"),
        (
            &format!("SADD s{members}"),
            "-LIMIT a hash or a set has at most",
        ),
        ("SET  1", "-LIMIT"),
        ("SET lock:k 1 EX 90000000", "-LIMIT"),
        ("LPOP jobs", "-UNSUPPORTED unknown command 'LPOP': pops"),
        ("JSON.GET k", "-UNSUPPORTED"),
        ("CLIENT TRACKING ON", "-UNSUPPORTED"),
        ("CONFIG GET save", "-ERR unknown command"),
        ("MULTI", "+OK"),
        ("DEL k", "+QUEUED"),
        ("EVAL return 2 a b", "-UNSUPPORTED"),
        ("EXEC", "-EXECABORT"),
        ("MULTI", "+OK"),
        ("DEL k", "+QUEUED"),
        ("SETNX other 1", "+QUEUED"),
        ("EXEC", "-EXECABORT a MULTI is atomic only for each key"),
        ("MULTI", "+OK"),
        ("EXISTS k", "+QUEUED"),
        ("GET other", "+QUEUED"),
        ("EXEC", "[:1 nil]"),
        ("KEYS *", "[k]"),
        ("SELECT 1", "+OK"),
        ("SET k cups", "+OK"),
        ("FLUSHDB", "+OK"),
        ("GET k", "nil"),
        ("SELECT 0", "+OK"),
        ("GET k", "tea"),
    ] {
        redis.expect(line, expected).await?;
    }
    // Commands that are committed together do not share the failure of one of them.
    let bad = format!("HSET h {} 1\r\n", "f".repeat(256));
    redis
        .write(format!("HSET h a 1\r\n{bad}HSET h b 2\r\n"))
        .await?;
    for expected in [":1", "-LIMIT", ":1"] {
        ensure!(redis.receive().await?.text().starts_with(expected));
    }
    ensure!(slow.receive().await?.text().contains("did not arrive"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_reaches_only_its_key_and_ends_at_its_limits() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let mut redis = front.connect().await?;
    let mut eval =
        async |script: &str| anyhow::Ok(redis.call(&["EVAL", script, "1", "k"]).await?.text());
    let forbidden = "io os debug package require dofile loadfile load loadstring getfenv setfenv \
                     getmetatable coroutine newproxy string.dump";
    for name in forbidden.split(' ') {
        let reply = eval(&format!("return type({name})")).await?;
        let is_missing = ["nonexistent global", "a script cannot use"].map(|it| reply.contains(it));
        ensure!(
            reply == "nil" || is_missing.contains(&true),
            "{name}: {reply}"
        );
    }
    for endless in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "local s = 'x' while true do s = s .. s end",
        "return string.rep('x', 2^30)",
        "return ('a'):rep(3000):find('.-.-.-.-.-b')",
        "local t = {} t[1] = t return t",
        "for i = 1, 1e9 do redis.call('set', KEYS[1], ('x'):rep(1e5)) end",
    ] {
        let reply = eval(&format!("redis.call('set', KEYS[1], 1) {endless}")).await?;
        ensure!(
            reply.contains("has reached its limit"),
            "{endless}: {reply}"
        );
    }
    for (script, expected) in [
        (
            "return redis.call('get', 'other')",
            "-UNSUPPORTED a script can use only KEYS[1]",
        ),
        (
            "return redis.call('del', KEYS[1], 'other')",
            "-UNSUPPORTED a script can use only KEYS[1]",
        ),
        (
            "return redis.call('flushdb')",
            "-UNSUPPORTED a script cannot call FLUSHDB",
        ),
        ("\u{1b}Lua", "-ERR"),
        ("local function f() return 1 + f() end return f()", "-ERR"),
        (
            "redis.call('set', KEYS[1], 1) redis.pcall('publish', 'news', 1) return 1",
            "-UNSUPPORTED unknown command 'PUBLISH'",
        ),
        ("string.left = 1 return redis.call('exists', KEYS[1])", ":0"),
        ("return type(string.left)", "nil"),
    ] {
        let reply = eval(script).await?;
        ensure!(reply.starts_with(expected), "{script}: {reply}");
    }
    let hash = redis.call(&["SCRIPT", "LOAD", "return 1"]).await?.text();
    ensure!(hash == "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
    redis.expect(&format!("EVALSHA {hash} 0"), ":1").await?;
    redis
        .expect(&format!("SCRIPT EXISTS {hash} 00"), "[:1 :0]")
        .await?;
    redis.expect("SCRIPT FLUSH", "+OK").await?;
    redis
        .expect(&format!("EVALSHA {hash} 0"), "-NOSCRIPT")
        .await?;
    redis
        .expect(
            &format!("EVALSHA {hash} 2 a b"),
            "-UNSUPPORTED a script takes one key",
        )
        .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_database_refuses_growth_but_expires_and_deletes() -> anyhow::Result<()> {
    let (cluster, front) = start(3).await?;
    cluster
        .run_line("bucket set redis-0 --max-size 1MiB")
        .await?
        .expect(0, &[])?;
    let mut redis = front.connect().await?;
    let large = "x".repeat(700_000);
    redis.expect("HSET cart tea 1 cups 2", ":2").await?;
    redis
        .expect(&format!("MSET a {large} b {large}"), "+OK")
        .await?;
    let until_set = async |expected: &str| {
        until(expected, async || {
            front
                .connect()
                .await
                .ok()?
                .expect("SET small 1", expected)
                .await
                .ok()
        })
        .await
    };
    until_set("-OOM the database has reached the limit").await?;
    for (line, expected) in [
        ("STRLEN a", ":700000"),
        ("EXPIRE a 1000", ":1"),
        ("HDEL cart tea", ":1"),
        ("SET lock:a 1", "+OK"),
        ("DEL b", ":1"),
    ] {
        redis.expect(line, expected).await?;
    }
    until_set("+OK").await?;
    cluster
        .run_line("bucket drop redis-0 --accept-data-loss")
        .await?
        .expect(0, &[])?;
    redis
        .expect(
            "GET small",
            "-REFUSED the bucket of this database was dropped",
        )
        .await?;
    until_set("+OK").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hash_beyond_one_read_is_counted_listed_and_deleted() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    // A test build needs about a second for each pass over these rows, which is the usual timeout.
    let front = Front::start_with(&cluster, "&timeout=30s", "").await?;
    let mut redis = front.connect().await?;
    redis.expect("SET small 1", "+OK").await?;
    let client = cluster.client_builder().timeout(Duration::from_secs(30));
    let hashes = client.connect().await?.bucket("redis-0");
    for (command, reply, value) in [("DEL views", ":1", "nil"), ("SET views v", "+OK", "v")] {
        // Each counter stands for one of the shares that restarts leave.
        for first in (0..21_000).step_by(500) {
            let count = hashes.map("views").update(|key| {
                for field in first..first + 500 {
                    key.map("c").counter(format!("{field:0200}")).add(1);
                }
            });
            count.await?;
        }
        redis.expect("HLEN views", ":21000").await?;
        redis.expect("KEYS v*", "[views]").await?;
        redis.expect(command, reply).await?;
        redis.expect("GET views", value).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_strong_key_lives_for_a_week_and_increments_do_not_prolong_it() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let mut redis = front.connect().await?;
    redis.expect("SET lock:week 1 EX 604800", "+OK").await?;
    redis.expect("SET lock:limit 1 PX 500", "+OK").await?;
    let mut increments = 0;
    while redis.ask("INCR lock:limit").await? != ":1" {
        increments += 1;
        ensure!(increments < 100_000, "the key does not expire");
    }
    redis.expect("TTL lock:limit", ":-1").await?;
    redis.expect("SET century 1 EX 3155760000", "+OK").await?;
    let days = redis.ask("TTL century").await?[1..].parse::<u64>()? / 86_400;
    ensure!((3_659..=3_660).contains(&days), "{days}");
    let left: u64 = redis.ask("TTL lock:week").await?[1..].parse()?;
    ensure!((600_000..=604_800).contains(&left), "{left}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hash_takes_10_000_fields_at_once_and_no_more_one_by_one() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let front = Front::start_with(&cluster, "&timeout=30s", "").await?;
    let mut redis = front.connect().await?;
    let pairs: String = (0..10_000).map(|field| format!(" f{field} 1")).collect();
    let names: String = (0..1_024).map(|field| format!(" f{field}")).collect();
    let full = "-LIMIT a hash or a set has at most";
    for (line, expected) in [
        (&*format!("HSET h{pairs}"), ":10000"),
        ("HSET h new 1", full),
        ("HINCRBY h new 1", full),
        ("HINCRBY h f7 1", ":2"),
        ("HDEL h f9999", ":1"),
        ("HSET h new 1", ":1"),
        ("HSET h newer 1", full),
        ("INCR h", "-WRONGTYPE"),
        ("SADD h 1", "-WRONGTYPE"),
        ("EXPIRE h 1000", ":1"),
        ("EXPIRE h 2000 NX", ":0"),
        (&format!("HDEL h{names}"), ":1024"),
        ("HMGET h f7 f5000", "[nil 1]"),
        ("HLEN h", ":8976"),
    ] {
        redis.expect(line, expected).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sorted_set_and_a_list_take_10_000_entries_and_no_more() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let front = Front::start_with(&cluster, "&timeout=30s", "--strong lock:").await?;
    let mut redis = front.connect().await?;
    let pairs: String = (0..10_000).map(|at| format!(" {at} m{at}")).collect();
    let items: String = (0..10_000).map(|at| format!(" {at}")).collect();
    let long = "m".repeat(4_096);
    let dialogue = format!(
        "ZADD key{pairs} = :10000; ZADD key 1 new = -LIMIT; ZADD key 0.5 m7 = :0; \
         ZRANK key m7 = :1; ZREMRANGEBYSCORE key 2 +inf = :9997; ZADD key 1 {long} = :1; \
         ZADD key 1 {long}m = -LIMIT; ZADD key INCR 1 m7 = -UNSUPPORTED; DEL key = :1; \
         RPUSH key{items} = :10000; LPUSH key new = -LIMIT; MULTI = +OK; LPUSH key new = +QUEUED; \
         LTRIM key 0 9999 = +QUEUED; EXEC = [:10001 +OK]; LINDEX key -1 = 9998; \
         SET key tea = +OK; TYPE key = +string"
    );
    for key in ["many", "lock:many"] {
        run(&mut redis, key, &dialogue).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_key_is_logged_and_can_be_replaced_and_scanned_in_slices() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        partition_bits: 0,
        ..Options::default()
    })
    .await?;
    let front = Front::start(&cluster).await?;
    let mut redis = front.connect().await?;
    let pairs = |numbers: std::ops::Range<u32>| {
        numbers
            .map(|number| format!(" {number} {number}"))
            .collect::<String>()
    };
    redis
        .expect(&format!("ZADD window{}", pairs(0..10_000)), ":10000")
        .await?;
    ensure!(std::fs::read_to_string(&front.log)?.contains("nears its limit"));
    for line in [
        "MULTI",
        "ZREMRANGEBYSCORE window 0 20000",
        &format!("ZADD window{}", pairs(10_000..20_000)),
        "EXPIRE window 900",
    ] {
        redis.ask(line).await?;
    }
    redis.expect("EXEC", "[:10000 :10000 :1]").await?;

    let script = "redis.call('DEL', KEYS[1]) return pcall(cjson.decode, '[NaN]')";
    ensure!(
        redis
            .call(&["EVAL", script, "1", "window"])
            .await?
            .text()
            .starts_with("-UNSUPPORTED")
    );
    redis
        .expect(&format!("MSET{}", pairs(0..999)), "+OK")
        .await?;
    let (mut cursor, mut count) = (0, 0);
    loop {
        let Reply::Many(_, reply) = redis
            .call(&["SCAN", &cursor.to_string(), "COUNT", "10"])
            .await?
        else {
            anyhow::bail!("SCAN has failed");
        };
        let Reply::Many(_, keys) = &reply[1] else {
            anyhow::bail!("SCAN has no keys");
        };
        cursor = reply[0].text().parse::<u64>()?;
        count += keys.len();
        ensure!(keys.len() < 300);
        if cursor == 0 {
            break;
        }
        ensure!((1 << 32..1 << 53).contains(&cursor));
    }
    ensure!(count == 1_000);
    cluster.finish()
}
