//! Invalid bytes on all ports: in messages of both protocols, in UDP packets, and in HTTP requests.

use std::io::Write;
use std::net::{Ipv4Addr, TcpStream, UdpSocket};

use anyhow::ensure;

use crate::bad_input::{BUCKET, Bystander, cluster};
use starling::transport::Alpn;
use starling::wire::{self, FailureKind, Key, Kind, Part, ReadRequest, Request, Response};
use starling_tests::cluster::fetch;
use starling_tests::raw::{Raw, encoded};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_bytes_from_a_client_are_answered_with_an_error() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    let raw = Raw::client(&cluster).await?;
    let mut random = fastrand::Rng::with_seed(1);
    for round in 0..300 {
        let mut body: Vec<u8> = (0..random.usize(..2_000)).map(|_| random.u8(..)).collect();
        if let (true, Some(first)) = (round % 2 == 0, body.first_mut()) {
            // A valid version byte, so that the decoder reads further.
            *first = wire::VERSION;
        }
        let reply = raw.send(body).await?;
        let Response::Failed(failure) = wire::decode(&reply)? else {
            anyhow::bail!("random bytes were accepted as a request");
        };
        ensure!(failure.kind == FailureKind::BadRequest, "{failure:?}");
        ensure!(failure.message.contains("nothing was done"), "{failure:?}");
    }
    let (_, metrics) = fetch(cluster.nodes()[0].http(), "/metrics").await?;
    ensure!(
        metrics.contains("starling_malformed_frames_total 300\n"),
        "{metrics}"
    );
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncated_or_too_long_request_is_answered_with_an_error() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    let raw = Raw::client(&cluster).await?;
    let whole = encoded(&Request::Read(ReadRequest {
        bucket: BUCKET.to_owned(),
        kind: Kind::Value,
        key: Key::from("bystander"),
        path: Vec::new(),
        part: Part::Whole,
        r: None,
        local: false,
        timeout_ms: 1_000,
        pr: None,
        monotonic: false,
        scope: starling::Scope::Local,
        precedes_removal: false,
        durability: None,
    }))?;
    let longer = [&whole[..], b"!"].concat();
    let cut = (0..whole.len()).map(|length| whole[..length].to_vec());
    for body in cut.chain([longer]) {
        let reply = raw.send(body.clone()).await?;
        let Response::Failed(failure) = wire::decode(&reply)? else {
            anyhow::bail!("{} of {} bytes were accepted", body.len(), whole.len());
        };
        ensure!(failure.kind == FailureKind::BadRequest, "{failure:?}");
    }
    ensure!(matches!(
        wire::decode(&raw.send(whole).await?)?,
        Response::Read(_)
    ));
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_bytes_from_a_node_close_at_most_its_own_connection() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    // A valid certificate of a node that is not a member.
    let (_, files) = cluster.certificates().node("stranger")?;
    let mut random = fastrand::Rng::with_seed(2);
    let mut refused = 0;
    for _ in 0..30 {
        let raw = Raw::connect(&cluster, Some(&files), Alpn::Peer).await?;
        for _ in 0..10 {
            let mut body: Vec<u8> = (0..random.usize(..500)).map(|_| random.u8(..)).collect();
            if let Some(first) = body.first_mut() {
                *first = 1;
            }
            if raw.send(body).await.is_err() {
                refused += 1;
                break;
            }
        }
    }
    ensure!(
        refused == 30,
        "random bytes were accepted on {} of 30 connections",
        30 - refused
    );
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frame_over_the_limit_closes_only_its_own_connection() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    let (_, node) = cluster.certificates().node("stranger")?;
    for (files, alpn) in [
        (cluster.certificates().user(), Alpn::Client),
        (&node, Alpn::Peer),
    ] {
        let end = loop {
            let raw = Raw::connect(&cluster, Some(files), alpn).await?;
            let error = raw.send(vec![wire::VERSION; 9 * 1024 * 1024]).await;
            let error = error.unwrap_err().to_string();
            ensure!(
                error.contains("lost") || error.contains("closed"),
                "{error}"
            );
            let end = raw.connection.closed().await;
            // QUIC does not resend the packet with the reason, which a busy machine can drop.
            if !end.to_string().contains("had dropped the connection") {
                break end;
            }
        };
        ensure!(end.to_string().contains("exceeds the limit"), "{end}");
    }
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_quic_packets_and_http_requests_do_not_disturb_other_clients() -> anyhow::Result<()>
{
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    let mut random = fastrand::Rng::with_seed(3);
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    for node in cluster.nodes() {
        for round in 0..500 {
            let mut packet: Vec<u8> = (0..random.usize(1..1_400)).map(|_| random.u8(..)).collect();
            if round % 2 == 0 {
                // The long header of an initial packet of QUIC version 1, followed by random bytes.
                packet.splice(0..1, [0xc3, 0, 0, 0, 1, 8]);
            }
            socket.send_to(&packet, node.quic())?;
        }
        for request in [&b"\x16\x03\x01garbage"[..], b"GET", b"GET / HTTP/9\r\n\r\n"] {
            TcpStream::connect(node.http())?.write_all(request)?;
        }
        ensure!(matches!(
            fetch(node.http(), "/no-such-page").await?,
            (404, _)
        ));
        ensure!(matches!(fetch(node.http(), "/readyz").await?, (200, _)));
    }
    bystander.assert_undisturbed().await?;
    cluster.finish()
}
