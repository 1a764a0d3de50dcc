//! Rows: the unit of state, storage and repair, and how two of them are joined.
//!
//! ```text
//!   row = versions {dot -> version}  and  context {dots that were overwritten or deleted}
//!
//!   x           {A·1 -> "a"}                   x and y were written concurrently
//!   y           {B·1 -> "b"}
//!   join(x, y)  {A·1 -> "a", B·1 -> "b"}       both stay, as siblings
//!   z           {B·2 -> "c"}  context {A·1}    written by a client that had read "a"
//!   join(x, z)  {B·2 -> "c"}  context {A·1}    "a" is overwritten
//! ```
//!
//! The join keeps a version that is in both rows. A version in only one row stays if the other row
//! has not seen the version's dot.
//!
//! A write is a *delta*, which is itself a row: one version (none for a delete) and the context of
//! the client that wrote it. The coordinator and every other replica join it into the stored row.
//! The version's own dot is not in its context, because being in `versions` already says that it
//! was seen.
//!
//! *Invariant I2*: if the vnode's clock holds a dot of this key, the dot is at or below a base of
//! the clock, or in `versions`, or in `context`. So only the clock's bases may be removed from
//! contexts, and a *filled* row (its context joined with the clock's bases) says everything that
//! the vnode knows about the key. A row and the clock it is filled with must come from one atomic
//! read: with a clock newer than the row, a fresh write would look deleted.
//!
//! The join looks at dots only. A choice among versions (last writer wins, duplicates of one
//! operation) is made when reading, in [`crate::kinds`]. The versions that were not chosen stay
//! until a later write covers them.
//!
//! Sources: see the crate's root.

mod versions;

use bytes::Bytes;

use crate::clock::Clock;
use crate::codec::{DecodeError, Decoder, Encoder};
use crate::context::Context;
use crate::dot::Dot;
use crate::dots::DotSet;
use crate::hlc::Hlc;
use crate::operation::OpId;
use crate::window::{End, Window, WindowId};
use versions::Entry;
pub use versions::{Iter, Versions};

/// The data that one event wrote into a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// The coordinator's timestamp. Only kinds and policies that say so order versions by it.
    pub hlc: Hlc,
    /// The client's operation, if the write had an id.
    pub op: Option<OpId>,
    /// When the version expires, in milliseconds since the Unix epoch; `None` for never. The
    /// coordinator computes it, so that all replicas agree.
    pub expires_ms: Option<u64>,
    /// The encoded value. Its meaning depends on the kind: a value, a share of a counter, nothing.
    pub body: Bytes,
}

impl Version {
    /// Creates a version that never expires.
    #[must_use]
    pub fn new(hlc: Hlc, op: Option<OpId>, body: Bytes) -> Self {
        Self {
            hlc,
            op,
            expires_ms: None,
            body,
        }
    }

    /// Returns whether the version has expired at `now_ms`.
    #[must_use]
    pub fn is_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|expiry| expiry <= now_ms)
    }
}

/// The versions of one `(key, part)` that nothing known here has overwritten.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Row {
    versions: Versions,
    context: Context,
}

impl Row {
    /// Returns the delta of a write: one version under `dot` that overwrites what `context` covers.
    #[must_use]
    pub fn write(dot: Dot, version: Version, context: Context) -> Self {
        Self {
            versions: Versions::one(dot, version),
            context,
        }
    }

    /// Returns the delta of a delete: no version, and the context of what is deleted.
    #[must_use]
    pub fn delete(context: Context) -> Self {
        Self {
            versions: Versions::default(),
            context,
        }
    }

    /// Joins another row into this one (the least upper bound). The join is associative,
    /// commutative and idempotent.
    ///
    /// ```
    /// use crdt::{Actor, Context, Dot, Hlc, Row, Version};
    ///
    /// let version = |body: &'static str| Version::new(Hlc::at(0), None, body.into());
    /// let (a, b) = (Actor { node: 1, nonce: 1 }, Actor { node: 2, nonce: 2 });
    /// let old = Row::write(Dot::new(a, 1), version("old"), Context::default());
    /// let new = Row::write(Dot::new(b, 1), version("new"), old.seen());
    /// let mut joined = new.clone();
    /// joined.join(&old);
    /// assert_eq!(joined, new);
    /// ```
    pub fn join(&mut self, other: &Self) {
        self.join_filled(&Context::default(), other, &Context::default());
    }

