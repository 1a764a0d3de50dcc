//! Read repair: finds the owners that lack versions which a read has found at another owner.

use std::collections::BTreeMap;

use crate::base::keys::RowKey;
use crate::base::messages::RowsRead;
use crate::coordinator::join::Joined;
use crdt::kinds::register;
use crdt::{Dot, Row};
use ring::NodeId;

/// The side of a difference that must pull.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stale {
    /// This node.
    Here,
    /// The peer.
    There,
}

/// Compares this node's reply with that of each peer. A side is stale if it does not show the
/// versions that the join of both shows. Differences with a version written after `young_ms` are
/// left out, because that version is still on its way.
pub(crate) fn repairs(
    replies: &BTreeMap<NodeId, RowsRead>,
    here: NodeId,
    young_ms: u64,
) -> Vec<(NodeId, Stale)> {
    let Some(mine) = replies.get(&here) else {
        return Vec::new();
    };
    let mut repairs = Vec::new();
    for (&peer, theirs) in replies.iter().filter(|(node, _)| **node != here) {
        if dots(mine).eq(dots(theirs)) {
            continue;
        }
        let mut both = Joined::default();
        both.add(mine.clone());
        both.add(theirs.clone());
        let versions = both.rows().flat_map(|(_, row)| row.versions().values());
        let newest_ms = versions
            .map(|version| register::written_ms(version.hlc))
            .max();
        if newest_ms.unwrap_or(0) > young_ms {
            continue;
        }
        let shown = both.rows().flat_map(dots_of);
        if !dots(mine).eq(shown.clone()) {
            repairs.push((peer, Stale::Here));
        }
        if !dots(theirs).eq(shown) {
            repairs.push((peer, Stale::There));
        }
    }
    repairs
}

/// Returns the versions that a replica shows, in the order of their rows.
pub(crate) fn dots(reply: &RowsRead) -> impl Iterator<Item = (&RowKey, Dot)> {
    let rows = reply.rows.iter();
    rows.flat_map(|keyed| dots_of((&keyed.key, &keyed.row)))
}

/// Returns the versions of a row.
pub(crate) fn dots_of<'a>(
    (key, row): (&'a RowKey, &'a Row),
) -> impl Iterator<Item = (&'a RowKey, Dot)> + Clone {
    row.versions().keys().map(move |&dot| (key, dot))
}
