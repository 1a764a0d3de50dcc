//! Tests of connecting by name, for names with any combination of addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use crate::transport::support::{
    Authority, client_config, loopback, patiently, quick, server_config,
};
use starling::transport::{
    Alpn, ConnectError, Connector, Endpoint, Identity, Limits, TransportError,
};

const V4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

#[tokio::test]
async fn a_silent_address_does_not_delay_the_next_one_for_long() {
    let authority = Authority::new();
    let (_node, address) = node(&authority, authority.node(), V4);
    let silent = UdpSocket::bind(loopback()).expect("a free port");
    let found = vec![silent.local_addr().expect("a bound socket"), address];
    let connector = connector(&authority, one_hour()).look_up_by(move |_| Ok(found.clone()));
    let connected = patiently(connector.connect("kv-0:7401", Alpn::Client, None)).await;
    assert_eq!(connected.expect("admitted").peer_address(), address);
}

#[tokio::test]
async fn a_slow_look_up_does_not_delay_the_next_address_for_long() {
    let authority = Authority::new();
    let (_node, address) = node(&authority, authority.node(), V4);
    let (release, held) = mpsc::channel::<()>();
    let held = Mutex::new(held);
    let connector = connector(&authority, one_hour()).look_up_by(move |_| {
        held.lock()
            .expect("no thread panics with the lock")
            .recv()
            .ok();
        Ok(Vec::new())
    });
    let addresses = ["kv-0:7401".to_owned(), address.to_string()];
    let connected = patiently(connector.connect_any(&addresses, Alpn::Client, None)).await;
    assert_eq!(connected.expect("admitted").peer_address(), address);
    drop(release);
}

#[tokio::test]
async fn each_address_family_is_reached_from_its_own_socket() {
    if !has_v6() {
        return;
    }
    let authority = Authority::new();
    for (ours, theirs) in [(V4, V6), (V6, V4), (V4, V4), (V6, V6)] {
        let (own, _) = node(&authority, authority.other_node(), ours);
        let (_node, address) = node(&authority, authority.node(), theirs);
        let connector = Connector::of_endpoint(own);
        let name = address.to_string();
        let connected = patiently(connector.connect(&name, Alpn::Peer, None)).await;
        let connected = connected.expect("admitted");
        assert_eq!(connected.peer_address(), address);
    }
}

#[tokio::test]
async fn a_name_for_all_nodes_leads_to_another_node() {
    let authority = Authority::new();
    let (own, own_address) = node(&authority, authority.node(), V4);
    let (_other, other) = node(&authority, authority.other_node(), V4);
    let all = move |_: &str| Ok(vec![own_address, other]);
    let connector = Connector::of_endpoint(Arc::clone(&own)).look_up_by(all);
    let connected = patiently(connector.connect("kv:7401", Alpn::Peer, None)).await;
    assert_eq!(connected.expect("admitted").peer_address(), other);
    let connector = Connector::of_endpoint(own);
    let alone = patiently(connector.connect(&own_address.to_string(), Alpn::Peer, None)).await;
    let error = alone.expect_err("there is no other node");
    assert!(error.to_string().contains("back to this node"), "{error}");
}

#[tokio::test]
async fn the_most_informative_of_several_errors_is_returned() {
    let authority = Authority::new();
    let stranger = Authority::new();
    let (_node, address) = node(&stranger, stranger.node(), V4);
    let silent = UdpSocket::bind(loopback()).expect("a free port");
    let found = vec![silent.local_addr().expect("a bound socket"), address];
    let connector = connector(&authority, quick()).look_up_by(move |_| Ok(found.clone()));
    let connected = patiently(connector.connect("kv-0:7401", Alpn::Client, None)).await;
    let error = connected.expect_err("the authority is a different one");
    let is_refusal = matches!(
        error,
        ConnectError::Failed {
            error: TransportError::UntrustedAuthority { .. },
            others: 1,
            ..
        }
    );
    assert!(is_refusal, "{error}");
    assert!(error.to_string().starts_with("kv-0:7401: "), "{error}");
}

/// A program can end although a name server does not answer.
#[test]
fn a_look_up_that_hangs_does_not_delay_the_end_of_a_runtime() {
    let authority = Authority::new();
    let (began, begins) = tokio::sync::oneshot::channel();
    let (release, held) = mpsc::channel::<()>();
    let state = Mutex::new((Some(began), held));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let connector = connector(&authority, one_hour()).look_up_by(move |_| {
            let mut state = state.lock().expect("no thread panics with the lock");
            if let Some(began) = state.0.take() {
                began.send(()).expect("the test waits for it");
            }
            state.1.recv().ok();
            Ok(Vec::new())
        });
        tokio::select! {
            _ = connector.connect("kv-0:7401", Alpn::Client, None) => panic!("nothing answers"),
            begun = begins => begun.expect("the look-up begins"),
        }
    });
    drop(runtime);
    // The look-up hangs until here.
    drop(release);
}

/// Starts a node that accepts all connections.
fn node(authority: &Authority, identity: Identity, ip: IpAddr) -> (Arc<Endpoint>, SocketAddr) {
    let mut config = server_config(authority, Limits::default());
    config.identity = Some(identity);
    let endpoint = Endpoint::bind(SocketAddr::new(ip, 0), config).expect("a free port");
    let endpoint = Arc::new(endpoint);
    let address = endpoint.local_addr().expect("a bound socket");
    let accepting = Arc::clone(&endpoint);
    tokio::spawn(async move {
        while let Some(connection) = accepting.accept().await {
            tokio::spawn(async move { connection.closed().await });
        }
    });
    (endpoint, address)
}

fn connector(authority: &Authority, limits: Limits) -> Connector {
    let config = client_config(Some(authority.client()), authority.roots(), limits);
    Connector::new(&config).expect("our own certificates")
}

/// Returns timeouts of one hour, so that a test that waits for one of them fails.
fn one_hour() -> Limits {
    Limits {
        connect_timeout: Duration::from_secs(3600),
        idle_timeout: Duration::from_secs(3600),
        ..Limits::default()
    }
}

/// Returns whether the machine has IPv6. Containers often do not, even on loopback.
fn has_v6() -> bool {
    UdpSocket::bind((V6, 0)).is_ok()
}
