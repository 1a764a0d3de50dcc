//! The frames that wait to be sent on one stream.
//!
//! Any thread can queue frames without waiting. One task takes everything that is queued and sends
//! it with one write. Meanwhile the next frames gather, so the busier a stream is, the fewer writes
//! it needs for each frame.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use bytes::{Bytes, BytesMut};
use tokio::sync::Notify;

use super::error::TransportError;
use super::frames::{FrameKind, HEADER, encode_header};
use crate::lock::lock;

/// The queue of one stream, limited in bytes.
#[derive(Debug)]
pub(super) struct SendQueue {
    state: Mutex<QueueState>,
    wake: Notify,
    max_bytes: usize,
    frames: AtomicU64,
    writes: AtomicU64,
}

#[derive(Debug, Default)]
struct QueueState {
    /// Complete pieces in order. `tail` comes after them.
    pieces: Vec<Bytes>,
    /// Headers and small bodies, copied into one buffer.
    tail: BytesMut,
    /// The queued bytes, and those that the writer has taken but not yet passed to QUIC.
    bytes: usize,
    phase: Phase,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    /// The queue accepts no more frames, but those in it are still sent.
    Finishing,
    /// Nothing more is sent.
    Closed,
}

/// What the writing task should do next.
#[derive(Debug)]
pub(super) enum NextWrite {
    /// Send these pieces, `bytes` in total, with one write.
    Write { pieces: Vec<Bytes>, bytes: usize },
    /// End the stream, because everything was sent.
    Finish,
    /// Stop at once.
    Stop,
}

