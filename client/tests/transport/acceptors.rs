//! Tests that the connections of one socket can be divided among runtimes.

use std::sync::Arc;
use std::thread;

use bytes::Bytes;
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use crate::transport::support::{
    Authority, LONG, client, connect, patiently, serve, server_config,
};
use starling::transport::{ClientAuth, CloseCode, Incoming, Limits};

/// Answers with the name of the thread.
fn tell_thread(incoming: Incoming) {
    let name = thread::current().name().unwrap_or_default().to_owned();
    incoming.reply.send(Bytes::from(name));
}

#[tokio::test]
async fn each_acceptor_drives_an_equal_share_of_the_connections_of_a_socket() {
    let authority = Authority::new();
    let config = server_config(&authority, Limits::default());
    let (node, address) = serve(config, ClientAuth::Required, tell_thread);
    let (ready, is_ready) = oneshot::channel();
    let accepting = Arc::clone(&node);
    let other = thread::Builder::new().name("other".to_owned());
    let other = other.spawn(move || {
        let runtime = Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(async {
            let acceptor = accepting.add_acceptor();
            ready.send(()).expect("the test waits");
            let mut connections = Vec::new();
            while let Some(connection) = acceptor.accept().await {
                connection.serve(tell_thread);
                connections.push(connection);
            }
        });
    });
    patiently(is_ready).await.expect("the thread runs");
    for _ in 0..2 {
        let socket = client(&authority, Limits::default());
        let mut served_by_other = 0;
        let mut connections = Vec::new();
        for _ in 0..4 {
            let connection = connect(&socket, address).await;
            let answer = connection.call(Bytes::new(), LONG).await;
            served_by_other += u32::from(answer.expect("an answer") == "other");
            connections.push(connection);
        }
        assert_eq!(served_by_other, 2);
    }
    node.close(CloseCode::SHUTDOWN, "the test ends").await;
    other.expect("a thread").join().expect("its acceptor ended");
}
