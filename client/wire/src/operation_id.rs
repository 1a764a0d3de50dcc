//! Operation ids as text, so that a person or a script can repeat a write.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::OperationId;

impl OperationId {
    /// The sequence number that marks a round of a strong update. A repeated round may carry
    /// another value, and still gets the outcome of its first arrival.
    pub const UPDATE_ROUND: u64 = u64::MAX;
}

/// 48 hexadecimal digits: the 128 bits of the client, then the sequence number.
impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (high, low) = self.client;
        write!(f, "{high:016x}{low:016x}{:016x}", self.sequence)
    }
}

impl FromStr for OperationId {
    type Err = BadOperationId;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_hex = text.len() == 48 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let part = |at: usize| {
            let digits = text.get(at..at.saturating_add(16)).filter(|_| is_hex);
            digits
                .and_then(|digits| u64::from_str_radix(digits, 16).ok())
                .ok_or(BadOperationId)
        };
        Ok(Self {
            client: (part(0)?, part(16)?),
            sequence: part(32)?,
        })
    }
}

/// A text that is not an operation id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("an operation id has exactly 48 hexadecimal digits; nothing was sent: copy all of it")]
pub struct BadOperationId;

#[cfg(test)]
mod tests {
    use super::{BadOperationId, OperationId};

    #[test]
    fn an_operation_id_round_trips_as_text() {
        let id = OperationId {
            client: (1, u64::MAX),
            sequence: 7,
        };
        assert_eq!(id.to_string().parse(), Ok(id));
        for text in [
            "",
            "7",
            &"g".repeat(48),
            &"+".repeat(48),
            &"0".repeat(49),
            &"é".repeat(24),
        ] {
            assert_eq!(text.parse::<OperationId>(), Err(BadOperationId), "{text}");
        }
    }
}
