//! How a bucket treats concurrent values.

use std::fmt;
use std::num::NonZeroU8;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The policy for concurrently written values. Applies to values, both as keys and as fields of
/// maps; other kinds merge concurrent writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Siblings {
    /// All values are kept as siblings, up to this many; nodes may have a lower limit. A put that
    /// would exceed it is refused, and nothing is lost.
    Keep(NonZeroU8),
    /// Only the value with the latest timestamp is returned (last writer wins, by the nodes' hybrid
    /// clocks). The next put replaces all that its coordinator has, whatever its context. The other
    /// values are lost.
    Latest,
}

impl Default for Siblings {
    fn default() -> Self {
        Self::Keep(DEFAULT)
    }
}

impl fmt::Display for Siblings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keep(at_most) => write!(f, "{at_most}"),
            Self::Latest => f.write_str("latest"),
        }
    }
}

/// The text is not a setting for siblings.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("'{text}' is not a valid siblings setting: give the number to keep, 1 to 255, or 'latest'")]
pub struct UnknownSiblings {
    text: String,
}

impl FromStr for Siblings {
    type Err = UnknownSiblings;

    fn from_str(text: &str) -> Result<Self, UnknownSiblings> {
        if text == "latest" {
            return Ok(Self::Latest);
        }
        let at_most = text.parse().map(Self::Keep);
        at_most.map_err(|_no_number| UnknownSiblings {
            text: text.to_owned(),
        })
    }
}

const DEFAULT: NonZeroU8 = match NonZeroU8::new(64) {
    Some(at_most) => at_most,
    None => NonZeroU8::MIN,
};

#[cfg(test)]
mod tests {
    use super::Siblings;

    #[test]
    fn a_policy_is_read_as_it_is_shown() {
        for policy in [Siblings::default(), Siblings::Latest] {
            assert_eq!(policy.to_string().parse(), Ok(policy));
        }
        for text in ["0", "256", "", "Latest", "-1"] {
            assert!(text.parse::<Siblings>().is_err(), "{text}");
        }
    }
}
