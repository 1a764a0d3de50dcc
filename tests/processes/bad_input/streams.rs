//! Invalid frames on QUIC streams of authenticated connections. The node must close each connection
//! with the right reason, and other clients must not notice.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{ConnectionError, RecvStream, SendStream, VarInt};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::bad_input::{Bystander, cluster};
use starling::transport::{Alpn, CloseCode, SERVER_NAME};
use starling::wire;
use starling_node::authority::CertificateFiles;
use starling_tests::cluster::{Cluster, PATIENCE};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_bytes_on_a_stream_close_only_its_connection() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    let mut random = fastrand::Rng::with_seed(4);
    for peer in peers(&cluster)? {
        for preamble in [&b""[..], SMALL] {
            for _ in 0..20 {
                let garbage = (0..random.usize(20..5_000)).map(|_| random.u8(..));
                let bytes = preamble.iter().copied().chain(garbage).collect();
                let (code, reason) = answer_to(&peer, bytes).await?;
                let expected = [CloseCode::BAD_FRAME, CloseCode::FRAME_TOO_LARGE];
                ensure!(expected.contains(&code), "{code:?}: {reason}");
            }
        }
    }
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncated_frame_closes_only_its_connection() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    let whole = frame(40, 1, &[wire::VERSION; 40]);
    for peer in peers(&cluster)? {
        for length in 1..whole.len() {
            let bytes = [SMALL, &whole[..length]].concat();
            let (code, reason) = answer_to(&peer, bytes).await?;
            ensure!(code == CloseCode::BAD_FRAME, "{length}: {code:?}: {reason}");
            ensure!(reason.contains("into a frame"), "{length}: {reason}");
        }
    }
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_length_over_the_limit_closes_its_connection_before_the_body_arrives()
-> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    for peer in peers(&cluster)? {
        for length in [8 * 1024 * 1024 + 1, u32::MAX / 2, u32::MAX] {
            let bytes = [SMALL, &frame(length, 1, b"")].concat();
            // The stream stays open, so the length alone must be the reason.
            let connection = connect(&peer).await?;
            let _streams = open(&connection, &bytes).await?;
            let (code, reason) = closed(&connection).await?;
            ensure!(code == CloseCode::FRAME_TOO_LARGE, "{code:?}: {reason}");
            ensure!(reason.contains("exceeds the limit"), "{reason}");
        }
    }
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unexpected_frames_and_reset_streams_close_only_their_connection() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    for peer in peers(&cluster)? {
        // A reply without a request, and unknown kinds of frames.
        for kind in [0, 2, 4, 5, 255] {
            let bytes = [SMALL, &frame(2, kind, b"hi")].concat();
            let (code, reason) = answer_to(&peer, bytes).await?;
            ensure!(code == CloseCode::BAD_FRAME, "{kind}: {code:?}: {reason}");
        }
        let connection = connect(&peer).await?;
        let mut streams = open(&connection, SMALL).await?;
        let (small, _) = streams.first_mut().context("two streams")?;
        small.reset(VarInt::from_u32(9))?;
        let (code, reason) = closed(&connection).await?;
        ensure!(code == CloseCode::BAD_FRAME, "{code:?}: {reason}");
    }
    bystander.assert_undisturbed().await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn announced_bodies_that_never_arrive_do_not_affect_other_clients() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let bystander = Bystander::of(&cluster).await?;
    let mut held = Vec::new();
    for peer in peers(&cluster)? {
        for _ in 0..30 {
            let connection = connect(&peer).await?;
            // A frame of the maximum length, of which only the first bytes are sent.
            let bytes = [SMALL, &frame(8 * 1024 * 1024, 1, &[1; 1_000])].concat();
            let streams = open(&connection, &bytes).await?;
            held.push((connection, streams));
        }
    }
    bystander.assert_undisturbed().await?;
    let lost = held
        .iter()
        .filter(|(held, _)| held.close_reason().is_some());
    let lost = lost.count();
    ensure!(lost == 0, "{lost} connections were closed for being slow");
    cluster.finish()
}

/// An authenticated peer with one of the two protocols.
struct TestPeer {
    alpn: Alpn,
    config: quinn::ClientConfig,
    address: SocketAddr,
}