    /// Joins two rows as if both had been filled with the bases of their vnodes, `here` and
    /// `there`. The bases are not added to the resulting context, which therefore stays small.
    pub fn join_filled(&mut self, here: &Context, other: &Self, there: &Context) {
        let seen_there = |dot| other.context.contains(dot) || there.contains(dot);
        self.versions
            .retain(|dot, _, _| other.versions.contains_key(&dot) || !seen_there(dot));
        for entry @ &(dot, ..) in other.versions.entries() {
            if !self.context.contains(dot) && !here.contains(dot) {
                self.versions.insert_missing(entry.clone());
            }
        }
        self.context.join(&other.context);
        debug_assert!(
            (self.versions.keys())
                .all(|&dot| other.versions.contains_key(&dot) || !seen_there(dot)),
            "a version that the other row has removed stays removed"
        );
        debug_assert!(
            (other.versions.keys()).all(|&dot| {
                self.versions.contains_key(&dot) || self.context.contains(dot) || here.contains(dot)
            }),
            "a join drops a version only if its dot was seen"
        );
    }

    /// Adds the bases of the `clock` that the row was read with, so that the row says everything
    /// that its vnode knows about the key.
    pub fn fill(&mut self, clock: &Clock) {
        self.context.fill(clock);
    }

    /// Replaces the context. After a join of filled rows, this drops what need not be stored.
    pub fn set_context(&mut self, context: Context) {
        self.context = context;
    }

    /// Drops from the context what the vnode's clock already says.
    pub fn strip(&mut self, clock: &Clock) {
        self.context.strip(clock);
    }

    /// Returns the same row with other bodies.
    #[must_use]
    pub fn map_bodies(&self, mut change: impl FnMut(&Bytes) -> Bytes) -> Self {
        let mut row = self.clone();
        for (_, version, _) in row.versions.entries_mut() {
            version.body = change(&version.body);
        }
        row
    }

    /// Returns the same row with all its versions in a window.
    #[must_use]
    pub fn in_window(mut self, window: Window) -> Self {
        for (.., of_version) in self.versions.entries_mut() {
            *of_version = Some(window);
        }
        self
    }

    /// Replaces the ends that the versions have noted by those that their windows have now.
    /// `end_of` returns `None` for a window that it does not know.
    pub fn set_ends(&mut self, end_of: impl Fn(WindowId) -> Option<End>) {
        for (.., window) in self.versions.entries_mut() {
            if let Some(window) = window {
                window.end = end_of(window.id).unwrap_or(window.end);
            }
        }
    }

    /// Returns when each version expires, by itself or with its window; [`u64::MAX`] for never.
    pub fn expiries_ms(&self) -> impl Iterator<Item = u64> + Clone {
        let entries = self.versions.entries().iter();
        entries.map(|(_, version, window)| expiry_ms(version, *window))
    }

    /// Removes the versions that have expired at `now_ms` (milliseconds since the Unix epoch), by
    /// themselves or with their windows, before a reader sees the row.
    pub fn hide_expired(&mut self, now_ms: u64) {
        self.versions
            .retain(|_, version, window| now_ms < expiry_ms(version, window));
    }

    /// Returns a row with one of these versions, and without a context.
    #[must_use]
    pub fn only(&self, dot: Dot) -> Self {
        let mut versions = self.versions.clone();
        versions.retain(|other, _, _| other == dot);
        Self {
            versions,
            context: Context::default(),
        }
    }

    /// Removes the versions under these dots, which a clear in another row has removed
    /// ([`crate::kinds::cleared`]).
    pub fn hide(&mut self, gone: &DotSet) {
        self.versions.retain(|dot, _, _| !gone.contains(dot));
    }

    /// Removes the versions that have expired at `now_ms` and adds their dots to the context, so
    /// that they stay removed (I2). Returns whether there were any.
    pub fn remove_expired(&mut self, now_ms: u64) -> bool {
        let before = self.versions.len();
        let context = &mut self.context;
        self.versions.retain(|dot, version, _| {
            let is_expired = version.is_expired(now_ms);
            if is_expired {
                context.insert(dot);
            }
            !is_expired
        });
        self.versions.len() < before
    }

    /// Returns the context that a reader of this row gets: the row's own, and the dots of its
    /// versions.
    #[must_use]
    pub fn seen(&self) -> Context {
        let mut context = self.context.clone();
        self.versions.keys().for_each(|&dot| context.insert(dot));
        context
    }

