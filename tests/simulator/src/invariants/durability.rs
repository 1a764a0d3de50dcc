//! A node keeps every write that it acknowledged through each crash that the durability level
//! survives.
//!
//! | acknowledged at | kill -9 | power loss | replaced disk |
//! |---|---|---|---|
//! | memory | may be lost | may be lost | may be lost |
//! | wal | kept | may be lost | may be lost |
//! | synced | kept | kept | may be lost |
//!
//! After every start, the clocks or the hints of a node contain all events whose acknowledgement
//! still binds it. At the end, every event that still binds at least one node is at all owners. So
//! a write acknowledged as `synced` by w nodes survives the loss of any w - 1 disks.

use std::iter;

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match observation {
        Observation::Recovered {
            node,
            manager,
            counts,
        } => {
            for (dot, level) in ledger.promised_by(*node) {
                let Some(entry) = ledger.entry(dot) else {
                    continue;
                };
                let subject = ledger.subject_of(&entry.event.row.prefix());
                let holds = subject.is_none_or(|subject| {
                    let vnode = manager.vnode(subject.vnode);
                    let mut hints = manager.hints();
                    // A node that could not store a bucket opens its vnodes when a peer has told it
                    // of the bucket again.
                    let is_unopened = vnode.is_none() && !counts.contains(&subject.vnode.n);
                    is_unopened
                        || vnode.is_some_and(|vnode| vnode.clock().contains(dot))
                        || hints.any(|hints| hints.holds(subject.vnode, iter::once(dot)))
                });
                if !holds {
                    let row = &entry.event.row;
                    return Err(format!(
                        "node {node} lost {dot} of {row}, which it acknowledged at {level:?}"
                    ));
                }
            }
            Ok(())
        }
        Observation::Converged(nodes) => {
            for entry in ledger
                .entries()
                .iter()
                .filter(|e| ledger.holders(e.event.dot) > 0)
            {
                let dot = entry.event.dot;
                let row = &entry.event.row;
                let Some(subject) = ledger.subject_of(&row.prefix()) else {
                    continue;
                };
                for resting in *nodes {
                    let vnode = resting.manager.vnode(subject.vnode);
                    if vnode.is_some_and(|vnode| !vnode.clock().contains(dot)) {
                        let node = resting.node;
                        return Err(format!(
                            "at rest, node {node} lacks {dot} of {row}, which was acknowledged"
                        ));
                    }
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}
