//! Reads the two streams of one direction, for small and for bulk bodies, as one sequence of
//! frames.

use quinn::RecvStream;
use tokio::io::AsyncReadExt;

use super::error::TransportError;
use super::frames::{Frame, FrameDecoder};

/// The two streams of one direction. Small frames come first.
#[derive(Debug)]
pub(super) struct FrameReader {
    small: StreamReader,
    bulk: StreamReader,
}

#[derive(Debug)]
struct StreamReader {
    stream: RecvStream,
    decoder: FrameDecoder,
    ended: bool,
}

impl FrameReader {
    pub(super) fn new(small: RecvStream, bulk: RecvStream, max_frame: u32) -> Self {
        Self {
            small: StreamReader::new(small, max_frame),
            bulk: StreamReader::new(bulk, max_frame),
        }
    }

    /// Returns the next frame of either stream, or `None` after the peer has ended both.
    pub(super) async fn next(&mut self) -> Result<Option<Frame>, TransportError> {
        loop {
            if let Some(frame) = self.small.decoder.next_frame()? {
                return Ok(Some(frame));
            }
            if let Some(frame) = self.bulk.decoder.next_frame()? {
                return Ok(Some(frame));
            }
            if self.small.ended && self.bulk.ended {
                return Ok(None);
            }
            tokio::select! {
                biased;
                filled = self.small.fill(), if !self.small.ended => filled?,
                filled = self.bulk.fill(), if !self.bulk.ended => filled?,
            }
        }
    }
}

impl StreamReader {
    fn new(stream: RecvStream, max_frame: u32) -> Self {
        Self {
            stream,
            decoder: FrameDecoder::new(max_frame),
            ended: false,
        }
    }

    /// Waits for more bytes or for the end. Dropping the future loses nothing.
    async fn fill(&mut self) -> Result<(), TransportError> {
        match self.stream.read_buf(self.decoder.read_buffer()).await {
            Ok(0) => {
                self.ended = true;
                self.decoder.check_end()
            }
            Ok(_) => Ok(()),
            // The connection itself has a better error if it was lost, and is checked first. What
            // remains is a stream that the peer has reset.
            Err(error) => Err(TransportError::BadFrame {
                reason: format!("the peer reset a stream ({error})"),
            }),
        }
    }
}
