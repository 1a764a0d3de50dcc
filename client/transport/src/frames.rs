//! Frames: the format of messages on a stream, version 1.
//!
//! The side that opens a stream first sends a preamble of five bytes, which names the stream. When
//! the connecting side receives the preambles of the accepting side, it knows that it was accepted.
//!
//! ```text
//!   +-----+-----+-----+---------+------+
//!   | 'S' | 'T' | 'L' | version | kind |          version 1; kind 0 for small bodies, 1 for bulk
//!   +-----+-----+-----+---------+------+
//! ```
//!
//! Frames follow without gaps until the stream ends.
//!
//! ```text
//!    0               4                               12     13              13 + length
//!   +---------------+-------------------------------+------+----------------+
//!   | length u32 LE | request id u64 LE             | kind | body           |
//!   +---------------+-------------------------------+------+----------------+
//!
//!   length  bytes of the body; a length above the limit closes the connection
//!   id      chosen by the caller and repeated in the reply; 0 in a one-way message
//!           its top bit says that the caller accepts a reply above the limit of requests
//!   kind    1 request · 2 reply · 3 one-way · 4 no reply (the body is the reason, UTF-8)
//! ```
//!
//! The decoder accepts any bytes: they result in frames, in a request for more bytes, or in an
//! error. It compares the length with the limit before it allocates memory, and memory grows only
//! with the bytes that have arrived.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::error::TransportError;

/// Set in the id of a request whose caller accepts a reply of up to
/// [`max_reply`](super::Limits::max_reply) bytes. Any other caller would close the connection.
pub(super) const ACCEPTS_LONG_REPLY: u64 = 1 << 63;

/// The purpose of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FrameKind {
    Request,
    Reply,
    OneWay,
    /// The receiver will not answer the request. The body is the reason.
    NoReply,
}

/// Which of the two streams of a direction a frame uses. Large bodies must not delay small ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StreamKind {
    Small,
    Bulk,
}

/// A decoded frame. The body shares the memory of the read buffer, so copy a small body that is
/// kept for long.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) kind: FrameKind,
    pub(super) id: u64,
    pub(super) body: Bytes,
}

/// Splits a stream of bytes into frames.
#[derive(Debug)]
pub(super) struct FrameDecoder {
    buffer: BytesMut,
    max_frame: u32,
}

impl FrameDecoder {
    pub(super) fn new(max_frame: u32) -> Self {
        Self {
            buffer: BytesMut::new(),
            max_frame,
        }
    }

    /// Returns the buffer for more bytes, with at least a few kilobytes of free capacity.
    pub(super) fn read_buffer(&mut self) -> &mut BytesMut {
        if self.buffer.capacity().saturating_sub(self.buffer.len()) < SHORTEST_READ {
            self.buffer.reserve(READ_AHEAD);
        }
        &mut self.buffer
    }

    /// Returns the next complete frame, or `None` if more bytes are needed.
    pub(super) fn next_frame(&mut self) -> Result<Option<Frame>, TransportError> {
        let Some(&[l0, l1, l2, l3, i0, i1, i2, i3, i4, i5, i6, i7, kind]) =
            self.buffer.first_chunk::<HEADER>()
        else {
            return Ok(None);
        };
        let length = u32::from_le_bytes([l0, l1, l2, l3]);
        if length > self.max_frame {
            return Err(TransportError::FrameTooLarge {
                size: u64::from(length),
                limit: u64::from(self.max_frame),
            });
        }
        let kind = FrameKind::from_byte(kind)?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if self.buffer.len() < HEADER.saturating_add(length) {
            return Ok(None);
        }
        self.buffer.advance(HEADER);
        Ok(Some(Frame {
            kind,
            id: u64::from_le_bytes([i0, i1, i2, i3, i4, i5, i6, i7]),
            body: self.buffer.split_to(length).freeze(),
        }))
    }

    /// Checks that the stream did not end inside a frame.
    pub(super) fn check_end(&self) -> Result<(), TransportError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let reason = format!("the stream ended {} bytes into a frame", self.buffer.len());
        Err(TransportError::BadFrame { reason })
    }
}

impl FrameKind {
    fn from_byte(byte: u8) -> Result<Self, TransportError> {
        match byte {
            1 => Ok(Self::Request),
            2 => Ok(Self::Reply),
            3 => Ok(Self::OneWay),
            4 => Ok(Self::NoReply),
            unknown => {
                let reason = format!("unknown frame kind {unknown}");
                Err(TransportError::BadFrame { reason })
            }
        }
    }

    fn byte(self) -> u8 {
        match self {
            Self::Request => 1,
            Self::Reply => 2,
            Self::OneWay => 3,
            Self::NoReply => 4,
        }
    }
}

impl StreamKind {
    /// Returns the kind of stream for a body of this size.
    pub(super) fn of(size: usize) -> Self {
        if size > BULK_SIZE {
            Self::Bulk
        } else {
            Self::Small
        }
    }

