//! Replies, and their bytes.

use std::borrow::Cow;
use std::fmt::{Display, Write};

use bytes::{BufMut, Bytes, BytesMut};

use super::double_text;

/// The version of RESP that a connection has chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Resp2 = 2,
    Resp3 = 3,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Reply {
    Status(Cow<'static, str>),
    /// An error whose first word is a code, such as `ERR` or `WRONGTYPE`.
    Error(String),
    /// An error that Redis would not give, after which nothing was written. It never begins with
    /// `ERR`, which phpredis and others turn into `false`, as if that were the answer.
    Refusal(String),
    Integer(i64),
    Double(f64),
    Bulk(Bytes),
    /// Only scripts return these three.
    Boolean(bool),
    BigNumber(String),
    /// Text with its format, such as `txt`.
    Verbatim([u8; 3], Bytes),
    Nil,
    /// In RESP2, the nil that stands for an array.
    NilArray,
    Array(Vec<Self>),
    Set(Vec<Self>),
    /// Names and values in turn.
    Map(Vec<Self>),
    /// Members and scores in turn. RESP3 puts each pair into an array.
    Pairs(Vec<Self>),
}

impl Reply {
    /// The most bytes of the reply to one request.
    pub(crate) const MAX_SIZE: usize = 64 << 20;
    pub(crate) const OK: Self = Self::Status(Cow::Borrowed("OK"));

    pub(crate) fn error(message: impl Display) -> Self {
        Self::Error(format!("ERR {message}"))
    }

    pub(crate) fn unsupported(message: impl Display) -> Self {
        Self::Refusal(format!("UNSUPPORTED {message}"))
    }

    pub(crate) fn limit(message: impl Display) -> Self {
        Self::Refusal(format!("LIMIT {message}"))
    }

    /// Returns a refusal that has no more specific code.
    pub(crate) fn refused(message: impl Display) -> Self {
        Self::Refusal(format!("REFUSED {message}"))
    }

    pub(crate) fn too_long() -> Self {
        Self::limit("the reply has more than 64 MiB: read less at a time")
    }

    pub(crate) fn syntax_error() -> Self {
        Self::error("syntax error")
    }

    pub(crate) fn wrong_arity(command: &str) -> Self {
        Self::error(format_args!(
            "wrong number of arguments for '{}' command",
            command.to_lowercase()
        ))
    }

    pub(crate) fn count(count: usize) -> Self {
        Self::Integer(i64::try_from(count).unwrap_or(i64::MAX))
    }

    pub(crate) fn text(text: impl Into<String>) -> Self {
        Self::Bulk(text.into().into())
    }

    pub(crate) fn is_error(&self) -> bool {
        self.error_text().is_some()
    }

    /// Returns an error for a person, without its code.
    pub(crate) fn into_error(self) -> anyhow::Error {
        match self
            .error_text()
            .and_then(|text| text.split_once(' '))
            .unwrap_or_default()
        {
            ("TRYAGAIN", message) => Transient(message.to_owned()).into(),
            (_, message) => anyhow::anyhow!("{message}"),
        }
    }

    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Self::Refusal(_))
    }

    pub(crate) fn error_text(&self) -> Option<&str> {
        match self {
            Self::Error(text) | Self::Refusal(text) => Some(text),
            _ => None,
        }
    }

    /// Estimates the memory of the reply.
    pub(crate) fn size(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Bulk(bytes) | Self::Verbatim(_, bytes) => bytes.len(),
                Self::Status(text) => text.len(),
                Self::Error(text) | Self::Refusal(text) | Self::BigNumber(text) => text.len(),
                Self::Array(all) | Self::Set(all) | Self::Map(all) | Self::Pairs(all) => {
                    all.iter().map(Self::size).sum()
                }
                Self::Integer(_)
                | Self::Boolean(_)
                | Self::Double(_)
                | Self::Nil
                | Self::NilArray => 0,
            }
    }

    pub(crate) fn encode(&self, protocol: Protocol, output: &mut BytesMut) {
        let mut line =
            |mark: char, text: &dyn Display| write!(output, "{mark}{text}\r\n").unwrap_or_default();
        // A line break in a key would otherwise forge the next reply.
        let one_line = |text: &str| text.replace(['\r', '\n'], " ");
        match (self, protocol) {
            (Self::Status(text), _) => line('+', &one_line(text)),
            (Self::Error(text) | Self::Refusal(text), _) => line('-', &one_line(text)),
            (Self::Integer(number), _) => line(':', number),
            (Self::Double(number), Protocol::Resp2) => {
                Self::text(double_text(*number)).encode(protocol, output);
            }
            (Self::Double(number), Protocol::Resp3) => line(',', &double_text(*number)),
            (Self::Nil, Protocol::Resp2) => line('$', &-1),
            (Self::NilArray, Protocol::Resp2) => line('*', &-1),
            (Self::Nil | Self::NilArray, Protocol::Resp3) => line('_', &""),
            (Self::Boolean(is_so), Protocol::Resp2) => line(':', &u8::from(*is_so)),
            (Self::Boolean(is_so), Protocol::Resp3) => line('#', if *is_so { &'t' } else { &'f' }),
            (Self::BigNumber(digits), Protocol::Resp2) => {
                Self::text(digits).encode(protocol, output);
            }
            (Self::BigNumber(digits), Protocol::Resp3) => line('(', &one_line(digits)),
            (Self::Verbatim(format, bytes), Protocol::Resp3) => {
                line('=', &(bytes.len() + 4));
                output.put_slice(&[&format[..], b":", bytes, b"\r\n"].concat());
            }
            (Self::Bulk(bytes) | Self::Verbatim(_, bytes), _) => {
                line('$', &bytes.len());
                output.put_slice(bytes);
                output.put_slice(b"\r\n");
            }
            (Self::Pairs(all), Protocol::Resp3) => {
                line('*', &(all.len() / 2));
                for pair in all.chunks(2) {
                    Self::Array(pair.to_vec()).encode(protocol, output);
                }
            }
            (Self::Array(all) | Self::Set(all) | Self::Map(all) | Self::Pairs(all), _) => {
                match (self, protocol) {
                    (Self::Set(_), Protocol::Resp3) => line('~', &all.len()),
                    (Self::Map(_), Protocol::Resp3) => line('%', &(all.len() / 2)),
                    _ => line('*', &all.len()),
                }
                all.iter().for_each(|reply| reply.encode(protocol, output));
            }
        }
    }
}

impl From<bool> for Reply {
    fn from(is_so: bool) -> Self {
        Self::Integer(is_so.into())
    }
}

impl From<Option<Bytes>> for Reply {
    fn from(bytes: Option<Bytes>) -> Self {
        bytes.map_or(Self::Nil, Self::Bulk)
    }
}

/// The error of a request that may succeed if it is sent again.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Transient(String);
