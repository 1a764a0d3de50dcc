//! The binary encoding of everything that is stored or sent in large numbers.
//!
//! A varint has seven bits in each byte, least significant first; the high bit is set on all but
//! the last byte (LEB128). Only the shortest form is accepted, so that equal values have equal
//! bytes.
//!
//! Decoding is total: any input gives a value or a [`DecodeError`], never a panic. Lengths are
//! checked against the remaining input before memory is allocated.

use std::error::Error;
use std::fmt;

/// Why bytes could not be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeError {
    /// The input ended inside a field.
    Truncated {
        /// The field.
        field: &'static str,
    },
    /// A field has a value that no encoder writes.
    Invalid {
        /// The field.
        field: &'static str,
    },
    /// The format byte names a format that this version does not know.
    UnknownFormat {
        /// The field.
        field: &'static str,
        /// The format byte.
        found: u8,
    },
    /// There are bytes left after the value.
    TrailingBytes {
        /// The number of bytes left.
        count: usize,
    },
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated { field } => write!(f, "the input ends inside the {field}"),
            Self::Invalid { field } => write!(f, "the {field} has an invalid value"),
            Self::UnknownFormat { field, found } => {
                write!(
                    f,
                    "this version does not know format {found} of the {field}"
                )
            }
            Self::TrailingBytes { count } => write!(f, "{count} unexpected bytes follow the value"),
        }
    }
}

impl Error for DecodeError {}

/// Appends fields to a buffer.
#[derive(Debug, Default)]
pub struct Encoder {
    bytes: Vec<u8>,
}

impl From<Vec<u8>> for Encoder {
    /// Continues after these bytes.
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes }
    }
}

