//! How a secondary index orders and matches values.

mod condition;
mod terms;
#[cfg(test)]
mod tests;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use condition::Condition;

/// How an index compares values. Nodes cannot tell `42` from `"42"`, so the index has to say.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum IndexOrder {
    /// Byte by byte.
    Text,
    /// As decimal numbers. Other values are not indexed.
    Numbers,
}

impl fmt::Display for IndexOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text => "text",
            Self::Numbers => "numbers",
        })
    }
}
