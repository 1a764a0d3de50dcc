//! List positions: byte strings that sort in the order of the list. Between any two of them another
//! one can be made.
//!
//! A position is a path in a tree that all replicas share without communicating. It never changes
//! and is never used twice. Each step of the path names a *branch*, which belongs to one actor, and
//! a slot on the branch, which is named by the dot that made it:
//!
//! ```text
//!   step      u8 tag | [16 B actor] | counter | index and side
//!   tag       bit 0: the branch grows forward (0) or backward (1)
//!             bits 1-7: 0 the actor follows, n it is the n-th actor that the path has in full
//!   counter   of the dot that made the slot; its complement on a backward branch
//!   index     2 * index in the run + side: 0 left of the slot, 1 the slot itself
//!   numbers   as many leading 1 bits as bytes follow, then the value, big endian, shortest form
//!
//!   x         F,A 7 0        A's 7th event
//!   y         F,A 9 0        typed after x by A: the next slot of the same branch, as short as x
//!   z         F,A 9 0' B,B 4 0   inserted before y by B: a branch left of y (0' is its left side)
//!   order     x < z < y
//! ```
//!
//! A position between two neighbours is made as in Fugue: if the right neighbour is a descendant of
//! the left one, as a left child of the right neighbour; otherwise as a right child of the left
//! one. On a forward branch each slot is a right child of the one before it, on a backward branch a
//! left child. So if the neighbour's branch belongs to the same actor and grows in the right
//! direction, the new item takes its next slot.
//!
//! Runs of items in one direction therefore do not make positions longer. And all that an actor
//! types into one gap stays below one slot, so runs of two actors are never interleaved. A position
//! grows with each change of actor or direction on its path, for random insertions about with the
//! logarithm of their number. The tests state the lengths.
//!
//! *Why two dots never make the same position*: the last step contains the actor and the counter,
//! and equal paths refer to actors in the same way.
//!
//! Sources: Weidner and Kleppmann, *The Art of the Fugue: Minimizing Interleaving in Collaborative
//! Text Editing* (2023); Weidner's library `position-strings` for paths as strings. This module
//! adds branches that grow backward, and uses dots as counters, so that no state besides the list
//! is needed.

use std::error::Error;
use std::fmt;

use bytes::Bytes;

use crate::actor::Actor;
use crate::codec::{DecodeError, Decoder};
use crate::dot::Dot;

/// The greatest length of a position in bytes: the limit of a part. No item can be inserted between
/// two neighbours whose path is that deep. Everywhere else the list can still grow.
pub const MAX_POSITION: usize = 4_096;

/// The place of an item in its list. Positions sort like their bytes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    bytes: Bytes,
}

impl Position {
    /// Makes a position between two others. `None` stands for the start or the end of the list.
    ///
    /// `dot` must not be used for another insertion.
    ///
    /// ```
    /// use crdt::kinds::list::Position;
    /// use crdt::{Actor, Dot};
    ///
    /// let actor = Actor { node: 1, nonce: 7 };
    /// let first = Position::between(None, None, Dot::new(actor, 1)).unwrap();
    /// let last = Position::between(Some(&first), None, Dot::new(actor, 2)).unwrap();
    /// let middle = Position::between(Some(&first), Some(&last), Dot::new(actor, 3)).unwrap();
    /// assert!(first < middle && middle < last);
    /// ```
    ///
    /// # Errors
    /// When `left` is not before `right`, or the position would be over [`MAX_POSITION`] bytes.
    pub fn between(
        left: Option<&Self>,
        right: Option<&Self>,
        dot: Dot,
    ) -> Result<Self, PositionError> {
        branch_between(left, right, dot)?.position(dot, 0)
    }

    /// Makes `count` positions in order, all between two others: a run that concurrent insertions
    /// cannot interleave.
    ///
    /// # Errors
    /// As for [`Position::between`]. No position is made then.
    pub fn run(
        left: Option<&Self>,
        right: Option<&Self>,
        dot: Dot,
        count: u16,
    ) -> Result<Vec<Self>, PositionError> {
        let branch = branch_between(left, right, dot)?;
        (0..count)
            .map(|index| branch.position(dot, index))
            .collect()
    }

    /// Returns a short position to use instead of this one as the neighbour of an append, or `None`
    /// if this position is short already. Each change of actor lengthens a path, so a list could
    /// otherwise take only about 150 appends from different actors.
    #[must_use]
    pub fn short_successor(&self) -> Option<Self> {
        self.on_adjacent_branch(1)
    }

    /// Does the same as [`Position::short_successor`] for the neighbour of a prepend.
    #[must_use]
    pub fn short_predecessor(&self) -> Option<Self> {
        self.on_adjacent_branch(-1)
    }

