//! `bounded-counter`: a counter that never falls below 0, without coordination for most operations.
//!
//! A node may spend only its own *rights*: additions and received grants, less spends and given
//! grants. So a spend needs no other node, and no two nodes can spend the same right. Each node is
//! the only writer of one row; one other node takes that row over after the node has left for good.
//!
//! ```text
//!   node 1   added 10   used 2   granted {2: 5}      rights 10 - 2 - 5     = 3
//!   node 2   added  0   used 4   granted {}          rights  0 + 5 - 4     = 1
//!   value    10 - 2 - 4 = 4 = the sum of all rights
//! ```
//!
//! All numbers only grow, so the join of a row takes the maximum of each number. A node knows its
//! own row completely, but may not have heard of every grant. The node may therefore refuse too
//! early, but never overspends.
//!
//! A program that needs another bound than 0 adds an offset to the value.
//!
//! *The node's own row must be complete.* After a machine crash or a lost disk, the row may lack
//! earlier spends. The node must not add, spend or grant until the vnode has caught up, or the same
//! rights would be spent twice.
//!
//! | concurrent | result |
//! |---|---|
//! | add a, add b | a + b |
//! | spend a, spend b at two nodes | both, each from the node's own rights |
//! | spend a at a node whose rights are elsewhere | refused, although the value would allow it |
//! | spend a, grant b at two nodes | both |
//!
//! Source: Balegas et al., *Extending Eventually Consistent Cloud Databases for Enforcing Numeric
//! Invariants* (SRDS'15). The matrix of rights is stored as one row for each node, with running
//! totals.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt;

use bytes::Bytes;

use crate::codec::{DecodeError, Decoder, Encoder};
use crate::kinds::rules::{Description, Duplicates, RowLayout, Rules};
use crate::row::Row;

/// No [`Update`](super::rules::Update) changes a bounded counter: what may be spent depends on the
/// rows of all nodes.
pub const RULES: Rules = Rules {
    describe_part: Some(|part| Ok(format!("{:016x}", node_of(part)?))),
    describe_row: Some(describe),
    ..Rules::new("rights", RowLayout::Parts, Duplicates::Additive)
};

/// One node's additions, spends and grants in a bounded counter. All numbers are running totals.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rights {
    /// The sum of what the node added.
    pub added: u64,
    /// The sum of what the node spent.
    pub used: u64,
    /// The sum of what the node granted to each other node.
    pub granted: BTreeMap<u64, u64>,
}

impl Rights {
    /// Decodes and joins the versions of a row.
    ///
    /// # Errors
    /// When a body cannot be decoded.
    pub fn of(row: &Row) -> Result<Self, DecodeError> {
        let mut rights = Self::default();
        for version in row.versions().values() {
            rights.join(&Self::decode(&version.body)?);
        }
        Ok(rights)
    }

    /// Joins another state of the same node's rights into this one (the least upper bound).
    pub fn join(&mut self, other: &Self) {
        self.added = self.added.max(other.added);
        self.used = self.used.max(other.used);
        for (&node, &amount) in &other.granted {
            let here = self.granted.entry(node).or_default();
            *here = amount.max(*here);
        }
    }

    /// Returns the canonical bytes: format 1, `added` and `used` as varints, then the number of
    /// grants and for each the node (8 bytes, ascending) and a varint above 0.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let grants = self.granted.iter().filter(|&(_, &amount)| amount > 0);
        let mut encoder = Encoder::with_capacity(24 + 12 * self.granted.len());
        encoder.u8(FORMAT);
        encoder.varint(self.added);
        encoder.varint(self.used);
        encoder.varint(grants.clone().count() as u64);
        for (&node, &amount) in grants {
            encoder.u64(node);
            encoder.varint(amount);
        }
        encoder.finish().into()
    }

    /// Reads rights that [`Rights::encode`] wrote.
    ///
    /// # Errors
    /// When the bytes are not the canonical encoding of rights.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        decoder.format(FORMAT, "rights")?;
        let added = decoder.varint("rights added")?;
        let used = decoder.varint("rights used")?;
        let field = "rights granted";
        let mut granted = BTreeMap::new();
        for _ in 0..decoder.count(field)? {
            let node = decoder.u64(field)?;
            let amount = decoder.varint(field)?;
            let ordered = granted
                .last_key_value()
                .is_none_or(|(&last, _)| last < node);
            if amount == 0 || !ordered {
                return Err(DecodeError::Invalid { field });
            }
            granted.insert(node, amount);
        }
        decoder.finish()?;
        Ok(Self {
            added,
            used,
            granted,
        })
    }
}

/// Why a bounded counter refused an operation. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RightsError {
    /// The node has too few rights. Other nodes may have more and can grant them.
    Insufficient {
        /// How much the node can spend or grant now.
        available: u64,
    },
    /// A running total would exceed 64 bits.
    Overflow,
    /// A node cannot grant rights to itself.
    ToItself,
}

impl fmt::Display for RightsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Insufficient { available } => {
                write!(f, "this node can spend or grant {available} at most")
            }
            Self::Overflow => write!(f, "the counter's running total would exceed 64 bits"),
            Self::ToItself => write!(f, "a node cannot grant rights to itself"),
        }
    }
}

impl Error for RightsError {}

/// The rights of all nodes, as one replica knows them.
///
/// ```
/// use crdt::kinds::bounded::{Ledger, RightsError};
///
/// let mut ledger = Ledger::default();
/// ledger.set(1, ledger.add(1, 10).unwrap());
/// ledger.set(1, ledger.grant(1, 2, 4).unwrap());
/// assert_eq!(ledger.spend(2, 5), Err(RightsError::Insufficient { available: 4 }));
/// ledger.set(2, ledger.spend(2, 3).unwrap());
/// assert_eq!((ledger.value(), ledger.rights_of(1), ledger.rights_of(2)), (7, 6, 1));
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ledger {
    nodes: BTreeMap<u64, Rights>,
}