    pub(super) fn preamble(self) -> [u8; PREAMBLE] {
        let kind = match self {
            Self::Small => 0,
            Self::Bulk => 1,
        };
        [b'S', b'T', b'L', VERSION, kind]
    }

    /// Checks the first bytes of a stream, which must be the preamble of this stream.
    pub(super) fn check_preamble(self, bytes: [u8; PREAMBLE]) -> Result<(), TransportError> {
        if bytes == self.preamble() {
            return Ok(());
        }
        let reason = format!("a stream began with {bytes:02x?} instead of Starling's preamble");
        Err(TransportError::BadFrame { reason })
    }
}

/// Appends the header of a frame. The body must follow.
pub(super) fn encode_header(kind: FrameKind, id: u64, length: u32, into: &mut BytesMut) {
    into.reserve(HEADER);
    into.put_u32_le(length);
    into.put_u64_le(id);
    into.put_u8(kind.byte());
}

/// The size of a frame's header.
pub(super) const HEADER: usize = 13;
/// The size of a stream's preamble.
pub(super) const PREAMBLE: usize = 5;
/// Larger bodies use the bulk stream.
const BULK_SIZE: usize = 64 * 1024;
const VERSION: u8 = 1;
/// How much memory to allocate at a time. An idle stream keeps at most this much.
const READ_AHEAD: usize = 32 * 1024;
/// With less free capacity, a read would be inefficiently short.
const SHORTEST_READ: usize = 4 * 1024;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::encode_header;
    use super::{
        BufMut, Bytes, BytesMut, Frame, FrameDecoder, FrameKind, StreamKind, TransportError,
    };

    fn encode(kind: FrameKind, id: u64, body: &[u8]) -> BytesMut {
        let mut bytes = BytesMut::new();
        encode_header(kind, id, u32::try_from(body.len()).unwrap(), &mut bytes);
        bytes.put_slice(body);
        bytes
    }

    #[test]
    fn the_bytes_of_a_frame_match_the_documented_format() {
        let bytes = encode(FrameKind::Request, 0x0102, b"hi");
        assert_eq!(
            &bytes[..],
            [2, 0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0, 1, b'h', b'i']
        );
        assert_eq!(StreamKind::Bulk.preamble(), [0x53, 0x54, 0x4c, 1, 1]);
    }

    #[test]
    fn an_oversized_length_is_refused_before_its_body_arrives() {
        let mut decoder = FrameDecoder::new(10);
        decoder
            .read_buffer()
            .put_slice(&encode(FrameKind::Request, 1, &[0; 11]).split_to(13));
        let error = decoder.next_frame().unwrap_err();
        assert_eq!(
            error,
            TransportError::FrameTooLarge {
                size: 11,
                limit: 10
            }
        );
    }

    #[test]
    fn a_stream_that_ends_inside_a_frame_is_an_error() {
        let mut decoder = FrameDecoder::new(10);
        assert_eq!(decoder.check_end(), Ok(()));
        decoder
            .read_buffer()
            .put_slice(&encode(FrameKind::OneWay, 0, b"half").split_to(15));
        assert_eq!(decoder.next_frame(), Ok(None));
        assert!(matches!(
            decoder.check_end(),
            Err(TransportError::BadFrame { .. })
        ));
    }

    proptest! {
        #[test]
        fn frames_survive_any_split_of_the_stream(
            bodies in vec(vec(any::<u8>(), 0..300), 0..20),
            cuts in vec(1_usize..200, 1..200),
        ) {
            let mut stream = BytesMut::new();
            for (id, body) in (0..).zip(&bodies) {
                stream.put_slice(&encode(FrameKind::Reply, id, body));
            }
            let mut decoder = FrameDecoder::new(300);
            let mut decoded = Vec::new();
            let mut cuts = cuts.into_iter().cycle();
            while !stream.is_empty() {
                let cut = cuts.next().unwrap_or(1).min(stream.len());
                decoder.read_buffer().put_slice(&stream.split_to(cut));
                while let Some(frame) = decoder.next_frame().unwrap() {
                    decoded.push(frame);
                }
            }
            let expected: Vec<_> = (0..)
                .zip(bodies)
                .map(|(id, body)| Frame { kind: FrameKind::Reply, id, body: Bytes::from(body) })
                .collect();
            prop_assert_eq!(decoded, expected);
            prop_assert_eq!(decoder.check_end(), Ok(()));
        }

        #[test]
        fn any_bytes_give_frames_or_an_error(garbage in vec(any::<u8>(), 0..2000)) {
            let mut decoder = FrameDecoder::new(64);
            decoder.read_buffer().put_slice(&garbage);
            while let Ok(Some(frame)) = decoder.next_frame() {
                prop_assert!(frame.body.len() <= 64);
            }
        }
    }
}
