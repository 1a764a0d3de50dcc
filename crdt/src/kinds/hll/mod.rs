//! `hll`: an estimate of how many different things were added, in at most 12 KiB (`HyperLogLog`, p
//! = 14).
//!
//! The 64-bit hash of a thing selects one of 16,384 registers and offers it a *rank*: the position
//! of the first 1 bit in the rest of the hash. A register keeps the greatest rank. So registers
//! join by the maximum, in any order and any number of times, and the join of two sketches counts
//! the union of what they have seen. The standard error of the estimate is 0.81 %.
//!
//! ```text
//!   hash      block (6 bits) | register (8 bits) | 50 bits, whose first 1 is the rank
//!   row       one block of 256 registers, part = block: an addition writes at most 193 bytes
//!   body      u8 1 | pairs (u8 register, u8 rank), ascending      if at most 96 registers are set
//!             u8 2 | 256 ranks of 6 bits, most significant first    otherwise
//! ```
//!
//! | concurrent | result |
//! |---|---|
//! | add x, add y | both are counted |
//! | add x, add x | counted once |
//! | add x, remove | x, and what its writer knew of the block: a block is written as a whole |
//! | add x that changes nothing, remove | nothing: that addition was not written |
//!
//! Sources: Flajolet et al., *`HyperLogLog`* (2007); Ertl, *New cardinality estimation algorithms
//! for `HyperLogLog` sketches* (arXiv 1702.01284), section 4. This estimator needs no correction
//! tables and no other method for small counts.

mod estimate;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec::{DecodeError, Decoder, Encoder};
use crate::kinds::Edit;
use crate::kinds::rules::{Description, Duplicates, RowLayout, Rules, Update, UpdateError};
use crate::row::Row;

pub use estimate::estimate;

/// Ranks are offered to the registers of a block.
pub const RULES: Rules = Rules {
    apply: |row, update| match update {
        Update::Observe(offers) => Ok(observe(row, offers.iter().copied())?),
        _ => Err(UpdateError::NotOfKind),
    },
    describe_part: Some(describe_part),
    describe_row: Some(describe),
    ..Rules::new("sketch", RowLayout::Parts, Duplicates::Idempotent)
};

/// The number of registers in a block.
pub const REGISTERS: usize = 256;

/// The number of blocks in a sketch.
pub const BLOCKS: usize = 64;

/// The greatest rank: all bits of the hash after the register are 0.
pub const MAX_RANK: u8 = 51;

/// The register that an item's hash selects, and the rank for that register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Observation {
    /// The block, below [`BLOCKS`]: the part of the row.
    pub block: u8,
    /// The register in the block.
    pub index: u8,
    /// The rank offered to the register, from 1 to [`MAX_RANK`].
    pub rank: u8,
}

/// Splits a hash into block, register and rank. All bits of the hash must be uniformly distributed,
/// and all writers must use the same hash function.
#[must_use]
pub fn observation(hash: u64) -> Observation {
    let [head, next, ..] = hash.to_be_bytes();
    // The lowest bit that is set here limits the rank if all 50 bits are 0.
    let rest = (hash << INDEX_BITS) | (1 << (INDEX_BITS - 1));
    let zeros = u8::try_from(rest.leading_zeros()).unwrap_or(MAX_RANK);
    Observation {
        block: head >> 2,
        index: (head << 6) | (next >> 2),
        rank: zeros + 1,
    }
}

/// The registers of one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    ranks: [u8; REGISTERS],
}

impl Default for Block {
    /// Returns a block whose registers are all 0.
    fn default() -> Self {
        Self {
            ranks: [0; REGISTERS],
        }
    }
}

impl Block {
    /// Decodes and joins the versions of a row.
    ///
    /// # Errors
    /// When a body cannot be decoded.
    pub fn of(row: &Row) -> Result<Self, DecodeError> {
        let mut block = Self::default();
        for version in row.versions().values() {
            block.join(&Self::decode(&version.body)?);
        }
        Ok(block)
    }

    /// Joins another block into this one (the least upper bound): the union of what the two have
    /// seen.
    pub fn join(&mut self, other: &Self) {
        for (here, &there) in self.ranks.iter_mut().zip(&other.ranks) {
            *here = there.max(*here);
        }
    }

    /// Offers a rank to a register. Ranks over [`MAX_RANK`] count as that. Returns whether the
    /// register has changed.
    pub fn offer(&mut self, index: u8, rank: u8) -> bool {
        let register = self.ranks.get_mut(usize::from(index));
        register.is_some_and(|here| {
            let grows = rank.min(MAX_RANK) > *here;
            *here = rank.min(MAX_RANK).max(*here);
            grows
        })
    }

    /// Returns the ranks by register; 0 for a register that has seen nothing.
    #[must_use]
    pub fn ranks(&self) -> &[u8; REGISTERS] {
        &self.ranks
    }

