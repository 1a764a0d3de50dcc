//! The contents of the rows of strong keys. [`crate::strong`] decides which proposal is chosen.
//!
//! ```text
//!   term row    one for each vnode; a version is a claim
//!               u8 format = 1 | varint term
//!   key row     one for each value and each lease; a version is a proposal
//!               u8 format = 1 | u8 content: 0 none, 1 value, 2 lease, 3 value that expires
//!               | u64 ballot | varint version | lineage | the value, or the queue of the lease
//!               | [varint time to live]
//! ```

mod lease;
mod lineage;
mod loss;
#[cfg(test)]
mod tests;

use std::fmt;

use bytes::Bytes;

use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::{Dot, Row};
pub(crate) use lease::{Contender, Queue};
pub use lease::{MAX_CONTENDERS, MAX_LEASES};
pub(crate) use lineage::Lineage;
pub(crate) use loss::term_above;
pub use loss::{AcceptedLoss, Voting};

/// Orders proposals. The upper 32 bits are the term, and the lower 32 a sequence number in the
/// term.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ballot(pub u64);

/// An owner's claim to propose for all strong keys of a partition.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct Claim {
    /// The term. 0 stands for no claim.
    pub term: u32,
}

/// The outcome of a client's write, if its proposal is chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decision {
    /// The ballot of the proposal.
    pub ballot: Ballot,
    /// Whether the condition of the write held.
    pub is_applied: bool,
    /// The version of the key afterwards; 0 without a value.
    pub version: u64,
}

/// A state that a proposer wants a key to have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Proposal {
    pub(crate) ballot: Ballot,
    /// The version of the value, or the fencing token of the lease. 0 if there is neither.
    pub(crate) version: u64,
    pub(crate) lineage: Lineage,
    pub(crate) content: Content,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Content {
    /// A tombstone.
    #[default]
    None,
    Value(Bytes),
    /// A value, and its remaining milliseconds at the time of the proposal. The time is counted
    /// down as for a lease.
    Expiring(Bytes, u64),
    /// A queue that is not empty.
    Lease(Queue),
}

impl Ballot {
    pub(crate) fn new(term: u32, sequence: u32) -> Self {
        Self(u64::from(term) << u32::BITS | u64::from(sequence))
    }

    pub(crate) fn term(self) -> u32 {
        u32::try_from(self.0 >> u32::BITS).unwrap_or(u32::MAX)
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term(), self.0 & u64::from(u32::MAX))
    }
}

impl Claim {
    /// Returns the greatest claim in a term row, considering only the dots that `counts` accepts.
    pub(crate) fn greatest(row: &Row, counts: impl Fn(Dot) -> bool) -> Result<Self, DecodeError> {
        let mut versions = row.versions().iter().filter(|(dot, _)| counts(**dot));
        versions.try_fold(Self::default(), |greatest, (_, version)| {
            Ok(greatest.max(Self::decode(&version.body)?))
        })
    }

    /// Returns a claim for the next term, or for `least_term` if that is greater.
    pub(crate) fn next(self, least_term: u32) -> Self {
        Self {
            term: self.term.saturating_add(1).max(least_term),
        }
    }

    pub(crate) fn encode(self) -> Bytes {
        let mut encoder = Encoder::with_capacity(12);
        encoder.u8(FORMAT);
        encoder.varint(self.term.into());
        encoder.finish().into()
    }

    fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(body);
        decoder.format(FORMAT, "claim")?;
        let term = decode_u32(&mut decoder, "claim's term")?;
        decoder.finish()?;
        Ok(Self { term })
    }
}

impl Decision {
    pub(crate) fn encode(self, encoder: &mut Encoder) {
        encoder.u64(self.ballot.0);
        encoder.u8(self.is_applied.into());
        encoder.varint(self.version);
    }

    pub(crate) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let field = "decision";
        Ok(Self {
            ballot: Ballot(decoder.u64(field)?),
            is_applied: match decoder.u8(field)? {
                0 => false,
                1 => true,
                _ => return Err(DecodeError::Invalid { field }),
            },
            version: decoder.varint(field)?,
        })
    }
}

/// The proposal with the greatest ballot in a row.
#[derive(Debug)]
pub(crate) struct Top {
    pub(crate) dot: Dot,
    pub(crate) proposal: Proposal,
}

impl Top {
    pub(crate) fn of(row: &Row) -> Result<Option<Self>, DecodeError> {
        let mut top: Option<Self> = None;
        for (&dot, version) in row.versions() {
            let proposal = Proposal::decode(&version.body)?;
            if top
                .as_ref()
                .is_none_or(|top| top.proposal.ballot < proposal.ballot)
            {
                top = Some(Self { dot, proposal });
            }
        }
        Ok(top)
    }
}

impl Proposal {
    pub(crate) fn value(&self) -> Option<&Bytes> {
        match &self.content {
            Content::Value(value) | Content::Expiring(value, _) => Some(value),
            Content::None | Content::Lease(_) => None,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut encoder = Encoder::with_capacity(48 + self.value().map_or(0, Bytes::len));
        encoder.u8(FORMAT);
        encoder.u8(match self.content {
            Content::None => NONE,
            Content::Value(_) => VALUE,
            Content::Lease(_) => LEASE,
            Content::Expiring(..) => EXPIRING,
        });
        encoder.u64(self.ballot.0);
        encoder.varint(self.version);
        self.lineage.encode(&mut encoder);
        match &self.content {
            Content::None => {}
            Content::Value(value) => encoder.bytes(value),
            Content::Expiring(value, ttl_ms) => {
                encoder.bytes(value);
                encoder.varint(*ttl_ms);
            }
            Content::Lease(queue) => queue.encode(&mut encoder),
        }
        encoder.finish().into()
    }

    pub(crate) fn decode(body: &Bytes) -> Result<Self, DecodeError> {
        let field = "proposal";
        let mut decoder = Decoder::new(body);
        decoder.format(FORMAT, field)?;
        let content = decoder.u8(field)?;
        let proposal = Self {
            ballot: Ballot(decoder.u64(field)?),
            version: decoder.varint(field)?,
            lineage: Lineage::decode(&mut decoder)?,
            content: match content {
                NONE => Content::None,
                VALUE => Content::Value(body.slice_ref(decoder.bytes(field)?)),
                EXPIRING => {
                    let value = body.slice_ref(decoder.bytes(field)?);
                    Content::Expiring(value, decoder.varint(field)?)
                }
                LEASE => Content::Lease(Queue::decode(&mut decoder)?),
                _ => return Err(DecodeError::Invalid { field }),
            },
        };
        decoder.finish()?;
        Ok(proposal)
    }
}

/// Returns true if the header of an encoded proposal indicates a value that does not expire.
pub fn has_value(body: &[u8]) -> bool {
    body.starts_with(&[FORMAT, VALUE])
}

/// Returns true if the header of an encoded proposal indicates an expiring value.
pub(crate) fn is_expiring(body: &[u8]) -> bool {
    body.starts_with(&[FORMAT, EXPIRING])
}

fn decode_u32(decoder: &mut Decoder<'_>, field: &'static str) -> Result<u32, DecodeError> {
    u32::try_from(decoder.varint(field)?).map_err(|_wide| DecodeError::Invalid { field })
}

const FORMAT: u8 = 1;
const NONE: u8 = 0;
const VALUE: u8 = 1;
const LEASE: u8 = 2;
const EXPIRING: u8 = 3;