    /// Returns the first slot of an invented actor whose branch lies next to the first branch of
    /// this path. No item takes that slot, so new positions still end with their own dots.
    fn on_adjacent_branch(&self, distance: i128) -> Option<Self> {
        let (&tag, rest) = self
            .bytes
            .split_first()
            .filter(|_| self.bytes.len() > LONG_POSITION)?;
        let actor = u128::from_be_bytes(*rest.first_chunk()?).checked_add_signed(distance)?;
        let mut bytes = vec![tag];
        bytes.extend(actor.to_be_bytes());
        push_number(&mut bytes, 1);
        push_number(&mut bytes, SLOT);
        Self::decode(&bytes).ok()
    }

    /// Reads the bytes of a position.
    ///
    /// # Errors
    /// When the bytes are not a position.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.len() > MAX_POSITION {
            return Err(invalid());
        }
        let last = parse(bytes)?.last;
        if last.is_some_and(|step| step.is_slot) {
            let bytes = Bytes::copy_from_slice(bytes);
            Ok(Self { bytes })
        } else {
            Err(invalid())
        }
    }

    /// Returns the bytes: the part of the item's row.
    #[must_use]
    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }
}

/// Why no position can be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PositionError {
    /// The left neighbour is not before the right one.
    OutOfOrder,
    /// The position would be longer than [`MAX_POSITION`], because actors or directions changed too
    /// often on its path. Items that are inserted again elsewhere get short positions.
    TooLong {
        /// The length that the position would have, in bytes.
        length: usize,
    },
}

impl fmt::Display for PositionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutOfOrder => write!(f, "the left position is not before the right one"),
            Self::TooLong { length } => write!(
                f,
                "the position would have {length} bytes, at most {MAX_POSITION} are allowed"
            ),
        }
    }
}

impl Error for PositionError {}

/// A branch on which the actor can take new slots, as the common prefix of their positions.
struct Branch {
    prefix: Vec<u8>,
    backward: bool,
}

impl Branch {
    fn position(&self, dot: Dot, index: u16) -> Result<Position, PositionError> {
        let mut bytes = Vec::with_capacity(self.prefix.len() + 12);
        bytes.extend_from_slice(&self.prefix);
        let start = bytes.len();
        push_number(&mut bytes, dot.counter);
        if self.backward {
            bytes.iter_mut().skip(start).for_each(|byte| *byte = !*byte);
        }
        push_number(&mut bytes, u64::from(index) * 2 + SLOT);
        match bytes.len() {
            length if length > MAX_POSITION => Err(PositionError::TooLong { length }),
            _ => Ok(Position {
                bytes: bytes.into(),
            }),
        }
    }
}

fn branch_between(
    left: Option<&Position>,
    right: Option<&Position>,
    dot: Dot,
) -> Result<Branch, PositionError> {
    if left.zip(right).is_some_and(|(left, right)| left >= right) {
        return Err(PositionError::OutOfOrder);
    }
    let left = left.map_or(&[][..], |left| &left.bytes);
    let path = parse(left).unwrap_or_default();
    match right {
        Some(right) if right.bytes.starts_with(path.descendants_prefix(left)) => {
            Ok(branch_left_of(right, dot))
        }
        _ => Ok(branch_right_of(left, &path, dot)),
    }
}

/// Returns the right neighbour's own branch if it belongs to the same actor and grows backward,
/// else a new branch left of its slot.
///
/// The whole branch is after the left neighbour, which is an ancestor.
fn branch_left_of(right: &Position, dot: Dot) -> Branch {
    let path = parse(&right.bytes).unwrap_or_default();
    let last = path.last_step_of(dot).filter(|last| last.backward);
    if let Some(prefix) = last.and_then(|last| right.bytes.get(..last.branch)) {
        return Branch {
            prefix: prefix.to_vec(),
            backward: true,
        };
    }
    let mut prefix = right.bytes.to_vec();
    if let Some(side) = prefix.last_mut() {
        *side &= !SIDE;
    }
    new_branch(prefix, &path, dot, true)
}

/// Returns the left neighbour's own branch if it belongs to the same actor and grows forward, else
/// a new branch right of its slot.
///
/// The right neighbour is not on that branch, or it would be a descendant of the left one.
fn branch_right_of(left: &[u8], path: &ParsedPath, dot: Dot) -> Branch {
    let last = path.last_step_of(dot).filter(|last| !last.backward);
    match last.and_then(|last| left.get(..last.branch)) {
        Some(prefix) => Branch {
            prefix: prefix.to_vec(),
            backward: false,
        },
        None => new_branch(left.to_vec(), path, dot, false),
    }
}

