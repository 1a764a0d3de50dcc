//! Reads requests from bytes that arrive in any pieces.
//!
//! ```text
//!   *2\r\n$3\r\nGET\r\n$1\r\nk\r\n      what libraries send
//!   GET k\r\n                          what people and health checks send; without quoting
//! ```

use bytes::{Buf, Bytes, BytesMut};

/// The state between the pieces of one request.
#[derive(Debug, Default)]
pub struct Parser {
    words: Vec<Bytes>,
    /// The words that the array still lacks.
    missing: usize,
    /// The length of the next word, if its header has arrived.
    next_length: Option<usize>,
    bytes: usize,
}

/// The size limits of a request.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The most words, including the command's name.
    pub words: usize,
    /// The most bytes of all words together.
    pub bytes: usize,
}

/// Why the rest of a connection cannot be understood.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProtocolError(pub &'static str);

impl ProtocolError {
    /// Would Redis have accepted the request of an authenticated client?
    pub(crate) fn is_limit(self) -> bool {
        [TOO_MANY_WORDS, TOO_LARGE].contains(&self.0)
    }
}

impl Limits {
    /// Enough for `HELLO` with a token.
    pub const BEFORE_AUTH: Self = Self {
        words: 64,
        bytes: 16 << 10,
    };
    /// The limits for an authenticated client.
    pub const AFTER_AUTH: Self = Self {
        words: 250_001,
        bytes: 16 << 20,
    };
}

impl Parser {
    /// Takes the next request from the input. `None` if more has to arrive first.
    pub fn next(
        &mut self,
        input: &mut BytesMut,
        limits: Limits,
    ) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        while self.missing == 0 {
            let Some(line) = take_line(input)? else {
                return Ok(None);
            };
            if let Some(count) = line.strip_prefix(b"*") {
                self.missing = length(count, limits.words, TOO_MANY_WORDS)?;
                continue;
            }
            if line.iter().any(|byte| b"\"'".contains(byte)) {
                return Err(ProtocolError("a command on one line cannot have quotes"));
            }
            let words = line
                .split(u8::is_ascii_whitespace)
                .filter(|word| !word.is_empty());
            let words = Vec::from_iter(words.map(|word| line.slice_ref(word)));
            if words.len() > limits.words {
                return Err(ProtocolError(TOO_MANY_WORDS));
            } else if !words.is_empty() {
                return Ok(Some(words));
            }
        }
        while self.missing > 0 {
            let Some(word) = self.take_word(input, limits)? else {
                return Ok(None);
            };
            self.bytes += word.len();
            self.words.push(word);
            self.missing -= 1;
        }
        Ok(Some(std::mem::take(self).words))
    }

    /// Estimates the memory of the partly parsed request.
    pub(crate) fn size(&self) -> usize {
        self.bytes + self.words.len() * size_of::<Bytes>()
    }

    /// Returns whether a request has begun.
    pub(crate) fn is_within_request(&self) -> bool {
        self.missing > 0
    }

    fn take_word(
        &mut self,
        input: &mut BytesMut,
        limits: Limits,
    ) -> Result<Option<Bytes>, ProtocolError> {
        if self.next_length.is_none()
            && let Some(line) = take_line(input)?
        {
            let digits = line
                .strip_prefix(b"$")
                .ok_or(ProtocolError("expected '$'"))?;
            self.next_length = Some(length(
                digits,
                limits.bytes.saturating_sub(self.bytes),
                TOO_LARGE,
            )?);
        }
        let Some(length) = self
            .next_length
            .take_if(|length| input.len() >= *length + 2)
        else {
            return Ok(None);
        };
        let word = input.split_to(length).freeze();
        if !input.starts_with(b"\r\n") {
            return Err(ProtocolError("a string is longer than its length says"));
        }
        input.advance(2);
        Ok(Some(word))
    }
}

fn take_line(input: &mut BytesMut) -> Result<Option<Bytes>, ProtocolError> {
    let Some(end) = input.iter().take(MAX_LINE).position(|&byte| byte == b'\n') else {
        return if input.len() < MAX_LINE {
            Ok(None)
        } else {
            Err(ProtocolError("a line has more than 4 KiB"))
        };
    };
    let line = input.split_to(end + 1).freeze();
    Ok(Some(line.slice_ref(line.trim_ascii_end())))
}

fn length(digits: &[u8], limit: usize, too_much: &'static str) -> Result<usize, ProtocolError> {
    let number = str::from_utf8(digits)
        .ok()
        .and_then(|text| text.parse::<usize>().ok());
    let number = number.ok_or(ProtocolError("a length is not a number"))?;
    (number <= limit)
        .then_some(number)
        .ok_or(ProtocolError(too_much))
}

const MAX_LINE: usize = 4 << 10;
const TOO_MANY_WORDS: &str = "a command has more than 250,000 arguments, or 63 before AUTH";
const TOO_LARGE: &str = "a command has more than 16 MiB, or 16 KiB before AUTH";
