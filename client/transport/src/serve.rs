//! Serves the peer's requests: each gets exactly one reply.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::error::{CloseCode, TransportError};
use super::frame_reader::FrameReader;
use super::frames::FrameKind;
use super::link::Link;

/// A message of the peer. The body shares the memory of a read buffer, so copy a part of it that is
/// kept for long.
#[derive(Debug)]
pub struct Incoming {
    /// What the peer sent.
    pub body: Bytes,
    /// Sends the reply.
    pub reply: ReplyTo,
}

/// Sends the reply to one request, from any thread and at any time. If it is dropped unused, the
/// caller is told that no reply will come.
pub struct ReplyTo {
    link: Arc<Link>,
    /// `None` for a one-way message, and after the reply.
    id: Option<u64>,
    request_bytes: usize,
}

impl ReplyTo {
    /// Queues the reply without waiting. If the connection is closed, the reply is dropped. If it
    /// exceeds the limit for its size or for the queue, the caller gets
    /// [`NoReply`](TransportError::NoReply). For a one-way message this does nothing.
    pub fn send(mut self, body: Bytes) {
        self.answer(FrameKind::Reply, body);
    }

    /// Returns the size in bytes of the largest reply that the peer accepts.
    pub fn limit(&self) -> usize {
        let limit = self.link.reply_limit(self.id.unwrap_or(0));
        usize::try_from(limit).unwrap_or(usize::MAX)
    }

    /// Returns whether the peer waits for a reply.
    pub fn is_expected(&self) -> bool {
        self.id.is_some()
    }

    fn answer(&mut self, kind: FrameKind, body: Bytes) {
        if let Some(id) = self.id.take() {
            self.link.reply(kind, id, body);
            self.link.serving.release(self.request_bytes);
        }
    }
}

impl Drop for ReplyTo {
    fn drop(&mut self) {
        self.answer(
            FrameKind::NoReply,
            Bytes::from_static(b"the request was dropped"),
        );
    }
}

impl fmt::Debug for ReplyTo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplyTo")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// The task that reads the peer's requests, until the peer ends its streams or violates the
/// protocol.
pub(super) async fn serve_requests(
    link: Arc<Link>,
    mut requests: FrameReader,
    mut on_request: impl FnMut(Incoming) + Send + 'static,
) {
    let _guard = CloseOnPanic(Arc::clone(&link));
    let error = loop {
        let frame = match requests.next().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return,
            Err(error) => break error,
        };
        link.received.fetch_add(1, Ordering::Relaxed);
        let is_request = match frame.kind {
            FrameKind::Request => true,
            FrameKind::OneWay => false,
            FrameKind::Reply | FrameKind::NoReply => {
                let reason = "a reply arrived on a request stream".to_owned();
                break TransportError::BadFrame { reason };
            }
        };
        let request_bytes = frame.body.len();
        if is_request && !wait_for_capacity(&link, request_bytes).await {
            return;
        }
        let id = is_request.then_some(frame.id);
        let reply = ReplyTo {
            link: Arc::clone(&link),
            id,
            request_bytes,
        };
        on_request(Incoming {
            body: frame.body,
            reply,
        });
    };
    let code = error.close_code();
    link.close_because(error, code);
}

/// Closes the connection if the handler panics, because its callers would never get a reply.
struct CloseOnPanic(Arc<Link>);

impl Drop for CloseOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let reason = "the request handler panicked".to_owned();
            let error = TransportError::Closed { reason };
            self.0.close_because(error, CloseCode::HANDLER_FAILED);
        }
    }
}

/// Waits until another request can be admitted. Returns `false` if the connection has ended.
async fn wait_for_capacity(link: &Link, bytes: usize) -> bool {
    loop {
        if !link.replies.is_half_full() && link.serving.try_admit(bytes) {
            return true;
        }
        tokio::select! {
            biased;
            () = link.serving.capacity_freed.notified() => {}
            _ = link.quinn.closed() => return false,
        }
    }
}
