//! Reads of keys that are too large only because of rows that users cannot see.
//!
//! Reset counters and the rows of expired lifetimes are kept until every owner has seen them, and
//! replies normally include these hidden rows. If the owners refuse a read as too large, the
//! coordinator retries without the hidden rows.
//!
//! The join treats an omitted row as removed. That is correct unless another owner has extended the
//! lifetime or added to the counter's total, and the sender has not seen that update yet.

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

/// Returns true if `other`, a row from another owner, may build on rows that `reply` omitted.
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
        && match other.key.lifetime() {
            // The sender hid the rows of a lifetime that the other owner has extended.
            Some(_) => own.is_some_and(has_ended) && !has_ended(&other.row),
            // The sender may have hidden a reset share that the other owner has added to.
            None => other.key.leaf() == Leaf::Share && own.is_none(),
        }
}
