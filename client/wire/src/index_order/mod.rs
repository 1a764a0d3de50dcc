//! How a secondary index orders and matches values.

mod condition;
mod numbers;
mod terms;
#[cfg(test)]
mod tests;
mod times;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use condition::Condition;
pub(crate) use condition::end_of_prefix;
pub(crate) use terms::{END_OF_TEXT, escaped};

/// How an index compares values. Nodes cannot tell `42` from `"42"`, so the index has to say.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ValueOrder {
    /// Byte by byte.
    Text,
    /// As decimal numbers, exactly, in forms such as `007`, `-1.5` and `1e3`.
    Numbers,
    /// As decimal numbers, which may be JSON strings. Amounts of money are stored like that.
    Decimals,
    /// As instants: dates, times in the form of RFC 3339, and `SystemTime`. A date, or a time
    /// without an offset, counts as UTC. A time needs its seconds, and is exact to the nanosecond.
    Times,
}

/// The two [orders](ValueOrder) that a plain [`Index`](crate::Index) can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum IndexOrder {
    /// Byte by byte.
    Text,
    /// As decimal numbers. Other values are not indexed.
    Numbers,
}

impl ValueOrder {
    /// All orders.
    pub const ALL: &[Self] = &[Self::Text, Self::Numbers, Self::Decimals, Self::Times];

    /// Returns the order's name in commands and in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Numbers => "numbers",
            Self::Decimals => "decimals",
            Self::Times => "times",
        }
    }

    /// Returns the order that has this [name](Self::name).
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|order| order.name() == name)
    }
}

impl From<IndexOrder> for ValueOrder {
    fn from(order: IndexOrder) -> Self {
        match order {
            IndexOrder::Text => Self::Text,
            IndexOrder::Numbers => Self::Numbers,
        }
    }
}

impl fmt::Display for ValueOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for IndexOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ValueOrder::from(*self).fmt(f)
    }
}
