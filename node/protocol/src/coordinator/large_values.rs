//! Reads of large values: one owner sends the value, and the others only name its version.
//!
//! Versions under the same dot are equal, so a value need not travel twice. If the answer would
//! show a version whose value no owner has sent, the read fetches the value from an owner of that
//! version.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::messages::RowsRead;
use crate::coordinator::join::Joined;
use crate::mutants::mutant;
use crdt::Dot;
use crdt::dots::DotSet;
use ring::NodeId;

/// Returns the versions that the join of the replies shows and whose value no reply has.
pub(crate) fn missing_values(replies: &BTreeMap<NodeId, RowsRead>) -> DotSet {
    mutant!(LeftOutTakenForEmpty => return DotSet::default());
    let mut missing = DotSet::default();
    if replies.values().all(|reply| reply.left_out.is_empty()) {
        return missing;
    }
    let is_sent = |(reply, dot): &(&RowsRead, Dot)| !reply.left_out.contains(*dot);
    let sent = replies.values().flat_map(versions).filter(is_sent);
    let sent: BTreeSet<Dot> = sent.map(|(_, dot)| dot).collect();
    let mut all = replies.values().flat_map(versions);
    if all.all(|(_, dot)| sent.contains(&dot)) {
        return missing;
    }
    // Versions that the join does not show are overwritten, and their values are not needed.
    let mut joined = Joined::default();
    replies.values().for_each(|reply| joined.add(reply.clone()));
    let dots = joined.rows().flat_map(|(_, row)| row.versions().keys());
    let unsent = dots.filter(|dot| !sent.contains(dot));
    unsent.for_each(|&dot| missing.insert(dot));
    missing
}

/// Returns the owners that omitted the value of any version in `dots`.
pub(crate) fn left_out_by(replies: &BTreeMap<NodeId, RowsRead>, dots: &DotSet) -> Vec<NodeId> {
    let has_one = |reply: &RowsRead| dots.iter().any(|dot| reply.left_out.contains(dot));
    let owners = replies.iter().filter(|(_, reply)| has_one(reply));
    owners.map(|(&node, _)| node).collect()
}

/// Returns the versions in a reply, each with the reply.
fn versions(reply: &RowsRead) -> impl Iterator<Item = (&RowsRead, Dot)> {
    let versions = reply.rows.iter().flat_map(|keyed| keyed.row.versions());
    versions.map(move |(&dot, _)| (reply, dot))
}