fn new_branch(mut prefix: Vec<u8>, path: &ParsedPath, dot: Dot, backward: bool) -> Branch {
    let direction = if backward { BACKWARD } else { 0 };
    let known = path.actors.iter().take(MAX_NUMBERED);
    let named = (1_u8..).zip(known).find(|&(_, &actor)| actor == dot.actor);
    if let Some((number, _)) = named {
        prefix.push(number << 1 | direction);
    } else {
        prefix.push(direction);
        prefix.extend(dot.actor.node.to_be_bytes());
        prefix.extend(dot.actor.nonce.to_be_bytes());
    }
    Branch { prefix, backward }
}

/// A path, parsed.
#[derive(Default)]
struct ParsedPath {
    /// The actors that the path has in full, in order.
    actors: Vec<Actor>,
    last: Option<PathStep>,
}

/// One step of a path.
#[derive(Clone, Copy)]
struct PathStep {
    actor: Actor,
    backward: bool,
    counter: u64,
    /// Whether the path ends at the slot itself, and not at its left side.
    is_slot: bool,
    /// The length of the path up to and including the branch.
    branch: usize,
}

/// Parses a path, which may be empty.
fn parse(bytes: &[u8]) -> Result<ParsedPath, DecodeError> {
    let mut path = ParsedPath::default();
    let mut decoder = Decoder::new(bytes);
    while !decoder.rest().is_empty() {
        let tag = decoder.u8(FIELD)?;
        let actor = path.actor(tag >> 1, &mut decoder)?;
        let branch = bytes.len() - decoder.rest().len();
        let backward = tag & BACKWARD != 0;
        let counter = take_number(&mut decoder, if backward { 0xff } else { 0 })?;
        let index = take_number(&mut decoder, 0)?;
        if counter == 0 || index >> 1 > u64::from(u16::MAX) {
            return Err(invalid());
        }
        path.last = Some(PathStep {
            actor,
            backward,
            counter,
            is_slot: index & SLOT != 0,
            branch,
        });
    }
    Ok(path)
}

impl ParsedPath {
    /// Returns the common prefix of all descendants that come after this path: those of its last
    /// slot, and on a forward branch also the later slots, each of which is a right child of the
    /// one before. The empty path stands for the start of the list, and everything is its
    /// descendant.
    fn descendants_prefix<'a>(&self, path: &'a [u8]) -> &'a [u8] {
        let forward = self.last.filter(|last| !last.backward);
        let branch = forward.and_then(|last| path.get(..last.branch));
        branch.unwrap_or(path)
    }

    /// Returns the last step if `dot` can take the next slot of its branch.
    fn last_step_of(&self, dot: Dot) -> Option<PathStep> {
        let last = self.last?;
        (last.actor == dot.actor && last.counter < dot.counter).then_some(last)
    }

    /// Returns the actor that a tag refers to. An actor that has a number must not be repeated in
    /// full.
    fn actor(&mut self, number: u8, decoder: &mut Decoder<'_>) -> Result<Actor, DecodeError> {
        if let Some(before) = usize::from(number).checked_sub(1) {
            return self.actors.get(before).copied().ok_or_else(invalid);
        }
        let actor = Actor::decode(decoder)?;
        if self
            .actors
            .iter()
            .take(MAX_NUMBERED)
            .any(|&known| known == actor)
        {
            return Err(invalid());
        }
        self.actors.push(actor);
        Ok(actor)
    }
}

/// Appends a number such that the bytes sort like the numbers, whatever their lengths.
fn push_number(bytes: &mut Vec<u8>, number: u64) {
    // Each additional byte uses one bit of the first byte; with eight of them, no bit is left.
    let bits = u64::BITS - number.leading_zeros();
    let more = (bits.saturating_sub(1) / 7).min(8);
    let marks = 0xff & !(0xff_u128 >> more);
    let wide = (u128::from(number) | marks << (8 * more)).to_be_bytes();
    let shortest = wide.iter().skip(15 - more as usize);
    bytes.extend(shortest);
}

/// Reads a number that [`push_number`] wrote, with `mask` applied to each byte by exclusive or.
fn take_number(decoder: &mut Decoder<'_>, mask: u8) -> Result<u64, DecodeError> {
    let first = decoder.u8(FIELD)? ^ mask;
    let more = first.leading_ones();
    let mut number = u64::from(first) & (0x7f_u64 >> more);
    for _ in 0..more {
        number = number << 8 | u64::from(decoder.u8(FIELD)? ^ mask);
    }
    let least = if more == 0 { 0 } else { 1 << (7 * more) };
    if number < least {
        return Err(invalid());
    }
    Ok(number)
}

fn invalid() -> DecodeError {
    DecodeError::Invalid { field: FIELD }
}

/// The length in bytes above which appends and prepends start a new path.
const LONG_POSITION: usize = 128;
const FIELD: &str = "position of an item";
const BACKWARD: u8 = 1;
const SIDE: u8 = 1;
const SLOT: u64 = 1;
/// How many of a path's actors have numbers.
const MAX_NUMBERED: usize = 127;

#[cfg(test)]
mod tests;