impl Ledger {
    /// Replaces what is known of a node.
    pub fn set(&mut self, node: u64, rights: Rights) {
        self.nodes.insert(node, rights);
    }

    /// Returns the nodes that have changed the counter or were granted rights.
    pub fn nodes(&self) -> impl Iterator<Item = u64> {
        let granted = self.nodes.values().flat_map(|rights| rights.granted.keys());
        let all: BTreeSet<u64> = self.nodes.keys().chain(granted).copied().collect();
        all.into_iter()
    }

    /// Returns the known totals of a node.
    #[must_use]
    pub fn rights(&self, node: u64) -> Rights {
        self.nodes.get(&node).cloned().unwrap_or_default()
    }

    /// Returns the counter's value, at least 0.
    ///
    /// A replica that has everything the spenders knew never computes less than 0. A replica that
    /// has a node's spending but not yet the grants behind it would: it shows 0.
    #[must_use]
    pub fn value(&self) -> i128 {
        self.balance().max(0)
    }

    /// Returns how much the node can spend or grant, as far as this replica knows.
    #[must_use]
    pub fn rights_of(&self, node: u64) -> u64 {
        let own = self.rights(node);
        let granted: i128 = own.granted.values().copied().map(i128::from).sum();
        let others = self.nodes.values();
        let got: i128 = others
            .filter_map(|rights| rights.granted.get(&node))
            .copied()
            .map(i128::from)
            .sum();
        let left = i128::from(own.added) + got - i128::from(own.used) - granted;
        u64::try_from(left.max(0)).unwrap_or(u64::MAX)
    }

    /// Returns how much one node has granted to another, as far as this replica knows.
    #[must_use]
    pub fn granted(&self, from: u64, to: u64) -> u64 {
        let rights = self.nodes.get(&from);
        let granted = rights.and_then(|rights| rights.granted.get(&to));
        granted.copied().unwrap_or(0)
    }

    /// Returns the new row of `node` after an addition of `amount`.
    ///
    /// # Errors
    /// [`RightsError::Overflow`].
    pub fn add(&self, node: u64, amount: u64) -> Result<Rights, RightsError> {
        let mut rights = self.rights(node);
        rights.added = rights
            .added
            .checked_add(amount)
            .ok_or(RightsError::Overflow)?;
        Ok(rights)
    }

    /// Returns the new row of `node` after a spend of `amount`.
    ///
    /// # Errors
    /// [`RightsError::Insufficient`] with the amount that the node could spend, and
    /// [`RightsError::Overflow`].
    pub fn spend(&self, node: u64, amount: u64) -> Result<Rights, RightsError> {
        let mut rights = self.afford(node, amount)?;
        rights.used = rights
            .used
            .checked_add(amount)
            .ok_or(RightsError::Overflow)?;
        Ok(rights)
    }

    /// Returns the new row of `node` after a grant of `amount` to the node `to`.
    ///
    /// # Errors
    /// [`RightsError::Insufficient`] with the amount that the node could grant,
    /// [`RightsError::ToItself`] and [`RightsError::Overflow`].
    pub fn grant(&self, node: u64, to: u64, amount: u64) -> Result<Rights, RightsError> {
        if node == to {
            return Err(RightsError::ToItself);
        }
        let mut rights = self.afford(node, amount)?;
        let before = rights.granted.get(&to).copied().unwrap_or(0);
        let after = before.checked_add(amount).ok_or(RightsError::Overflow)?;
        if after > 0 {
            rights.granted.insert(to, after);
        }
        Ok(rights)
    }

    fn afford(&self, node: u64, amount: u64) -> Result<Rights, RightsError> {
        let available = self.rights_of(node);
        if amount > available {
            return Err(RightsError::Insufficient { available });
        }
        Ok(self.rights(node))
    }

    fn balance(&self) -> i128 {
        let nodes = self.nodes.values();
        nodes
            .map(|rights| i128::from(rights.added) - i128::from(rights.used))
            .sum()
    }
}

/// Collects the rights of all nodes from the joined rows of a bounded counter. Each row comes with
/// its node.
///
/// # Errors
/// When a body cannot be decoded.
#[expect(
    single_use_lifetimes,
    reason = "an anonymous lifetime is not allowed here"
)]
pub fn ledger<'a>(rows: impl IntoIterator<Item = (u64, &'a Row)>) -> Result<Ledger, DecodeError> {
    let mut ledger = Ledger::default();
    for (node, row) in rows {
        ledger.set(node, Rights::of(row)?);
    }
    Ok(ledger)
}

/// Returns the part of a node's row: its number as 8 bytes, big endian.
#[must_use]
pub fn part(node: u64) -> Bytes {
    Bytes::copy_from_slice(&node.to_be_bytes())
}

/// Returns the node whose row has this part.
///
/// # Errors
/// When the part does not have 8 bytes.
pub fn node_of(part: &[u8]) -> Result<u64, DecodeError> {
    let mut decoder = Decoder::new(part);
    let node = decoder.u64("node of rights")?;
    decoder.finish()?;
    Ok(node)
}

fn describe(row: &Row) -> Description {
    let rights = Rights::of(row)?;
    let grants = rights.granted.iter();
    let grants = grants.map(|(node, amount)| format!(", granted {amount} to {node:016x}"));
    let grants: String = grants.collect();
    let Rights { added, used, .. } = rights;
    Ok(format!("added {added}, used {used}{grants}"))
}

const FORMAT: u8 = 1;

#[cfg(test)]
mod tests;
