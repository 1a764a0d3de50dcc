//! Joins the names of a map's fields that several replicas show.
//!
//! A replica sends only a few rows for each field name, and replicas may pick different rows. So a
//! missing row implies a removal only if the reply has no row of that name at all.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::keys::RowKey;
use crate::base::marks::fields::name_of;
use crate::base::messages::{KeyedRow, RowsRead};
use crdt::Row;
use ring::NodeId;

/// Completes each reply with the rows that other replicas sent for the same field names, so that
/// the ordinary join applies. `map_depth` is the length of the path to the map. With `None` there
/// is no map, and the replies are unchanged.
///
/// A name survives the join if every replica lists the name, or if a replica that does has seen
/// events that the others lack. A name disappears if a replica has seen all of its rows and no
/// longer lists the name. If two replicas each lack events of the other, a removed row may keep a
/// name alive.
pub(crate) fn share_names(replies: &mut BTreeMap<NodeId, RowsRead>, map_depth: Option<usize>) {
    let Some(depth) = map_depth.filter(|_| replies.len() > 1) else {
        return;
    };
    let mut shown: BTreeMap<Vec<u8>, BTreeMap<RowKey, Row>> = BTreeMap::new();
    for KeyedRow { key, row } in replies.values().flat_map(|reply| &reply.rows) {
        // Rows that record a large removal have no name.
        if let Some(name) = name_of(key, depth) {
            let rows = shown.entry(name.to_vec()).or_default();
            rows.entry(key.clone()).or_insert_with(|| row.clone());
        }
    }
    for reply in replies.values_mut() {
        let names: BTreeSet<Vec<u8>> = reply
            .rows
            .iter()
            .filter_map(|keyed| name_of(&keyed.key, depth))
            .map(<[u8]>::to_vec)
            .collect();
        let own = std::mem::take(&mut reply.rows);
        let mut rows: BTreeMap<RowKey, Row> = own
            .into_iter()
            .map(|keyed| (keyed.key, keyed.row))
            .collect();
        for (key, row) in names.iter().filter_map(|name| shown.get(name)).flatten() {
            rows.entry(key.clone()).or_insert_with(|| row.clone());
        }
        let rows = rows.into_iter().map(|(key, row)| KeyedRow { key, row });
        reply.rows = rows.collect();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;

    use super::share_names;
    use crate::base::keys::{KeyPrefix, RowKey};
    use crate::base::messages::{KeyedRow, RowsRead};
    use crate::coordinator::join::Joined;
    use crdt::dots::DotSet;
    use crdt::kinds::Leaf;
    use crdt::kinds::map::Path;
    use crdt::{Actor, Clock, Context, Dot, Hlc, Row, Version};
    use ring::{BucketId, NodeId, Token};

    /// Returns the key of an element of the set in the field "tags".
    fn element(part: &[u8]) -> RowKey {
        let key = KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"");
        let path = Path::new(vec![Bytes::from("tags")]).unwrap();
        key.row_at(&path, Leaf::Element, part)
    }

    /// Returns the reply of an owner that has seen the first `seen` events of one actor and shows
    /// these elements.
    fn owner(seen: u64, shown: &[(&[u8], u64)]) -> RowsRead {
        let dot = |counter| Dot::new(Actor { node: 1, nonce: 1 }, counter);
        let row = |counter| {
            let version = Version::new(Hlc::at(1), None, Bytes::new());
            Row::write(dot(counter), version, Context::default())
        };
        let rows = shown.iter().map(|&(part, counter)| KeyedRow {
            key: element(part),
            row: row(counter),
        });
        let mut clock = DotSet::default();
        (1..=seen).for_each(|counter| clock.insert(dot(counter)));
        RowsRead {
            rows: rows.collect(),
            clock: Clock::of(clock),
            catching_up: false,
            until: None,
            sampled: None,
            left_out: DotSet::default(),
            archive: None,
            missing_causes: DotSet::default(),
            count: None,
        }
    }

    /// Returns whether the join of these replies shows the field.
    fn shows(owners: &[RowsRead]) -> bool {
        let nodes = (1..).map(NodeId);
        let mut replies: BTreeMap<NodeId, RowsRead> = nodes.zip(owners.iter().cloned()).collect();
        share_names(&mut replies, Some(0));
        let mut joined = Joined::default();
        replies.into_values().for_each(|reply| joined.add(reply));
        !joined.finish().rows.is_empty()
    }

    #[test]
    fn a_name_counts_while_any_of_its_rows_exists_whichever_row_each_owner_shows() {
        let all = [owner(2, &[(b"a", 1)]), owner(2, &[(b"b", 2)])];
        assert!(shows(&all));
        // The second owner has not seen the second element, and the first does not show the first.
        let ahead = [owner(2, &[(b"b", 2)]), owner(1, &[(b"a", 1)])];
        assert!(shows(&ahead));
        assert!(shows(&[
            owner(1, &[]),
            owner(2, &[(b"b", 2)]),
            owner(1, &[])
        ]));
    }

    #[test]
    fn a_name_is_gone_when_an_owner_that_has_seen_it_does_not_show_it() {
        let stale = owner(1, &[(b"a", 1)]);
        let gone = owner(2, &[]);
        for owners in [
            &[stale.clone(), gone.clone()][..],
            &[gone.clone(), stale.clone()],
            &[stale.clone(), gone, stale.clone()],
        ] {
            assert!(!shows(owners));
        }
        assert!(shows(&[stale]));
    }
}
