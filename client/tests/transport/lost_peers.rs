//! Tests of peers that end without closing their connections: how this is noticed, and the errors.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc::unbounded_channel;
use tokio::sync::oneshot;

use crate::transport::support::{
    Authority, LONG, client, connect, loopback, patiently, quick, serve, server_config,
};
use starling::transport::{
    Alpn, ClientAuth, Connection, Endpoint, EndpointConfig, Limits, TransportError,
};

/// A node that keeps every request. It has a runtime of its own, so that it can stop like a
/// process: it sends no more packets, not even to close connections.
struct Process {
    endpoint: Arc<Endpoint>,
    address: SocketAddr,
    runtime: Handle,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Runtime>,
}

impl Process {
    fn start(config: EndpointConfig) -> Self {
        let (stop, stopped) = oneshot::channel();
        let (sender, receiver) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut builder = Builder::new_current_thread();
            let runtime = builder.enable_all().build().expect("a runtime");
            runtime.block_on(async {
                let kept = Arc::new(Mutex::new(Vec::new()));
                let keep = move |incoming| kept.lock().expect("unpoisoned").push(incoming);
                let (endpoint, address) = serve(config, ClientAuth::Required, keep);
                let started = (endpoint, address, Handle::current());
                sender.send(started).expect("the test waits");
                stopped.await.ok();
            });
            runtime
        });
        let (endpoint, address, runtime) = receiver.recv().expect("the thread sends it");
        Self {
            endpoint,
            address,
            runtime,
            stop,
            thread,
        }
    }

    /// Connects to another node from within the process.
    async fn connect(&self, address: SocketAddr) -> Connection {
        let endpoint = Arc::clone(&self.endpoint);
        let connecting = async move { endpoint.connect(address, Alpn::Peer, None).await };
        let connected = patiently(self.runtime.spawn(connecting)).await;
        connected.expect("no panic").expect("admitted")
    }

    /// Stops the process, but leaves its socket open.
    fn freeze(self) {
        self.stop.send(()).expect("the process runs");
        let runtime = self.thread.join().expect("no panic");
        std::mem::forget((runtime, self.endpoint));
    }

    /// Stops the process and closes its socket.
    fn kill(self) {
        self.stop.send(()).expect("the process runs");
        let runtime = self.thread.join().expect("no panic");
        runtime.shutdown_background();
    }
}

/// Returns limits with which neither a timeout nor a keep-alive packet ends a connection during a
/// test.
fn patient() -> Limits {
    Limits {
        idle_timeout: Duration::from_secs(3600),
        keep_alive: Duration::from_secs(3600),
        ..Limits::default()
    }
}

/// Checks that the next call fails because the peer has restarted.
async fn assert_restart_is_noticed(connection: &Connection) {
    let outcome = connection.call(Bytes::new(), LONG).await;
    let error = outcome.expect_err("the new process does not know the connection");
    assert!(
        matches!(error, TransportError::ConnectionLost { .. }),
        "{error}"
    );
    assert!(
        error.to_string().contains("the peer has restarted"),
        "{error}"
    );
}

#[tokio::test]
async fn a_client_notices_the_restart_of_a_node_without_a_timeout() {
    let authority = Authority::new();
    let config = server_config(&authority, patient());
    let node = Process::start(config.clone());
    let address = node.address;
    let endpoint = client(&authority, patient());
    let connection = connect(&endpoint, address).await;
    node.kill();
    let _restarted = Endpoint::bind(address, config).expect("the port is free again");
    assert_restart_is_noticed(&connection).await;
}

#[tokio::test]
async fn a_node_notices_the_restart_of_a_node_that_had_connected_to_it() {
    let authority = Authority::new();
    let config = server_config(&authority, patient());
    let node = Process::start(config.clone());
    let address = node.address;
    let mut other = server_config(&authority, patient());
    other.identity = Some(authority.other_node());
    let other = Endpoint::bind(loopback(), other).expect("a free port");
    let other_address = other.local_addr().expect("bound");
    let (theirs, ours) = tokio::join!(node.connect(other_address), other.accept());
    let ours = ours.expect("one connection");
    node.kill();
    // Its handle keeps the socket open. Nothing is left that could send a packet for it.
    drop(theirs);
    let _restarted = Endpoint::bind(address, config).expect("the port is free again");
    assert_restart_is_noticed(&ours).await;
}

#[tokio::test]
async fn waiting_calls_fail_when_the_peer_vanishes() {
    let authority = Authority::new();
    let node = Process::start(server_config(&authority, quick()));
    let address = node.address;
    let endpoint = client(&authority, quick());
    let connection = connect(&endpoint, address).await;
    let (sender, mut receiver) = unbounded_channel();
    for value in 0..50 {
        let sender = sender.clone();
        let body = Bytes::from(vec![value]);
        connection.submit(body, move |outcome| drop(sender.send(outcome)));
    }
    node.freeze();
    for _ in 0..50 {
        let error = patiently(receiver.recv())
            .await
            .expect("a sender is here")
            .unwrap_err();
        assert!(
            matches!(error, TransportError::ConnectionLost { .. }),
            "{error}"
        );
        assert!(error.request_may_have_arrived());
    }
    let error = patiently(endpoint.connect(address, Alpn::Client, None))
        .await
        .unwrap_err();
    assert!(
        matches!(error, TransportError::ConnectTimeout { .. }),
        "{error}"
    );
    assert!(!error.request_may_have_arrived());
}

/// The node announces a shorter idle timeout than the client's, and QUIC goes by the shorter one.
#[tokio::test]
async fn the_error_for_a_silent_peer_does_not_claim_a_longer_silence() {
    let authority = Authority::new();
    let node = Process::start(server_config(&authority, quick()));
    let ours = Limits {
        keep_alive: quick().keep_alive,
        ..Limits::default()
    };
    let endpoint = client(&authority, ours);
    let connection = connect(&endpoint, node.address).await;
    node.freeze();
    let error = patiently(connection.closed()).await;
    assert!(error.to_string().contains("10s or less"), "{error}");
}
