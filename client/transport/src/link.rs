//! The internals of a connection: its queues and tables, and the tasks that move bytes.
//!
//! There is one task for each stream that writes, one that reads replies, and one that reads
//! requests while they are served. There are no tasks for single requests.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quinn::{ConnectionError, RecvStream, SendStream, VarInt, WriteError};
use tokio::sync::watch;

use super::config::Limits;
use super::error::{CloseCode, TransportError, printable};
use super::frame_reader::FrameReader;
use super::frames::{ACCEPTS_LONG_REPLY, Frame, FrameKind, StreamKind};
use super::pending_calls::PendingCalls;
use super::send_queue::{NextWrite, SendQueue};
use super::serving_limit::ServingLimit;

/// The state that the tasks and handles of a connection share.
pub(super) struct Link {
    pub(super) quinn: quinn::Connection,
    pub(super) limits: Limits,
    pub(super) pending: PendingCalls,
    pub(super) calls: StreamQueues,
    pub(super) replies: StreamQueues,
    pub(super) serving: ServingLimit,
    pub(super) received: AtomicU64,
    /// The reason, if this side has closed the connection because of an error.
    close_error: OnceLock<TransportError>,
    /// How many writing tasks have not finished.
    writers: watch::Sender<usize>,
}

/// The two send queues of one direction.
#[derive(Debug, Clone)]
pub(super) struct StreamQueues {
    pub(super) small: Arc<SendQueue>,
    pub(super) bulk: Arc<SendQueue>,
}

/// A bidirectional stream.
pub(super) type Stream = (SendStream, RecvStream);

/// The four streams of a connection: two opened by each side.
#[derive(Debug)]
pub(super) struct Streams {
    pub(super) our_small: Stream,
    pub(super) our_bulk: Stream,
    pub(super) their_small: Stream,
    pub(super) their_bulk: Stream,
}

impl Link {
    /// Starts the tasks. Returns the link and the reader of the peer's requests.
    pub(super) fn start(
        quinn: quinn::Connection,
        streams: Streams,
        limits: Limits,
    ) -> (Arc<Self>, FrameReader) {
        let calls = StreamQueues::new(&limits);
        let replies = StreamQueues::new(&limits);
        let link = Arc::new(Self {
            quinn,
            limits,
            pending: PendingCalls::new(limits.max_in_flight),
            calls: calls.clone(),
            replies: replies.clone(),
            serving: ServingLimit::new(limits.max_serving, limits.max_serving_bytes),
            received: AtomicU64::new(0),
            close_error: OnceLock::new(),
            writers: watch::Sender::new(4),
        });
        let Streams {
            our_small,
            our_bulk,
            their_small,
            their_bulk,
        } = streams;
        for (queue, stream) in [
            (calls.small, our_small.0),
            (calls.bulk, our_bulk.0),
            (replies.small, their_small.0),
            (replies.bulk, their_bulk.0),
        ] {
            tokio::spawn(write_stream(Arc::clone(&link), queue, stream));
        }
        let incoming = FrameReader::new(our_small.1, our_bulk.1, limits.max_reply);
        tokio::spawn(receive_replies(Arc::clone(&link), incoming));
        (
            link,
            FrameReader::new(their_small.1, their_bulk.1, limits.max_frame),
        )
    }

    /// Queues a reply. If it exceeds a limit, the caller gets an error instead. If the connection
    /// is closed, the reply is dropped.
    pub(super) fn reply(&self, kind: FrameKind, id: u64, body: Bytes) {
        let size = body.len();
        let queued = check_size(&body, self.reply_limit(id))
            .and_then(|()| self.replies.push(kind, id, body));
        let reason = match queued {
            Ok(()) | Err(TransportError::Closed { .. }) => return,
            Err(TransportError::FrameTooLarge { limit, .. }) => {
                format!("its reply of {size} bytes exceeds the limit of {limit}")
            }
            Err(_) => {
                let limit = self.limits.max_queued_bytes;
                format!("its reply does not fit in the queue of {limit} bytes")
            }
        };
        // This fits into any queue, and fails only if the connection was closed meanwhile.
        let no_reply = Bytes::from(reason);
        self.replies.push(FrameKind::NoReply, id, no_reply).ok();
    }

    /// Returns the size of the largest reply that the caller of the request `id` accepts.
    pub(super) fn reply_limit(&self, id: u64) -> u32 {
        match id & ACCEPTS_LONG_REPLY {
            0 => self.limits.max_frame,
            _ => self.limits.max_reply,
        }
    }

    /// Checks the size of a request or of a one-way message.
    pub(super) fn check_size(&self, body: &Bytes) -> Result<(), TransportError> {
        check_size(body, self.limits.max_frame)
    }

    /// Closes the connection because of an error of the peer, unless it is already closed.
    pub(super) fn close_because(&self, error: TransportError, code: CloseCode) {
        let reason = error.to_string();
        self.close_with(error, code, &reason);
    }

    /// The same with a `reason` for the peer and the log that differs from the error.
    pub(super) fn close_with(&self, error: TransportError, code: CloseCode, reason: &str) {
        if self.quinn.close_reason().is_none() {
            tracing::info!(peer = %self.quinn.remote_address(), reason, "closing a connection");
            self.close_error.get_or_init(|| error);
            self.close(code, reason);
        }
    }

    /// Closes the connection. Does nothing if it is already closed, to keep the original reason.
    pub(super) fn close(&self, code: CloseCode, reason: &str) {
        if self.quinn.close_reason().is_none() {
            self.quinn
                .close(VarInt::from_u32(code.0), reason.as_bytes());
        }
    }

