//! Bounds the connections of the HTTP port, so that they never exhaust the process's file
//! descriptors: the store needs some too.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::serve::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot::{self, Receiver, Sender};

/// Accepts every connection. Beyond [`MOST_CONNECTIONS`] it closes the oldest one: it is most
/// likely idle, and a probe of `/livez` must always get through.
#[derive(Debug)]
pub(super) struct BoundedListener {
    listener: TcpListener,
    /// One sender for each open connection, oldest first. Dropping a sender closes its connection.
    open: VecDeque<Sender<()>>,
}

impl BoundedListener {
    pub(super) fn new(listener: TcpListener) -> Self {
        Self {
            listener,
            open: VecDeque::new(),
        }
    }
}

impl Listener for BoundedListener {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        // Waits a second and retries if the process is out of file descriptors.
        let (stream, address) = Listener::accept(&mut self.listener).await;
        self.open.retain(|closer| !closer.is_closed());
        if self.open.len() >= MOST_CONNECTIONS {
            self.open.pop_front();
        }
        let (closer, closed) = oneshot::channel();
        self.open.push_back(closer);
        (Connection { stream, closed }, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection that the listener can close.
#[derive(Debug)]
pub(super) struct Connection {
    stream: TcpStream,
    closed: Receiver<()>,
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if Pin::new(&mut self.closed).poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Only a handful of operators and monitors watch one node.
const MOST_CONNECTIONS: usize = 64;

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::{BoundedListener, MOST_CONNECTIONS};

    #[tokio::test]
    async fn idle_connections_give_way_to_a_probe() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address");
        let router = Router::new().route("/livez", get(|| async { "alive\n" }));
        let serving =
            tokio::spawn(async { axum::serve(BoundedListener::new(listener), router).await });
        let mut idle = Vec::new();
        for _ in 0..2 * MOST_CONNECTIONS {
            idle.push(TcpStream::connect(address).await.expect("a connection"));
        }
        let mut probe = TcpStream::connect(address).await.expect("a connection");
        let request = b"GET /livez HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";
        probe.write_all(request).await.expect("a request");
        let mut answer = String::new();
        probe.read_to_string(&mut answer).await.expect("an answer");
        assert!(answer.ends_with("alive\n"), "{answer}");
        // The first half was closed by the node.
        for stream in &mut idle[..MOST_CONNECTIONS] {
            let end = stream.read(&mut [0; 1]).await;
            assert!(matches!(end, Ok(0) | Err(_)), "{end:?}");
        }
        serving.abort();
    }
}
