//! Moves with servers as people run them: old, full, restricted or replicated.

use anyhow::ensure;

use super::moving::Running;
use super::server::{Server, VALKEY};
use super::transactions::run;
use super::{Connection, start};
use starling::Right;
use starling_tests::access::everywhere;
use starling_tests::cluster::{Signal, until};

fn line(words: &str, server: &Server) -> String {
    format!(
        "redis-move {words} redis://{} --password-file password",
        server.plain.address()
    )
}

/// Runs a command for each `i` up to `count`.
async fn repeat(server: &mut Connection, count: usize, arguments: &str) -> anyhow::Result<()> {
    let script = format!("for i = 1, {count} do redis.call({arguments}) end return 1");
    ensure!(server.call(&["EVAL", &script, "0"]).await?.text() == ":1");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_servers_move_with_few_rights_and_a_short_idle_timeout() -> anyhow::Result<()> {
    tokio::try_join!(
        move_from("real-redis-server-6.2"),
        move_from("real-redis-server-7.2")
    )
    .map(drop)
}

async fn move_from(program: &str) -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(server) = Server::start(program, cluster.directory(), "").await? else {
        return Ok(());
    };
    let mut source = server.connect().await?;
    repeat(
        &mut source,
        3,
        r"'HSET', 'user' .. i, '\172\237', 1, string.rep('用户', 30), 2",
    )
    .await?;
    repeat(
        &mut source,
        3_000,
        "'ZADD', 'events', i, i .. string.rep('e', i < 6 and 3500 or 1)",
    )
    .await?;
    run(
        &mut source,
        "",
        "CONFIG SET timeout 3 = +OK; ACL SETUSER default -@all +@read +info +select = +OK",
    )
    .await?;
    cluster
        .run_line(&line("check --from", &server))
        .await?
        .expect(0, &["cannot be followed"])?;
    cluster
        .run_line(&line("finish --from", &server))
        .await?
        .expect(0, &["4 keys written"])?;
    run(
        &mut front.connect().await?,
        "",
        "HLEN user3 = :2; ZCARD events = :3000",
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_server_loses_no_key_and_a_move_back_is_verified() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(server) = Server::start(
        VALKEY,
        cluster.directory(),
        "--maxmemory-policy allkeys-lru --maxmemory 24mb",
    )
    .await?
    else {
        return Ok(());
    };
    let mut source = server.connect().await?;
    repeat(
        &mut source,
        45,
        "'HSET', i, 'body', string.rep('p', 380000)",
    )
    .await?;
    cluster
        .run_line(&line("copy --from", &server))
        .await?
        .expect(0, &["45 keys written"])?;
    source.expect("DBSIZE", ":45").await?;
    // The TLS port is another address of the same server.
    cluster
        .run_line(&format!(
            "redis-move copy --replace --to {}",
            server.options()
        ))
        .await?
        .expect(1, &["use --from"])?;

    front
        .connect()
        .await?
        .call(&["EVAL", "return redis.call('HLEN', KEYS[1])", "1", "1"])
        .await?;
    repeat(&mut source, 40, "'DEL', i").await?;
    cluster
        .run_line(&line("finish --from", &server))
        .await?
        .expect(1, &["lacks most of the keys"])?;
    run(
        &mut front.connect().await?,
        "",
        "DBSIZE = :45; SET own 1 = +OK",
    )
    .await?;
    source.expect("CONFIG SET maxmemory 10mb", "+OK").await?;
    let back = line("copy --replace --to", &server);
    cluster.run_line(&back).await?.expect(1, &["maxmemory"])?;

    let admin = cluster.client().await?;
    everywhere(|| admin.grant("team", &[Right::Read], &["redis-settings"])).await?;
    everywhere(|| admin.enforce_access(true)).await?;
    let team = cluster.certificates().client("team")?;
    for words in [&back, "export redis-0 --redis", "get redis-0 own --redis"] {
        let output = cluster.run_line_as(&team, words).await?;
        ensure!(output.code != 0);
        output.expect(output.code, &["grant"])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_finish_outlasts_a_stall_and_a_restarted_copy_but_refuses_a_cut_off_replica()
-> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(server) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let mut source = server.connect().await?;
    repeat(&mut source, 100, "'SET', i, i").await?;
    source
        .expect(
            &format!(
                "REPLICAOF {} {}",
                server.plain.address().ip(),
                server.plain.address().port()
            ),
            "+OK",
        )
        .await?;
    cluster
        .run_line(&line("finish --from", &server))
        .await?
        .expect(1, &["is a replica"])?;
    source.expect("REPLICAOF NO ONE", "+OK").await?;

    let mut finisher = Running::start(
        &cluster,
        &line("finish --wait --rate 50 --timeout 2s --from", &server),
    )?;
    finisher.until("comparing").await?;
    cluster.nodes()[0].signal(Signal::Stop)?;
    // The stall lasts until this key expires, which is longer than the timeout.
    source.expect("SET stall 1 EX 5", "+OK").await?;
    until("the key expires", async || {
        server
            .connect()
            .await
            .ok()?
            .expect("EXISTS stall", ":0")
            .await
            .ok()
    })
    .await?;
    cluster.nodes()[0].signal(Signal::Continue)?;
    repeat(&mut source, 100, "'SET', i, 'late'").await?;
    finisher.until("ready").await?;
    front
        .connect()
        .await?
        .expect("MGET 1 99", "[late late]")
        .await?;

    let mut copy = Running::start(&cluster, &line("copy --follow --from", &server))?;
    // One of two keys with the same name expires during the pause.
    run(&mut source, "", "SELECT 1 = +OK; SET 1 brief PX 1500 = +OK").await?;
    finisher.press_enter().await?;
    ensure!(finisher.process.wait().await?.success() && !copy.process.wait().await?.success());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_collection_of_unknown_size_is_measured_before_it_is_read() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    // An eviction depends on timing. This limit closes the connection at every large reply.
    let options = "--list-compress-depth 1 --maxmemory 100mb \
                   --client-output-buffer-limit normal 6mb 0 0";
    let Some(server) = Server::start(VALKEY, cluster.directory(), options).await? else {
        return Ok(());
    };
    let mut source = server.connect().await?;
    for (count, arguments) in [
        (200, "'RPUSH', 'even', string.rep('p', 50000)"),
        (
            800,
            "'RPUSH', 'uneven', string.rep('p', i > 600 and 50000 or 1)",
        ),
        (200, "'HSET', 'hash', i, string.rep('p', 50000)"),
        (200, "'SADD', 'set', i .. string.rep('p', 50000)"),
        (200, "'ZADD', 'sorted', i, i .. string.rep('p', 50000)"),
        (100, "'RPUSH', 'recent', i"),
        (100, "'HSET', 'cart', i, string.rep('p', 100)"),
    ] {
        repeat(&mut source, count, arguments).await?;
    }
    let check = line("check --from", &server);
    for rights in ["ACL SETUSER default +memory", "ACL SETUSER default -memory"] {
        source.expect(rights, "+OK").await?;
        cluster
            .run_line(&check)
            .await?
            .expect(2, &["5 of the keys read", "about 3 MiB"])?;
    }
    cluster
        .run_line(&line("copy --missing --from", &server))
        .await?
        .expect(1, &["2 keys written", "5 not copied"])?;
    run(
        &mut front.connect().await?,
        "",
        "LLEN recent = :100; HLEN cart = :100",
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_replica_is_moved_while_its_keys_expire() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(primary) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let mut source = primary.connect().await?;
    source.expect("SETRANGE page 99999 x", ":100000").await?;
    let replica = primary.replica(VALKEY, cluster.directory()).await?;
    let mut admin = replica.connect().await?;
    let check = line("check --from", &replica);
    for (change, code, says) in [
        (
            "CONFIG SET maxmemory 100kb replica-ignore-maxmemory no",
            1,
            "too little free memory",
        ),
        ("CONFIG SET replica-ignore-maxmemory yes", 0, "space"),
        ("ACL SETUSER default -config", 0, "space"),
    ] {
        admin.expect(change, "+OK").await?;
        cluster.run_line(&check).await?.expect(code, &[says])?;
    }

    let mut finisher = Running::start(&cluster, &line("finish --wait --from", &replica))?;
    finisher.until("ready").await?;
    // One of two keys with the same name expires during the pause.
    let namesake = "SELECT 1 = +OK; SET page brief PX 1500 = +OK; WAIT 1 30000 = :1";
    run(&mut source, "", namesake).await?;
    finisher.press_enter().await?;
    ensure!(finisher.process.wait().await?.success());
    front
        .connect()
        .await?
        .expect("STRLEN page", ":100000")
        .await?;

    admin.expect("REPLICAOF NO ONE", "+OK").await?;
    cluster
        .run_line(&check)
        .await?
        .expect(1, &["too little free memory"])
}