/// Returns a client, and a node that is not a member. Both have certificates of the cluster.
fn peers(cluster: &Cluster) -> anyhow::Result<[TestPeer; 2]> {
    let (_, node) = cluster.certificates().node("stranger")?;
    let peer = |alpn: Alpn, files: &CertificateFiles| {
        anyhow::Ok(TestPeer {
            alpn,
            config: config(cluster, files, alpn)?,
            address: cluster.nodes()[0].quic(),
        })
    };
    Ok([
        peer(Alpn::Client, cluster.certificates().user())?,
        peer(Alpn::Peer, &node)?,
    ])
}

/// Configures QUIC and TLS as Starling does, but without its transport.
fn config(
    cluster: &Cluster,
    files: &CertificateFiles,
    alpn: Alpn,
) -> anyhow::Result<quinn::ClientConfig> {
    let mut roots = rustls::RootCertStore::empty();
    let authority = cluster.certificates().authority_file();
    roots.add(CertificateDer::from_pem_file(authority)?)?;
    let certificate = CertificateDer::from_pem_file(&files.certificate)?;
    let key = PrivateKeyDer::from_pem_file(&files.private_key)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut tls = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate], key)?;
    tls.alpn_protocols = vec![alpn.name().as_bytes().to_vec()];
    let tls = QuicClientConfig::try_from(tls)?;
    Ok(quinn::ClientConfig::new(Arc::new(tls)))
}

async fn connect(peer: &TestPeer) -> anyhow::Result<quinn::Connection> {
    let here = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let endpoint = quinn::Endpoint::client(here)?;
    let connecting = endpoint.connect_with(peer.config.clone(), peer.address, SERVER_NAME)?;
    let connection = tokio::time::timeout(PATIENCE, connecting).await;
    connection
        .context("no handshake")?
        .with_context(|| format!("{:?}", peer.alpn))
}

/// Opens both streams that the protocol requires, and writes the bytes to the first one.
async fn open(connection: &quinn::Connection, bytes: &[u8]) -> anyhow::Result<Vec<Stream>> {
    let mut streams = Vec::new();
    for bytes in [bytes, BULK] {
        let (mut send, receive) = connection.open_bi().await?;
        // The node may close the stream before it has read everything.
        send.write_all(bytes).await.ok();
        streams.push((send, receive));
    }
    Ok(streams)
}

/// Writes bytes to a stream, finishes it, and returns the reason with which the node closes the
/// connection.
async fn answer_to(peer: &TestPeer, bytes: Vec<u8>) -> anyhow::Result<(CloseCode, String)> {
    loop {
        let connection = connect(peer).await?;
        // The node may close the connection while the second stream is being opened.
        let mut streams = open(&connection, &bytes).await.ok();
        if let Some((small, _)) = streams.as_mut().and_then(|streams| streams.first_mut()) {
            small.finish().ok();
        }
        let answer = closed(&connection).await;
        // QUIC does not resend the packet with the reason, which a busy machine can drop.
        if connection.close_reason() != Some(ConnectionError::Reset) {
            return answer;
        }
    }
}

/// Waits until the node closes the connection. Returns the code and the reason.
async fn closed(connection: &quinn::Connection) -> anyhow::Result<(CloseCode, String)> {
    let end = tokio::time::timeout(PATIENCE, connection.closed()).await;
    match end.context("the connection stays open")? {
        ConnectionError::ApplicationClosed(close) => {
            let code = u32::try_from(close.error_code.into_inner())?;
            let reason = String::from_utf8_lossy(&close.reason).into_owned();
            ensure!(!reason.is_empty(), "{code:#x} has no reason");
            Ok((CloseCode(code), reason))
        }
        other => bail!("the connection ended with another error: {other}"),
    }
}

/// Builds a frame (see `client/transport/src/frames.rs`). The length may differ from that of the
/// body.
fn frame(length: u32, kind: u8, body: &[u8]) -> Vec<u8> {
    let id = 1_u64.to_le_bytes();
    [&length.to_le_bytes()[..], &id, &[kind], body].concat()
}

type Stream = (SendStream, RecvStream);

/// The preambles of the two streams of a connection.
const SMALL: &[u8] = b"STL\x01\x00";
const BULK: &[u8] = b"STL\x01\x01";
