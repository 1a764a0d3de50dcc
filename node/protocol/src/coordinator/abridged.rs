//! Reads of keys that are too large only because of rows that users cannot see.
//!
//! Reset counters and expired windows stay until every owner has them, and replies normally carry
//! them. If the owners refuse a read as too large, the read starts again without those rows.
//!
//! The join takes a row that was left out for a removed one. That is right, unless another owner
//! has extended its window, or added to its total, and the sender has not heard of that yet.

use std::collections::BTreeMap;

use crate::base::messages::{KeyedRow, RowsRead};
use crdt::kinds::{Leaf, extremum};
use ring::NodeId;

/// Returns the owners whose replies may lack rows that the join needs.
pub(super) fn outdated(replies: &BTreeMap<NodeId, RowsRead>, now_ms: u64) -> Vec<NodeId> {
    let rows = || replies.values().flat_map(|reply| &reply.rows);
    let outdated = replies
        .iter()
        .filter(|(_, reply)| rows().any(|row| may_revive(row, reply, now_ms)));
    outdated.map(|(&owner, _)| owner).collect()
}

/// May the row of another owner build on something that a reply has left out?
fn may_revive(other: &KeyedRow, reply: &RowsRead, now_ms: u64) -> bool {
    let own = reply
        .rows
        .binary_search_by(|keyed| keyed.key.cmp(&other.key));
    let own = own.ok().map(|index| &reply.rows[index].row);
    let is_news = other
        .row
        .versions()
        .keys()
        .any(|dot| dot.counter > reply.clock.base(dot.actor));
    let has_ended = |row| extremum::end(row).is_some_and(|end| end.has_passed(now_ms));
    is_news
        && match other.key.window() {
            Some(_) => own.is_some_and(has_ended) && !has_ended(&other.row),
            None => other.key.leaf() == Leaf::Share && own.is_none(),
        }
}