    /// Returns whether there is neither a version nor a context. Such a row is not stored.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.context.is_empty()
    }

    /// Returns the versions by their dots.
    #[must_use]
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Returns the dots that were overwritten or deleted and that the clock does not cover yet. In
    /// a filled row the context has all of them.
    #[must_use]
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Returns the version that an operation wrote, with its dot.
    #[must_use]
    pub fn version_of(&self, op: OpId) -> Option<(Dot, &Version)> {
        let mut versions = self.versions.iter();
        versions
            .find(|(_, version)| version.op == Some(op))
            .map(|(&dot, version)| (dot, version))
    }

    /// Returns the canonical bytes.
    ///
    /// ```text
    ///   u8 format = 1 | varint versions | each: dot, u64 hlc, u8 flags, [24 B op], [u64 expiry],
    ///                 [u64 window, varint end], bytes body | context
    ///   flags: 1 it has an operation id, 2 it expires, 4 it has a window
    /// ```
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let bodies: usize = self
            .versions
            .values()
            .map(|version| version.body.len() + 64)
            .sum();
        let mut encoder = Encoder::with_capacity(bodies + SPARE_BYTES);
        encoder.u8(FORMAT);
        encoder.varint(self.versions.len() as u64);
        for (dot, version, window) in self.versions.entries() {
            dot.encode(&mut encoder);
            encoder.u64(version.hlc.to_bits());
            let has_operation = if version.op.is_some() {
                HAS_OPERATION
            } else {
                0
            };
            let expires = if version.expires_ms.is_some() {
                EXPIRES
            } else {
                0
            };
            let has_window = if window.is_some() { HAS_WINDOW } else { 0 };
            encoder.u8(has_operation | expires | has_window);
            if let Some(op) = version.op {
                op.encode(&mut encoder);
            }
            if let Some(expiry) = version.expires_ms {
                encoder.u64(expiry);
            }
            if let Some(window) = window {
                window.encode(&mut encoder);
            }
            encoder.bytes(&version.body);
        }
        self.context.encode(&mut encoder);
        encoder.finish()
    }

    /// Reads a row that [`Row::encode`] wrote.
    ///
    /// # Errors
    /// When the bytes are not the canonical encoding of a row.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_with(bytes, Bytes::copy_from_slice)
    }

    /// Reads the *outline* of a row: the same with empty bodies. Returns it with the length of the
    /// shortest body, which is `usize::MAX` if there is none.
    ///
    /// # Errors
    /// As for [`Row::decode`].
    pub fn decode_outline(bytes: &[u8]) -> Result<(Self, usize), DecodeError> {
        let mut shortest = usize::MAX;
        let outline = Self::decode_with(bytes, |body| {
            shortest = shortest.min(body.len());
            Bytes::new()
        })?;
        Ok((outline, shortest))
    }

    fn decode_with(
        bytes: &[u8],
        mut body: impl FnMut(&[u8]) -> Bytes,
    ) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        decoder.format(FORMAT, "row")?;
        let count = decoder.count("versions of a row")?;
        let mut versions = Versions::with_capacity(count);
        for _ in 0..count {
            if !versions.push(decode_version(&mut decoder, &mut body)?) {
                return Err(DecodeError::Invalid {
                    field: "order of versions",
                });
            }
        }
        let context = Context::decode(&mut decoder)?;
        decoder.finish()?;
        Ok(Self { versions, context })
    }
}

fn expiry_ms(version: &Version, window: Option<Window>) -> u64 {
    let of_window = window.map_or(u64::MAX, |window| window.end.hidden_from_ms());
    version.expires_ms.unwrap_or(u64::MAX).min(of_window)
}

fn decode_version(
    decoder: &mut Decoder<'_>,
    body: impl FnOnce(&[u8]) -> Bytes,
) -> Result<Entry, DecodeError> {
    let dot = Dot::decode(decoder)?;
    let hlc = Hlc::from_bits(decoder.u64("version's stamp")?);
    let flags = decoder.u8("version's flags")?;
    if flags & !(HAS_OPERATION | EXPIRES | HAS_WINDOW) != 0 {
        return Err(DecodeError::Invalid {
            field: "version's flags",
        });
    }
    let op = if flags & HAS_OPERATION == 0 {
        None
    } else {
        Some(OpId::decode(decoder)?)
    };
    let expires_ms = if flags & EXPIRES == 0 {
        None
    } else {
        Some(decoder.u64("version's expiry")?)
    };
    let window = (flags & HAS_WINDOW != 0).then(|| Window::decode(decoder));
    let window = window.transpose()?;
    let body = body(decoder.bytes("version's body")?);
    let version = Version {
        hlc,
        op,
        expires_ms,
        body,
    };
    Ok((dot, version, window))
}

/// Room for a context and a checksum, so that the buffer of a row rarely has to grow.
const SPARE_BYTES: usize = 96;
const FORMAT: u8 = 1;
const HAS_OPERATION: u8 = 1;
const EXPIRES: u8 = 2;
const HAS_WINDOW: u8 = 4;

#[cfg(test)]
mod tests;