impl SendQueue {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            state: Mutex::default(),
            wake: Notify::new(),
            max_bytes,
            frames: AtomicU64::new(0),
            writes: AtomicU64::new(0),
        }
    }

    /// Queues a frame. It always fits into an empty queue. A `NoReply` frame always fits, because
    /// it is short and there is at most one for each request that is being served.
    pub(super) fn push(&self, kind: FrameKind, id: u64, body: Bytes) -> Result<(), TransportError> {
        let Ok(length) = u32::try_from(body.len()) else {
            let size = u64::try_from(body.len()).unwrap_or(u64::MAX);
            return Err(TransportError::FrameTooLarge {
                size,
                limit: u64::from(u32::MAX),
            });
        };
        let mut queue = self.lock();
        if queue.phase != Phase::Open {
            let reason = "the connection is shutting down".to_owned();
            return Err(TransportError::Closed { reason });
        }
        let bytes = queue
            .bytes
            .saturating_add(HEADER)
            .saturating_add(body.len());
        let must_fit = queue.bytes > 0 && kind != FrameKind::NoReply;
        if must_fit && bytes > self.max_bytes {
            return Err(TransportError::Overloaded {
                what: "the send queue",
                limit: u64::try_from(self.max_bytes).unwrap_or(u64::MAX),
            });
        }
        queue.bytes = bytes;
        encode_header(kind, id, length, &mut queue.tail);
        if body.len() <= MAX_COPIED {
            queue.tail.extend_from_slice(&body);
        } else {
            let tail = queue.tail.split().freeze();
            queue.pieces.extend([tail, body]);
        }
        drop(queue);
        self.frames.fetch_add(1, Ordering::Relaxed);
        self.wake.notify_one();
        Ok(())
    }

    /// Waits until there is something to do, and takes everything that is queued.
    pub(super) async fn next_write(&self) -> NextWrite {
        loop {
            if let Some(next) = self.poll_write() {
                return next;
            }
            self.wake.notified().await;
        }
    }

    /// Records that this many bytes were passed to QUIC.
    pub(super) fn handle_written(&self, bytes: usize) {
        let mut queue = self.lock();
        queue.bytes = queue.bytes.saturating_sub(bytes);
        drop(queue);
        self.writes.fetch_add(1, Ordering::Relaxed);
    }

    /// Accepts no more frames. The writing task ends the stream after sending those in the queue.
    pub(super) fn finish(&self) {
        let mut queue = self.lock();
        if queue.phase == Phase::Open {
            queue.phase = Phase::Finishing;
        }
        drop(queue);
        self.wake.notify_one();
    }

    /// Drops all queued frames and stops the writing task.
    pub(super) fn close(&self) {
        *self.lock() = QueueState {
            phase: Phase::Closed,
            ..QueueState::default()
        };
        self.wake.notify_one();
    }

    /// Returns whether more than half of the allowed bytes are waiting.
    pub(super) fn is_half_full(&self) -> bool {
        self.lock().bytes > self.max_bytes / 2
    }

    /// Returns how many frames were queued, and with how many writes they were sent.
    pub(super) fn frames_and_writes(&self) -> (u64, u64) {
        (
            self.frames.load(Ordering::Relaxed),
            self.writes.load(Ordering::Relaxed),
        )
    }

    fn poll_write(&self) -> Option<NextWrite> {
        let mut queue = self.lock();
        if !queue.tail.is_empty() {
            let tail = queue.tail.split().freeze();
            queue.pieces.push(tail);
        }
        match (queue.pieces.is_empty(), queue.phase) {
            (_, Phase::Closed) => Some(NextWrite::Stop),
            (true, Phase::Open) => None,
            (true, Phase::Finishing) => Some(NextWrite::Finish),
            (false, Phase::Open | Phase::Finishing) => {
                let pieces = std::mem::take(&mut queue.pieces);
                let bytes = pieces.iter().map(Bytes::len).sum();
                Some(NextWrite::Write { pieces, bytes })
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, QueueState> {
        lock(&self.state)
    }
}

/// Bodies up to this size are copied into the buffer of the headers, which is cheaper than another
/// piece.
const MAX_COPIED: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use super::{Bytes, FrameKind, HEADER, MAX_COPIED, NextWrite, SendQueue, TransportError};

    #[test]
    fn frames_queued_together_are_sent_with_one_write() {
        let queue = SendQueue::new(1 << 20);
        for id in 0..100 {
            queue
                .push(FrameKind::Request, id, Bytes::from_static(b"ab"))
                .unwrap();
        }
        let Some(NextWrite::Write { pieces, bytes }) = queue.poll_write() else {
            panic!("there is nothing to write")
        };
        assert_eq!((pieces.len(), bytes), (1, 100 * (HEADER + 2)));
        assert!(queue.poll_write().is_none());
    }

    #[test]
    fn bytes_count_towards_the_limit_until_they_are_written() {
        let queue = SendQueue::new(100);
        let body = || Bytes::from_static(&[0; 40]);
        queue.push(FrameKind::Request, 1, body()).unwrap();
        assert!(matches!(
            queue.poll_write(),
            Some(NextWrite::Write { bytes: 53, .. })
        ));
        let error = queue.push(FrameKind::Request, 2, body()).unwrap_err();
        assert!(matches!(
            error,
            TransportError::Overloaded { limit: 100, .. }
        ));
        queue.handle_written(53);
        queue
            .push(FrameKind::Request, 2, Bytes::from(vec![0; 1000]))
            .unwrap();
    }

    #[test]
    fn large_bodies_are_not_copied_and_stay_in_order() {
        let queue = SendQueue::new(1 << 20);
        let large = Bytes::from(vec![7; MAX_COPIED + 1]);
        queue
            .push(FrameKind::Request, 1, Bytes::from_static(b"a"))
            .unwrap();
        queue.push(FrameKind::Request, 2, large.clone()).unwrap();
        queue
            .push(FrameKind::Request, 3, Bytes::from_static(b"b"))
            .unwrap();
        let Some(NextWrite::Write { pieces, .. }) = queue.poll_write() else {
            panic!("there is nothing to write")
        };
        let sizes: Vec<_> = pieces.iter().map(Bytes::len).collect();
        assert_eq!(sizes, [HEADER + 1 + HEADER, MAX_COPIED + 1, HEADER + 1]);
        assert_eq!(pieces[1].as_ptr(), large.as_ptr());
    }

    #[test]
    fn a_finished_queue_sends_its_frames_and_accepts_no_more() {
        let queue = SendQueue::new(100);
        queue.push(FrameKind::Request, 1, Bytes::new()).unwrap();
        queue.finish();
        assert!(queue.push(FrameKind::Request, 2, Bytes::new()).is_err());
        assert!(matches!(queue.poll_write(), Some(NextWrite::Write { .. })));
        assert!(matches!(queue.poll_write(), Some(NextWrite::Finish)));
        queue.close();
        assert!(matches!(queue.poll_write(), Some(NextWrite::Stop)));
    }
}
