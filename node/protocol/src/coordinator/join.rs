//! Joins the rows that several replicas answered with.

use std::collections::BTreeMap;

use crate::base::keys::RowKey;
use crate::base::lifetimes::apply_lifetimes;
use crate::base::messages::{KeyedRow, RowsRead};
use crate::vnode::core::clears::Clears;
use crdt::kinds::Leaf;
use crdt::kinds::bounded::Rights;
use crdt::{Context, Row};

/// The join of the answers of some replicas.
///
/// Each row is *filled* before the join: the replica's clock is added to the row's context. A row
/// that a replica lacks counts as an empty row filled in the same way, so every version that the
/// replica's clock covers is removed. The clocks are the same for all rows, and are stored only
/// once.
#[derive(Debug, Default)]
pub(crate) struct Joined {
    /// The rows in the order of their keys, not filled.
    rows: Vec<KeyedRow>,
    /// The join of the replicas' clocks, which fills all rows.
    seen: Context,
}

/// The rows of a join that show a version, and the contexts of their readers.
pub(crate) struct JoinedRows {
    pub(crate) rows: BTreeMap<RowKey, Row>,
    /// The context of a client that has read no row.
    pub(crate) bases: Context,
    /// The context of a client that has read all rows.
    pub(crate) context: Context,
}

impl Joined {
    /// Joins another replica's reply, whose rows must be sorted by key.
    pub(crate) fn add(&mut self, reply: RowsRead) {
        let clock = Context::of(reply.clock.dots().bases());
        let seen = &self.seen;
        let none = Row::default();
        let mut mine = self.rows.iter_mut().peekable();
        let mut new = reply.rows;
        // Merge the two sorted lists. A row on only one side is joined with an empty row, which
        // drops the versions that the other side has seen and removed. Only rows with new keys stay
        // in `new`.
        new.retain_mut(|theirs| {
            while let Some(keyed) = mine.next_if(|keyed| keyed.key < theirs.key) {
                keyed.row.join_filled(seen, &none, &clock);
            }
            let same = mine.next_if(|keyed| keyed.key == theirs.key);
            let is_new = same.is_none();
            match same {
                Some(keyed) => {
                    join_rights(keyed, &mut theirs.row);
                    keyed.row.join_filled(seen, &theirs.row, &clock);
                }
                None => theirs.row.join_filled(&clock, &none, seen),
            }
            is_new
        });
        mine.for_each(|keyed| keyed.row.join_filled(seen, &none, &clock));
        if self.rows.is_empty() {
            self.rows = new;
        } else {
            self.rows.append(&mut new);
        }
        self.rows.sort_by(|a, b| a.key.cmp(&b.key));
        self.seen.join(&clock);
    }

    /// Removes the rows that a large removal has cleared, and the rows that record such removals.
    fn hide_cleared(&mut self) {
        let mut clears = Clears::default();
        for KeyedRow { key, row } in &self.rows {
            clears.observe(key, row);
        }
        self.rows.retain_mut(|KeyedRow { key, row }| {
            clears.hide(key, row);
            key.leaf() != Leaf::Cleared
        });
    }

    /// Returns the joined rows, not filled.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&RowKey, &Row)> + Clone {
        self.rows.iter().map(|keyed| (&keyed.key, &keyed.row))
    }

    /// Returns the rows that are visible to a client, and the client's contexts.
    pub(crate) fn finish(mut self) -> JoinedRows {
        self.hide_cleared();
        let rows = self.rows.into_iter().map(|keyed| (keyed.key, keyed.row));
        let mut rows: BTreeMap<RowKey, Row> = rows.collect();
        // Compute the context first, so that rows which are dropped below still contribute.
        let context = context_of_reader(&self.seen, &rows);
        rows.retain(|_, row| !row.versions().is_empty());
        apply_lifetimes(&mut rows);
        JoinedRows {
            rows,
            bases: self.seen,
            context,
        }
    }
}