    /// Returns why the connection has ended.
    pub(super) fn close_error(&self) -> TransportError {
        if let Some(error) = self.close_error.get() {
            return error.clone();
        }
        let lost = |reason: String| TransportError::ConnectionLost { reason };
        match self.quinn.close_reason() {
            None => lost("the connection is closing".to_owned()),
            Some(ConnectionError::LocallyClosed) => TransportError::Closed {
                reason: "closed on this side".to_owned(),
            },
            Some(ConnectionError::ApplicationClosed(close)) => {
                lost(format!("the peer closed it: {}", printable(&close.reason)))
            }
            // The shorter idle timeout of both sides applies, and only this side's is known.
            Some(ConnectionError::TimedOut) => lost(format!(
                "the peer has sent nothing within the idle timeout, which is {:?} or less",
                self.limits.idle_timeout
            )),
            Some(ConnectionError::Reset) => {
                lost("the peer has restarted, or had dropped the connection".to_owned())
            }
            Some(error) => lost(error.to_string()),
        }
    }

    /// Sends all queued frames, ends the streams and waits until the peer has received everything.
    pub(super) async fn drain(&self) {
        for queue in self.calls.both().into_iter().chain(self.replies.both()) {
            queue.finish();
        }
        let mut writers = self.writers.subscribe();
        // `self` owns the sender, so this cannot fail.
        writers.wait_for(|&busy| busy == 0).await.ok();
    }

    /// Fails all calls and closes the queues.
    fn fail_all(&self) {
        let reason = match self.close_error() {
            TransportError::ConnectionLost { reason } | TransportError::Closed { reason } => reason,
            error => error.to_string(),
        };
        for queue in self.calls.both().into_iter().chain(self.replies.both()) {
            queue.close();
        }
        self.pending.close(&reason);
    }

    fn complete(&self, frame: Frame) -> Result<(), TransportError> {
        self.received.fetch_add(1, Ordering::Relaxed);
        let outcome = match frame.kind {
            FrameKind::Reply => Ok(frame.body),
            FrameKind::NoReply => Err(TransportError::NoReply {
                reason: printable(&frame.body),
            }),
            FrameKind::Request | FrameKind::OneWay => {
                let reason = "a request arrived on a reply stream".to_owned();
                return Err(TransportError::BadFrame { reason });
            }
        };
        // The table no longer has a call that has timed out. Its late reply is dropped here.
        if let Some(complete) = self.pending.take(frame.id) {
            complete(outcome);
        }
        Ok(())
    }
}

impl StreamQueues {
    fn new(limits: &Limits) -> Self {
        let queue = || Arc::new(SendQueue::new(limits.max_queued_bytes));
        Self {
            small: queue(),
            bulk: queue(),
        }
    }

    /// Queues a frame on the stream for its size.
    pub(super) fn push(&self, kind: FrameKind, id: u64, body: Bytes) -> Result<(), TransportError> {
        match StreamKind::of(body.len()) {
            StreamKind::Small => self.small.push(kind, id, body),
            StreamKind::Bulk => self.bulk.push(kind, id, body),
        }
    }

    pub(super) fn both(&self) -> [&SendQueue; 2] {
        [&self.small, &self.bulk]
    }

    /// Returns whether one of the queues is more than half full.
    pub(super) fn is_half_full(&self) -> bool {
        self.both().into_iter().any(SendQueue::is_half_full)
    }
}

fn check_size(body: &Bytes, limit: u32) -> Result<(), TransportError> {
    match u32::try_from(body.len()) {
        Ok(size) if size <= limit => Ok(()),
        _ => Err(TransportError::FrameTooLarge {
            size: u64::try_from(body.len()).unwrap_or(u64::MAX),
            limit: u64::from(limit),
        }),
    }
}

/// The task that writes one stream.
async fn write_stream(link: Arc<Link>, queue: Arc<SendQueue>, mut stream: SendStream) {
    loop {
        match queue.next_write().await {
            NextWrite::Write { mut pieces, bytes } => {
                if let Err(error) = stream.write_all_chunks(&mut pieces).await {
                    if let WriteError::Stopped(code) = error {
                        let reason = format!("the peer stopped reading a stream (code {code})");
                        link.close_because(
                            TransportError::BadFrame { reason },
                            CloseCode::BAD_FRAME,
                        );
                    }
                    break;
                }
                queue.handle_written(bytes);
                link.serving.capacity_freed.notify_one();
            }
            NextWrite::Finish => {
                if stream.finish().is_ok() {
                    // An error means that the connection was lost. This ends the wait as well.
                    stream.stopped().await.ok();
                }
                break;
            }
            NextWrite::Stop => break,
        }
    }
    link.writers
        .send_modify(|busy| *busy = busy.saturating_sub(1));
}

/// The task that reads replies. When it ends, it fails all waiting calls.
async fn receive_replies(link: Arc<Link>, mut replies: FrameReader) {
    let _guard = FailAllOnDrop(Arc::clone(&link));
    let ended = loop {
        match replies.next().await {
            Ok(Some(frame)) => {
                if let Err(error) = link.complete(frame) {
                    break Err(error);
                }
            }
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
        }
    };
    match ended {
        Ok(()) => link.pending.close("the peer accepts no more requests"),
        Err(error) => {
            let code = error.close_code();
            link.close_because(error, code);
        }
    }
    link.quinn.closed().await;
}

/// Fails all waiting calls when the task that reads replies ends: because the connection has ended,
/// a completion has panicked, or the runtime stops.
struct FailAllOnDrop(Arc<Link>);

impl Drop for FailAllOnDrop {
    fn drop(&mut self) {
        self.0.close(CloseCode::SHUTDOWN, "stopped");
        self.0.fail_all();
    }
}
