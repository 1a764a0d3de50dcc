//! Tests of calls: pipelining, batching, both directions, timeouts, and the end of a connection.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc::unbounded_channel;

use crate::transport::support::{
    Authority, LONG, client, connect, echo, eventually, loopback, patiently, serve, server_config,
};
use starling::transport::{
    Alpn, ClientAuth, CloseCode, Connection, Endpoint, Incoming, Limits, ReplyTo, TransportError,
};

/// Both ends of a connection between a client and a node.
struct ConnectedPair {
    ours: Connection,
    theirs: Connection,
    /// The endpoint of the client and that of the node. They must outlive the connection.
    endpoints: [Endpoint; 2],
}

async fn connected_pair() -> ConnectedPair {
    let authority = Authority::new();
    let node = Endpoint::bind(loopback(), server_config(&authority, Limits::default()));
    let node = node.expect("a free port");
    let address = node.local_addr().expect("bound");
    let client = client(&authority, Limits::default());
    let (ours, theirs) = tokio::join!(connect(&client, address), node.accept());
    ConnectedPair {
        ours,
        theirs: theirs.expect("one connection"),
        endpoints: [client, node],
    }
}

fn number(value: u32) -> Bytes {
    Bytes::copy_from_slice(&value.to_le_bytes())
}

#[tokio::test]
async fn ten_thousand_pipelined_calls_each_get_their_own_reply() {
    let authority = Authority::new();
    let (_server, address) = echo(&authority, Limits::default());
    let endpoint = client(&authority, Limits::default());
    let connection = connect(&endpoint, address).await;
    let (sender, mut receiver) = unbounded_channel();
    for value in 0..10_000 {
        let sender = sender.clone();
        connection.submit(number(value), move |outcome| {
            drop(sender.send((value, outcome)));
        });
    }
    for _ in 0..10_000 {
        let (value, outcome) = patiently(receiver.recv()).await.expect("a sender is here");
        assert_eq!(outcome, Ok(number(value)));
    }
    assert_eq!(connection.stats().in_flight, 0);
    assert!(connection.rtt() > Duration::ZERO);
}

#[tokio::test]
async fn calls_made_together_need_one_write() {
    let authority = Authority::new();
    let (_server, address) = echo(&authority, Limits::default());
    let endpoint = client(&authority, Limits::default());
    let connection = connect(&endpoint, address).await;
    let done = Arc::new(AtomicUsize::new(0));
    for value in 0..1000 {
        let done = Arc::clone(&done);
        connection.submit(number(value), move |_| {
            done.fetch_add(1, Ordering::Relaxed);
        });
    }
    eventually(|| done.load(Ordering::Relaxed) == 1000).await;
    let stats = connection.stats();
    assert_eq!((stats.frames_sent, stats.frames_received), (1000, 1000));
    assert_eq!(stats.writes, 1, "no other task ran between the calls");
}

#[tokio::test]
async fn bodies_of_all_sizes_arrive_unchanged() {
    let authority = Authority::new();
    let (_server, address) = echo(&authority, Limits::default());
    let endpoint = client(&authority, Limits::default());
    let connection = connect(&endpoint, address).await;
    for size in [
        0,
        1,
        16 * 1024 + 1,
        64 * 1024,
        64 * 1024 + 1,
        3_000_000,
        8 * 1024 * 1024,
    ] {
        // Copied and not computed byte by byte: that would block the thread of both endpoints.
        let pattern = Vec::from_iter(0_u8..=250);
        let body = Bytes::from(pattern.repeat(size / pattern.len() + 1)).slice(..size);
        assert_eq!(
            connection.call(body.clone(), LONG).await,
            Ok(body),
            "{size} bytes"
        );
    }
}

