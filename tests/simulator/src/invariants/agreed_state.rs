//! What a node says about the agreed state survives its crash.
//!
//! A node has on its disk every state that it acknowledges to a peer or an operator, and every mark
//! that it announces. A new bucket is acknowledged only when it is on the disks of most owners.
//! Nodes that have made equally many decisions about buckets have made the same ones, unless
//! nodes have lost their votes.

use super::Observation;
use crate::sim::ledger::Ledger;
use protocol::cluster::ClusterState;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match *observation {
        Observation::StateAcknowledged {
            node,
            state,
            stored,
        } if !stored.is_some_and(|stored| includes(&stored.state, state)) => Err(format!(
            "node {node} acknowledged a state that is not on its disk"
        )),
        Observation::MarkAnnounced { node, mark, stored }
            if mark > stored.and_then(|stored| stored.progress.mark) =>
        {
            Err(format!(
                "node {node} announced {mark:?}, which is not on its disk"
            ))
        }
        Observation::BucketAcknowledged { name, holders }
            if holders
                .iter()
                .all(|(holders, owners)| 2 * holders <= *owners) =>
        {
            let (holders, owners) = holders[0];
            Err(format!(
                "bucket {name} was acknowledged, and {holders} of {owners} owners have stored it"
            ))
        }
        Observation::DecisionsStored {
            node,
            stored,
            elsewhere,
        } if stored.count() == elsewhere.count()
            && stored != elsewhere
            && !ledger.has_lost_state =>
        {
            Err(format!(
                "node {node} stores {stored:?}, and another node {elsewhere:?}"
            ))
        }
        _ => Ok(()),
    }
}

/// Returns whether joining `part` would leave the agreed parts of `state` unchanged.
fn includes(state: &ClusterState, part: &ClusterState) -> bool {
    let joined = state.clone().join(part);
    joined.is_ok_and(|changed| {
        !changed.ring && !changed.buckets && !changed.access && !changed.decisions
    })
}
