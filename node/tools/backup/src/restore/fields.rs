//! The contents of a key in a form that can be compared.

use std::collections::{BTreeMap, BTreeSet};

use serde_bytes::ByteBuf;

use starling::Kind;
use starling::wire::{Content, Edit, Expiry, Mutation};

/// A key's contents by field. A key that is not a map has a single field with an empty path.
#[derive(Debug, Clone, Default)]
pub(super) struct Fields {
    pub(super) all: BTreeMap<Field, Vec<Piece>>,
    /// When the key expires as a whole, [`u64::MAX`] for never. `None` in other buckets.
    key_expires_ms: Option<u64>,
}

pub(super) type Field = (Vec<ByteBuf>, Kind);

/// The change that creates one value, number, element or item.
#[derive(Debug, Clone)]
pub(super) struct Piece {
    pub(super) mutation: Mutation,
    pub(super) expires_ms: Option<u64>,
}

impl Fields {
    /// Normalises `contents` to the state that a reader would see at `now_ms`.
    pub(super) fn of(
        contents: Vec<Content>,
        of_key: Kind,
        shows_latest: bool,
        now_ms: u64,
    ) -> Self {
        let mut fields = Self::default();
        for Content { edit, expires_ms } in contents {
            // Each saved part carries the key's expiry. The copies differ only until the next
            // extension, and the latest expiry wins.
            if let Some(expiry) = edit.expiry() {
                let time_ms = if let Expiry::At(time_ms) = expiry {
                    time_ms
                } else {
                    u64::MAX
                };
                fields.key_expires_ms = fields.key_expires_ms.max(Some(time_ms));
                continue;
            }
            let Edit {
                path,
                kind,
                mutation,
            } = edit;
            // Rows of another kind are leftovers from a displaced bucket.
            let is_foreign = of_key != if path.is_empty() { kind } else { Kind::Map };
            if is_foreign || expires_ms.is_some_and(|at_ms| at_ms <= now_ms) {
                continue;
            }
            let pieces = fields.all.entry((path, kind)).or_default();
            if kind == Kind::Value && shows_latest {
                pieces.clear();
            }
            let mut add = |mutation| {
                pieces.push(Piece {
                    mutation,
                    expires_ms,
                });
            };
            match mutation {
                Mutation::Add(all) => all
                    .into_iter()
                    .for_each(|element| add(Mutation::Add(vec![element]))),
                Mutation::Insert { items, .. } => {
                    for item in items {
                        add(Mutation::insert(vec![item]));
                    }
                }
                other => add(other),
            }
        }
        if fields.is_empty() || fields.key_expires_ms.is_some_and(|at_ms| at_ms <= now_ms) {
            return Self::default();
        }
        fields
    }

    /// Returns the change that gives a key this expiry, if it expires as a whole.
    pub(super) fn key_expiry(&self) -> Option<Edit> {
        Some(Edit::of_expiry(match self.key_expires_ms? {
            u64::MAX => Expiry::Never,
            time_ms => Expiry::At(time_ms),
        }))
    }

    /// Returns a placeholder for contents too large to read, which differs from all real contents.
    pub(super) fn unknown(kind: Kind) -> Self {
        let piece = Piece {
            mutation: Mutation::Delete,
            expires_ms: None,
        };
        Self {
            all: [((Vec::new(), kind), vec![piece])].into(),
            key_expires_ms: None,
        }
    }

    /// Returns whether every piece also occurs in `one` or `other`, as in a key that was partly
    /// rewritten from either to the other.
    pub(super) fn is_between(&self, one: &Self, other: &Self) -> bool {
        self.all.iter().all(|(field, own)| {
            let known = one.pieces(field).iter().chain(other.pieces(field));
            let known: BTreeSet<_> = known.map(Piece::content).collect();
            own.iter().all(|piece| known.contains(&piece.content()))
        })
    }

    pub(super) fn kinds(&self) -> impl Iterator<Item = Kind> {
        self.all.keys().map(|&(_, kind)| kind)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn pieces(&self, field: &Field) -> &[Piece] {
        self.all.get(field).map_or(&[], Vec::as_slice)
    }

    pub(super) fn equals(&self, other: &Self) -> bool {
        self.all.len() == other.all.len()
            && self.key_expires_ms == other.key_expires_ms
            && self
                .all
                .iter()
                .all(|(field, own)| are_equal(field.1, own, other.pieces(field)))
    }
}

impl Piece {
    /// Compares two pieces, with a tolerance for expiry. Writes carry a relative time to live, so a
    /// restored piece expires at a slightly different time.
    pub(super) fn equals(&self, other: &Self) -> bool {
        let expire_together = match (self.expires_ms, other.expires_ms) {
            (Some(a), Some(b)) => a.abs_diff(b) <= EXPIRY_TOLERANCE_MS,
            (a, b) => a == b,
        };
        expire_together && self.mutation == other.mutation
    }

    /// Returns the piece's value, element or item.
    pub(super) fn bytes(&self) -> &[u8] {
        match &self.mutation {
            Mutation::Put(value) => value,
            Mutation::Add(all) | Mutation::Insert { items: all, .. } => {
                all.first().map_or(&[], |bytes| bytes)
            }
            _ => &[],
        }
    }

    /// Returns the piece's identity within its field, ignoring expiry.
    fn content(&self) -> (&[u8], Option<i64>) {
        let number = match self.mutation {
            Mutation::Increment(number) | Mutation::Offer(number) => Some(number),
            Mutation::Switch(is_on) => Some(is_on.into()),
            Mutation::Delete => Some(0),
            _ => None,
        };
        (self.bytes(), number)
    }
}

/// Compares the pieces of one field. Siblings have no order.
pub(super) fn are_equal(kind: Kind, a: &[Piece], b: &[Piece]) -> bool {
    let [a, b] = [a, b].map(|pieces| {
        let mut pieces = Vec::from_iter(pieces);
        if kind == Kind::Value {
            pieces.sort_by_key(|piece| (piece.bytes(), piece.expires_ms));
        }
        pieces
    });
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.equals(b))
}

const EXPIRY_TOLERANCE_MS: u64 = 10_000;
