//! Accepts connections up to a limit, and ends them without losing what was sent.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustls::ServerConfig;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::memory::{Account, Budget};

/// An open port.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    tls: Option<Arc<ServerConfig>>,
    limits: Limits,
    budget: Arc<Budget>,
}

/// What all clients of a server may take together.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Open connections. It is lowered to what the limit on open files allows.
    pub connections: usize,
    /// What a client beyond them is sent.
    pub refusal: &'static str,
    /// The bytes of requests and replies.
    pub memory: usize,
}

/// A client that was accepted.
#[expect(missing_debug_implementations, reason = "its stream has none")]
pub struct Connection {
    /// The connection's bytes, after TLS decryption.
    pub stream: Box<dyn Stream>,
    /// The connection's share of the memory budget.
    pub account: Account,
}

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

impl Listener {
    /// Opens the port.
    pub fn bind(
        address: SocketAddr,
        tls: Option<ServerConfig>,
        mut limits: Limits,
    ) -> io::Result<Self> {
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let socket = socket.listen(BACKLOG)?;
        limits.connections = allow_files(limits.connections);
        Ok(Self {
            address: socket.local_addr()?,
            socket,
            tls: tls.map(Arc::new),
            budget: Arc::new(Budget::new(limits.memory)),
            limits,
        })
    }

    /// Returns its address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Gives each connection a task until `stop` completes. Closes the port then, and returns the
    /// tasks that still run.
    pub async fn serve<T, F: Future<Output = ()> + Send + 'static>(
        self,
        stop: impl Future<Output = T>,
        serve: impl FnOnce(Connection) -> F + Clone + Send + 'static,
    ) -> (T, JoinSet<()>) {
        let (mut connections, mut refusals) = (JoinSet::new(), JoinSet::new());
        let mut stop = pin!(stop);
        loop {
            let accepted = tokio::select! {
                biased;
                result = &mut stop => return (result, connections),
                Some(_) = connections.join_next() => continue,
                Some(_) = refusals.join_next() => continue,
                accepted = self.socket.accept() => accepted,
            };
            let Ok((stream, peer)) = accepted else {
                // The process may be out of file descriptors.
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let opened = timeout(LONGEST_HANDSHAKE, open(stream, self.tls.clone()));
            if connections.len() < self.limits.connections {
                let (account, serve) = (self.budget.open(peer), serve.clone());
                connections.spawn(async move {
                    if let Ok(Ok(stream)) = opened.await {
                        serve(Connection { stream, account }).await;
                    }
                });
            } else if refusals.len() < REFUSALS_AT_ONCE {
                let refusal = self.limits.refusal;
                refusals.spawn(timeout(QUIET, async move {
                    let mut stream = opened.await??;
                    stream.write_all(refusal.as_bytes()).await?;
                    linger(&mut stream).await;
                    io::Result::Ok(())
                }));
            }
        }
    }
}

async fn open(stream: TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<Box<dyn Stream>> {
    stream.set_nodelay(true)?;
    // A machine that vanishes does not close its connections.
    SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE)?;
    Ok(match tls {
        Some(tls) => Box::new(TlsAcceptor::from(tls).accept(stream).await?),
        None => Box::new(stream),
    })
}

/// Ends a connection once its client has stopped sending. If it were closed with unread input, it
/// would be reset, and the replies that are still on their way would be lost.
pub async fn linger(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let discard = async {
        // The stream may have been shut down already.
        stream.shutdown().await.ok();
        let mut unwanted = vec![0; 4 << 10];
        while let Ok(Ok(1..)) = timeout(QUIET, stream.read(&mut unwanted)).await {}
    };
    timeout(LONGEST_LINGER, discard).await.ok();
}

/// Raises the limit on open files as far as it may. Returns how many connections that allows.
fn allow_files(connections: usize) -> usize {
    let wanted = (connections + OTHER_FILES) as u64;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let mut allowed = current.unwrap_or(wanted);
    let most = maximum.unwrap_or(wanted).min(wanted);
    let current = Some(most);
    if allowed < most && setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok() {
        allowed = most;
    }
    let files = usize::try_from(allowed).unwrap_or(usize::MAX);
    let possible = files.saturating_sub(OTHER_FILES).max(files / 2);
    if possible < connections {
        tracing::warn!(
            "the limit on open files allows only {possible} connections: raise it to {wanted}"
        );
    }
    possible.min(connections)
}

/// Clients connect all at once after a restart.
const BACKLOG: u32 = 4_096;
const REFUSALS_AT_ONCE: usize = 128;
/// Refusals, connections to nodes, and health checks.
const OTHER_FILES: usize = 2 * REFUSALS_AT_ONCE;
/// A stalled TLS handshake holds a connection slot for this long. A much shorter limit would drop
/// clients that all reconnect at once, while their handshakes wait for the CPU.
const LONGEST_HANDSHAKE: Duration = Duration::from_secs(30);
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(10))
    .with_retries(6);
/// A client that has sent nothing for this long has stopped.
const QUIET: Duration = Duration::from_secs(2);
/// Bounds how long a client that keeps sending holds its closed connection. After this time the
/// connection is reset, and replies that are still in flight may be lost.
const LONGEST_LINGER: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::{AsyncReadExt, AsyncWriteExt, Connection, Limits, Listener, TcpStream, linger};

    #[tokio::test]
    async fn a_newcomer_at_the_limit_is_told_so_until_another_client_leaves() {
        let limits = Limits {
            connections: 1,
            refusal: "full",
            memory: 1,
        };
        let listener = Listener::bind((Ipv4Addr::LOCALHOST, 0).into(), None, limits).unwrap();
        let address = listener.address();
        let serve = async |mut connection: Connection| {
            connection.stream.write_all(b"open").await.unwrap();
            connection.stream.read_u8().await.ok();
            linger(&mut connection.stream).await;
        };
        tokio::spawn(listener.serve(std::future::pending::<()>(), serve));
        let connect = async || {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let mut greeting = [0; 4];
            stream.read_exact(&mut greeting).await.unwrap();
            (stream, greeting)
        };
        let (first, greeting) = connect().await;
        assert_eq!(&greeting, b"open");
        assert_eq!(&connect().await.1, b"full");
        drop(first);
        while &connect().await.1 != b"open" {}
    }
}
