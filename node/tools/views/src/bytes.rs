//! Bytes in JSON, and as hexadecimal digits.

use data_encoding::HEXLOWER_PERMISSIVE;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Any bytes: a string if they are UTF-8.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = Bytes)]
#[serde(untagged, expecting = "expected a string, or an object with `hex`")]
pub enum JsonBytes {
    /// Text.
    Text(String),
    /// Anything else.
    Binary(Hex),
}

/// Bytes that are no text.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Hex {
    #[schema(pattern = "^([0-9a-fA-F]{2})*$")]
    hex: String,
}

impl JsonBytes {
    /// Returns the form of some bytes.
    pub fn of(bytes: impl AsRef<[u8]>) -> Self {
        match str::from_utf8(bytes.as_ref()) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::binary(bytes.as_ref()),
        }
    }

    /// Returns the form with digits, also for text.
    pub fn binary(bytes: &[u8]) -> Self {
        Self::Binary(Hex { hex: hex(bytes) })
    }

    /// Returns the bytes. The error is the text that is not hexadecimal.
    pub fn decode(&self) -> Result<Vec<u8>, &str> {
        match self {
            Self::Text(text) => Ok(text.as_bytes().to_vec()),
            Self::Binary(Hex { hex }) => parse_hex(hex).ok_or(hex),
        }
    }
}

/// Formats bytes as lower-case hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    HEXLOWER_PERMISSIVE.encode(bytes)
}

/// Parses hexadecimal digits, two for each byte. Returns `None` for anything else.
pub fn parse_hex(text: &str) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::JsonBytes;

    #[test]
    fn bytes_that_are_not_text_are_hexadecimal_in_json() {
        assert_eq!(json!(JsonBytes::of(b"Ada")), json!("Ada"));
        assert_eq!(json!(JsonBytes::of(b"\xff\x00")), json!({ "hex": "ff00" }));
    }
}