#[tokio::test]
async fn a_small_call_overtakes_a_large_one() {
    let authority = Authority::new();
    let (_server, address) = echo(&authority, Limits::default());
    let endpoint = client(&authority, Limits::default());
    let connection = connect(&endpoint, address).await;
    let order = Arc::new(Mutex::new(Vec::new()));
    for body in [
        Bytes::from(vec![0; 8_000_000]),
        Bytes::from_static(b"small"),
    ] {
        let order = Arc::clone(&order);
        connection.submit(body, move |outcome| {
            order
                .lock()
                .expect("unpoisoned")
                .push(outcome.expect("a reply").len());
        });
    }
    eventually(|| order.lock().expect("unpoisoned").len() == 2).await;
    assert_eq!(*order.lock().expect("unpoisoned"), [5, 8_000_000]);
}

#[tokio::test]
async fn one_way_messages_arrive_in_order_and_have_no_reply() {
    let authority = Authority::new();
    let (sender, mut receiver) = unbounded_channel();
    let on_request = move |incoming: Incoming| {
        assert!(!incoming.reply.is_expected());
        sender.send(incoming.body).expect("the receiver waits");
    };
    let config = server_config(&authority, Limits::default());
    let (_server, address) = serve(config, ClientAuth::Required, on_request);
    let endpoint = client(&authority, Limits::default());
    let connection = connect(&endpoint, address).await;
    for value in 0..100 {
        assert_eq!(connection.notify(number(value)), Ok(()));
    }
    for value in 0..100 {
        assert_eq!(patiently(receiver.recv()).await, Some(number(value)));
    }
    assert_eq!(connection.stats().frames_received, 0);
}

#[tokio::test]
async fn both_ends_of_a_connection_can_call() {
    let ConnectedPair {
        ours,
        theirs,
        endpoints,
    } = connected_pair().await;
    assert_eq!((ours.alpn(), theirs.alpn()), (Alpn::Client, Alpn::Client));
    assert_eq!(Some(theirs.peer_address()), endpoints[0].local_addr().ok());
    ours.serve(|incoming| incoming.reply.send(Bytes::from_static(b"from the client")));
    theirs.serve(|incoming| incoming.reply.send(Bytes::from_static(b"from the node")));
    assert_eq!(
        ours.call(Bytes::new(), LONG).await,
        Ok(Bytes::from_static(b"from the node"))
    );
    assert_eq!(
        theirs.call(Bytes::new(), LONG).await,
        Ok(Bytes::from_static(b"from the client"))
    );
}

#[tokio::test]
async fn a_call_times_out_and_its_late_reply_is_dropped() {
    let authority = Authority::new();
    let (sender, mut receiver) = unbounded_channel::<ReplyTo>();
    let mut first = Some(sender);
    let on_request = move |incoming: Incoming| match first.take() {
        Some(keep) => keep.send(incoming.reply).expect("the receiver waits"),
        None => incoming.reply.send(incoming.body),
    };
    let config = server_config(&authority, Limits::default());
    let (_server, address) = serve(config, ClientAuth::Required, on_request);
    let endpoint = client(&authority, Limits::default());
    let connection = connect(&endpoint, address).await;

    let after = Duration::from_millis(30);
    let error = connection
        .call(Bytes::from_static(b"slow"), after)
        .await
        .unwrap_err();
    assert_eq!(error, TransportError::Deadline { after });
    assert!(error.request_may_have_arrived());
    assert_eq!(connection.stats().in_flight, 0);

    patiently(receiver.recv())
        .await
        .expect("the request arrived")
        .send(Bytes::from_static(b"late"));
    let reply = connection.call(Bytes::from_static(b"fast"), LONG).await;
    assert_eq!(reply, Ok(Bytes::from_static(b"fast")));
}

#[tokio::test]
async fn a_call_fails_at_once_if_its_request_is_dropped() {
    let authority = Authority::new();
    let config = server_config(&authority, Limits::default());
    let (_server, address) = serve(config, ClientAuth::Required, drop);
    let endpoint = client(&authority, Limits::default());
    let connection = connect(&endpoint, address).await;
    let error = connection.call(Bytes::new(), LONG).await.unwrap_err();
    assert!(matches!(error, TransportError::NoReply { .. }), "{error}");
    assert!(error.request_may_have_arrived());
}

