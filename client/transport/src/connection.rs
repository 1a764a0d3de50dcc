//! A connection as its users see it: outgoing calls, incoming requests, and the identity of the
//! peer.

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quinn::{ConnectionError, SendDatagramError};
use tokio::sync::oneshot;

use super::error::{CloseCode, TransportError};
use super::frame_reader::FrameReader;
use super::frames::FrameKind;
use super::handshake::certificates;
use super::identity::{Principal, key_id};
use super::link::Link;
use super::serve::{Incoming, serve_requests};
use super::tls::Alpn;
use crate::lock::lock;
use wire::KeyId;

/// A connection to one peer. Clones are handles of the same connection. It closes when the last
/// handle is dropped, even while requests are being served.
#[derive(Clone)]
pub struct Connection {
    handle: Arc<Handle>,
}

struct Handle {
    link: Arc<Link>,
    alpn: Alpn,
    peer: Option<Principal>,
    /// Reads the peer's requests, until `serve` takes it.
    requests: Mutex<Option<FrameReader>>,
    /// Counts the connection as open at its acceptor.
    open: OnceLock<Arc<SocketAddr>>,
}

/// The id of a call in flight, with which it can be [cancelled](Connection::cancel).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CallId(u64);

/// Counters of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionStats {
    /// Frames queued for sending.
    pub frames_sent: u64,
    /// Writes to QUIC. Frames that wait together share one.
    pub writes: u64,
    /// Frames received.
    pub frames_received: u64,
    /// Calls that wait for a reply.
    pub in_flight: usize,
    /// Requests of the peer that are not answered yet.
    pub serving: usize,
    /// The congestion window: how many bytes may be in flight to the peer.
    pub congestion_window: u64,
}

impl Connection {
    pub(super) fn new(
        link: Arc<Link>,
        requests: FrameReader,
        alpn: Alpn,
        peer: Option<Principal>,
    ) -> Self {
        let requests = Mutex::new(Some(requests));
        Self {
            handle: Arc::new(Handle {
                link,
                alpn,
                peer,
                requests,
                open: OnceLock::new(),
            }),
        }
    }

    /// Keeps `open` until the last handle is dropped.
    pub(super) fn count(&self, open: Arc<SocketAddr>) {
        self.handle.open.get_or_init(|| open);
    }

    /// Sends a request and calls `complete` once with the result. This happens on the connection's
    /// task when the reply arrives, or immediately if the request cannot be sent; the method then
    /// returns `None`. If the call is cancelled, `complete` is dropped. It must not block. There is
    /// no timeout.
    pub fn submit(
        &self,
        body: Bytes,
        complete: impl FnOnce(Result<Bytes, TransportError>) + Send + 'static,
    ) -> Option<CallId> {
        let link = &self.handle.link;
        if let Err(error) = link.check_size(&body) {
            complete(Err(error));
            return None;
        }
        let id = match link.pending.begin(Box::new(complete)) {
            Ok(id) => id,
            Err((complete, error)) => {
                complete(Err(error));
                return None;
            }
        };
        match link.calls.push(FrameKind::Request, id, body) {
            Ok(()) => Some(CallId(id)),
            Err(error) => {
                if let Some(complete) = link.pending.take(id) {
                    complete(Err(error));
                }
                None
            }
        }
    }

    /// Cancels a call: its completion is dropped without being called. The peer may still run the
    /// request.
    pub fn cancel(&self, call: CallId) {
        drop(self.handle.link.pending.take(call.0));
    }