    /// Returns the canonical bytes: the shorter of the two forms, and the list of pairs if both are
    /// equally long.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let set = (0..=u8::MAX).zip(self.ranks).filter(|&(_, rank)| rank > 0);
        let mut encoder = Encoder::with_capacity(1 + DENSE);
        if set.clone().count() <= MAX_SPARSE {
            encoder.u8(SPARSE_FORMAT);
            for (index, rank) in set {
                encoder.raw(&[index, rank]);
            }
        } else {
            encoder.u8(DENSE_FORMAT);
            for four in self.ranks.chunks_exact(4) {
                let packed = four
                    .iter()
                    .fold(0, |bits, &rank| bits << 6 | u32::from(rank));
                let [_, bytes @ ..] = packed.to_be_bytes();
                encoder.raw(&bytes);
            }
        }
        encoder.finish().into()
    }

    /// Reads a block that [`Block::encode`] wrote.
    ///
    /// # Errors
    /// When the bytes are not the canonical encoding of a block.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        match decoder.u8("sketch's format")? {
            SPARSE_FORMAT => decode_sparse(decoder),
            DENSE_FORMAT => decode_dense(decoder),
            found => Err(DecodeError::UnknownFormat {
                field: "sketch",
                found,
            }),
        }
    }
}

/// A register of a block, and the rank offered to it.
pub type RankOffer = (u8, u8);

/// Offers ranks to the registers of a row. Returns `None` if that changes nothing.
///
/// # Errors
/// When a body cannot be decoded.
pub fn observe(
    row: &Row,
    offers: impl IntoIterator<Item = RankOffer>,
) -> Result<Option<Edit>, DecodeError> {
    let mut block = Block::of(row)?;
    let mut changed = false;
    for (index, rank) in offers {
        changed |= block.offer(index, rank);
    }
    Ok(changed.then(|| Edit::put(row, block.encode())))
}

/// Returns the updates that add things with these hashes to a sketch, each with the part of its
/// row.
#[must_use]
pub fn updates(hashes: impl IntoIterator<Item = u64>) -> Vec<(Bytes, Update)> {
    let mut blocks: BTreeMap<u8, Vec<RankOffer>> = BTreeMap::new();
    for observation in hashes.into_iter().map(observation) {
        let offers = blocks.entry(observation.block).or_default();
        offers.push((observation.index, observation.rank));
    }
    let blocks = blocks.into_iter();
    let update = |(block, offers)| (Bytes::from(vec![block]), Update::Observe(offers));
    blocks.map(update).collect()
}

fn describe_part(part: &[u8]) -> Description {
    let mut decoder = Decoder::new(part);
    let block = decoder.u8("block of a sketch")?;
    decoder.finish()?;
    Ok(block.to_string())
}

fn describe(row: &Row) -> Description {
    let block = Block::of(row)?;
    let set = block.ranks().iter().filter(|&&rank| rank > 0).count();
    Ok(format!("{set} of {REGISTERS} registers set"))
}

fn decode_sparse(mut decoder: Decoder<'_>) -> Result<Block, DecodeError> {
    let field = "register of a sketch";
    let mut block = Block::default();
    let mut last = None;
    let mut count = 0;
    while !decoder.rest().is_empty() {
        let index = decoder.u8(field)?;
        let rank = decoder.u8(field)?;
        count += 1;
        let ordered = last.is_none_or(|last| last < index);
        if !ordered || !(1..=MAX_RANK).contains(&rank) || count > MAX_SPARSE {
            return Err(DecodeError::Invalid { field });
        }
        block.offer(index, rank);
        last = Some(index);
    }
    Ok(block)
}

fn decode_dense(decoder: Decoder<'_>) -> Result<Block, DecodeError> {
    let field = "registers of a sketch";
    let invalid = DecodeError::Invalid { field };
    let packed = decoder.rest();
    if packed.len() < DENSE {
        return Err(DecodeError::Truncated { field });
    }
    if packed.len() > DENSE {
        return Err(invalid);
    }
    let mut ranks = [0; REGISTERS];
    for (four, packed) in ranks.chunks_exact_mut(4).zip(packed.chunks_exact(3)) {
        let bits = packed
            .iter()
            .fold(0, |bits, &byte| bits << 8 | u32::from(byte));
        for (rank, shift) in four.iter_mut().zip([18, 12, 6, 0]) {
            *rank = u8::try_from(bits >> shift & 0x3f).map_err(|_too_wide| invalid)?;
        }
    }
    let set = ranks.iter().filter(|&&rank| rank > 0).count();
    if set <= MAX_SPARSE || ranks.iter().any(|&rank| rank > MAX_RANK) {
        return Err(invalid);
    }
    Ok(Block { ranks })
}

/// The number of bits that select block and register: p in the paper.
const INDEX_BITS: u32 = 14;
const SPARSE_FORMAT: u8 = 1;
const DENSE_FORMAT: u8 = 2;
const DENSE: usize = REGISTERS * 6 / 8;
/// The greatest number of pairs that is not longer than the dense form.
const MAX_SPARSE: usize = DENSE / 2;

#[cfg(test)]
mod tests;