/// Makes two copies of the same version of a node's rights equal. The copies differ if only one
/// owner has detected a duplicate operation and left the duplicate out.
fn join_rights(mine: &mut KeyedRow, theirs: &mut Row) {
    if mine.key.leaf() == Leaf::Rights
        && mine.row.versions().keys().eq(theirs.versions().keys())
        && let (Ok(mut rights), Ok(other)) = (Rights::of(&mine.row), Rights::of(theirs))
        && rights != other
    {
        rights.join(&other);
        for row in [&mut mine.row, theirs] {
            *row = row.map_bodies(|_| rights.encode());
        }
    }
}

/// Returns the context of a client that has read `rows`. `bases` is the context of a client that
/// has read no row.
pub fn context_of_reader(bases: &Context, rows: &BTreeMap<RowKey, Row>) -> Context {
    let mut context = bases.clone();
    for (key, row) in rows {
        // A row's context may name events of other rows, and is valid for this row alone. Handing
        // that context to the client is safe only for a value, which is the sole row of its key.
        if key.leaf() == Leaf::Value && !key.is_in_field() {
            context.join(row.context());
        }
        row.versions().keys().for_each(|&dot| context.insert(dot));
    }
    context
}

/// Collects the versions that any replica shows in a listing of keys.
///
/// A listing has only a few rows of each key, and replicas may pick different rows, so a missing
/// row does not imply a removal. If a replica has a newer version than another, the listing keeps
/// both versions.
pub(crate) fn join_listings(replies: impl Iterator<Item = RowsRead>) -> BTreeMap<RowKey, Row> {
    let mut joined: BTreeMap<RowKey, Row> = BTreeMap::new();
    for keyed in replies.flat_map(|reply| reply.rows) {
        let row = joined.entry(keyed.key).or_default();
        for &dot in keyed.row.versions().keys() {
            row.join(&keyed.row.only(dot));
        }
    }
    apply_lifetimes(&mut joined);
    joined
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::{Joined, Rights, RowsRead, join_listings};
    use crate::base::keys::{KeyPrefix, RowKey};
    use crate::base::messages::KeyedRow;
    use crdt::dots::DotSet;
    use crdt::kinds::Leaf;
    use crdt::{Actor, Clock, Context, Dot, Hlc, Row, Version};
    use ring::{BucketId, Token};

    fn key() -> RowKey {
        KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"").row(Leaf::Value, b"")
    }

    fn reply(row: Row) -> RowsRead {
        RowsRead {
            rows: vec![KeyedRow { key: key(), row }],
            clock: Clock::default(),
            catching_up: false,
            until: None,
            sampled: None,
            left_out: DotSet::default(),
            archive: None,
            missing_causes: DotSet::default(),
            count: None,
        }
    }

    #[test]
    fn a_listing_shows_a_renewed_key_whichever_owner_answers_last() {
        let dot = |counter| Dot::new(Actor { node: 1, nonce: 1 }, counter);
        let expiring = |end| Version {
            expires_ms: Some(end),
            ..Version::new(Hlc::at(1), None, Bytes::new())
        };
        let mut covered = Context::default();
        covered.insert(dot(1));
        let old = || reply(Row::write(dot(1), expiring(10), Context::default()));
        let renewed = || reply(Row::write(dot(2), expiring(99), covered.clone()));
        for replies in [[old(), renewed()], [renewed(), old()]] {
            let rows = join_listings(replies.into_iter());
            let expiries = rows[&key()].versions().values().map(|v| v.expires_ms);
            assert_eq!(expiries.max(), Some(Some(99)));
        }
    }

    #[test]
    fn one_owner_that_knows_of_a_duplicate_in_a_bounded_counter_is_enough() {
        for order in [[0, 4], [4, 0]] {
            let mut joined = Joined::default();
            for used in order {
                let rights = Rights {
                    added: 9,
                    used,
                    ..Rights::default()
                };
                let dot = Dot::new(Actor { node: 1, nonce: 1 }, 1);
                let version = Version::new(Hlc::at(1), None, rights.encode());
                let mut reply = reply(Row::write(dot, version, Context::default()));
                reply.rows[0].key = key().prefix().row(Leaf::Rights, &[0; 8]);
                joined.add(reply);
            }
            assert!(
                joined
                    .rows()
                    .map(|(_, row)| Rights::of(row).unwrap().used)
                    .eq([4])
            );
        }
    }
}
