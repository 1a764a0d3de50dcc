//! A vnode that holds an operation's events recognises a retry of the operation.
//!
//! Otherwise it would apply the operation a second time. That is repaired when the duplicate spans
//! reach the same replica, but until then a counter is too high and replaced values reappear.
//! Vnodes on a new disk are exempt, because a full sync transfers the operation records last. So
//! are all vnodes once a log was cut.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::WriteHandled {
        node,
        operation,
        is_known,
        is_repeated,
    } = observation
    else {
        return Ok(());
    };
    let may_sync = ledger.has_cuts || ledger.new_disks.contains(node);
    if *is_known && !is_repeated && !may_sync {
        let id = ledger.operations[*operation].id;
        return Err(format!(
            "node {node} holds {id}, but applied its retry as a new write"
        ));
    }
    Ok(())
}