#[tokio::test]
async fn replies_queued_before_a_shutdown_are_delivered() {
    let ConnectedPair {
        ours,
        theirs,
        endpoints: _endpoints,
    } = connected_pair().await;

    let (sender, mut requests) = unbounded_channel();
    theirs.serve(move |incoming| sender.send(incoming).expect("the receiver waits"));
    let (done, mut outcomes) = unbounded_channel();
    for value in 0..100 {
        let done = done.clone();
        ours.submit(Bytes::from(vec![value; 1000]), move |outcome| {
            drop(done.send(outcome));
        });
    }
    for _ in 0..100 {
        let incoming = patiently(requests.recv()).await.expect("a request");
        incoming.reply.send(incoming.body);
    }
    theirs.shut_down(LONG).await;
    for value in 0..100 {
        let outcome = patiently(outcomes.recv()).await.expect("an outcome");
        assert_eq!(outcome, Ok(Bytes::from(vec![value; 1000])));
    }
    patiently(ours.closed()).await;
    let error = ours.call(Bytes::new(), LONG).await.unwrap_err();
    assert!(matches!(error, TransportError::Closed { .. }), "{error}");
    assert!(!error.request_may_have_arrived());
}

#[tokio::test]
async fn dropping_the_last_handle_closes_the_connection() {
    let ConnectedPair {
        ours,
        theirs,
        endpoints: _endpoints,
    } = connected_pair().await;
    let clone = ours.clone();
    drop(ours);
    assert!(!clone.is_closed());
    drop(clone);
    let error = patiently(theirs.closed()).await;
    assert!(
        matches!(error, TransportError::ConnectionLost { .. }),
        "{error}"
    );
}

#[tokio::test]
async fn the_peer_receives_the_code_and_reason_of_a_close() {
    let authority = Authority::new();
    let (server, address) = echo(&authority, Limits::default());
    let endpoint = client(&authority, Limits::default());
    let connection = connect(&endpoint, address).await;
    server
        .close(CloseCode::SHUTDOWN, "the node is stopping")
        .await;
    let error = patiently(connection.closed()).await;
    assert!(error.to_string().contains("is stopping"), "{error}");
    assert!(server.accept().await.is_none());
}

#[tokio::test]
async fn ipv6_works_if_the_machine_supports_it() {
    let authority = Authority::new();
    let any = SocketAddr::from((Ipv6Addr::LOCALHOST, 0));
    if std::net::UdpSocket::bind(any).is_err() {
        return;
    }
    let server = Endpoint::bind(any, server_config(&authority, Limits::default()));
    let server = server.expect("a free port");
    let endpoint = Endpoint::bind(any, server_config(&authority, Limits::default()));
    let endpoint = endpoint.expect("a free port");
    let address = server.local_addr().expect("bound");
    let (ours, theirs) = tokio::join!(connect(&endpoint, address), server.accept());
    theirs
        .as_ref()
        .expect("one")
        .serve(|incoming| incoming.reply.send(incoming.body));
    assert_eq!(ours.call(number(6), LONG).await, Ok(number(6)));
}

#[tokio::test]
async fn a_panic_in_a_handler_closes_only_its_own_connection() {
    let authority = Authority::new();
    let on_request = |incoming: Incoming| {
        assert_ne!(incoming.body, "poison", "this test panics here");
        incoming.reply.send(incoming.body);
    };
    let config = server_config(&authority, Limits::default());
    let (_server, address) = serve(config, ClientAuth::Required, on_request);
    let endpoint = client(&authority, Limits::default());
    let good = connect(&endpoint, address).await;
    let bad = connect(&endpoint, address).await;
    assert!(bad.call(Bytes::from_static(b"poison"), LONG).await.is_err());
    patiently(bad.closed()).await;
    assert_eq!(good.call(Bytes::new(), LONG).await, Ok(Bytes::new()));
}
