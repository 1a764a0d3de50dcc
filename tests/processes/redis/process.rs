//! The process of a front: its prefixes, TLS, readiness, metrics and SIGTERM.

use std::fs;

use anyhow::ensure;
use tokio::process::Command;

use super::{Front, TOKEN, start};
use starling_tests::cluster::{Signal, fetch, outside_program, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_refuses_other_prefixes_and_reports_its_health() -> anyhow::Result<()> {
    let (mut cluster, mut front) = super::start_impatient().await?;
    let line = "redis --allow-admin --token-file token --listen";
    let refused = cluster
        .run_line(&format!("{line} 127.0.0.1:0 --strong job:"))
        .await?;
    refused.expect(1, &["[\"lock:\"]", "[\"job:\"]"])?;
    cluster
        .run_line(&format!("{line} 0.0.0.0:0"))
        .await?
        .expect(64, &["--allow-plain"])?;

    let pattern = cluster
        .run_line(&format!("{line} 127.0.0.1:0 --strong lock:*"))
        .await?;
    pattern.expect(64, &["not a pattern"])?;

    let mut redis = front.connect().await?;
    redis.expect("SET k tea", "+OK").await?;
    redis.expect("INCR k", "-ERR").await?;
    let metrics = fetch(front.http, "/metrics").await?.1;
    for sample in [
        "commands_total{command=\"SET\"} 1",
        "errors_total{code=\"ERR\"} 1",
        "process_resident_memory_bytes ",
    ] {
        ensure!(metrics.contains(sample), "{metrics}");
    }
    redis.expect("MSET lock:a 1 b 2", "+OK").await?;
    let info = redis
        .ask("INFO clients stats commandstats KEYSPACE persistence")
        .await?;
    for line in [
        "connected_clients:1\r",
        "total_commands_processed:4\r",
        "cmdstat_set:calls=1,",
        "aof_last_write_status:ok",
    ] {
        ensure!(info.contains(line) && !info.contains("# Server"), "{info}");
    }
    until("INFO shows the keys", async || {
        let info = front.connect().await.ok()?.ask("INFO").await.ok()?;
        info.contains("db0:keys=3,").then_some(())
    })
    .await?;
    let http = front.http;
    let until_readiness = async |status| {
        until("its readiness changes", async || {
            fetch(http, "/readyz")
                .await
                .ok()
                .filter(|answer| answer.0 == status)
        })
        .await
    };
    cluster.node(0).kill()?;
    until_readiness(503).await?;
    ensure!(
        redis
            .ask("INFO")
            .await?
            .contains("aof_last_write_status:err")
    );
    cluster.node(0).start()?;
    until_readiness(200).await?;

    cluster.node(0).signal(Signal::Stop)?;
    redis.write("PING\r\nSET k cups\r\n").await?;
    ensure!(redis.receive().await?.text() == "+PONG");
    Signal::Terminate.send(front.process.id().unwrap())?;
    until("it stops listening", async || front.connect().await.err()).await?;
    cluster.node(0).signal(Signal::Continue)?;
    ensure!(redis.receive().await?.text() == "+OK");
    ensure!(front.process.wait().await?.success());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_of_valkey_works_over_tls() -> anyhow::Result<()> {
    let Some(program) = outside_program("valkey-cli")? else {
        return Ok(());
    };
    let (cluster, _) = start(1).await?;
    let tls = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    fs::write(
        cluster.directory().join("tls.key"),
        tls.signing_key.serialize_pem(),
    )?;
    fs::write(cluster.directory().join("tls.pem"), tls.cert.pem())?;
    let options = "--strong lock: --no-scripts --tls-cert tls.pem --tls-key tls.key";
    let front = Front::start_with(&cluster, "", options).await?;
    for (line, expected) in [
        ("-3 -n 2 HSET cart tea 1", "1\n"),
        ("-n 2 --scan", "cart\n"),
        ("EVAL return 0", "UNSUPPORTED this front runs no scripts"),
    ] {
        let output = Command::new(&program)
            .args([
                "--tls",
                "--cacert",
                "tls.pem",
                "-p",
                &front.address.port().to_string(),
            ])
            .args(line.split(' '))
            .env("REDISCLI_AUTH", TOKEN)
            .current_dir(cluster.directory())
            .output()
            .await?;
        ensure!(
            output.stdout.starts_with(expected.as_bytes()),
            "{line}: {output:?}"
        );
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_logs_each_kind_of_refusal_and_a_weak_lock_once() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let mut redis = front.connect().await?;
    for line in [
        "CLIENT SETNAME checkout",
        "CLIENT SETINFO lib-name redis-py",
        "SET lock:secret 0123456789abcdef NX PX 9000",
        "SET clock:secret 0 NX EX 9",
        "PUBLISH secret 1",
        "PUBLISH secret 2",
        "LPOP secret",
        "GET",
    ] {
        redis.ask(line).await?;
    }
    let count = |text| anyhow::Ok(fs::read_to_string(&front.log)?.matches(text).count());
    ensure!(count("(checkout, redis-py): UNSUPPORTED")? == 2 && count("refused")? == 2);
    ensure!(count("seems to take a lock")? == 0);
    redis
        .ask("SET job:secret 0123456789abcdef NX PX 9000")
        .await?;
    ensure!(count("seems to take a lock")? == 1);
    redis
        .ask("SET task:secret 0123456789abcdef NX PX 9000")
        .await?;
    ensure!(count("seems to take a lock")? == 1 && count("secret")? == 0);
    cluster.finish()
}