impl Encoder {
    /// Creates an empty buffer with capacity for `capacity` bytes.
    #[inline]
    #[must_use]
    pub fn with_capacity(capacity: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(capacity),
        }
    }

    /// Appends one byte.
    #[inline]
    pub fn u8(&mut self, value: u8) {
        self.bytes.push(value);
    }

    /// Appends a varint.
    #[inline]
    pub fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.u8((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.u8((value & 0x7f) as u8);
    }

    /// Appends a varint of up to 128 bits.
    pub fn varint_wide(&mut self, mut value: u128) {
        while value >= 0x80 {
            self.bytes.push((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push((value & 0x7f) as u8);
    }

    /// Appends a signed integer, zigzag encoded so that small magnitudes are short.
    pub fn signed(&mut self, value: i128) {
        self.varint_wide((value << 1).cast_unsigned() ^ (value >> 127).cast_unsigned());
    }

    /// Appends eight bytes, big endian.
    #[inline]
    pub fn u64(&mut self, value: u64) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    /// Appends sixteen bytes, big endian.
    #[inline]
    pub fn u128(&mut self, value: u128) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    /// Appends a length and that many bytes.
    #[inline]
    pub fn bytes(&mut self, value: &[u8]) {
        self.varint(value.len() as u64);
        self.bytes.extend_from_slice(value);
    }

    /// Appends bytes without a length.
    #[inline]
    pub fn raw(&mut self, value: &[u8]) {
        self.bytes.extend_from_slice(value);
    }

    /// Returns the bytes.
    #[inline]
    #[must_use]
    pub fn finish(self) -> Vec<u8> {
        self.bytes
    }
}

/// Reads fields from the front of a slice.
#[derive(Debug, Clone, Copy)]
pub struct Decoder<'a> {
    rest: &'a [u8],
}

impl<'a> Decoder<'a> {
    /// Creates a decoder that starts at the front of `bytes`.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Reads one byte.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`] at the end of the input.
    #[inline]
    pub fn u8(&mut self, field: &'static str) -> Result<u8, DecodeError> {
        let (&first, rest) = self
            .rest
            .split_first()
            .ok_or(DecodeError::Truncated { field })?;
        self.rest = rest;
        Ok(first)
    }

    /// Reads the format byte of a `field` that has only the format `known`.
    ///
    /// # Errors
    /// At the end of the input, or when the byte names another format.
    #[inline]
    pub fn format(&mut self, known: u8, field: &'static str) -> Result<(), DecodeError> {
        let found = self.u8(field)?;
        if found == known {
            Ok(())
        } else {
            Err(DecodeError::UnknownFormat { field, found })
        }
    }

    /// Reads a varint.
    ///
    /// # Errors
    /// When the input ends, the value has more than 64 bits, or the form is not the shortest.
    #[inline]
    pub fn varint(&mut self, field: &'static str) -> Result<u64, DecodeError> {
        // Nine bytes cannot overflow. Longer and invalid numbers take the slow path.
        let mut value = 0;
        for (index, &byte) in self.rest.iter().take(9).enumerate() {
            value |= u64::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                if byte == 0 && index > 0 {
                    break;
                }
                self.rest = self.rest.get(index + 1..).unwrap_or_default();
                return Ok(value);
            }
        }
        let wide = self.varint_wide(field)?;
        u64::try_from(wide).map_err(|_too_wide| DecodeError::Invalid { field })
    }

    /// Reads a varint of up to 128 bits.
    ///
    /// # Errors
    /// When the input ends, the value has more than 128 bits, or the form is not the shortest.
    pub fn varint_wide(&mut self, field: &'static str) -> Result<u128, DecodeError> {
        let mut value = 0_u128;
        for shift in (0..=126).step_by(7) {
            let byte = self.u8(field)?;
            let bits = u128::from(byte & 0x7f);
            let fits = shift < 126 || bits < 4;
            let shortest = byte != 0 || shift == 0;
            if !fits || !shortest {
                return Err(DecodeError::Invalid { field });
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::Invalid { field })
    }

    /// Reads a zigzag encoded signed integer.
    ///
    /// # Errors
    /// As for [`Decoder::varint_wide`].
    pub fn signed(&mut self, field: &'static str) -> Result<i128, DecodeError> {
        let coded = self.varint_wide(field)?;
        Ok((coded >> 1).cast_signed() ^ -((coded & 1).cast_signed()))
    }

    /// Reads eight bytes, big endian.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`] when fewer are left.
    #[inline]
    pub fn u64(&mut self, field: &'static str) -> Result<u64, DecodeError> {
        let (head, rest) = self
            .rest
            .split_first_chunk::<8>()
            .ok_or(DecodeError::Truncated { field })?;
        self.rest = rest;
        Ok(u64::from_be_bytes(*head))
    }

    /// Reads sixteen bytes, big endian.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`] when fewer are left.
    #[inline]
    pub fn u128(&mut self, field: &'static str) -> Result<u128, DecodeError> {
        let (head, rest) = self
            .rest
            .split_first_chunk::<16>()
            .ok_or(DecodeError::Truncated { field })?;
        self.rest = rest;
        Ok(u128::from_be_bytes(*head))
    }

    /// Reads a length and that many bytes.
    ///
    /// # Errors
    /// When fewer bytes are left than the length says.
    #[inline]
    pub fn bytes(&mut self, field: &'static str) -> Result<&'a [u8], DecodeError> {
        let length = self.count(field)?;
        let (head, rest) = self
            .rest
            .split_at_checked(length)
            .ok_or(DecodeError::Truncated { field })?;
        self.rest = rest;
        Ok(head)
    }

    /// Reads the number of items that follow. Each item takes at least one byte, so a forged count
    /// cannot make the caller allocate more than the length of the input.
    ///
    /// # Errors
    /// When the count is greater than the number of remaining bytes.
    #[inline]
    pub fn count(&mut self, field: &'static str) -> Result<usize, DecodeError> {
        let count = self.varint(field)?;
        match usize::try_from(count) {
            Ok(count) if count <= self.rest.len() => Ok(count),
            _ => Err(DecodeError::Truncated { field }),
        }
    }

    /// Returns the bytes that have not been read.
    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Finishes decoding.
    ///
    /// # Errors
    /// [`DecodeError::TrailingBytes`] when bytes are left.
    #[inline]
    pub fn finish(self) -> Result<(), DecodeError> {
        match self.rest.len() {
            0 => Ok(()),
            count => Err(DecodeError::TrailingBytes { count }),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::{DecodeError, Decoder, Encoder};

    proptest! {
        #[test]
        fn encoding_round_trips(
            n in any::<u64>(), wide in any::<i128>(), b in any::<Vec<u8>>(),
        ) {
            let mut encoder = Encoder::default();
            encoder.varint(n);
            encoder.signed(wide);
            encoder.bytes(&b);
            let bytes = encoder.finish();
            let mut decoder = Decoder::new(&bytes);
            prop_assert_eq!(decoder.varint("n").unwrap(), n);
            prop_assert_eq!(decoder.signed("wide").unwrap(), wide);
            prop_assert_eq!(decoder.bytes("b").unwrap(), &b[..]);
            prop_assert_eq!(decoder.finish(), Ok(()));
        }

        #[test]
        fn any_bytes_give_a_value_or_an_error(bytes in any::<Vec<u8>>()) {
            let mut decoder = Decoder::new(&bytes);
            while decoder.signed("x").is_ok() && decoder.bytes("y").is_ok() {}
        }
    }

    #[test]
    fn a_padded_varint_is_refused() {
        let mut decoder = Decoder::new(&[0x80, 0x00]);
        assert_eq!(
            decoder.varint("n"),
            Err(DecodeError::Invalid { field: "n" })
        );
    }
}
