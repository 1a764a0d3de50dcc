//! Clients that do not read, and a zone that is cut off.

use anyhow::ensure;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Api, TOKEN, expect, start};
use gateway::Settings;
use starling_tests::cluster::{fetch, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_that_holds_the_most_memory_is_closed() -> anyhow::Result<()> {
    let (cluster, _) = start(1).await?;
    let settings = Settings {
        client_memory: Some(4 << 20),
        ..Settings::default()
    };
    let api = Api::start(cluster.client().await?, settings).await?;
    api.create("b", "register").await?;
    let send_part_of_body = async |bytes| {
        let mut stream = TcpStream::connect(api.url.trim_start_matches("http://")).await?;
        let head = format!(
            "PUT /v1/buckets/b/keys/k HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer \
             {TOKEN}\r\ncontent-length: 4000000\r\n\r\n"
        );
        stream
            .write_all((head + &"x".repeat(bytes)).as_bytes())
            .await?;
        anyhow::Ok(stream)
    };
    let mut light = send_part_of_body(1_000_000).await?;
    let mut heavy = send_part_of_body(3_200_000).await?;
    let mut answer = Vec::new();
    // The connection may be reset.
    heavy.read_to_end(&mut answer).await.ok();
    ensure!(answer.is_empty(), "it has had the time to be answered");
    light.write_all(b"x").await?;
    api.get("/v1/buckets").await?;
    light.write_all(b"x").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_it_says_so_and_still_serves_its_dashboard() -> anyhow::Result<()> {
    let (mut cluster, api) = start(3).await?;
    api.create("b", "register").await?;
    let address = api.url.trim_start_matches("http://").parse()?;
    let until_status = async |path, status| {
        until("its readiness changes", async || {
            fetch(address, path).await.ok().filter(|it| it.0 == status)
        })
        .await
    };
    until_status("/readyz?quorum", 200).await?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    ensure!(
        until_status("/readyz?quorum", 503)
            .await?
            .1
            .contains("too few owners")
    );
    until_status("/readyz", 200).await?;
    expect(api.http.get(&api.link), 303).await?;
    cluster.node(1).start()?;
    until_status("/readyz?quorum", 200).await?;
    cluster.finish()
}
