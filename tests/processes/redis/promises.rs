//! What a front refuses because it would only seem to work.

use std::fs;

use anyhow::{Context, ensure};

use super::transactions::run;
use super::{Connection, Front, start, start_with};
use starling_tests::cluster::{Cluster, Options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_is_strong_or_refused_with_the_option_that_it_needs() -> anyhow::Result<()> {
    let (cluster, front) = start_with(1, "--strong mutex:").await?;
    let mut redis = front.connect().await?;
    for (key, option) in [
        ("lock:secret", "--strong lock: "),
        (":1:lock:secret", "--strong-pattern '*:lock:*' "),
        ("secret_LOCK", "--strong-pattern '*_LOCK' "),
    ] {
        let refusal = format!("-REFUSED this lock needs {option}");
        for command in TAKES {
            let reply = redis.ask(&command.replace("key", key)).await?;
            ensure!(reply.starts_with(&refusal), "{command}: {reply}");
        }
        let queued = "MULTI = +OK; SETNX key 1 = -REFUSED; EXEC = -EXECABORT";
        let watched = "WATCH key = +OK; MULTI = +OK; SET key 1 = +QUEUED; EXEC = -REFUSED";
        let no_lock = "SET key 1 = +OK; SET key 2 XX = +OK; GETEX key EX 99 = 2; GETDEL key = 2";
        for dialogue in [queued, watched, "EXISTS key = :0", no_lock] {
            run(&mut redis, key, dialogue).await?;
        }
    }
    for key in ["mutex:job", "clock:1", "session:k3lock9x"] {
        for command in TAKES {
            let reply = redis.ask(&command.replace("key", key)).await?;
            ensure!(!reply.starts_with('-'), "{command} on {key}: {reply}");
            run(&mut redis, key, "DEL key = :1").await?;
        }
    }
    ensure!(!fs::read_to_string(&front.log)?.contains("secret"));
    ensure!(lock_like_redisson(&mut redis).await?.contains("Redisson"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_multi_writes_several_keys_only_where_that_is_allowed() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let mut redis = front.connect().await?;
    run(&mut redis, "", TRANSFER).await?;
    let refusal = redis.ask("EXEC").await?;
    ensure!(refusal.starts_with("-EXECABORT") && refusal.contains("--allow-partial-multi"));
    for dialogue in [
        "MULTI = +OK; MSET a 1 b 1 = +QUEUED; EXEC = -EXECABORT; EXISTS a b = :0",
        "MULTI = +OK; INCR c = +QUEUED; INCR c = +QUEUED; GET a = +QUEUED; EXEC = [:1 :2 nil]",
    ] {
        run(&mut redis, "", dialogue).await?;
    }
    let allowing = Front::start_with(&cluster, "", "--strong lock: --allow-partial-multi").await?;
    let transfer = format!("{TRANSFER}; EXEC = [:-5 :5]");
    run(&mut allowing.connect().await?, "", &transfer).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_front_does_not_start_with_a_name_that_is_not_strict_until_it_is_made_so()
-> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    // The settings as 0.6.0 stores them.
    for line in [
        "bucket create redis-settings",
        "put redis-settings upgraded ''",
        r#"put redis-settings strong-prefixes {"patterns":[],"prefixes":[]}"#,
    ] {
        cluster.run_line(line).await?.expect(0, &[])?;
    }
    let start = async |options| Front::start_with(&cluster, "", options).await;
    // The second refusal shows that the first one has stored no mark.
    for _ in 0..2 {
        is_refused(start("").await, "start one front with --strict")?;
    }
    for options in ["--strict", ""] {
        let front = start(options).await?;
        let unsafe_uses = format!("SETNX lock:a 1 = -REFUSED; {TRANSFER}; EXEC = -EXECABORT");
        run(&mut front.connect().await?, "", &unsafe_uses).await?;
    }
    // This is what the restore of an old backup does.
    let undo = cluster.run_line("put redis-settings upgraded ''").await?;
    undo.expect(0, &[])?;
    is_refused(start("").await, "are not strict")?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_front_rewrites_the_plain_list_of_prefixes_that_0_2_0_has_stored() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    client.create_bucket("redis-settings").await?;
    let settings = client.bucket("redis-settings");
    settings.put("strong-prefixes", r#"["lock:"]"#).await?;
    let other = Front::start_with(&cluster, "", "--strong lock: --strong-pattern *_LOCK").await;
    is_refused(other, "stop all fronts")?;

    let unconfirmed = Front::start_with(&cluster, "", "--strong lock:").await;
    is_refused(unconfirmed, "--strict")?;
    ensure!(settings.get("strong-prefixes").await?.siblings() == [r#"["lock:"]"#]);

    let front = Front::start_with(&cluster, "", "--strong lock: --strict").await?;
    let dialogue = "ZADD scores 1 a = :1; RPUSH log a = :1; SETNX other 1 = :1";
    run(&mut front.connect().await?, "", dialogue).await?;
    let stored = settings.get("strong-prefixes").await?;
    ensure!(stored.siblings() == [r#"{"patterns":[],"prefixes":["lock:"]}"#]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_strong_keys_are_refused_while_they_would_hide_keys() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let keys = "SET lock:a 1 = +OK; SELECT 3 = +OK; SET id:order 5000 = +OK";
    run(&mut front.connect().await?, "", keys).await?;
    drop(front);
    let change = async |options| {
        let deleted = cluster.run_line("delete redis-settings strong-prefixes");
        deleted.await?.expect(0, &[])?;
        Front::start_with(&cluster, "", options).await
    };
    for (options, hidden) in [
        ("--strong lock: --strong id:", "redis-3, such as id:order"),
        ("--strong lock: --strong-pattern *der", "id:order"),
        ("--strong job:", "redis-0-strong, such as lock:a"),
        ("", "lock:a"),
    ] {
        is_refused(change(options).await, hidden)?;
    }
    let front = change("--strong lock: --strong job:").await?;
    let dialogue = "SETNX mutex 1 = -REFUSED; SELECT 3 = +OK; INCR id:order = :5001";
    run(&mut front.connect().await?, "", dialogue).await?;
    drop(front);
    let front = change("--strong id: --accept-hidden-keys").await?;
    let dialogue = "SELECT 3 = +OK; INCR id:order = :1";
    run(&mut front.connect().await?, "", dialogue).await?;
    cluster.finish()
}

/// Takes a strong lock with the commands and the name of a holder that Redisson uses.
async fn lock_like_redisson(redis: &mut Connection) -> anyhow::Result<String> {
    let script = "if redis.call('hexists', KEYS[1], ARGV[1]) == 1 then \
                  return redis.call('pttl', KEYS[1]) end \
                  redis.call('hset', KEYS[1], ARGV[1], 1) redis.call('pexpire', KEYS[1], 30000)";
    let holder = "3f2b8c1e-7a54-4d09-b6e3-91c0d2a4f587:42:write";
    let reply = redis
        .call(&["EVAL", script, "1", "mutex:r", holder])
        .await?;
    Ok(reply.text())
}

const TAKES: [&str; 5] = [
    "SET key token NX PX 900000",
    "SETNX key 1",
    "GETSET key 1",
    "HSETNX key holder 1",
    "EVAL return(redis.call('set',KEYS[1],1,'nx')) 1 key",
];
const TRANSFER: &str = "MULTI = +OK; DECRBY a 5 = +QUEUED; INCRBY b 5 = +QUEUED";

fn is_refused(started: anyhow::Result<Front>, why: &str) -> anyhow::Result<()> {
    let error = started.err().context("the front has started")?.to_string();
    ensure!(error.contains(why), "{error}");
    Ok(())
}