    /// Sends a request and waits for the reply, at most for `timeout`. Dropping the future cancels
    /// the call.
    ///
    /// # Errors
    /// If the request cannot be sent, the connection is lost, the peer does not reply, or the
    /// timeout passes. [`TransportError::request_may_have_arrived`] tells whether the request was
    /// sent.
    pub async fn call(&self, body: Bytes, timeout: Duration) -> Result<Bytes, TransportError> {
        let (sender, receiver) = oneshot::channel();
        // Sending fails if the caller has stopped waiting; the result is then not needed.
        let call = self.submit(body, move |outcome| drop(sender.send(outcome)));
        let _cancel = CancelOnDrop {
            connection: self,
            call,
        };
        match tokio::time::timeout(timeout, receiver).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(self.handle.link.close_error()),
            Err(_) => Err(TransportError::Deadline { after: timeout }),
        }
    }

    /// Sends a message without a reply. `Ok` means only that it was queued.
    ///
    /// # Errors
    /// If it is too large, the queue is full, or the connection is closed.
    pub fn notify(&self, body: Bytes) -> Result<(), TransportError> {
        self.handle.link.check_size(&body)?;
        self.handle.link.calls.push(FrameKind::OneWay, 0, body)
    }

    /// Sends a datagram. It may be lost, duplicated or reordered, without an error. Only nodes
    /// accept datagrams.
    ///
    /// # Errors
    /// If the datagram is too large for the network path ([`TransportError::FrameTooLarge`]; it can
    /// be sent with [`notify`](Self::notify) instead), the peer accepts none, or the connection is
    /// closed.
    pub fn send_datagram(&self, body: Bytes) -> Result<(), TransportError> {
        let quinn = &self.handle.link.quinn;
        let size = u64::try_from(body.len()).unwrap_or(u64::MAX);
        quinn.send_datagram(body).map_err(|error| match error {
            SendDatagramError::TooLarge => {
                let limit = quinn.max_datagram_size().unwrap_or(0);
                let limit = u64::try_from(limit).unwrap_or(u64::MAX);
                TransportError::FrameTooLarge { size, limit }
            }
            SendDatagramError::UnsupportedByPeer | SendDatagramError::Disabled => {
                let reason = "the peer accepts no datagrams".to_owned();
                TransportError::Closed { reason }
            }
            SendDatagramError::ConnectionLost(_) => self.handle.link.close_error(),
        })
    }

    /// Calls `on_datagram` for every datagram of the peer, one at a time on a task of this
    /// connection, so it must not block. Up to 64 KiB of datagrams wait to be taken; then the
    /// oldest are dropped.
    pub fn receive_datagrams(&self, mut on_datagram: impl FnMut(Bytes) + Send + 'static) {
        let quinn = self.handle.link.quinn.clone();
        tokio::spawn(async move {
            while let Ok(datagram) = quinn.read_datagram().await {
                on_datagram(datagram);
            }
        });
    }

    /// Calls `on_request` for every request and one-way message of the peer, one at a time on a
    /// task of this connection, so it must not block. Messages that arrive earlier wait in the QUIC
    /// windows. Only the first call of this method has an effect.
    ///
    /// The connection stops reading while [`Limits::max_serving`](super::Limits::max_serving)
    /// requests are unanswered.
    pub fn serve(&self, on_request: impl FnMut(Incoming) + Send + 'static) {
        let requests = lock(&self.handle.requests).take();
        if let Some(requests) = requests {
            let link = Arc::clone(&self.handle.link);
            tokio::spawn(serve_requests(link, requests, on_request));
        }
    }

    /// The identity of the peer. `None` for an anonymous client.
    pub fn peer(&self) -> Option<&Principal> {
        self.handle.peer.as_ref()
    }

    /// Computes the id of the peer's public key. `None` for an anonymous client.
    pub fn peer_key(&self) -> Option<KeyId> {
        key_id(&certificates(&self.handle.link.quinn))
    }

    /// The protocol of the connection.
    pub fn alpn(&self) -> Alpn {
        self.handle.alpn
    }

    /// The address that the peer's packets come from.
    pub fn peer_address(&self) -> SocketAddr {
        self.handle.link.quinn.remote_address()
    }

    /// The current estimate of the round-trip time.
    pub fn rtt(&self) -> Duration {
        self.handle.link.quinn.rtt()
    }

    /// The shortest round trip so far. Unlike the estimate, it ignores pauses of either side.
    pub fn min_rtt(&self) -> Duration {
        self.handle.link.quinn.min_rtt()
    }

    /// How many packets have arrived from the peer. An increase shows that the peer is running.
    pub fn packets_received(&self) -> u64 {
        self.handle.link.quinn.stats().udp_rx.datagrams
    }

    /// How many acknowledgements the peer has sent. An increase shows that data is arriving.
    pub fn acknowledgements(&self) -> u64 {
        self.handle.link.quinn.stats().frame_rx.acks
    }

    /// The counters of the connection.
    pub fn stats(&self) -> ConnectionStats {
        let link = &self.handle.link;
        let mut frames_sent = 0;
        let mut writes = 0;
        for queue in link.calls.both().into_iter().chain(link.replies.both()) {
            let (frames, batches) = queue.frames_and_writes();
            frames_sent += frames;
            writes += batches;
        }
        ConnectionStats {
            frames_sent,
            writes,
            frames_received: link.received.load(Ordering::Relaxed),
            in_flight: link.pending.len(),
            serving: link.serving.requests(),
            congestion_window: link.quinn.stats().path.cwnd,
        }
    }

    /// Whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.handle.link.quinn.close_reason().is_some()
    }

    /// Whether the peer has closed the connection with [`CloseCode::GOODBYE`].
    pub fn has_said_goodbye(&self) -> bool {
        matches!(self.handle.link.quinn.close_reason(),
            Some(ConnectionError::ApplicationClosed(close))
                if close.error_code == CloseCode::GOODBYE.0.into())
    }

    /// Waits until the connection ends, and returns the reason.
    pub async fn closed(&self) -> TransportError {
        self.handle.link.quinn.closed().await;
        self.handle.link.close_error()
    }

    /// Closes the connection at once. Queued frames are dropped, calls without a reply fail as
    /// [`ConnectionLost`](TransportError::ConnectionLost), and the peer receives the code and
    /// reason.
    pub fn close(&self, code: CloseCode, reason: &str) {
        self.handle.link.close(code, reason);
    }

    /// Closes the connection of a node that stops: accepts no more calls and replies, waits until
    /// the peer has received everything that is queued (at most for `timeout`), and says goodbye.
    pub async fn shut_down(&self, timeout: Duration) {
        // After the timeout the rest is dropped, as in `close`.
        tokio::time::timeout(timeout, self.handle.link.drain())
            .await
            .ok();
        self.close(CloseCode::GOODBYE, "shutting down");
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("peer", &self.handle.peer)
            .field("alpn", &self.handle.alpn)
            .field("address", &self.peer_address())
            .finish_non_exhaustive()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.link.close(CloseCode::SHUTDOWN, "no longer needed");
    }
}

struct CancelOnDrop<'a> {
    connection: &'a Connection,
    call: Option<CallId>,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(call) = self.call {
            self.connection.cancel(call);
        }
    }
}
