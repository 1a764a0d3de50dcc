//! Tracing metadata that is sent in front of a message.
//!
//! ```text
//!   request     0xfe | u8 explains | u128 trace | u64 span | the message    big endian; 0 for none
//!   response    0xfe | u16 length  | the explanation       | the message    if it was asked for
//! ```
//!
//! No message begins with that byte, so a node without tracing refuses it and does nothing.

use std::fmt;

use bytes::{Buf, BufMut, Bytes};

/// A span of a sampled trace, as in the W3C header `traceparent`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceParent {
    /// The id of the trace. Never 0.
    pub trace: u128,
    /// The id of the span. Never 0.
    pub span: u64,
}

/// The tracing options of a request. The default traces nothing and adds no bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Envelope {
    /// The span to which the spans of the receiver belong.
    pub parent: Option<TraceParent>,
    /// Whether the response should include a breakdown of its latency.
    pub explains: bool,
}

impl TraceParent {
    /// Parses the value of a `traceparent` header. `None` if it is invalid or not sampled.
    #[must_use]
    pub fn parse(header: &str) -> Option<Self> {
        let mut fields = header.trim().split('-');
        let mut next = |digits| {
            let field = fields.next().filter(|field| field.len() == digits)?;
            u128::from_str_radix(field, 16).ok()
        };
        let version = next(2)?;
        let trace = next(32)?;
        let span = next(16)?;
        let flags = next(2)?;
        Self::new(trace, u64::try_from(span).ok()?).filter(|_| version != 0xff && flags & 1 == 1)
    }

    fn new(trace: u128, span: u64) -> Option<Self> {
        (trace != 0 && span != 0).then_some(Self { trace, span })
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-01", self.trace, self.span)
    }
}

impl Envelope {
    /// Returns whether no tracing is requested.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// Puts a request into the envelope.
    #[must_use]
    pub fn wrap(self, request: Bytes) -> Bytes {
        if self.is_empty() {
            return request;
        }
        let mut frame = vec![MARKER, self.explains.into()];
        frame.put_u128(self.parent.map_or(0, |parent| parent.trace));
        frame.put_u64(self.parent.map_or(0, |parent| parent.span));
        frame.put(request);
        frame.into()
    }

    /// Strips the envelope from a request. Returns the default if there is no complete envelope.
    pub fn open(frame: &mut Bytes) -> Self {
        if frame.first() != Some(&MARKER) || frame.len() < LENGTH {
            return Self::default();
        }
        frame.advance(1);
        Self {
            explains: frame.get_u8() == 1,
            parent: TraceParent::new(frame.get_u128(), frame.get_u64()),
        }
    }
}

/// Prepends an explanation to a response. An explanation of 64 KiB or more is omitted.
#[must_use]
pub fn add_explanation(text: &str, response: Bytes) -> Bytes {
    match u16::try_from(text.len()) {
        Ok(length) => [
            &[MARKER][..],
            &length.to_be_bytes(),
            text.as_bytes(),
            &response,
        ]
        .concat()
        .into(),
        Err(_) => response,
    }
}

/// Strips and returns a response's explanation, if present.
pub fn take_explanation(frame: &mut Bytes) -> Option<String> {
    let (&[MARKER, high, low], rest) = frame.split_first_chunk()? else {
        return None;
    };
    let (text, response) = rest.split_at_checked(u16::from_be_bytes([high, low]).into())?;
    let text = String::from_utf8_lossy(text).into_owned();
    *frame = frame.slice_ref(response);
    Some(text)
}

const MARKER: u8 = 0xfe;
const LENGTH: usize = 26;

#[cfg(test)]
mod tests {
    use super::{Bytes, Envelope, TraceParent, add_explanation, take_explanation};

    const HEADER: &str = "00-0af7651916cd43dd8448eb211c80319c-00ad6b7169203331-01";

    #[test]
    fn only_a_valid_and_sampled_header_is_a_parent() {
        assert_eq!(TraceParent::parse(HEADER).unwrap().to_string(), HEADER);
        for (old, new) in [
            ("-01", "-00"),
            ("00-0", "ff-0"),
            ("ad6b7169203331", "00000000000000"),
            ("c-", "-"),
        ] {
            assert_eq!(TraceParent::parse(&HEADER.replace(old, new)), None, "{new}");
        }
    }

    #[test]
    fn envelopes_round_trip_and_truncated_envelopes_are_ignored() {
        let message = Bytes::from_static(b"\x01message");
        assert_eq!(Envelope::default().wrap(message.clone()), message);
        let envelope = Envelope {
            parent: TraceParent::parse(HEADER),
            explains: true,
        };
        let mut request = envelope.wrap(message.clone());
        assert!(Envelope::open(&mut request.slice(..25)).is_empty());
        assert_eq!(
            (Envelope::open(&mut request), &request),
            (envelope, &message)
        );
        let mut response = add_explanation("slow", message.clone());
        assert_eq!(take_explanation(&mut response.slice(..6)), None);
        assert_eq!(take_explanation(&mut response).as_deref(), Some("slow"));
        assert_eq!((take_explanation(&mut response), response), (None, message));
    }
}
