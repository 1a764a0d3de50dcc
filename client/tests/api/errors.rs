//! Tests of connecting: which settings are refused, and with which error.

use std::net::UdpSocket;
use std::time::Duration;

use crate::api::authority::Authority;
use crate::api::fake::{Action, FakeCluster, read};
use starling::transport::Limits;
use starling::wire::State;
use starling::{Client, ErrorKind, Outcome, Tls};

fn cluster() -> FakeCluster {
    FakeCluster::start(2, |_, _| Action::Silence)
}

fn quick() -> Limits {
    Limits {
        connect_timeout: Duration::from_millis(200),
        ..Limits::default()
    }
}

#[tokio::test]
async fn a_cluster_below_format_9_is_refused_with_advice() {
    let fake = cluster();
    for format in [0, 8] {
        fake.nodes.iter().for_each(|node| node.set_format(format));
        let refusal = fake.builder().connect().await.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::Setup);
        assert!(refusal.to_string().contains("upgrade finish"), "{refusal}");
    }
}

#[tokio::test]
async fn a_lazy_client_refuses_such_a_cluster_only_until_its_upgrade_is_finished() {
    let fake = FakeCluster::start(1, |_, _| read(State::Value(Vec::new()), b""));
    fake.nodes[0].set_format(8);
    let values = fake.builder().connect_lazy().unwrap().bucket("values");
    let get = || values.get("key").timeout(Duration::from_millis(100));
    let refusal = loop {
        let error = get().await.unwrap_err();
        // This is the error while no seed has answered.
        if error.kind() != ErrorKind::Unreachable {
            break error;
        }
    };
    assert!(refusal.to_string().contains("upgrade finish"), "{refusal}");
    assert!(fake.nodes[0].requests().is_empty());

    fake.nodes[0].set_format(9);
    assert!(values.get("key").await.unwrap().siblings().is_empty());
}

#[tokio::test]
async fn one_working_seed_is_enough() {
    let fake = cluster();
    // This port is open, but nothing answers on it.
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap().to_string();
    let seeds = [silent, fake.nodes[0].address.to_string()];
    let (certificate, key) = fake.credentials();
    let tls = Tls::ca_pem(fake.authority()).identity_pem(certificate, key);
    let client = Client::builder()
        .seeds(seeds)
        .tls(tls)
        .limits(quick())
        .connect()
        .await
        .unwrap();
    assert_eq!(client.topology().nodes().count(), 2);
}

#[tokio::test]
async fn if_no_seed_answers_the_cluster_is_unreachable() {
    let fake = cluster();
    for node in &fake.nodes {
        node.stop().await;
    }
    let error = fake.builder().limits(quick()).connect().await.unwrap_err();
    assert_eq!(
        (error.kind(), error.outcome()),
        (ErrorKind::Unreachable, Outcome::NotApplied)
    );
    assert!(error.to_string().contains("any seed"), "{error}");
}

#[tokio::test]
async fn an_authority_that_does_not_match_is_denied() {
    let fake = cluster();
    let seeds = [fake.nodes[0].address.to_string()];
    let (certificate, key) = fake.credentials();
    let tls = Tls::ca_pem(Authority::new().pem()).identity_pem(certificate, key);
    let error = Client::builder()
        .seeds(seeds)
        .tls(tls)
        .connect()
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
}

#[tokio::test]
async fn unusable_settings_are_refused_at_once() {
    let without_tls = Client::builder().seeds(["localhost"]).connect().await;
    let without_seeds = Client::builder().tls(Tls::ca_pem("")).connect().await;
    let without_file = Client::connect_url("starling://localhost/?ca=/nowhere/ca.pem").await;
    let wrong_url = Client::connect_url("localhost").await;
    for outcome in [without_tls, without_seeds, without_file, wrong_url] {
        assert_eq!(outcome.unwrap_err().kind(), ErrorKind::Setup);
    }
}

#[tokio::test]
async fn a_stopped_cluster_is_unreachable() {
    let fake = cluster();
    let client = fake.builder().limits(quick()).connect().await.unwrap();
    for node in &fake.nodes {
        node.stop().await;
    }
    let put = client
        .bucket("values")
        .put("ada", "x")
        .timeout(Duration::from_millis(900));
    let error = put.await.unwrap_err();
    assert!(error.is_retryable() && error.attempts() > 1, "{error}");
}

#[tokio::test]
async fn a_closed_client_sends_nothing() {
    let fake = cluster();
    let client = fake.client().await;
    client.clone().close().await;
    let put = client
        .bucket("values")
        .put("ada", "x")
        .timeout(Duration::from_millis(300));
    let error = put.await.unwrap_err();
    assert_eq!(
        (error.kind(), error.outcome()),
        (ErrorKind::Unreachable, Outcome::NotApplied)
    );
    assert!(fake.writes().is_empty());
}
