//! `starling redis-move`, with real servers.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use anyhow::{Context, ensure};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::server::{REDIS, Server, VALKEY};
use super::transactions::run;
use super::{Connection, Front, Reply, TOKEN, start};
use starling_tests::cluster::{Cluster, PATIENCE, Port, Signal, starling, until};

/// A command that goes on, and prints its progress as JSON.
pub(super) struct Running {
    pub(super) process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_procedure_of_the_manual_loses_nothing_under_load() -> anyhow::Result<()> {
    let (cluster, front) = start(3).await?;
    let Some(redis) = Server::start(REDIS, cluster.directory(), "").await? else {
        return Ok(());
    };
    Box::pin(follow_the_manual(&cluster, &front, &redis, None)).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_procedure_of_the_manual_loses_nothing_at_a_replica() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(redis) = Server::start(REDIS, cluster.directory(), "").await? else {
        return Ok(());
    };
    let replica = redis.replica(REDIS, cluster.directory()).await?;
    Box::pin(follow_the_manual(&cluster, &front, &redis, Some(&replica))).await?;
    cluster.finish()
}

fn steps_of_the_manual(from: &Server, to: &Server) -> Vec<String> {
    let manual = include_str!("../../../docs/redis.md");
    let lines = manual
        .lines()
        .filter_map(|line| line.strip_prefix("$ starling "))
        .filter(|line| line.starts_with("redis-move "));
    let lines = lines.map(|line| {
        let server = if line.contains("--to") { to } else { from };
        line.replace(
            "redis://old:6379 --password-file password",
            &server.options(),
        )
    });
    lines.collect()
}

async fn follow_the_manual(
    cluster: &Cluster,
    front: &Front,
    redis: &Server,
    replica: Option<&Server>,
) -> anyhow::Result<()> {
    let from = replica.unwrap_or(redis);
    let [check, follow, finish, back] = &steps_of_the_manual(from, redis)[..] else {
        anyhow::bail!("the manual has other steps");
    };
    let mut source = redis.connect().await?;
    run(&mut source, "flushed", "SELECT 5 = +OK; SET key 1 = +OK").await?;
    let is_stopped = AtomicBool::new(false);
    let load = async {
        let mut connection = redis.connect().await?;
        let mut random = fastrand::Rng::with_seed(1);
        while !is_stopped.load(SeqCst) {
            change_something(&mut connection, &mut random).await?;
            front.connect().await?.ask("GET k1").await?;
        }
        if replica.is_some() {
            connection.expect("WAIT 1 30000", ":1").await?;
        }
        anyhow::Ok(())
    };
    let operator = async {
        cluster
            .run_line(check)
            .await?
            .expect(0, &["nothing that was seen"])?;
        let mut follower = Running::start(cluster, follow)?;
        follower.until("following").await?;
        let kill = format!("CLIENT KILL LADDR {}", from.tls.address());
        for (server, accident) in [(redis, "SWAPDB 3 5"), (redis, "FLUSHDB"), (from, &*kill)] {
            let mut connection = server.connect().await?;
            connection.expect("SELECT 5", "+OK").await?;
            connection.ask(accident).await?;
            follower.until("comparing").await?;
            follower.until("following").await?;
        }
        // The follower is left running, but does not notice in time that it was replaced.
        let id = follower.process.id().context("it has ended")?;
        Signal::Stop.send(id)?;
        let mut finisher = Running::start(cluster, finish)?;
        finisher.until("ready").await?;
        is_stopped.store(true, SeqCst);
        anyhow::Ok((follower, finisher))
    };
    let ((), (follower, mut finisher)) = tokio::try_join!(load, operator)?;
    finisher.press_enter().await?;
    ensure!(finisher.process.wait().await?.success());
    let moved = contents(&mut redis.connect().await?).await?;
    ensure!(moved.len() > 20 && moved == contents(&mut front.connect().await?).await?);
    switch_over_and_back(cluster, front, source, follower, [follow, back]).await
}

/// Checks that no copy overwrites the application, not even the paused `follower`, and moves back.
async fn switch_over_and_back(
    cluster: &Cluster,
    front: &Front,
    mut source: Connection,
    mut follower: Running,
    [follow, back]: [&String; 2],
) -> anyhow::Result<()> {
    let mut application = front.connect().await?;
    run(
        &mut application,
        "",
        "SET k1 new = +OK; SET lock:1 new = +OK; SET fresh 1 = +OK",
    )
    .await?;
    application.ask("DEL k2").await?;
    run(
        &mut source,
        "",
        "SELECT 0 = +OK; MSET k1 old k2 old lock:1 old = +OK",
    )
    .await?;
    Signal::Continue.send(follower.process.id().context("it has ended")?)?;
    ensure!(!follower.process.wait().await?.success());
    for again in [follow, &format!("{follow} --replace")] {
        cluster
            .run_line(again)
            .await?
            .expect(1, &["the move was finished"])?;
    }
    run(
        &mut application,
        "",
        "MGET k1 k2 lock:1 fresh = [new nil new 1]",
    )
    .await?;

    cluster
        .run_line(&back.replace(" --replace", ""))
        .await?
        .expect(1, &["Redis has keys"])?;
    cluster.run_line(back).await?.expect(0, &[])?;
    ensure!(contents(&mut source).await? == contents(&mut application).await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_lists_what_it_cannot_take_and_never_overwrites_the_application()
-> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(valkey) = Server::start(VALKEY, cluster.directory(), "--databases 20").await? else {
        return Ok(());
    };
    let (mut source, mut target) = (valkey.connect().await?, front.connect().await?);
    let step = async |words: &str| {
        cluster
            .run_line(&format!("redis-move {words} --from {}", valkey.options()))
            .await
    };
    let keys = "SET visits 11 EX 1000 = +OK; RPUSH recent a b a = :3; SET lock:a 1 = +OK; \
                XADD jobs 1-1 a b = 1-1; HSET cart tea 1 = :1; \
                HEXPIRE cart 900 FIELDS 1 tea = [:1]; \
                SETRANGE large 2000000 x = :2000001; SET lock:long 1 EX 90000000 = +OK; \
                SETRANGE lock:large 1048575 x = :1048576; \
                SELECT 17 = +OK; SET far 1 = +OK; SELECT 0 = +OK; MULTI = +OK; DISCARD = +OK";
    run(&mut source, "", keys).await?;
    let misfits = [
        "stream",
        "time to live of its own",
        "more than 1 MiB",
        "database 17",
    ];
    let checked = step("check").await?;
    checked.expect(2, &[&misfits[..], &["XADD, 1 call:", "space"]].concat())?;
    checked.expect(2, &["--allow-partial-multi", "needs --strong lock:"])?;

    let back = format!("redis-move copy --replace --to {}", valkey.options());
    cluster
        .run_line(&back)
        .await?
        .expect(1, &["Starling has no keys"])?;
    target.expect("SET own 1", "+OK").await?;
    step("copy")
        .await?
        .expect(1, &["keys that are not from this Redis"])?;
    let changes = source.ask("INFO persistence").await?;
    let listed = [&misfits[..], &["lock:long", "3 keys written, 1 deleted"]].concat();
    step("copy --replace").await?.expect(1, &listed)?;
    step("copy").await?.expect(1, &["6 not copied"])?;
    ensure!(
        source.ask("INFO persistence").await? == changes,
        "the source was written"
    );
    run(
        &mut target,
        "",
        "MGET visits own = [11 nil]; LRANGE recent 0 -1 = [a b a]",
    )
    .await?;
    let ttl: u32 = target.ask("TTL visits").await?[1..].parse()?;
    ensure!((1..=1_005).contains(&ttl), "{ttl}");
    cluster
        .run_line("keys redis-0-strong")
        .await?
        .expect(0, &["lock:a"])?;
    step("finish").await?.expect(1, &["--accept-data-loss"])?;
    cluster.run_line(&back).await?.expect(1, &["use --from"])?;

    // The application is switched over without a finish, and a user logs out.
    run(&mut target, "", "INCR visits = :12; DEL recent = :1").await?;
    for words in ["copy", "copy --follow", "finish --accept-data-loss"] {
        step(words)
            .await?
            .expect(1, &["an application has written"])?;
    }
    run(&mut target, "", "GET visits = 12; EXISTS recent = :0").await?;
    step("copy --missing")
        .await?
        .expect(1, &["1 key written, 0 deleted, 1 unchanged", "kept 1 key"])?;
    run(&mut target, "", "GET visits = 12; EXISTS recent = :1").await?;

    cluster
        .run_line(&back.replace("--replace", "--missing"))
        .await?
        .expect(0, &["0 keys written, 0 deleted, 2 unchanged", "kept 1 key"])?;
    source.expect("GET visits", "11").await?;
    cluster
        .run_line(&back)
        .await?
        .expect(0, &["1 key written"])?;
    run(
        &mut source,
        "",
        "GET visits = 12; EXISTS jobs cart large lock:long lock:large = :5",
    )
    .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_stops_at_the_first_write_and_a_finish_waits_for_the_writers()
-> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(valkey) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let line = |words| format!("redis-move {words} --from {}", valkey.options());
    let (finish, mut source) = (line("finish"), valkey.connect().await?);
    let writer = async {
        // A connection of its own, because the writer may be dropped before it has read a reply.
        let mut source = valkey.connect().await?;
        loop {
            source.ask("INCR visits").await?;
            front.connect().await?.ask("GET visits").await?;
        }
    };
    tokio::select! {
        finished = cluster.run_line(&finish) => finished?.expect(1, &["keys still change"])?,
        failed = writer => return failed,
    }
    let mut without_input = Running::start(&cluster, &line("finish --wait"))?;
    drop(without_input.process.stdin.take());
    ensure!(!without_input.process.wait().await?.success());
    let mut follower = Running::start(&cluster, &line("copy --follow"))?;
    source.expect("SET visits old", "+OK").await?;
    until_value(&front, "old").await?;
    source.expect("XADD jobs 1-1 a b", "1-1").await?;
    follower.until(r#""refused":1"#).await?;
    source.expect("DEL jobs", ":1").await?;
    follower.until(r#""refused":0"#).await?;
    front
        .connect()
        .await?
        .expect("SET visits new", "+OK")
        .await?;
    source.expect("DEL visits", ":1").await?;
    ensure!(!follower.process.wait().await?.success());
    front.connect().await?.expect("GET visits", "new").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_restarts_without_its_keys_does_not_empty_the_copy() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(mut valkey) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let options = valkey.options();
    let line = |words| format!("redis-move {words} --from {options}");
    let keys = "MSET a 1 b 1 visits old = +OK; SAVE = +OK";
    run(&mut valkey.connect().await?, "", keys).await?;
    let mut follower = Running::start(&cluster, &line("copy --follow"))?;
    follower.until("following").await?;
    valkey.restart().await?;
    valkey
        .connect()
        .await?
        .expect("SET visits new", "+OK")
        .await?;
    until_value(&front, "new").await?;

    std::fs::remove_file(cluster.directory().join("dump.rdb"))?;
    valkey.restart().await?;
    valkey.connect().await?.expect("SET fresh 1", "+OK").await?;
    ensure!(!follower.process.wait().await?.success());
    for words in ["copy", "finish"] {
        cluster
            .run_line(&line(words))
            .await?
            .expect(1, &["Redis has restarted"])?;
    }
    front
        .connect()
        .await?
        .expect("MGET a visits", "[1 new]")
        .await?;
    let replaced = cluster.run_line(&line("copy --replace")).await?;
    replaced.expect(0, &["1 key written, 3 deleted"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_mode_and_wrong_logins_are_refused_without_showing_the_password()
-> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let bus = Port::reserve()?;
    let options = format!(
        "--cluster-enabled yes --cluster-port {}",
        bus.address().port()
    );
    let Some(valkey) = Server::start(VALKEY, directory.path(), &options).await? else {
        return Ok(());
    };
    let options = valkey.options();
    let in_url = options
        .replace("--password-file password", "")
        .replace("//", "//:wrong-secret@");
    for (options, says) in [
        (&*options, "is in cluster mode"),
        (&in_url, "cannot be used"),
        (
            &options.replace("--password-file password", ""),
            "pass --password-file",
        ),
        (
            &options.replace("--redis-ca redis.pem", ""),
            "cannot be used",
        ),
        ("http://:wrong-secret@old", "must be like"),
    ] {
        let mut command = Command::new(starling()?);
        command
            .args(["redis-move", "check", "--from"])
            .args(options.split_whitespace());
        let error = String::from_utf8(command.current_dir(&directory).output().await?.stderr)?;
        ensure!(
            error.contains(says) && !error.contains("secret") && !error.contains(TOKEN),
            "{error}"
        );
    }
    Ok(())
}

impl Running {
    pub(super) fn start(cluster: &Cluster, line: &str) -> anyhow::Result<Self> {
        let mut process = Command::new(starling()?)
            .args(line.split(' '))
            .args(["--json", "--seed", &cluster.url()])
            .current_dir(cluster.directory())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        Ok(Self { process, lines })
    }

    pub(super) async fn press_enter(&mut self) -> anyhow::Result<()> {
        let mut input = self.process.stdin.take().context("its input is closed")?;
        Ok(input.write_all(b"\n").await?)
    }

    pub(super) async fn until(&mut self, event: &str) -> anyhow::Result<()> {
        let next = async {
            while !self
                .lines
                .next_line()
                .await?
                .context("it has ended")?
                .contains(event)
            {}
            Ok(())
        };
        tokio::time::timeout(PATIENCE, next)
            .await
            .with_context(|| format!("no {event}"))?
    }
}

async fn until_value(front: &Front, value: &str) -> anyhow::Result<()> {
    until("the key is copied", async || {
        front
            .connect()
            .await
            .ok()?
            .expect("GET visits", value)
            .await
            .ok()
    })
    .await
}

/// Each name keeps one type until it is deleted, so most commands succeed.
async fn change_something(
    redis: &mut Connection,
    random: &mut fastrand::Rng,
) -> anyhow::Result<()> {
    let (number, value) = (random.usize(..40), random.u8(..9));
    let key = format!("{}{number}", if number % 7 == 1 { "lock:" } else { "k" });
    let line = match (random.u8(..10), number % 5) {
        (0, _) => format!("DEL {key}"),
        (1, _) => format!("EXPIRE {key} 100000"),
        (2, _) => format!("SELECT {}", value % 2 * 3),
        (_, 0) => format!("INCR {key}"),
        (_, 1) => format!("HSET {key} f{} {value}", value % 3),
        (_, 2) => format!("SADD {key} {value}"),
        (_, 3) => format!("ZADD {key} {value}.5 m{}", value % 3),
        _ => format!("LPUSH {key} {value}"),
    };
    redis.ask(&line).await.map(drop)
}

/// Returns the value of every key, and whether it expires. It leaves database 0 selected.
async fn contents(redis: &mut Connection) -> anyhow::Result<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    for database in [5, 3, 0] {
        redis.ask(&format!("SELECT {database}")).await?;
        let Reply::Many(_, keys) = redis.call(&["KEYS", "*"]).await? else {
            anyhow::bail!("KEYS has failed");
        };
        for key in keys.iter().map(Reply::text) {
            let read = match &*redis.ask(&format!("TYPE {key}")).await? {
                "+hash" => "HMGET key f0 f1 f2",
                "+set" => "SMISMEMBER key 0 1 2 3 4 5 6 7 8",
                "+zset" => "ZRANGE key 0 -1 WITHSCORES",
                "+list" => "LRANGE key 0 -1",
                _ => "GET key",
            };
            let value = redis.ask(&read.replace("key", &key)).await?;
            let expires = redis.ask(&format!("TTL {key}")).await? != ":-1";
            all.insert(format!("{database} {key}"), format!("{value} {expires}"));
        }
    }
    Ok(all)
}
