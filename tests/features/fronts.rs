//! The HTTP gateway and the Redis front. `processes/gateway` and `processes/redis` test them fully.

use std::fs;
use std::process::Stdio;

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;

use starling_tests::cluster::{Cluster, Options, PATIENCE, starling, timeout_variable};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_serves_a_value_that_a_command_wrote() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    for line in ["bucket create users", "put users ada Lovelace -w 3"] {
        cluster.run_line(line).await?.expect(0, &[])?;
    }
    let request = format!(
        "GET /v1/buckets/users/keys/ada HTTP/1.1\r\nHost: 127.0.0.1\r\n\
         Authorization: Bearer {TOKEN}\r\nConnection: close\r\n\r\n"
    );
    let response = exchange(&cluster, "gateway", &request).await?;
    ensure!(response.starts_with("HTTP/1.1 200"), "{response}");
    ensure!(response.contains("Lovelace"), "{response}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_redis_front_stores_and_increments_a_number() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let request = format!("AUTH {TOKEN}\r\nSET n 41\r\nINCR n\r\nGET n\r\nQUIT\r\n");
    let replies = exchange(&cluster, "redis --http 127.0.0.1:0", &request).await?;
    assert_eq!(replies, "+OK\r\n+OK\r\n:42\r\n$2\r\n42\r\n+OK\r\n");

    // Reads that share requests see the earlier writes of their keys, and no later one.
    let reads = "MGET n a b c d e f g\r\nEXISTS n a b c d e f g";
    let request = format!("AUTH {TOKEN}\r\n{reads}\r\nSET g 1\r\nDEL n\r\n{reads}\r\nQUIT\r\n");
    let replies = exchange(&cluster, "redis --http 127.0.0.1:0", &request).await?;
    let missing = "$-1\r\n".repeat(7);
    let before = format!("*8\r\n$2\r\n42\r\n{missing}:1\r\n");
    let after = format!("*8\r\n{missing}$1\r\n1\r\n:1\r\n");
    assert_eq!(
        replies,
        format!("+OK\r\n{before}+OK\r\n:1\r\n{after}+OK\r\n")
    );
    cluster.finish()
}

/// Needs RocksDB: only a store on disk checks the free space.
#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_redis_front_deletes_a_key_that_full_owners_cannot_fetch_for_a_read()
-> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let ask = async |cluster: &Cluster, commands: &str| {
        let request = format!("AUTH {TOKEN}\r\n{commands}\r\nQUIT\r\n");
        exchange(cluster, "redis --http 127.0.0.1:0", &request).await
    };
    ask(&cluster, "SET key old").await?;
    let set_quorum = cluster.run_line("bucket set redis-0 -w 1").await?;
    set_quorum.expect(0, &[])?;
    // With a third of the reserve free, a node takes deletes, and fetches nothing for reads.
    let reserve = 3 * free_bytes(cluster.directory()).await?;
    let full = cluster.node(1);
    full.stop().await?;
    full.configure(&format!("reserve = \"{reserve}B\"\n"))?;
    full.start()?;
    full.wait_ready().await?;
    cluster.node(2).stop().await?;
    assert_eq!(ask(&cluster, "SET key new").await?, "+OK\r\n".repeat(3));
    let replies = ask(&cluster, "DEL key\r\nEXISTS key").await?;
    assert_eq!(replies, "+OK\r\n:1\r\n:0\r\n+OK\r\n");
    cluster.finish()
}

#[cfg(feature = "rocksdb")]
async fn free_bytes(directory: &std::path::Path) -> anyhow::Result<u64> {
    let mut df = Command::new("df");
    df.args(["--output=avail", "--block-size=1"]).arg(directory);
    let table = String::from_utf8(df.output().await?.stdout)?;
    Ok(table.lines().last().context("df failed")?.trim().parse()?)
}

/// Starts a server, sends it a request, and reads until the server closes the connection.
pub(super) async fn exchange(
    cluster: &Cluster,
    command: &str,
    request: &str,
) -> anyhow::Result<String> {
    fs::write(cluster.directory().join("token"), TOKEN)?;
    let name = format!("front-{}", fastrand::u32(..));
    let url = cluster.url_as(&cluster.certificates().client(&name)?);
    let mut server = Command::new(starling()?)
        .args(command.split(' '))
        .args(["--json", "--listen", "127.0.0.1:0", "--token-file", "token"])
        .args(["--seed", &url])
        .envs(timeout_variable())
        .current_dir(cluster.directory())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
    let line = lines.next_line().await?.context("the server has ended")?;
    let started: Value = serde_json::from_str(&line)?;
    let address = started["url"]
        .as_str()
        .and_then(|url| url.split('/').nth(2));
    let mut stream = TcpStream::connect(address.context(line)?).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    tokio::time::timeout(PATIENCE, stream.read_to_string(&mut response)).await??;
    Ok(response)
}

pub(super) const TOKEN: &str = "the-token-of-the-tests";
